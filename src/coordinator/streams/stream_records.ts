/**
 * The records of `__streams`. Kafka consumers read them, so this format is public (docs/streams.md).
 *
 * The key is the stream's name, and the value is one message or empty. The header `stream-event` has the kind of event.
 * The first record of each event has its other fields as JSON in the header `stream-meta`. An event never spans batches.
 *
 *   create   the stream's settings
 *   data     one record per message: `count`, and optionally `producer`, `streamSeq` and `closes`
 *   close    an append without messages
 *   fork     `name` of a new fork
 *   delete   a tombstone. Compaction removes the earlier records of its key, and no others
 *   gone     follows the tombstone of a stream that may have forks: its `id`, `owner`, `origin` and `forks`
 */
import { STREAM_LIMITS } from "../../base/stream_limits.ts";
import { decodeUtf8Leniently, encodeUtf8 } from "../../bytes/utf8.ts";
import type { RecordHeader, RecordInput, StoredRecord } from "../../records/record.ts";
import type { Messages, Producer, StreamSettings, StreamState } from "./types.ts";

export interface AppendEvent {
  readonly kind: "append";
  readonly messages: Messages;
  readonly producer?: Producer | undefined;
  readonly streamSeq?: string | undefined;
  readonly closes?: boolean | undefined;
}

export type StreamEvent =
  | ({ readonly kind: "create" } & StreamSettings)
  | AppendEvent
  | { readonly kind: "fork"; readonly name: string }
  | { readonly kind: "delete" }
  | ({ readonly kind: "gone" } & Pick<StreamState, "id" | "owner" | "origin" | "forks">);

export interface StoredEvent {
  readonly name: string;
  /** The first record of the event. */
  readonly record: StoredRecord;
  readonly event: StreamEvent;
}

/** The protocol reserves this name. A tombstone for it only serves to start a new segment. */
export const RESERVED_NAME = "__ds";

const EMPTY = new Uint8Array(0);

/** Returns the state after an event. Null stands for a stream that does not exist. */
export function applyEvent(state: StreamState | null, event: StreamEvent): StreamState | null {
  switch (event.kind) {
    case "create": {
      const { kind: _, ...settings } = event;
      return { ...settings, end: 0 };
    }
    case "delete":
      return null;
    case "gone": {
      const { kind: _, ...remains } = event;
      return { ...remains, contentType: "", end: 0, isGone: true };
    }
    // A partly compacted log can have the following events without the stream's creation. Its tombstone follows.
    case "fork":
      return state && { ...state, forks: [...state.forks ?? [], event.name].slice(-STREAM_LIMITS.forksTrackedMax) };
    case "append":
      return state && {
        ...state,
        end: state.end + (event.messages.length > 0 ? 1 : 0),
        streamSeq: event.streamSeq ?? state.streamSeq,
        isClosed: event.closes,
        closedBy: event.closes === true ? event.producer : undefined,
      };
  }
}

export function encodeEvents(name: string, events: readonly StreamEvent[]): RecordInput[] {
  const key = encodeUtf8(name)!;
  return events.flatMap((event): RecordInput[] => {
    if (event.kind !== "append") {
      const { kind, ...meta } = event;
      return [{ key, value: kind === "delete" ? null : EMPTY, headers: headersOf(kind, meta) }];
    }
    const { kind: _, messages, ...meta } = event;
    const headers = headersOf(messages.length === 0 ? "close" : "data", { count: messages.length, ...meta });
    if (messages.length === 0) return [{ key, value: EMPTY, headers }];
    const following = headers.slice(0, 1);
    return messages.map((value, at) => ({ key, value, headers: at === 0 ? headers : following }));
  });
}

/** Decodes the records of one batch. Messages are views into it. */
export function decodeEvents(records: readonly StoredRecord[]): StoredEvent[] {
  const events: StoredEvent[] = [];
  for (const [at, record] of records.entries()) {
    if (record.headers.length < 2) continue;
    const kind = decodeUtf8Leniently(record.headers[0]!.value!);
    const { count, ...meta } = JSON.parse(decodeUtf8Leniently(record.headers[1]!.value!));
    const event: StreamEvent = count === undefined
      ? { ...meta, kind }
      : { ...meta, kind: "append", messages: records.slice(at, at + count).map(({ value }) => value!) };
    events.push({ name: decodeUtf8Leniently(record.key!), record, event });
  }
  return events;
}

function headersOf(kind: string, meta: object): RecordHeader[] {
  return [
    { key: "stream-event", value: encodeUtf8(kind) },
    { key: "stream-meta", value: encodeUtf8(JSON.stringify(meta)) },
  ];
}

export function sizeOf(messages: Messages): number {
  return messages.reduce((sum, { length }) => sum + length, 0);
}
