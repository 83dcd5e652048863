import { RE2JS } from "re2js";
import type { Pattern } from "../../src/platform/regex.ts";

/** Throws if `source` is not a valid RE2 pattern. */
export function compilePattern(source: string): Pattern {
  const compiled = RE2JS.compile(source);
  return { programSize: compiled.programSize(), matches: (text) => compiled.matches(text) };
}
