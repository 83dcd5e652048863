/**
 * Delivers the jobs of one queue to its push endpoint. It is a lease worker inside the broker, and sends one request per
 * lease. The leases are its only durable state: a request that a crash interrupts is repeated when its lease expires.
 *
 * An instance lives for one version of the settings on one coordinator. Its requests may outlive it.
 */
import { asSentinelError, type SentinelError } from "../../base/errors.ts";
import type { FairShare, Owner } from "../../base/fair_share.ts";
import { PUSH_LIMITS } from "../../base/push_limits.ts";
import type { Clock } from "../../platform/clock.ts";
import { originOf } from "../group/lease/dead_letters.ts";
import type { AcquiredLease, AcquireRequest, PendingLeases } from "../group/lease/leases_api.ts";
import type { PushSettings } from "../group/lease/push_settings.ts";
import { contentBytes } from "../group/lease/read_range.ts";
import { type ChangeOutcome, type LeaseChange, parseLeaseToken } from "../group/lease/types.ts";
import type { EndpointClient } from "./endpoint_client.ts";
import { type JobOutcome, outcomeOf, type PushOutcome } from "./push_outcome.ts";
import { pushRequestOf } from "./push_request.ts";
import { SendWindow } from "./send_window.ts";

/** The queue, as its subscription sees it. */
export interface PushedQueue {
  readonly groupId: string;
  readonly owner: Owner;
  /** Acquires leases with the owner's ACLs and quotas. */
  acquire(request: Omit<AcquireRequest, "topics">): PendingLeases;
  /** Whether the settings are unchanged and the owner may still read the lease. Either can change during a long poll. */
  mayDeliver(lease: AcquiredLease): boolean;
  /** Reaches the coordinator even if it has moved. */
  change(changes: readonly LeaseChange[]): Promise<readonly ChangeOutcome[]>;
  /** Includes the leases of requests that earlier subscriptions and coordinators sent. */
  heldLeases(): number;
  pause(): Promise<void>;
  report(problem: string | null): void;
}

/** The node's limits on requests in flight and their record bytes. */
export interface PushShares {
  readonly requests: FairShare;
  readonly bytes: FairShare;
}

export interface SubscriptionOptions {
  readonly queue: PushedQueue;
  readonly settings: PushSettings;
  readonly keys: readonly Uint8Array[];
  readonly client: EndpointClient;
  readonly shares: PushShares;
  readonly clock: Clock;
  readonly onError: (error: SentinelError) => void;
}

export class Subscription {
  /** Resolves after `stop`, once the results of all requests are stored. */
  readonly ended: Promise<void>;
  readonly #options: SubscriptionOptions;
  readonly #window: SendWindow;
  /** The requests that await their response, and those whose result is not stored yet. */
  #inFlight = 0;
  #unsettled = 0;
  #isStopped = false;
  #isAborted = false;
  #poll: PendingLeases | null = null;
  #wake: (() => void) | null = null;
  #isWakeScheduled = false;

  constructor(options: SubscriptionOptions) {
    this.#options = options;
    this.#window = new SendWindow(options.settings);
    this.ended = this.#run();
  }

  /** Starts no more requests. */
  stop(): void {
    this.#isStopped = true;
    this.#options.client.close();
    this.#poll?.cancel();
    this.#wake?.();
  }

  /** Also abandons the requests in flight. The endpoint may still be working on them, so their leases stay held. */
  abort(): void {
    this.#isAborted = true;
    this.stop();
    this.#options.client.abort();
  }

  async #run(): Promise<void> {
    // Do not call the coordinator from within the event that started this subscription.
    await this.#sleep(0);
    let hasFailed = false;
    while (!this.#isStopped) {
      try {
        await this.#step();
        if (hasFailed) this.#report(null);
        hasFailed = false;
      } catch (thrown) {
        hasFailed = true;
        const error = asSentinelError(thrown);
        if (error.code === "internal") this.#options.onError(error);
        this.#report(error.message);
        await this.#sleep(PUSH_LIMITS.retryMs);
      }
    }
    while (this.#unsettled > 0) await new Promise<void>((resolve) => this.#wake = resolve);
  }

