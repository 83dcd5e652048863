/** A client that finds leaders and coordinators itself and retries, as Kafka clients do. Some requests arrive late. */
import { type ErrorCode, SentinelError } from "../../../src/base/errors.ts";
import type { BrokerApi } from "../../../src/broker/broker_api.ts";
import { ClusterClient, LeaderSearch, NoResponse } from "../cluster/cluster_client.ts";
import type { NodeHost } from "../cluster/node_host.ts";
import { failureOf } from "../cluster/sequenced_producer.ts";
import { LATE_REQUESTS } from "./transaction_faults.ts";
import type { TransactionsWorld } from "./transactions_world.ts";

type Request<Result> = (broker: BrokerApi) => Promise<Result>;

const ATTEMPTS_MAX = 8;
/** The errors after which a client does not repeat the same request. */
const FINAL_ERRORS: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  "producer_fenced",
  "invalid_producer_epoch",
  "invalid_producer_id_mapping",
  "invalid_txn_state",
  "transaction_abortable",
  "out_of_order_sequence",
  "unknown_member",
  "illegal_generation",
  "rebalance_in_progress",
]);

export class KafkaClient extends ClusterClient {
  declare readonly world: TransactionsWorld;
  /** The number of requests that a broker may still act on. */
  unsettled = 0;
  readonly #targets = new Map<string, LeaderSearch>();

  constructor(world: TransactionsWorld, name: string) {
    super(world, name, false);
  }

  /** Sends the request to the leader or coordinator called `target`. Throws a final error, or the last one. */
  async send<Result>(target: string, request: Request<Result>, mayBeLate = true): Promise<Result> {
    const { world, random } = this;
    const search = this.#targets.get(target) ?? new LeaderSearch(world.hosts, random.below(world.hosts.length));
    this.#targets.set(target, search);
    for (let attempt = 1;; attempt++) {
      const { host } = search;
      if (mayBeLate && !world.isEnding && world.hasFault(LATE_REQUESTS) && random.chance(1, 15)) {
        void world.guard(() => this.#sendLate(host, request));
      }
      try {
        return await this.#track(host, request);
      } catch (thrown) {
        const failure = failureOf(thrown);
        if (attempt === ATTEMPTS_MAX || (failure instanceof SentinelError && FINAL_ERRORS.has(failure.code))) {
          throw failure;
        }
        if (search.host === host && !isBusy(failure)) search.next();
        await world.sleep(attempt < world.hosts.length ? 1 : 40 * attempt);
      }
    }
  }

  /** A copy of the request that was stuck in an abandoned connection. */
  async #sendLate(host: NodeHost, request: Request<unknown>): Promise<void> {
    this.unsettled += 1;
    await this.world.sleep(this.random.below(this.random.pick([50, 1_000])));
    await this.#track(host, request).catch(failureOf);
    this.unsettled -= 1;
  }

  async #track<Result>(host: NodeHost, request: Request<Result>): Promise<Result> {
    // A paused process starts the request later, perhaps after the client has given up.
    const { promise: finished, resolve } = Promise.withResolvers<void>();
    let hasStarted = false;
    this.unsettled += 1;
    void finished.then(() => this.unsettled -= 1);
    try {
      return await this.call(host, (broker) => {
        hasStarted = true;
        void host.process?.disk.halted.then(() => resolve());
        return request(broker).finally(resolve);
      });
    } finally {
      if (!hasStarted) {
        if (host.process?.events.isStopped === true) void this.world.sleep(5_000).then(resolve);
        else resolve();
      }
    }
  }
}

/** Whether the error comes from the right node. */
function isBusy(failure: SentinelError | NoResponse): boolean {
  return !(failure instanceof NoResponse) &&
    ["concurrent_transactions", "coordinator_loading", "unstable_offset_commit"].includes(failure.code);
}

/** Throws an error that a group operation returned as a value. */
export function assertNoError(error: ErrorCode | null | undefined): void {
  if (error !== null && error !== undefined) throw new SentinelError(error, `The group coordinator returned ${error}`);
}
