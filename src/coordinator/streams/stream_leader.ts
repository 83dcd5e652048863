/**
 * Serves the streams of one partition during one leader epoch. Writes go through `StreamWriter`. Reads use the index, so
 * they see only committed events.
 */
import type { Pending } from "../../base/async.ts";
import { SentinelError } from "../../base/errors.ts";
import { randomUuid } from "../../base/ids.ts";
import { STREAM_LIMITS } from "../../base/stream_limits.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Random } from "../../platform/random.ts";
import type { RecordInput } from "../../records/record.ts";
import type { CoordinatorStateMachine } from "../runtime/coordinator_shard.ts";
import type { InternalLog } from "../runtime/internal_log.ts";
import type { StreamIndex } from "./stream_index.ts";
import { type AppendEvent, RESERVED_NAME, sizeOf, type StoredEvent, type StreamEvent } from "./stream_records.ts";
import {
  assertSameSettings,
  assertSameType,
  infoOf,
  isNewAppend,
  joinMessages,
  mustExist,
  prefixOfAppend,
  splitMessages,
} from "./stream_rules.ts";
import { StreamWriter } from "./stream_writer.ts";
import type * as types from "./types.ts";

export interface StreamLeaderOptions {
  /** The cluster's clock. */
  readonly clock: Clock;
  readonly random: Random;
  readonly counters: { appends: number; appendedBytes: number; expired: number };
  /** Calls `StreamLeader.isForkOf` on the leader of `name`. */
  readonly isForkOf: (name: string, sourceId: string, depth: number) => Promise<boolean>;
}

export class StreamLeader implements CoordinatorStateMachine<RecordInput> {
  readonly #log: InternalLog<RecordInput>;
  readonly #index: StreamIndex;
  readonly #options: StreamLeaderOptions;
  #writer: StreamWriter;
  /** The waiting readers of each stream. The nodes that they are connected to limit their number (`httpWaitsMax`). */
  readonly #readers = new Map<string, Set<() => void>>();
  #isSweeping = false;
  #isUnloaded = false;

  constructor(log: InternalLog<RecordInput>, index: StreamIndex, options: StreamLeaderOptions) {
    this.#log = log;
    this.#index = index;
    this.#options = options;
    this.#writer = this.#newWriter();
  }

  // -- Lifecycle ------------------------------------------------------------------------------------------------------

  restore(): void {}

  restoreInvalid(): string {
    return "";
  }

  async prepare(): Promise<void> {
    this.#writer = this.#newWriter();
    await this.#writer.load().catch((thrown: unknown) => this.#rethrow(thrown));
  }

  onLoaded(): void {
    this.#index.onChange = (name) => this.#wake(name);
  }

