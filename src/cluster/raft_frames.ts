/**
 * The wire format of Raft messages. A frame is a sequence of messages, which may belong to different groups.
 *
 * Message layout (big-endian):
 * - u32: the number of bytes that follow
 * - u8: the kind
 * - u8 length and UTF-8 bytes: the group id
 * - f64 each: the sender's and the receiver's incarnation
 * - f64 each: the kind's fields, with booleans as 0 or 1 and null as −1. A double can hold every valid offset.
 * - the body: record batches in log format for AppendEntries, the snapshot for InstallSnapshot
 */
import { LIMITS } from "../base/limits.ts";
import { decodeUtf8, writeUtf8 } from "../bytes/utf8.ts";
import type { AppendEntries, RaftMessage } from "../raft/messages.ts";
import { decodeLogSnapshot, encodeLogSnapshot, type LogSnapshot, NEW_LOG } from "../storage/log_snapshot.ts";
import { isBatchParseError, parseRecordBatch, type RecordBatch } from "../records/record_batch.ts";

export interface GroupMessage {
  /** The Raft group, as `<topic id>-<partition>`. */
  readonly group: string;
  readonly fromIncarnation: number;
  readonly toIncarnation: number;
  readonly message: RaftMessage;
}

/** The index is the kind's code on the wire. A node skips the kinds that its version does not know. */
const KINDS = [
  "AppendEntries",
  "AppendReply",
  "InstallSnapshot",
  "RequestVote",
  "VoteReply",
  "TimeoutNow",
  "Present",
  "SuspectVote",
  "RepairRequest",
  "RepairReply",
] as const satisfies readonly RaftMessage["kind"][];

/** Messages are written into chunks of this size. Several frames can share a chunk. */
const CHUNK_BYTES = 8 * 1024;
const NO_BODY = new Uint8Array(0);

/** Writes messages into a frame. */
export class RaftFrameWriter {
  #slices: Uint8Array[] = [];
  #chunk = new Uint8Array(0);
  #view = new DataView(this.#chunk.buffer);
  /** The range of the chunk that is written but not yet part of a slice. */
  #start = 0;
  #end = 0;

