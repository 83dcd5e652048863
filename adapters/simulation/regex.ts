import type { Regex } from "../../src/platform/regex.ts";
import { compilePattern } from "../node/re2_pattern.ts";

/** The real engine, imported statically, because a dynamic import would resolve outside the scheduler. */
export const simulatedRegex: Regex = { compile: async (source) => compilePattern(source) };
