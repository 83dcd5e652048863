import { assert } from "../../base/assert.ts";
import { SentinelError } from "../../base/errors.ts";
import { type Offset, type PartitionId, partitionName } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import { ByteReader } from "../../bytes/byte_reader.ts";
import { ByteWriter } from "../../bytes/byte_writer.ts";
import { isWithheld } from "../../partitions/fetch/fetch_service.ts";
import type { FetchedPartition, FetchRequest, StartOffset } from "../../partitions/types.ts";
import { decompressRecords } from "../../records/compressed_batch.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import { RecordCursor } from "../../records/record_cursor.ts";
import type { CallContext } from "./grpc_method.ts";
import { writeFramed } from "./message_assembler.ts";
import { RECORD } from "./sentinel_proto.ts";

const NS_OF_MS = 1_000_000n;
/** Records go out together up to about so many bytes: one by one, each would be a write of its own. */
const CHUNK_BYTES = 32 * 1024;
/** For the prefix and the numbers of a record that is longer than a chunk. */
const ROOM_BYTES = 64;
/** A record is there twice while it is sent: in its batch, and in the message that is made of it. */
const HELD_PER_BYTE = 2;
const NOTHING = new Uint8Array(0);

export interface PartitionReaderOptions {
  readonly topic: string;
  readonly partition: PartitionId;
  readonly start: StartOffset;
  /** What is read of the log at once; the first batch is always whole. */
  readonly maxBytes: number;
  /** Whether it waits at the log's end. */
  readonly isFollowing: boolean;
}

/**
 * The records of a partition as gRPC's messages. The read-ahead counts in the call's budget. It is dropped when the
 * peer stops reading, and read again later.
 */
export class RecordMessages {
  readonly #call: CallContext;
  readonly #options: PartitionReaderOptions;
  /** The next record's offset; before the first read what the caller said. */
  #position: StartOffset;
  /** Where it ends, unless it follows: known from the first read on. */
  #end: Offset = Infinity;
  #isBegun = false;
  /** The last read has left records in the log. */
  #isBehind = false;
  /** The topic that was read first: one that was made again under the name is another. */
  #topicId: string | undefined;
  #batches: readonly RecordBatch[] = [];
  /** All batches of the last read, whose memory is held. */
  #page: readonly RecordBatch[] = [];
  #cursor: RecordCursor | null = null;
  /** Behind the batch that the cursor is in. */
  #batchEnd: Offset = 0;

  constructor(call: CallContext, options: PartitionReaderOptions) {
    this.#call = call;
    this.#options = options;
    this.#position = options.start;
  }