  async #step(): Promise<void> {
    const { queue, clock } = this.#options;
    const others = Math.max(0, queue.heldLeases() - this.#inFlight);
    const leasesMax = this.#room(others);
    if (leasesMax === 0) {
      const closedMs = this.#window.opensMs - clock.monotonicMs();
      return await this.#sleep(closedMs > 0 ? Math.ceil(closedMs) : PUSH_LIMITS.recheckMs);
    }
    // A job that has failed before may fail even though the endpoint works, so a probe prefers one that has not.
    const waitMs = Math.max(0, Math.ceil(this.#window.opensForRetriesMs - clock.monotonicMs()));
    let leases = this.#window.isProbing ? await this.#acquire(leasesMax, { waitMs, isFirstAttemptOnly: true }) : [];
    if (leases.length === 0 && waitMs > 0) return;
    if (leases.length === 0 && !this.#isStopped) {
      leases = await this.#acquire(leasesMax, { waitMs: PUSH_LIMITS.pollMs });
    }
    const unsent: LeaseChange[] = [];
    for (const lease of leases) {
      // The window may have closed during the poll.
      const isOpen = this.#room(others) > 0 &&
        (lease.attempt === 1 || clock.monotonicMs() >= this.#window.opensForRetriesMs);
      if (!this.#isStopped && isOpen && queue.mayDeliver(lease)) void this.#deliver(lease);
      else unsent.push({ kind: "release", claim: parseLeaseToken(lease.token) });
    }
    if (unsent.length > 0) await queue.change(unsent);
  }

  async #acquire(
    leasesMax: number,
    request: Pick<AcquireRequest, "waitMs" | "isFirstAttemptOnly">,
  ): Promise<readonly AcquiredLease[]> {
    const { queue, settings } = this.#options;
    const leaseRecordsMax = this.#window.isProbing ? 1 : settings.batchSize;
    this.#poll = queue.acquire({
      ...request,
      leasesMax,
      leaseRecordsMax,
      recordsMax: leasesMax * leaseRecordsMax,
      bytesMax: PUSH_LIMITS.batchBytesMax,
      leaseMs: settings.timeoutMs + PUSH_LIMITS.leaseMarginMs,
    });
    const leases = await this.#poll.result;
    this.#poll = null;
    return leases;
  }

  /** How many requests may start now, if `others` leases are held besides those of this instance. */
  #room(others: number): number {
    const { queue: { owner }, shares, clock } = this.#options;
    const shared = shares.bytes.available(owner) === 0 ? 0 : shares.requests.available(owner);
    return Math.min(shared, this.#window.available(this.#inFlight + others, clock.monotonicMs()));
  }

  /** Never rejects. */
  async #deliver(lease: AcquiredLease): Promise<void> {
    const { queue, clock } = this.#options;
    const request = { isProbe: this.#window.isProbing, attempt: lease.attempt };
    this.#unsettled += 1;
    this.#window.onSent(clock.monotonicMs());
    try {
      const outcome = await this.#postCharged(lease);
      if (this.#isAborted) return;
      this.#window.onOutcome(outcome, request, clock.monotonicMs());
      if (outcome.health !== "failing" || this.#window.isProbing) this.#report(outcome.problem);
      // The response of an endpoint that has been replaced must not pause its successor.
      const pausing = outcome.isGone && !this.#isStopped ? queue.pause() : null;
      const stored = this.#store(changesOf(lease, outcome.jobs));
      // The slot is free once the change is applied, because the next grant is written after it or with it.
      this.#wakeSoon();
      await Promise.all([pausing, stored]);
    } catch (thrown) {
      // The lease expires, and its jobs are delivered again.
      const error = asSentinelError(thrown);
      if (error.code === "internal") this.#options.onError(error);
      this.#report(error.message);
    } finally {
      this.#unsettled -= 1;
      this.#wake?.();
    }
  }

  /** Occupies a slot and the node's shares until the response has arrived. */
  async #postCharged(lease: AcquiredLease): Promise<PushOutcome> {
    const { queue, shares } = this.#options;
    const bytes = lease.records.reduce((sum, record) => sum + contentBytes(record), 0);
    const charge = (sign: 1 | -1): void => {
      this.#inFlight += sign;
      shares.requests.add(queue.owner, sign);
      shares.bytes.add(queue.owner, sign * bytes);
    };
    charge(1);
    try {
      return await this.#post(lease);
    } finally {
      charge(-1);
    }
  }

  /** A change fails as a whole if a transaction has taken one of its jobs, so it is then repeated job by job. */
  async #store(changes: readonly JobsChange[]): Promise<void> {
    const { queue } = this.#options;
    const outcomes = await queue.change(changes);
    const rejected = changes.filter(({ offsets }, at) => offsets.length > 1 && outcomes[at]!.error === "lease_fenced");
    const single = rejected.flatMap((change) => change.offsets.map((offset) => ({ ...change, offsets: [offset] })));
    if (single.length > 0) await queue.change(single);
  }

  async #post(lease: AcquiredLease): Promise<PushOutcome> {
    const { queue, settings, keys, client, clock } = this.#options;
    const { topic, sourceTopic = topic, partition, ordering, attempt } = lease;
    const jobs = lease.records.map((record) => {
      // A redriven job keeps its id, so that an idempotent handler does not repeat what it has already done.
      const origin = sourceTopic === topic ? null : originOf(record);
      return { id: origin === null ? `${topic}:${partition}:${record.offset}` : `${sourceTopic}:${origin}`, record };
    });
    const delivery = {
      group: queue.groupId,
      lease: lease.token,
      topic: sourceTopic,
      partition,
      ordering,
      attempt,
      jobs,
    };
    const { headers, body } = pushRequestOf(delivery, keys, clock.nowMs());
    const result = await client.post(headers, body, settings.timeoutMs);
    return outcomeOf(result, jobs.map(({ id }) => id), clock.nowMs());
  }

  /** Responses that arrive together then share one poll. */
  #wakeSoon(): void {
    if (this.#isWakeScheduled) return;
    this.#isWakeScheduled = true;
    this.#options.clock.after(0, () => {
      this.#isWakeScheduled = false;
      this.#wake?.();
    });
  }

  #report(problem: string | null): void {
    if (!this.#isStopped) this.#options.queue.report(problem);
  }

  /** Ends early when a request finishes or the subscription stops. */
  async #sleep(delayMs: number): Promise<void> {
    if (this.#isStopped) return;
    const cancel = this.#options.clock.after(delayMs, () => this.#wake?.());
    await new Promise<void>((resolve) => this.#wake = resolve);
    cancel();
  }
}

type JobsChange = LeaseChange & { readonly offsets: readonly number[] };

/** Jobs that share an outcome object share a change, and so stay together in one lease. */
function changesOf({ token, records }: AcquiredLease, outcomes: readonly JobOutcome[]): JobsChange[] {
  const claim = parseLeaseToken(token);
  const groups = Map.groupBy(records.map(({ offset }) => offset), (_, at) => outcomes[at]!);
  return [...groups].map(([outcome, offsets]) => ({ ...outcome, claim, offsets }));
}
