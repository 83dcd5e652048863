/**
 * A cursor is a reader's position. Only the client stores it, so any node can serve the next read. Cursors are opaque
 * to clients and URL-safe.
 *
 * ```
 * One partition:   p.<topic id>.<partition>.<offset>
 * All partitions:  a.<topic id>.<partition to read first>.<offset>~<offset>~…   (one offset per partition)
 * ```
 *
 * Numbers are in base 36. The topic id ties a cursor to one incarnation of a topic, because the same offsets refer to
 * different records after the topic is deleted and recreated.
 */
import { type Offset, OFFSET_MAX, type PartitionId } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { StartOffset } from "../partitions/types.ts";

export type Cursor =
  | { readonly kind: "partition"; readonly topicId: string; readonly partition: PartitionId; readonly offset: Offset }
  | {
    readonly kind: "all";
    readonly topicId: string;
    /** The partition that the next read starts with. It rotates so that a busy partition cannot starve the others. */
    readonly first: PartitionId;
    /** Indexed by partition. A partition that could not be read yet keeps its requested start position. */
    readonly offsets: readonly StartOffset[];
  };

/** Markers for start positions that have not been resolved to an offset. */
const EARLIEST = "-";
const LATEST = "_";

const NUMBER = /^(0|[1-9a-z][0-9a-z]{0,10})$/;
const TOPIC_ID = /^[A-Za-z0-9_-]{1,64}$/;

export function encodeCursor(cursor: Cursor): string {
  if (cursor.kind === "partition") {
    return `p.${cursor.topicId}.${cursor.partition.toString(36)}.${cursor.offset.toString(36)}`;
  }
  const offsets = cursor.offsets.map(encodeStart).join("~");
  return `a.${cursor.topicId}.${cursor.first.toString(36)}.${offsets}`;
}

/** Returns null if `text` is not a valid cursor. The text comes from the client and is untrusted. */
export function decodeCursor(text: string): Cursor | null {
  const parts = text.split(".", 5);
  if (parts.length !== 4) return null;
  const [kind, topicId, first, last] = parts as [string, string, string, string];
  if (!TOPIC_ID.test(topicId)) return null;
  const partition = decodeNumber(first);
  if (partition === null || partition >= LIMITS.topicPartitionsMax) return null;
  if (kind === "p") {
    const offset = decodeNumber(last);
    return offset === null ? null : { kind: "partition", topicId, partition, offset };
  }
  if (kind !== "a") return null;
  const texts = last.split("~", LIMITS.httpReadPartitionsMax + 1);
  if (texts.length > LIMITS.httpReadPartitionsMax) return null;
  const offsets: StartOffset[] = [];
  for (const offsetText of texts) {
    const offset = decodeStart(offsetText);
    if (offset === null) return null;
    offsets.push(offset);
  }
  return { kind: "all", topicId, first: partition, offsets };
}

function encodeStart(start: StartOffset): string {
  if (typeof start === "number") return start.toString(36);
  return start === "earliest" ? EARLIEST : LATEST;
}

function decodeStart(text: string): StartOffset | null {
  if (text === EARLIEST) return "earliest";
  return text === LATEST ? "latest" : decodeNumber(text);
}

function decodeNumber(text: string): number | null {
  if (!NUMBER.test(text)) return null;
  const value = Number.parseInt(text, 36);
  return value <= OFFSET_MAX ? value : null;
}
