import { assert } from "../../base/assert.ts";
import { SentinelError } from "../../base/errors.ts";
import { type Offset, type PartitionId, partitionName } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import { notReadyError } from "../../broker/readiness.ts";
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

const NS_PER_MS = 1_000_000n;
/** Records are sent in chunks of about this size, to avoid one socket write per record. */
const CHUNK_BYTES = 32 * 1024;
/** Extra space for the prefix, offset and timestamp of a record that is larger than a chunk. */
const RECORD_OVERHEAD_BYTES = 64;
/** A record is in memory twice while it is sent: in its batch and in the encoded message. */
const HELD_PER_BYTE = 2;
const EMPTY = new Uint8Array(0);

export interface PartitionReaderOptions {
  readonly topic: string;
  readonly partition: PartitionId;
  readonly start: StartOffset;
  /** The maximum size of one read. The first batch is always returned in full. */
  readonly maxBytes: number;
  /** Whether to wait for new records at the end of the log. */
  readonly isFollowing: boolean;
}

/**
 * Reads a partition's records as gRPC messages. The read-ahead counts against the call's memory budget. It is dropped
 * if the peer stops reading, and is fetched again later.
 */
export class RecordMessages {
  readonly #call: CallContext;
  readonly #options: PartitionReaderOptions;
  /** The offset of the next record. Before the first read, the requested start position. */
  #position: StartOffset;
  /** The offset at which a non-following stream ends. Set by the first read. */
  #end: Offset = Infinity;
  #hasStarted = false;
  /** Whether the last read stopped before the high watermark. */
  #isBehind = false;
  /** The topic id from the first read, which detects a topic that is deleted and recreated under the same name. */
  #topicId: string | undefined;
  #batches: readonly RecordBatch[] = [];
  /** All batches of the last read. Their buffers are held until the page is dropped. */
  #page: readonly RecordBatch[] = [];
  #cursor: RecordCursor | null = null;
  /** The end offset (exclusive) of the cursor's batch. */
  #batchEnd: Offset = 0;

  constructor(call: CallContext, options: PartitionReaderOptions) {
    this.#call = call;
    this.#options = options;
    this.#position = options.start;
  }

