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
  /** Null: no leader is known now. */
  readonly leaderOf: (partition: FetchPartition) => NodeId | null;
}

/**
 * One fetch from the leaders of all its partitions. Each is asked once for all that it leads, and the first that has
 * something ends the waits of the others. A partition that changes its leader is asked for again.
 */
export class ScatterFetch {
  readonly #request: FetchRequest;
  readonly #options: ScatterFetchOptions;
  /** Where each partition is read: a start that was resolved once stays. */
  #partitions: readonly FetchPartition[];
  #waits: readonly Pending<unknown>[] = [];
  #isCancelled = false;

  constructor(request: FetchRequest, options: ScatterFetchOptions) {
    this.#request = request;
    this.#options = options;
    this.#partitions = request.partitions;
  }

  cancel(): void {
    this.#isCancelled = true;
    for (const wait of this.#waits) wait.cancel();
  }

  async run(): Promise<readonly FetchedPartition[]> {
    const { clock, forwarder } = this.#options;
    const startedMs = clock.monotonicMs();
    while (true) {
      const passedMs = clock.monotonicMs() - startedMs;
      const answer = await this.#fetchOnce(Math.max(0, this.#request.waitMs - passedMs));
      const isOver = clock.monotonicMs() - startedMs >= Math.max(this.#request.waitMs, LIMITS.forwardTimeoutMs);
      const isWhole = !answer.some(isAway) || answer.some(({ batches }) => batches.length > 0);
      if (isWhole || isOver || this.#isCancelled || forwarder.isClosed) {
        return withinBytes(answer, this.#request.maxBytes);
      }
      this.#partitions = this.#partitions.map((partition, at) =>
        answer[at]!.error === undefined ? { ...partition, offset: answer[at]!.offset } : partition
      );
      await forwarder.backOff();
    }
  }

  async #fetchOnce(waitMs: number): Promise<readonly FetchedPartition[]> {
    const places = new Map<NodeId | null, number[]>();
    for (const [at, partition] of this.#partitions.entries()) {
      const leader = this.#options.leaderOf(partition);
      places.set(leader, [...places.get(leader) ?? [], at]);
    }
    // A partition without a leader is tried again soon.
    const patienceMs = places.has(null) ? Math.min(waitMs, LIMITS.ownerRetryMs) : waitMs;
    const answer: FetchedPartition[] = [];
    const parts = [...places].map(([leader, its]) => ({ its, wait: this.#ask(leader, its, patienceMs) }));
    this.#waits = parts.map(({ wait }) => wait);
    if (this.#isCancelled) this.cancel();
    const cancelOthers = (done: Pending<unknown>): void => {
      for (const { wait } of parts) if (wait !== done) wait.cancel();
    };
    await Promise.all(parts.map(async ({ its, wait }) => {
      try {
        const fetched = await wait.result;
        for (const [index, at] of its.entries()) answer[at] = fetched[index]!;
      } finally {
        cancelOthers(wait);
      }
    }));
    return answer;
  }

  /** What the leader answers of its partitions, or for each why there is no answer. */
  #ask(leader: NodeId | null, places: readonly number[], waitMs: number): Pending<readonly FetchedPartition[]> {
    const { forwarder } = this.#options;
    const partitions = places.map((at) => this.#partitions[at]!);
    const refused = (error: SentinelError): readonly FetchedPartition[] =>
      partitions.map(({ topic, partition }) => ({ topic, partition, error, ...NOTHING }));
    if (leader === null) {
      const error = new SentinelError("not_leader", "The partition has no leader now");
      return { result: forwarder.backOff().then(() => refused(error)), cancel: () => {} };
    }
    const request = { ...this.#request, partitions, waitMs };
    const pending = leader === forwarder.node ? this.#call(leader, request) : this.#callWithinMemory(leader, request);
    const answer = async (): Promise<readonly FetchedPartition[]> => {
      try {
        return await pending.result;
      } catch (thrown) {
        // Reading twice does no harm: a lost answer is one that another node may give.
        if (!(thrown instanceof RpcError) && !isWrongNode(thrown)) throw thrown;
        return refused(new SentinelError("not_leader", (thrown as Error).message, { cause: thrown }));
      }
    };
    return { result: answer(), cancel: () => pending.cancel() };
  }

  #call(leader: NodeId, request: FetchRequest): Pending<readonly FetchedPartition[]> {
    return this.#options.fetchFrom(leader, request);
  }

  /** A fetch that waits for records holds no memory. When the leader has much, room is found here, and it is asked again. */
  #callWithinMemory(leader: NodeId, { memory, ...request }: FetchRequest): Pending<readonly FetchedPartition[]> {
    if (memory === undefined || request.isSmallOnly) return this.#call(leader, request);
    const { clock } = this.#options;
    const untilMs = clock.monotonicMs() + request.waitMs;
    let [current, isCancelled]: [Pending<unknown> | null, boolean] = [null, false];
    const step = <Result>(pending: Pending<Result>): Promise<Result> => {
      current = pending;
      if (isCancelled) pending.cancel();
      return pending.result;
    };
    const fetch = async (): Promise<readonly FetchedPartition[]> => {
      const small = await step(this.#call(leader, { ...request, isSmallOnly: true }));
      if (!isWithheld(small)) return small;
      const room = memory.awaitRoom?.(request.maxBytes) ?? null;
      const maxBytes = room === null ? memory.handleFrame(request.maxBytes) : await step(room);
      if (room !== null && maxBytes === 0) return small;
      const partitions = request.partitions.map((each, at) =>
        each.offset === "latest" && small[at]!.error === undefined ? { ...each, offset: small[at]!.offset } : each
      );
      const waitMs = Math.max(0, untilMs - clock.monotonicMs());
      try {
        return await step(this.#call(leader, { ...request, partitions, maxBytes, waitMs }));
      } finally {
        memory.giveBack(maxBytes);
      }
    };
    const cancel = (): void => {
      isCancelled = true;
      current?.cancel();
    };
    return { result: fetch(), cancel };
  }
}

const NOTHING = { offset: -1, batches: [], highWatermark: -1, lastStable: -1, logStart: -1 } as const;

/** Another node may have it soon. */
function isAway({ error }: FetchedPartition): boolean {
  return error?.code === "not_leader";
}

/** Each leader may have filled the whole answer. The first batch is always whole. */
function withinBytes(answer: readonly FetchedPartition[], maxBytes: number): readonly FetchedPartition[] {
  let bytes = 0;
  return answer.map((partition) => {
    const batches = partition.batches.filter(({ sizeBytes }) => {
      bytes += sizeBytes;
      return bytes <= maxBytes || bytes === sizeBytes;
    });
    return batches.length === partition.batches.length ? partition : { ...partition, batches };
  });
}
