/** Validates a decoded request with a schema, at a cost that does not grow with the number of invalid items. */
import { z } from "zod";
import { assert } from "./assert.ts";

export interface ValidationIssue {
  readonly path: readonly string[];
  readonly message: string;
}

/** Paths and messages can quote the request, so they are truncated to this length. */
const QUOTED_CHARS_MAX = 1_024;
/** Validation of a larger document stops at the first item of a list that has the wrong type. */
const FULLY_REPORTED_BYTES_MAX = 16 * 1024;

/**
 * Returns the parsed value or the first `issuesMax` issues. `sizeBytes` is the size of the encoded document. Unlike
 * `safeParse`, this does not format all issues, which takes about a kilobyte for each.
 */
export function validateDocument<Schema extends z.ZodType>(
  schema: Schema,
  value: unknown,
  sizeBytes: number,
  issuesMax: number,
): { readonly data: z.output<Schema> } | { readonly issues: readonly ValidationIssue[] } {
  const context = { async: false, abortEarly: sizeBytes > FULLY_REPORTED_BYTES_MAX };
  const result = schema._zod.run({ value, issues: [] }, context);
  assert(!(result instanceof Promise), "A request schema must be synchronous");
  if (result.issues.length === 0) return { data: result.value as z.output<Schema> };
  const issues = result.issues.slice(0, issuesMax).map((raw) => {
    const { path, message } = z.core.util.finalizeIssue(raw, context, z.core.config());
    return { path: path.map((step) => truncated(String(step))), message: truncated(message) };
  });
  return { issues };
}

function truncated(text: string): string {
  return text.length <= QUOTED_CHARS_MAX ? text : text.slice(0, QUOTED_CHARS_MAX).toWellFormed();
}