  add({ group, fromIncarnation, toIncarnation, message }: GroupMessage): void {
    const numbers = numbersOf(message);
    const body = bodyOf(message);
    this.#reserve(6 + 3 * group.length + 8 * (2 + numbers.length));
    const [chunk, view, start] = [this.#chunk, this.#view, this.#end];
    const nameBytes = writeUtf8(chunk, start + 6, group) - start - 6;
    chunk[start + 4] = KINDS.indexOf(message.kind);
    chunk[start + 5] = nameBytes;
    let at = start + 6 + nameBytes;
    view.setFloat64(at, fromIncarnation);
    view.setFloat64(at + 8, toIncarnation);
    at += 16;
    for (const number of numbers) {
      view.setFloat64(at, number);
      at += 8;
    }
    view.setUint32(start, body.reduce((bytes, slice) => bytes + slice.length, at - start - 4));
    this.#end = at;
    if (body.length === 0) return;
    this.#finishSlice();
    this.#slices.push(...body);
  }

  /** Returns the frame as slices, without copying the batches. The next message starts a new frame. */
  take(): readonly Uint8Array[] {
    this.#finishSlice();
    const slices = this.#slices;
    this.#slices = [];
    return slices;
  }

  #reserve(bytes: number): void {
    if (this.#end + bytes <= this.#chunk.length) return;
    this.#finishSlice();
    this.#chunk = new Uint8Array(CHUNK_BYTES);
    this.#view = new DataView(this.#chunk.buffer);
    this.#start = this.#end = 0;
  }

  #finishSlice(): void {
    if (this.#end > this.#start) this.#slices.push(this.#chunk.subarray(this.#start, this.#end));
    this.#start = this.#end;
  }
}

function bodyOf(message: RaftMessage): readonly Uint8Array[] {
  if (message.kind === "InstallSnapshot") return [encodeLogSnapshot(message.snapshot as LogSnapshot)];
  return batchesOf(message).map(({ bytes }) => bytes);
}

/** The records that a message carries. */
export function batchesOf(message: RaftMessage): readonly RecordBatch[] {
  return message.kind === "AppendEntries" ? message.batches as readonly RecordBatch[] : [];
}

/**
 * Decodes a frame. Invalid messages are skipped, and an invalid length ends decoding. The returned batches are views of
 * `frame` with verified checksums.
 */
export function decodeRaftFrame(frame: Uint8Array): GroupMessage[] {
  const messages: GroupMessage[] = [];
  const view = new DataView(frame.buffer, frame.byteOffset, frame.byteLength);
  for (let at = 0; at + 4 <= frame.length;) {
    const end = at + 4 + view.getUint32(at);
    const message = end <= frame.length ? decodeMessage(frame, view, at + 4, end) : null;
    if (message !== null) messages.push(message);
    at = end;
  }
  return messages;
}

/** Returns null if the bytes from `start` to `end` are not a valid message. */
function decodeMessage(frame: Uint8Array, view: DataView, start: number, end: number): GroupMessage | null {
  const nameEnd = start + 2 + (frame[start + 1] ?? 0);
  const kind = KINDS[frame[start] ?? KINDS.length];
  const group = nameEnd + 16 <= end ? decodeUtf8(frame, start + 2, nameEnd) : null;
  if (kind === undefined || group === null) return null;
  let at = nameEnd;
  let isComplete = true;
  const next = (): number => {
    isComplete &&= at + 8 <= end;
    const number = isComplete ? view.getFloat64(at) : 0;
    isComplete &&= Number.isSafeInteger(number);
    at += 8;
    return number;
  };
  const [fromIncarnation, toIncarnation] = [next(), next()];
  const message = readMessage(kind, next);
  const decoded = isComplete ? withBody(message, at === end ? NO_BODY : frame.subarray(at, end)) : null;
  return decoded === null ? null : { group, fromIncarnation, toIncarnation, message: decoded };
}

/** Attaches the decoded body to the message. Returns null if the body is invalid. */
function withBody(message: RaftMessage, body: Uint8Array): RaftMessage | null {
  if (message.kind === "AppendEntries" && body.length > 0) {
    const batches = readBatches(body, message.prevOffset);
    return batches === null ? null : { ...message, batches };
  }
  if (message.kind === "InstallSnapshot") {
    const snapshot = decodeLogSnapshot(body);
    return snapshot === null ? null : { ...message, snapshot };
  }
  return body.length === 0 ? message : null;
}

function numbersOf(message: RaftMessage): number[] {
  switch (message.kind) {
    case "AppendEntries": {
      const { epoch, prevOffset, prevEpoch, commitOffset, startOffset, minMatchOffset, round } = message;
      return [epoch, prevOffset, prevEpoch, commitOffset, startOffset, minMatchOffset, round];
    }
    case "AppendReply": {
      const { epoch, matchOffset, endOffset, startOffset, round, isFull, diverging } = message;
      const end = diverging ?? { epoch: -1, endOffset: -1 };
      return [epoch, matchOffset, endOffset, startOffset, round, Number(isFull), end.epoch, end.endOffset];
    }
    case "InstallSnapshot": {
      const { epoch, round, onlyAtEnd } = message;
      return [epoch, round, onlyAtEnd ?? -1];
    }
    case "RequestVote": {
      const { epoch, lastEpoch, endOffset, isPreVote, isTransfer } = message;
      return [epoch, lastEpoch, endOffset, Number(isPreVote), Number(isTransfer)];
    }
    case "VoteReply":
      return [message.epoch, Number(message.isPreVote), Number(message.isGranted)];
    case "TimeoutNow":
      return [message.epoch];
    case "Present":
      return [];
    case "SuspectVote":
      return [message.epoch, Number(message.isPreVote)];
    case "RepairRequest":
      return [message.epoch, message.id];
    case "RepairReply":
      return [message.epoch, message.id, message.endOffset];
  }
}

/** The inverse of `numbersOf`: fields must be read in the order in which they are written. */
function readMessage(kind: RaftMessage["kind"], next: () => number): RaftMessage {
  switch (kind) {
    case "AppendEntries": {
      const [epoch, prevOffset, prevEpoch, commitOffset] = [next(), next(), next(), next()];
      const [startOffset, minMatchOffset, round] = [next(), next(), next()];
      return { kind, epoch, prevOffset, prevEpoch, commitOffset, startOffset, minMatchOffset, round, batches: [] };
    }
    case "AppendReply": {
      const [epoch, matchOffset, endOffset, startOffset, round] = [next(), next(), next(), next(), next()];
      const [isFull, divergingEpoch, divergingEnd] = [next() === 1, next(), next()];
      const diverging = divergingEpoch < 0 ? null : { epoch: divergingEpoch, endOffset: divergingEnd };
      return { kind, epoch, matchOffset, endOffset, startOffset, round, isFull, diverging };
    }
    case "InstallSnapshot": {
      const [epoch, round, end] = [next(), next(), next()];
      return { kind, epoch, round, snapshot: NEW_LOG, onlyAtEnd: end < 0 ? null : end };
    }
    case "RequestVote": {
      const [epoch, lastEpoch, endOffset] = [next(), next(), next()];
      return { kind, epoch, lastEpoch, endOffset, isPreVote: next() === 1, isTransfer: next() === 1 };
    }
    case "VoteReply":
      return { kind, epoch: next(), isPreVote: next() === 1, isGranted: next() === 1 };
    case "TimeoutNow":
      return { kind, epoch: next() };
    case "Present":
      return { kind };
    case "SuspectVote":
      return { kind, epoch: next(), isPreVote: next() === 1 };
    case "RepairRequest":
      return { kind, epoch: next(), id: next() };
    case "RepairReply":
      return { kind, epoch: next(), id: next(), endOffset: next() };
  }
}

function readBatches(bytes: Uint8Array, prevOffset: number): AppendEntries["batches"] | null {
  const batches: RecordBatch[] = [];
  let nextOffset = prevOffset;
  for (let at = 0; at < bytes.length;) {
    const batch = parseRecordBatch(bytes, at, { verifyCrc: true, batchBytesMax: LIMITS.batchBytesMax });
    if (isBatchParseError(batch) || batch.baseOffset !== nextOffset) return null;
    batches.push(batch);
    nextOffset = batch.endOffset;
    at += batch.sizeBytes;
  }
  return batches;
}