  /** Returns the next length-prefixed records, or null at the end of the stream or once the call has ended. */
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
      // Allocate the final size up front. Growing the buffer would create garbage twice the size of a large record.
      writer ??= new ByteWriter(
        Math.max(cursor.end - cursor.start, Math.min(cursor.bytes.length, CHUNK_BYTES)) + RECORD_OVERHEAD_BYTES,
      );
      writeRecord(writer, cursor);
      if (writer.at >= CHUNK_BYTES) return writer.written;
    }
    // Send the records that precede the corruption first. The next call throws the error.
    if (cursor.error !== null && writer === null) throw this.#corruptionError(cursor.error);
    if (cursor.error === null) {
      this.#cursor = null;
      // Skip to the end of the batch, past any gap left by compaction.
      this.#position = Math.min(this.#end, Math.max(from, this.#batchEnd));
    }
    return writer?.written ?? null;
  }

  async #openNext(): Promise<void> {
    const [batch, ...rest] = this.#batches;
    this.#batches = rest;
    assert(batch !== undefined, "No batch is left to read");
    const isCompressed = batch.codec !== "none";
    const plain = isCompressed
      ? await decompressRecords(batch, this.#call.compression, LIMITS.decompressedBytesMax)
      : null;
    if (this.#call.isOver) return;
    // The read reserved memory only for the compressed size.
    this.#call.cost.respond(plain?.length ?? 0);
    if (isCompressed) this.#hold([batch, ...rest], plain!.length);
    this.#batchEnd = batch.endOffset;
    if (!batch.isControl) this.#cursor = new RecordCursor(batch, plain);
    else this.#position = Math.max(this.#position as Offset, batch.endOffset);
  }

  #dropPage(): void {
    // Do not release the buffers after the call has ended, because a batch may still be decompressing.
    if (!this.#call.isOver) { for (const { refCount } of this.#page) refCount?.release(); }
    this.#call.cost.set(0);
    this.#page = this.#batches = [];
    this.#cursor = null;
  }

  async #read(): Promise<void> {
    this.#dropPage();
    this.#call.hold(0, () => {});
    if (this.#hasStarted) await this.#untilQuotaAllows();
    if (!this.#isBehind) {
      // Try a small fetch first, so that a waiting call holds no memory and a caught-up consumer does not queue behind
      // large reads.
      const waitMs = this.#options.isFollowing && this.#hasStarted ? LIMITS.fetchWaitMsMax : 0;
      const maxBytes = Math.min(this.#options.maxBytes, LIMITS.smallRequestBytesMax);
      const small = await this.#fetch({ maxBytes, waitMs, isSmallOnly: true, memory: this.#call.readMemory });
      if (this.#call.isOver) return;
      if (!isWithheld([small])) return this.#onFetched(small);
    }
    const heldBytes = await this.#call.reserveMemory(HELD_PER_BYTE * this.#options.maxBytes);
    if (this.#call.isOver) return;
    const fetched = await this.#fetch({ maxBytes: Math.floor(heldBytes / HELD_PER_BYTE), waitMs: 0 });
    if (!this.#call.isOver) this.#onFetched(fetched);
  }

  /** Waits out the throttle time instead of failing, so that the client does not have to restart the stream. */
  async #untilQuotaAllows(): Promise<void> {
    const throttleTimeMs = this.#call.broker.security.quota.throttleTimeMs("consumer_byte_rate");
    if (throttleTimeMs === 0) return;
    const { promise, resolve } = Promise.withResolvers<void>();
    const cancelTimer = this.#call.clock.after(throttleTimeMs, resolve);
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
    assert(fetched !== undefined, "A single-partition fetch returned no partition");
    return fetched;
  }

  #onFetched(fetched: FetchedPartition): void {
    const { error, batches } = fetched;
    if (error !== undefined) {
      if (!this.#options.isFollowing && isBeyondEnd(error, this.#position)) {
        this.#end = this.#position as Offset;
        return;
      }
      throw error;
    }
    if (!this.#hasStarted) {
      this.#hasStarted = true;
      this.#topicId = fetched.topicId;
      if (!this.#options.isFollowing) this.#end = fetched.lastStable;
      // Send the headers now, so that a following client sees the stream start even if there are no records yet.
      this.#call.respond();
    }
    this.#position = fetched.offset;
    if (batches.length === 0) this.#onEmptyFetch();
    this.#isBehind = (batches.at(-1)?.endOffset ?? Infinity) < fetched.lastStable;
    this.#page = this.#batches = batches;
    this.#hold(batches, 0);
  }

  /** Ends the stream after an empty fetch unless the next fetch can wait for records. Otherwise it would spin. */
  #onEmptyFetch(): void {
    if (!this.#options.isFollowing) this.#end = this.#position as Offset;
    // Fetches return immediately during shutdown.
    else if (!this.#call.broker.isReady) throw notReadyError(this.#call.broker.notReadyReasons);
  }

  #hold(batches: readonly RecordBatch[], decompressedBytes: number): void {
    const bytes = batches.reduce((sum, batch) => sum + batch.sizeBytes, decompressedBytes);
    this.#call.hold(HELD_PER_BYTE * bytes, () => this.#dropPage());
  }

  #corruptionError(reason: string): SentinelError {
    const { topic, partition } = this.#options;
    return new SentinelError(
      "corrupt_batch",
      `${partitionName(topic, partition)} cannot be read at offset ${this.#position}: ${reason}`,
    );
  }
}

function writeRecord(writer: ByteWriter, cursor: RecordCursor): void {
  const { bytes, keyBytes, keyStart, end } = cursor;
  const valueReader = new ByteReader(bytes, keyStart + Math.max(0, keyBytes), end);
  const valueBytes = valueReader.varint();
  writeFramed(writer, RECORD, {
    key: keyBytes <= 0 ? EMPTY : bytes.subarray(keyStart, keyStart + keyBytes),
    value: valueBytes <= 0 ? EMPTY : valueReader.take(valueBytes),
    offset: BigInt(cursor.offset),
    timestamp: BigInt(cursor.timestamp) * NS_PER_MS,
  });
}

/** An offset beyond the log's end ends the stream without an error. */
function isBeyondEnd(error: SentinelError, position: StartOffset): boolean {
  const tail = error.details["tail"];
  return error.code === "offset_out_of_range" && typeof tail === "number" && typeof position === "number" &&
    position > tail;
}
