import type { Pending } from "../../base/async.ts";
import { SentinelError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import { RpcError } from "../../cluster/peers.ts";
import type { Clock } from "../../platform/clock.ts";
import { isWithheld } from "../../partitions/fetch/fetch_service.ts";
import type { FetchedPartition, FetchPartition, FetchRequest } from "../../partitions/types.ts";
import { type Forwarder, isWrongNode } from "./forwarder.ts";

export interface ScatterFetchOptions {
  readonly forwarder: Forwarder;
  /** Sends one fetch to one node, which may be this one. */
  readonly fetchFrom: (leader: NodeId, request: FetchRequest) => Pending<readonly FetchedPartition[]>;
  readonly clock: Clock;
  /** Catches up with the controller's metadata, if that is possible. */
  readonly refreshMetadata: () => Promise<void>;
  /** Returns null if no leader is known. */
  readonly leaderOf: (partition: FetchPartition) => NodeId | null;
}

/**
 * Runs one fetch across the leaders of its partitions, with one request for each leader. The first leader to respond
 * cancels the long polls of the others. A partition whose leader changes is fetched again.
 */
export class ScatterFetch {
  readonly #request: FetchRequest;
  readonly #options: ScatterFetchOptions;
  /** The offset to fetch from in each partition. Once `earliest` or `latest` is resolved, retries keep that offset. */
  #partitions: readonly FetchPartition[];
  #waits: readonly Pending<unknown>[] = [];
  #isCanceled = false;

  constructor(request: FetchRequest, options: ScatterFetchOptions) {
    this.#request = request;
    this.#options = options;
    this.#partitions = request.partitions;
  }

  cancel(): void {
    this.#isCanceled = true;
    for (const wait of this.#waits) wait.cancel();
  }

  async run(): Promise<readonly FetchedPartition[]> {
    const { clock, forwarder } = this.#options;
    const startedMs = clock.monotonicMs();
    while (true) {
      const elapsedMs = clock.monotonicMs() - startedMs;
      const results = await this.#fetchOnce(Math.max(0, this.#request.waitMs - elapsedMs));
      const isExpired = clock.monotonicMs() - startedMs >= Math.max(this.#request.waitMs, LIMITS.forwardTimeoutMs);
      const isComplete = !results.some(isNotLeader) || results.some(({ batches }) => batches.length > 0);
      if (isComplete || isExpired || this.#isCanceled || forwarder.isClosed) {
        // A leader also ends the wait when the topic gains partitions, which this node may not know of yet.
        const mayHaveGrown = this.#request.partitionsKnown !== undefined && !this.#isCanceled &&
          clock.monotonicMs() - startedMs < this.#request.waitMs &&
          results.every(({ batches, error }) => batches.length === 0 && error === undefined);
        if (mayHaveGrown) await this.#options.refreshMetadata();
        return limitBytes(results, this.#request.maxBytes);
      }
      this.#partitions = this.#partitions.map((partition, at) =>
        results[at]!.error === undefined ? { ...partition, offset: results[at]!.offset } : partition
      );
      await forwarder.backOff();
    }
  }

  async #fetchOnce(waitMs: number): Promise<readonly FetchedPartition[]> {
    const indexesByLeader = new Map<NodeId | null, number[]>();
    for (const [at, partition] of this.#partitions.entries()) {
      const leader = this.#options.leaderOf(partition);
      indexesByLeader.set(leader, [...indexesByLeader.get(leader) ?? [], at]);
    }
    // A partition without a leader is retried soon, so the others must not wait long.
    const leaderWaitMs = indexesByLeader.has(null) ? Math.min(waitMs, LIMITS.ownerRetryMs) : waitMs;
    const results: FetchedPartition[] = [];
    const parts = [...indexesByLeader].map(([leader, indexes]) => ({
      indexes,
      wait: this.#fetchPart(leader, indexes, leaderWaitMs),
    }));
    this.#waits = parts.map(({ wait }) => wait);
    if (this.#isCanceled) this.cancel();
    const cancelOthers = (done: Pending<unknown>): void => {
      for (const { wait } of parts) if (wait !== done) wait.cancel();
    };
    await Promise.all(parts.map(async ({ indexes, wait }) => {
      try {
        const fetched = await wait.result;
        for (const [index, at] of indexes.entries()) results[at] = fetched[index]!;
      } finally {
        cancelOthers(wait);
      }
    }));
    return results;
  }

  /** Fetches a leader's partitions. If the leader is unknown or unreachable, each partition gets a `not_leader` error. */
  #fetchPart(leader: NodeId | null, indexes: readonly number[], waitMs: number): Pending<readonly FetchedPartition[]> {
    const { forwarder } = this.#options;
    const partitions = indexes.map((at) => this.#partitions[at]!);
    const failAll = (error: SentinelError): readonly FetchedPartition[] =>
      partitions.map(({ topic, partition }) => ({ topic, partition, error, ...NO_RECORDS }));
    if (leader === null) {
      const error = new SentinelError("not_leader", "The partition has no leader");
      return { result: forwarder.backOff().then(() => failAll(error)), cancel: () => {} };
    }
    const request = { ...this.#request, partitions, waitMs };
    const pending = leader === forwarder.node ? this.#call(leader, request) : this.#callWithinMemory(leader, request);
    const receive = async (): Promise<readonly FetchedPartition[]> => {
      try {
        return await pending.result;
      } catch (thrown) {
        // A fetch is idempotent, so a lost response is treated like a leader change and retried.
        if (!(thrown instanceof RpcError) && !isWrongNode(thrown)) throw thrown;
        return failAll(new SentinelError("not_leader", (thrown as Error).message, { cause: thrown }));
      }
    };
    return { result: receive(), cancel: () => pending.cancel() };
  }

  #call(leader: NodeId, request: FetchRequest): Pending<readonly FetchedPartition[]> {
    return this.#options.fetchFrom(leader, request);
  }

  /**
   * Fetches from another node without reserving memory for the duration of a long poll. The first request accepts only
   * a small response. If the leader has more data, this node reserves memory and fetches again.
   */
  #callWithinMemory(leader: NodeId, { memory, ...request }: FetchRequest): Pending<readonly FetchedPartition[]> {
    if (memory === undefined || request.isSmallOnly) return this.#call(leader, request);
    const { clock } = this.#options;
    const untilMs = clock.monotonicMs() + request.waitMs;
    let [current, isCanceled]: [Pending<unknown> | null, boolean] = [null, false];
    const step = <Result>(pending: Pending<Result>): Promise<Result> => {
      current = pending;
      if (isCanceled) pending.cancel();
      return pending.result;
    };
    const fetch = async (): Promise<readonly FetchedPartition[]> => {
      const small = await step(this.#call(leader, { ...request, isSmallOnly: true }));
      if (!isWithheld(small, request.isolation)) return small;
      const reservation = memory.waitForCapacity?.(request.maxBytes) ?? null;
      const maxBytes = reservation === null ? memory.reserve(request.maxBytes) : await step(reservation);
      if (reservation !== null && maxBytes === 0) return small;
      const partitions = request.partitions.map((each, at) =>
        each.offset === "latest" && small[at]!.error === undefined ? { ...each, offset: small[at]!.offset } : each
      );
      const waitMs = Math.max(0, untilMs - clock.monotonicMs());
      try {
        return await step(this.#call(leader, { ...request, partitions, maxBytes, waitMs }));
      } finally {
        memory.release(maxBytes);
      }
    };
    const cancel = (): void => {
      isCanceled = true;
      current?.cancel();
    };
    return { result: fetch(), cancel };
  }
}

const NO_RECORDS = { offset: -1, batches: [], highWatermark: -1, lastStable: -1, logStart: -1 } as const;

/** Returns whether a retry may succeed on another node. */
function isNotLeader({ error }: FetchedPartition): boolean {
  return error?.code === "not_leader";
}

/** Applies `maxBytes` to the combined result, since each leader may have returned that much. Always keeps the first batch. */
function limitBytes(results: readonly FetchedPartition[], maxBytes: number): readonly FetchedPartition[] {
  let bytes = 0;
  return results.map((partition) => {
    const batches = partition.batches.filter(({ sizeBytes }) => {
      bytes += sizeBytes;
      return bytes <= maxBytes || bytes === sizeBytes;
    });
    return batches.length === partition.batches.length ? partition : { ...partition, batches };
  });
}