  onUnloaded(): void {
    this.#isUnloaded = true;
    this.#writer.close();
    for (const name of this.#readers.keys()) this.#wake(name);
  }

  get streamCount(): number {
    return this.#writer.share.used - this.#writer.gone.size;
  }

  get readerCount(): number {
    let count = 0;
    for (const { size } of this.#readers.values()) count += size;
    return count;
  }

  // -- Writes ---------------------------------------------------------------------------------------------------------

  /** `copy` is the result of `copyForFork` if the request is for a fork. */
  async create(name: string, request: types.CreateRequest, copy: types.ForkCopy | null): Promise<types.CreateResult> {
    const { body, closes, owner, fork } = request;
    const hasExpiry = request.ttlSeconds !== undefined || request.expiresAtMs !== undefined;
    const { ttlSeconds, expiresAtMs } = hasExpiry || copy === null ? request : copy;
    const contentType = copy?.contentType ?? request.contentType ?? "application/octet-stream";
    const id = randomUuid((into) => this.#options.random.fill(into));
    const settings = { id, contentType, ttlSeconds, expiresAtMs, owner, origin: copy?.origin };
    await this.#settle(name);
    return await this.#writer.change(name, (head) => {
      if (head.state !== null) {
        // Without an explicit offset, a retry matches even if the source has grown meanwhile.
        const position = fork?.position ?? head.state.origin?.position ?? 0;
        assertSameSettings(
          name,
          head.state,
          { ...settings, origin: copy ? { ...copy.origin, position } : undefined },
          closes,
        );
        return { ...infoOf(head.state), isCreated: false, copiedBytes: 0 };
      }
      const { share } = this.#writer;
      if (share.available(owner ?? null) === 0) throw share.error(owner ?? null, "Delete streams, or give them a TTL");
      const inherited = copy?.appends ?? [];
      const events: StreamEvent[] = [{ kind: "create", ...settings }];
      for (const messages of inherited) events.push({ kind: "append", messages });
      const messages = splitMessages(contentType, body);
      if (messages.length > 0 || closes) events.push({ kind: "append", messages, closes: closes || undefined });
      this.#writer.write(head, events);
      this.#count(messages);
      return { ...infoOf(head.state!), isCreated: true, copiedBytes: sizeOf(inherited.flat()) };
    });
  }

  async append(name: string, request: types.AppendRequest): Promise<types.AppendResult> {
    const { body, closes, producer, streamSeq } = request;
    await this.#settle(name);
    return await this.#writer.change(name, async (head) => {
      const state = mustExist(name, head.state);
      this.#writer.touch(name);
      const known = producer === null ? null : await this.#writer.producerOf(head, producer.id);
      if (!isNewAppend(name, state, known, request)) {
        return { end: state.end, isClosed: state.isClosed === true, hasAppended: false, producer: known };
      }
      const messages = splitMessages(state.contentType, body);
      if (messages.length === 0 && body.length > 0) {
        throw new SentinelError("invalid_request", "An empty JSON array cannot be appended");
      }
      const optional = { producer: producer ?? undefined, streamSeq: streamSeq ?? undefined };
      this.#writer.write(head, [{ kind: "append", messages, ...optional, closes: closes || undefined }]);
      this.#count(messages);
      return { end: head.state!.end, isClosed: closes, hasAppended: messages.length > 0, producer };
    }, producer);
  }

  async delete(name: string): Promise<void> {
    await this.#settle(name);
    await this.#writer.change(name, (head) => {
      mustExist(name, head.state);
      this.#writer.remove(head);
    });
  }

  // -- Reads ----------------------------------------------------------------------------------------------------------

  async describe(name: string): Promise<types.StreamInfo> {
    return infoOf(await this.#current(name, null));
  }

  /** Canceling ends the wait, and the result is then an empty page. */
  read(name: string, request: types.ReadRequest): Pending<types.StreamPage> {
    let isOver = request.waitMs === 0;
    let changed = Promise.withResolvers<void>();
    const wake = (): void => changed.resolve();
    const cancel = (): void => {
      isOver = true;
      wake();
    };
    const run = async (): Promise<types.StreamPage> => {
      if (request.streamId === null) this.#writer.touch(name);
      let state = await this.#current(name, request.streamId);
      const from = request.from ?? state.end;
      if (from > state.end) throw await this.#beyondEnd(name);
      while (from === state.end && state.isClosed !== true && !isOver) {
        await changed.promise;
        changed = Promise.withResolvers();
        state = await this.#current(name, state.id);
      }
      const appends = await this.#appends(name, state, from, state.end, request);
      const body = joinMessages(state.contentType, appends.flat());
      return { ...infoOf(state), from, next: from + appends.length, body };
    };
    if (isOver) return { result: run(), cancel };
    // Register first, so that no change is missed between the lookup and the wait.
    const readers = this.#readers.get(name) ?? new Set();
    this.#readers.set(name, readers.add(wake));
    const cancelTimer = this.#options.clock.after(request.waitMs, cancel);
    const unregister = (): void => {
      cancelTimer();
      readers.delete(wake);
      if (readers.size === 0) this.#readers.delete(name);
    };
    const result = run();
    result.then(unregister, unregister);
    return { result, cancel };
  }

  // -- Forks ----------------------------------------------------------------------------------------------------------

  /**
   * Returns what the stream `forkName` inherits, and notes that name in the source. The note is only a hint, which
   * `#settle` verifies, so nothing has to be undone if the fork is not created or is deleted later.
   */
  async copyForFork(forkName: string, fork: types.ForkRequest, contentType: string | null): Promise<types.ForkCopy> {
    const { source: name, subOffset } = fork;
    try {
      const state = await this.#current(name, null);
      if (contentType !== null) assertSameType(name, state, contentType);
      const position = fork.position ?? state.end;
      if (position > state.end) throw await this.#beyondEnd(name);
      const appends = await this.#copy(name, state, Math.min(state.end, position + (subOffset > 0 ? 1 : 0)));
      if (subOffset > 0) appends[position] = prefixOfAppend(state.contentType, appends[position] ?? [], subOffset);
      await this.#writer.change(name, (head) => {
        const { forks } = mustExist(name, head.state?.id === state.id ? head.state : null);
        if (forks?.includes(forkName) !== true) this.#writer.write(head, [{ kind: "fork", name: forkName }]);
      });
      const { id, ttlSeconds, expiresAtMs } = state;
      const origin = { name, id, position, subOffset };
      return { origin, contentType: state.contentType, ttlSeconds, expiresAtMs, appends };
    } catch (thrown) {
      if (!(thrown instanceof SentinelError && thrown.code === "stream_gone")) throw thrown;
      throw new SentinelError("stream_conflict", `Stream ${name} was deleted, and cannot be forked`);
    }
  }

  /** Whether `name` is a fork of that source. A deleted fork counts while it has forks, up to `depth` generations. */
  async isForkOf(name: string, sourceId: string, depth: number): Promise<boolean> {
    const isFork = (): Promise<boolean> => this.#writer.change(name, ({ state }) => state?.origin?.id === sourceId);
    if (!await isFork()) return false;
    if (depth === 0 || !this.#writer.gone.has(name)) return true;
    await this.#settle(name, depth - 1);
    return await isFork();
  }

  // -- Background work ------------------------------------------------------------------------------------------------

  /** Deletes expired streams, frees the names of deleted sources, and seals old tombstones for compaction. */
  async sweep(segmentMs: number): Promise<void> {
    if (this.#isSweeping) return;
    this.#isSweeping = true;
    try {
      const writer = this.#writer;
      await Promise.all(writer.expired(STREAM_LIMITS.sweepStreamsMax).map((name) => writer.change(name, () => {})));
      // Compaction skips the active segment, and only an append rolls it.
      const { unsealedDeleteMs } = await this.#index.at(0);
      if (unsealedDeleteMs > 0 && this.#options.clock.nowMs() - unsealedDeleteMs > segmentMs) {
        await writer.change(RESERVED_NAME, (head) => writer.write(head, [{ kind: "delete" }]));
      }
      for (const name of [...writer.gone].slice(0, STREAM_LIMITS.sweepSourcesMax)) {
        // Move it to the end, so that every source gets its turn.
        if (writer.gone.delete(name)) writer.gone.add(name);
        await this.#settle(name, 0);
      }
    } finally {
      this.#isSweeping = false;
    }
  }

  // -- Internals ------------------------------------------------------------------------------------------------------

  #newWriter(): StreamWriter {
    const { clock, counters } = this.#options;
    const writer = new StreamWriter(this.#log, this.#index, clock, () => counters.expired += 1);
    if (this.#isUnloaded) writer.close();
    return writer;
  }

  #wake(name: string): void {
    for (const wake of this.#readers.get(name) ?? []) wake();
  }

  #count(messages: types.Messages): void {
    const { counters } = this.#options;
    counters.appends += messages.length > 0 ? 1 : 0;
    counters.appendedBytes += sizeOf(messages);
  }

  /** Commits the deletion of a stream that has expired, and frees the name of a deleted one that has no forks left. */
  async #settle(name: string, depth: number = STREAM_LIMITS.forkDepthMax): Promise<void> {
    const writer = this.#writer;
    if (!writer.isEnding(name) && !writer.gone.has(name)) return;
    const state = await writer.change(name, (head) => head.state);
    if (state?.isGone !== true) return;
    for (const fork of state.forks!.toReversed()) if (await this.#options.isForkOf(fork, state.id, depth)) return;
    await writer.change(name, (head) => {
      if (head.state?.id === state.id) writer.write(head, [{ kind: "delete" }]);
    });
  }

  /** Returns a stream's committed state. See `ReadRequest.streamId`. */
  async #current(name: string, streamId: string | null): Promise<types.StreamState> {
    await this.#settle(name);
    if (streamId === null) await this.#writer.confirm();
    this.#writer.assertOpen();
    const store = await this.#index.at(this.#index.replica.highWatermark);
    const state = await store.state(name).catch((thrown: unknown) => this.#rethrow(thrown));
    if (streamId === null || state?.id === streamId) return mustExist(name, state);
    // A deposed leader may not know the stream yet.
    await this.#writer.confirm();
    return mustExist(name, null);
  }

  async #beyondEnd(name: string): Promise<SentinelError> {
    await this.#writer.confirm();
    return new SentinelError("invalid_request", `The offset is beyond the end of stream ${name}`);
  }

  /** Returns the first appends of `[from, to)` that fit the limits. */
  async #appends(
    name: string,
    { id }: types.StreamState,
    from: number,
    to: number,
    { bytesMax, mayExceed }: Pick<types.ReadRequest, "bytesMax" | "mayExceed">,
  ): Promise<types.Messages[]> {
    const appends: types.Messages[] = [];
    const store = await this.#index.at(0);
    let batch: StoredEvent[] = [];
    let bytes = 0;
    for (let position = from; position < Math.min(to, from + STREAM_LIMITS.readAppendsMax); position++) {
      const entry = await store.append(id, position).catch((thrown: unknown) => this.#rethrow(thrown));
      if (entry === null) throw await this.#missing(name, id, position);
      bytes += "offset" in entry ? entry.bytes : sizeOf(entry);
      if (bytes > bytesMax && !(mayExceed && position === from)) break;
      if (!("offset" in entry)) {
        appends.push(entry);
        continue;
      }
      const isWanted = ({ record }: StoredEvent): boolean => record.offset === entry.offset;
      if (!batch.some(isWanted)) batch = await this.#index.eventsAt(entry.offset);
      const event = batch.find(isWanted)?.event as AppendEvent | undefined;
      if (event === undefined) throw await this.#missing(name, id, position);
      appends.push(event.messages);
    }
    return appends;
  }

  /** Usually the stream was deleted during the read, which `#current` reports. */
  async #missing(name: string, id: string, position: number): Promise<SentinelError> {
    await this.#current(name, id);
    return new SentinelError("storage_error", `Append ${position} of stream ${name} is missing from the index or log`);
  }

  async #copy(name: string, state: types.StreamState, to: number): Promise<types.Messages[]> {
    const { forkBytesMax, forkMessagesMax, readBytesMax: bytesMax } = STREAM_LIMITS;
    const appends: types.Messages[] = [];
    let [bytes, count] = [0, 0];
    while (appends.length < to) {
      if (appends.length > 0) await new Promise<void>((resolve) => void this.#options.clock.after(0, resolve));
      for (const messages of await this.#appends(name, state, appends.length, to, { bytesMax, mayExceed: true })) {
        appends.push(messages);
        bytes += sizeOf(messages);
        count += messages.length;
      }
      if (bytes <= forkBytesMax && count <= forkMessagesMax) continue;
      const detail = `A fork can inherit at most ${forkBytesMax} bytes and ${forkMessagesMax} messages, and stream ` +
        `${name} has more. Fork it at an earlier offset`;
      throw new SentinelError("too_large", detail, { details: { limit: forkBytesMax } });
    }
    return appends;
  }

  #rethrow(thrown: unknown): never {
    this.#index.onLookupError(thrown);
    throw thrown;
  }
}
