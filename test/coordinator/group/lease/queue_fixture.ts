/** Drives the queue `g` on the topic `orders` of a broker with a manual clock. */
import { ok } from "node:assert/strict";
import type { BrokerApi } from "../../../../src/broker/broker_api.ts";
import {
  type AcquiredLease,
  type AcquireRequest,
  type QueueStatus,
  totalDepth,
} from "../../../../src/coordinator/group/lease/leases_api.ts";
import { QUEUE_DEFAULTS, type QueueSettings } from "../../../../src/coordinator/group/lease/queue_settings.ts";
import { type LeaseChange, parseLeaseToken } from "../../../../src/coordinator/group/lease/types.ts";

export const DEAD = "orders.dead.g";

type Fields<Kind> = Omit<Extract<LeaseChange, { kind: Kind }>, "kind" | "claim">;

export class TestQueue {
  readonly #broker: BrokerApi;
  readonly #group: string;

  constructor(broker: BrokerApi, group = "g") {
    this.#broker = broker;
    this.#group = group;
  }

  configure(settings: Partial<QueueSettings> = {}): Promise<void> {
    return this.#broker.groups.queues.configure(this.#group, { ...QUEUE_DEFAULTS, topics: ["orders"], ...settings });
  }

  /** A job is `value` or `key:value`. */
  async enqueue(...jobs: readonly string[]): Promise<void> {
    const records = jobs.map((job) => {
      const key = job.includes(":") ? new TextEncoder().encode(job.split(":")[0]) : null;
      return { record: { key, value: new TextEncoder().encode(job), headers: [] }, partition: 0 };
    });
    for (const outcome of await this.#broker.produceRecords("orders", records, { acks: "all" })) ok(outcome.ok);
  }

  acquire(request: Partial<AcquireRequest> = {}): Promise<readonly AcquiredLease[]> {
    const defaults = { topics: ["orders"], recordsMax: 100, bytesMax: 1_000_000, waitMs: 0 };
    return this.#broker.groups.leases.acquire(this.#group, { ...defaults, ...request }).result;
  }

  /** Acquires a single lease. */
  async take(recordsMax = 100): Promise<AcquiredLease> {
    const leases = await this.acquire({ recordsMax });
    ok(leases.length === 1, `Expected one lease, but got ${leases.length}`);
    return leases[0]!;
  }

  ack(lease: AcquiredLease, fields: Fields<"ack"> = {}): Promise<string> {
    return this.#change({ kind: "ack", claim: parseLeaseToken(lease.token), ...fields });
  }

  nack(lease: AcquiredLease, fields: Fields<"nack"> = {}): Promise<string> {
    return this.#change({ kind: "nack", claim: parseLeaseToken(lease.token), ...fields });
  }

  release(lease: AcquiredLease, fields: Fields<"release"> = {}): Promise<string> {
    return this.#change({ kind: "release", claim: parseLeaseToken(lease.token), ...fields });
  }

  extend(lease: AcquiredLease): Promise<string> {
    return this.#change({ kind: "extend", claim: parseLeaseToken(lease.token) });
  }

  async status(): Promise<QueueStatus> {
    return (await this.#broker.groups.queues.status(this.#group))!;
  }

  /** The counts that are not zero. */
  async depth(): Promise<Record<string, number>> {
    const { oldestReadyMs: _, ...counts } = totalDepth((await this.status()).topics);
    return Object.fromEntries(Object.entries(counts).filter(([, count]) => count > 0));
  }

  /** Waits until the coordinator has dead-lettered this many records since it loaded the group. */
  whenDeadLettered(count: number): Promise<void> {
    return until(async () => (await this.status()).deliveries.deadLettered >= count);
  }

  whenProblem(pattern: RegExp): Promise<void> {
    return until(async () => pattern.test((await this.status()).problem ?? ""));
  }

  /** Returns `ok`, `duplicate` or the error code. */
  async #change(change: LeaseChange): Promise<string> {
    const [outcome] = await this.#broker.groups.leases.change(this.#group, [change]);
    return outcome!.error ?? (outcome!.isDuplicate ? "duplicate" : "ok");
  }
}

export function jobsOf(...leases: readonly Pick<AcquiredLease, "records">[]): string[] {
  return leases.flatMap(({ records }) => records.map(({ value }) => new TextDecoder().decode(value!)));
}

/** Lets background work run until the condition holds. The limit counts turns of the event loop, not time. */
export async function until(condition: () => boolean | Promise<boolean>): Promise<void> {
  for (let turns = 0; !await condition(); turns++) {
    ok(turns < 5_000, "The condition never held");
    await new Promise((resolve) => setTimeout(resolve, 0));
  }
}
