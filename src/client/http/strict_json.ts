/** `JSON.stringify` without its silent losses. */
import { ClientError } from "./client_error.ts";

/**
 * Serializes `root`, or throws where `JSON.stringify` would drop data or replace it with `null` or `{}`.
 * As usual, `toJSON` methods are honored and properties that are `undefined` are omitted.
 */
export function stringifyStrictly(root: unknown): string {
  let isRoot = true;
  return JSON.stringify(root, function (this: Record<string, unknown>, name: string, value: unknown) {
    const isOptional = !isRoot && !Array.isArray(this);
    const loss = value === undefined && isOptional ? null : describeLoss(value, this[name]);
    if (loss !== null) {
      throw new ClientError("invalid_request", `JSON cannot represent ${loss}${isRoot ? "" : ` at "${name}"`}`);
    }
    isRoot = false;
    return value;
  });
}

/** Plain `JSON.stringify` would send NaN and Infinity as null, which resets a setting or makes it unlimited. */
export function settingsJson(what: string, settings: object): string {
  try {
    return stringifyStrictly(settings);
  } catch (cause) {
    throw new ClientError("invalid_request", `Invalid ${what}: ${(cause as Error).message}`, { cause });
  }
}

/** The built-in type of a value. Unlike `instanceof`, it also works for values of another realm (iframe, Jest). */
export function typeTag(value: unknown): string {
  return Object.prototype.toString.call(value).slice("[object ".length, -1);
}

/** Names `value` if JSON would lose it, else returns null. `original` is the value before its `toJSON` was called. */
function describeLoss(value: unknown, original: unknown): string | null {
  // A Node.js Buffer has a `toJSON` method, but its result does not parse back to bytes.
  if (ArrayBuffer.isView(original)) return `a value of type ${typeTag(original)}`;
  if (typeof value === "string" || typeof value === "boolean" || Array.isArray(value)) return null;
  if (typeof value === "number") return Number.isFinite(value) ? null : String(value);
  if (value === null) return typeTag(original) === "Date" ? "an invalid Date" : null;
  if (typeof value !== "object" || typeTag(value) !== "Object") return `a value of type ${typeTag(value)}`;
  // Collections, streams and instances with only private state keep their data outside of enumerable properties.
  const isOpaque = Symbol.iterator in value || Symbol.asyncIterator in value ||
    (hasClassMembers(value) && Object.keys(value).length === 0);
  return isOpaque ? `a value of type ${value.constructor?.name ?? "Object"}` : null;
}

/** Whether the class of `value`, or a superclass other than `Object`, declares a method or an accessor. */
function hasClassMembers(value: object): boolean {
  const prototype = Object.getPrototypeOf(value);
  if (prototype === null || Object.getPrototypeOf(prototype) === null) return false;
  return Reflect.ownKeys(prototype).some((name) => name !== "constructor") || hasClassMembers(prototype);
}
