/** Drives lease workers on one partition, using the group state machine and a fake log that has only offsets. */
import type { ErrorCode } from "../../../../src/base/errors.ts";
import type { Granted, ReadOffer } from "../../../../src/coordinator/group/lease/group_leases.ts";
import type { Offer } from "../../../../src/coordinator/group/lease/leased_partition.ts";
import type {
  ChangeOutcome,
  LeaseChange,
  LeaseClaim,
  LeaseTerms,
} from "../../../../src/coordinator/group/lease/types.ts";
import { GroupHarness } from "../group_harness.ts";

export const PARTITION = { topic: "t", partition: 0 };

export interface WorkerLease {
  readonly claim: LeaseClaim;
  readonly offsets: readonly number[];
  readonly attempt: number;
}

export class LeaseHarness {
  readonly groups = new GroupHarness();
  /** The log end offset. */
  end = 0;
  readonly dead: number[] = [];
  #secrets = 0;
  readonly #callbacks = new Map<number, (error: ErrorCode | null) => void>();

  constructor() {
    this.groups.onResponse = (requestId, { error }) => {
      const onResult = this.#callbacks.get(requestId);
      this.#callbacks.delete(requestId);
      onResult?.(error);
    };
  }

  /** Acquires leases as the broker would. Calls `onResult` when the worker receives the response. */
  acquire(terms: LeaseTerms, recordsMax: number, onResult: (leases: readonly WorkerLease[] | ErrorCode) => void): void {
    const { group, now } = this.groups;
    const rejection = group.validateLeaseRequest();
    if (rejection !== null) return onResult(rejection);
    if (group.leases.heldInOtherMode(terms.mode, now) !== undefined) return onResult("inconsistent_group_protocol");
    this.#moveDeadLetters();
    const read = this.#read(group.leases.offers(PARTITION, terms.mode, recordsMax, now), recordsMax);
    if (read.length === 0) return onResult([]);
    let granted: readonly Granted[][] = [];
    const requestId = this.groups.submit((each) => granted = group.leases.grant(read, terms, each, now));
    this.#callbacks.set(requestId, (error) => {
      if (error !== null) return onResult(error);
      onResult(
        granted.flatMap((leases, at) =>
          leases.map(({ generation, offsets, attempt }) => ({
            claim: { ...PARTITION, generation, secret: read[at]!.secret },
            offsets,
            attempt,
          }))
        ),
      );
    });
  }

  change(change: LeaseChange, onResult: (outcome: ChangeOutcome) => void): void {
    const { group, now } = this.groups;
    const rejection = group.validateLeaseRequest();
    if (rejection !== null) return onResult({ error: rejection });
    let outcome: ChangeOutcome = { error: null };
    const requestId = this.groups.submit((each) => [outcome = outcome] = group.leases.change([change], each, now));
    this.#callbacks.set(requestId, (error) => onResult(error === null ? outcome : { error }));
  }

  /** Simulates a crash. Pending requests are lost, and only the first `stored` in-flight appends survive. */
  restart(stored: number): void {
    for (const records of [...this.groups.pending.values()].slice(0, stored)) this.groups.records.push(...records);
    this.#callbacks.clear();
    this.groups.restart();
  }

  #moveDeadLetters(): void {
    const { group: { leases }, now } = this.groups;
    for (const lease of leases.partitionOf(PARTITION)?.lowest("dead", Infinity, now) ?? []) {
      this.dead.push(...lease.offsets);
      leases.modify({ ...PARTITION, topicId: "t" }).markDeadLettered(lease, Infinity);
      this.groups.submit((requestId) => leases.commit(requestId, now));
    }
  }

  #read(offers: readonly Offer[], recordsMax: number): ReadOffer[] {
    let remaining = recordsMax;
    let hasLast = false;
    return offers.flatMap((offer): ReadOffer[] => {
      const isLast = offer.kind === "again" && offer.isLastAttempt;
      const all = offer.kind === "new" ? offsetsFrom(offer.from, this.end) : offer.offsets;
      const offsets = all.slice(0, offer.kind === "new" ? Math.min(remaining, offer.recordsMax) : remaining);
      if (offsets.length === 0 || (isLast && hasLast)) return [];
      hasLast ||= isLast;
      remaining -= offsets.length;
      const secret = (++this.#secrets).toString(16).padStart(16, "0");
      return [{ ...PARTITION, topicId: "t", offer, read: { offsets, end: offsets.at(-1)! + 1 }, secret }];
    });
  }
}

function offsetsFrom(from: number, to: number): number[] {
  return Array.from({ length: Math.max(0, to - from) }, (_, at) => from + at);
}
