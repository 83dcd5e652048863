/** Strict parsing and validation of query parameters. Unknown parameters are rejected so that typos are noticed. */
import type { z } from "zod";
import { SentinelError } from "../base/errors.ts";

/** Parses and validates the query string of a URL. The result for an empty query string is cached. */
export type QueryReader<Query> = (url: string) => Query;

/** `defaults` is the result for an empty query string. Passing it lets such requests skip building a lazy schema. */
export function queryReader<Schema extends z.ZodType>(
  schema: Schema,
  defaults?: z.output<Schema>,
): QueryReader<z.output<Schema>> {
  return (url) => {
    const start = url.indexOf("?");
    const text = start === -1 ? "" : url.slice(start + 1);
    if (text === "" && defaults !== undefined) return defaults;
    const parameters = parseQuery(text);
    const parsed = schema.safeParse(parameters);
    if (!parsed.success) throw toRequestError(parsed.error, parameters);
    if (text === "") defaults = parsed.data;
    return parsed.data;
  };
}

/** Rejects duplicate parameters and invalid percent-encoding. Decodes `+` as a space, like `URLSearchParams`. */
export function parseQuery(text: string): Record<string, string> {
  const parameters: Record<string, string> = Object.create(null);
  const hash = text.indexOf("#");
  for (const pair of (hash === -1 ? text : text.slice(0, hash)).split("&")) {
    if (pair === "") continue;
    const equals = pair.indexOf("=");
    const name = decodeComponent(equals === -1 ? pair : pair.slice(0, equals));
    if (Object.hasOwn(parameters, name)) {
      throw new SentinelError("invalid_parameter", `Duplicate parameter ${JSON.stringify(name)}`);
    }
    parameters[name] = equals === -1 ? "" : decodeComponent(pair.slice(equals + 1));
  }
  return parameters;
}

function decodeComponent(text: string): string {
  try {
    return decodeURIComponent(text.includes("+") ? text.replaceAll("+", " ") : text);
  } catch {
    throw new SentinelError("invalid_parameter", `${JSON.stringify(text)} is not valid percent-encoded UTF-8`);
  }
}

function toRequestError(error: z.ZodError, parameters: Readonly<Record<string, string>>): SentinelError {
  const issue = error.issues[0]!;
  if (issue.code === "unrecognized_keys") {
    const names = issue.keys.map((key) => JSON.stringify(key)).join(", ");
    return new SentinelError("invalid_parameter", `Unknown parameter ${names}`);
  }
  const name = String(issue.path[0] ?? "");
  const value = Object.hasOwn(parameters, name) ? `is ${JSON.stringify(parameters[name])}` : "is missing";
  return new SentinelError("invalid_parameter", `Parameter ${name} ${value}: ${issue.message}`);
}
