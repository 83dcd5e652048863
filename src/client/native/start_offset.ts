import type { Offset, PartitionId } from "../../base/ids.ts";
import type { NativeClient } from "./native_client.ts";

/** Where to start reading: an offset, either end of the log, or the first record at or after a timestamp. */
export type Start = Offset | "earliest" | "latest" | { readonly atMs: number };

/** Parses `earliest`, `latest`, an offset or `@MS`. Returns null for anything else. */
export function parseStart(text: string): Start | null {
  if (text === "earliest" || text === "latest") return text;
  const match = /^(@?)(\d{1,16})$/.exec(text);
  if (match === null) return null;
  const number = Number(match[2]);
  if (!Number.isSafeInteger(number)) return null;
  return match[1] === "@" ? { atMs: number } : number;
}

/** Resolves `start` to an offset in one partition. */
export async function resolveStart(
  client: NativeClient,
  topic: string,
  partition: PartitionId,
  start: Start,
): Promise<Offset> {
  if (typeof start === "number") return start;
  return (await client.offsets(topic, partition, typeof start === "object" ? start.atMs : start)).offset;
}
