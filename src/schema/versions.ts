import { assert } from "../base/assert.ts";

/** An inclusive range of message versions. */
export interface VersionRange {
  readonly min: number;
  readonly max: number;
}

/** Larger than any int16 version. */
const OPEN_END = 32_767;

/** Parses a version range in Kafka's notation: `3`, `4-18`, `12+`, or `none`, which returns null. */
export function parseVersions(text: string): VersionRange | null {
  if (text === "none") return null;
  const parts = /^(\d+)(?:(\+)|-(\d+))?$/.exec(text);
  assert(parts !== null, () => `"${text}" is not a valid version range`);
  const min = Number(parts[1]);
  if (parts[2] !== undefined) return { min, max: OPEN_END };
  return { min, max: parts[3] === undefined ? min : Number(parts[3]) };
}

/** Whether `version` is in the range `text`. An undefined range is empty. */
export function hasVersion(text: string | undefined, version: number): boolean {
  const range = text === undefined ? null : parseVersions(text);
  return range !== null && version >= range.min && version <= range.max;
}