  /** The next records, each behind its prefix; null at the end, or when the call is over. */
  async next(): Promise<Uint8Array | null> {
    while (!this.#call.isOver) {
      const records = this.#nextOfBatch();
      if (records !== null) return records;
      if (typeof this.#position === "number" && this.#position >= this.#end) return null;
      if (this.#batches.length > 0) await this.#openNext();
      else await this.#read();
    }
    return null;
  }

  #nextOfBatch(): Uint8Array | null {
    const cursor = this.#cursor;
    if (cursor === null) return null;
    const from = this.#position as Offset;
    let writer: ByteWriter | null = null;
    while (cursor.next()) {
      if (cursor.offset < from) continue;
      if (cursor.offset >= this.#end) break;
      this.#position = cursor.offset + 1;
      // Allocate the final size at once: growing would make garbage of twice a large record's size.
      writer ??= new ByteWriter(
        Math.max(cursor.end - cursor.start, Math.min(cursor.bytes.length, CHUNK_BYTES)) + ROOM_BYTES,
      );
      writeRecord(writer, cursor);
      if (writer.at >= CHUNK_BYTES) return writer.written;
    }
    // Records before the damage are sent. The next call reports the damage.
    if (cursor.fault !== null && writer === null) throw this.#damaged(cursor.fault);
    if (cursor.fault === null) {
      this.#cursor = null;
      // Also past what the batch does not show: gaps that compaction has left.
      this.#position = Math.min(this.#end, Math.max(from, this.#batchEnd));
    }
    return writer?.written ?? null;
  }

  async #openNext(): Promise<void> {
    const [batch, ...rest] = this.#batches;
    this.#batches = rest;
    assert(batch !== undefined, "There is a batch");
    const isCompressed = batch.codec !== "none";
    const plain = isCompressed
      ? await decompressRecords(batch, this.#call.compression, LIMITS.decompressedBytesMax)
      : null;
    if (this.#call.isOver) return;
    if (isCompressed) this.#hold([batch, ...rest], plain!.length);
    this.#batchEnd = batch.endOffset;
    if (!batch.isControl) this.#cursor = new RecordCursor(batch, plain);
    else this.#position = Math.max(this.#position as Offset, batch.endOffset);
  }

  #dropPage(): void {
    // A call may end while one of them is being opened.
    if (!this.#call.isOver) { for (const { lease } of this.#page) lease?.release(); }
    this.#page = this.#batches = [];
    this.#cursor = null;
  }

  async #read(): Promise<void> {
    this.#dropPage();
    this.#call.hold(0, () => {});
    if (this.#isBegun) await this.#untilQuotaAllows();
    if (!this.#isBehind) {
      // A waiting call holds no memory, and one that keeps up does not wait behind those that need much.
      const waitMs = this.#options.isFollowing && this.#isBegun ? LIMITS.fetchWaitMsMax : 0;
      const maxBytes = Math.min(this.#options.maxBytes, LIMITS.smallRequestBytesMax);
      const small = await this.#fetch({ maxBytes, waitMs, isSmallOnly: true, memory: this.#call.readMemory });
      if (this.#call.isOver) return;
      if (!isWithheld([small])) return this.#take(small);
    }
    const heldBytes = await this.#call.takeRoom(HELD_PER_BYTE * this.#options.maxBytes);
    if (this.#call.isOver) return;
    const fetched = await this.#fetch({ maxBytes: Math.floor(heldBytes / HELD_PER_BYTE), waitMs: 0 });
    if (!this.#call.isOver) this.#take(fetched);
  }

  /** Its caller need not begin again. */
  async #untilQuotaAllows(): Promise<void> {
    const pauseMs = this.#call.broker.access.allowance.throttleTimeMs("consumer_byte_rate");
    if (pauseMs === 0) return;
    const { promise, resolve } = Promise.withResolvers<void>();
    const cancelTimer = this.#call.clock.after(pauseMs, resolve);
    this.#call.waitWith({
      cancel: () => {
        cancelTimer();
        resolve();
      },
    });
    await promise;
    this.#call.waitWith(null);
  }

  async #fetch(request: Omit<FetchRequest, "partitions" | "minBytes">): Promise<FetchedPartition> {
    const { topic, partition } = this.#options;
    const pending = this.#call.broker.fetch({
      partitions: [{
        topic,
        ...(this.#topicId === undefined ? {} : { topicId: this.#topicId }),
        partition,
        offset: this.#position,
        maxBytes: request.maxBytes,
      }],
      minBytes: 1,
      ...request,
    });
    this.#call.waitWith(pending);
    const [fetched] = await pending.result;
    this.#call.waitWith(null);
    assert(fetched !== undefined, "A fetch of one partition answers with one");
    return fetched;
  }

  #take(fetched: FetchedPartition): void {
    const { error, batches } = fetched;
    if (error !== undefined) {
      if (!this.#options.isFollowing && isBeyondEnd(error, this.#position)) {
        this.#end = this.#position as Offset;
        return;
      }
      throw error;
    }
    if (!this.#isBegun) {
      this.#isBegun = true;
      this.#topicId = fetched.topicId;
      if (!this.#options.isFollowing) this.#end = fetched.highWatermark;
      // Those who follow learn that the stream has begun, though there may be nothing yet.
      this.#call.respond();
    }
    this.#position = fetched.offset;
    if (batches.length === 0) this.#checkNothing();
    this.#isBehind = (batches.at(-1)?.endOffset ?? Infinity) < fetched.highWatermark;
    this.#page = this.#batches = batches;
    this.#hold(batches, 0);
  }

  /** There was nothing to read: to ask again must make sense, or it would never end. */
  #checkNothing(): void {
    if (!this.#options.isFollowing) this.#end = this.#position as Offset;
    // Its fetches do not wait any more.
    else if (!this.#call.broker.isReady) throw new SentinelError("shutting_down", "the broker is stopping");
  }

  #hold(batches: readonly RecordBatch[], openedBytes: number): void {
    const bytes = batches.reduce((sum, batch) => sum + batch.sizeBytes, openedBytes);
    this.#call.hold(HELD_PER_BYTE * bytes, () => this.#dropPage());
  }

  #damaged(fault: string): SentinelError {
    const { topic, partition } = this.#options;
    return new SentinelError(
      "corrupt_batch",
      `${partitionName(topic, partition)} cannot be read at offset ${this.#position}: ${fault}`,
    );
  }
}

function writeRecord(writer: ByteWriter, cursor: RecordCursor): void {
  const { bytes, keyBytes, keyStart, end } = cursor;
  const valueReader = new ByteReader(bytes, keyStart + Math.max(0, keyBytes), end);
  const valueBytes = valueReader.varint();
  writeFramed(writer, RECORD, {
    key: keyBytes <= 0 ? NOTHING : bytes.subarray(keyStart, keyStart + keyBytes),
    value: valueBytes <= 0 ? NOTHING : valueReader.take(valueBytes),
    offset: BigInt(cursor.offset),
    timestamp: BigInt(cursor.timestamp) * NS_OF_MS,
  });
}

/** An offset beyond the log's end ends the stream without an error. */
function isBeyondEnd(error: SentinelError, position: StartOffset): boolean {
  const tail = error.facts["tail"];
  return error.code === "offset_out_of_range" && typeof tail === "number" && typeof position === "number" &&
    position > tail;
}
