import type { Regex } from "../../src/platform/regex.ts";

/** Implemented with re2js, which is loaded on first use. */
export const lazyRegex: Regex = {
  async compile(source) {
    const { compilePattern } = await import("./re2_pattern.ts");
    return compilePattern(source);
  },
};
