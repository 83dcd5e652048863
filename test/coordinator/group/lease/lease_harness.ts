/** Workers that take records of one partition, over a group's pure machine and a log that only has offsets. */
import type { ErrorCode } from "../../../../src/base/errors.ts";
import type { ChangeOutcome, Granted, ReadOffer } from "../../../../src/coordinator/group/lease/group_leases.ts";
import type { Offer } from "../../../../src/coordinator/group/lease/leased_partition.ts";
import type { LeaseChange, LeaseClaim, LeaseTerms } from "../../../../src/coordinator/group/lease/types.ts";
import { GroupHarness } from "../group_harness.ts";

export const PLACE = { topic: "t", partition: 0 };

export interface ToldLease {
  readonly claim: LeaseClaim;
  readonly offsets: readonly number[];
  readonly attempt: number;
}

export class LeaseDriver {
  readonly groups = new GroupHarness();
  /** Records of the partition. */
  end = 0;
  readonly dead: number[] = [];
  #secrets = 0;
  readonly #asked = new Map<number, (error: ErrorCode | null) => void>();

  constructor() {
    this.groups.onAnswer = (ticket, { error }) => {
      const heard = this.#asked.get(ticket);
      this.#asked.delete(ticket);
      heard?.(error);
    };
  }

  /** Leases as the broker gives them out; `heard` is called when the worker is told. */
  take(terms: LeaseTerms, recordsMax: number, heard: (leases: readonly ToldLease[] | ErrorCode) => void): void {
    const { group, now } = this.groups;
    const fault = group.leaseFault();
    if (fault !== null) return heard(fault);
    const offers = this.#offers(terms);
    if (offers === "conflict") return heard("inconsistent_group_protocol");
    const read = this.#read(offers, recordsMax);
    if (read.length === 0) return heard([]);
    let granted: readonly Granted[] = [];
    const ticket = this.groups.ask((each) => granted = group.leases.grant(read, terms, each, now));
    this.#asked.set(ticket, (error) => {
      if (error !== null) return heard(error);
      heard(granted.flatMap((lease, at) => {
        if (lease === null) return [];
        const { generation, offsets, attempt } = lease;
        return [{ claim: { ...PLACE, generation, secret: read[at]!.secret }, offsets, attempt }];
      }));
    });
  }

  change(change: LeaseChange, heard: (outcome: ChangeOutcome) => void): void {
    const { group, now } = this.groups;
    const fault = group.leaseFault();
    if (fault !== null) return heard({ error: fault });
    let outcome: ChangeOutcome = { error: null };
    const ticket = this.groups.ask((each) => [outcome = outcome] = group.leases.change([change], each, now));
    this.#asked.set(ticket, (error) => heard(error === null ? outcome : { error }));
  }

  /** The process is gone, with all that waited; of what it was appending the first `stored` batches are there. */
  restart(stored: number): void {
    for (const records of [...this.groups.pending.values()].slice(0, stored)) this.groups.records.push(...records);
    this.#asked.clear();
    this.groups.restart();
  }

  #offers(terms: LeaseTerms): readonly Offer[] | "conflict" {
    while (true) {
      const { group, now } = this.groups;
      const offers = group.leases.offers(PLACE.topic, PLACE.partition, terms.mode, now);
      const dead = offers === "conflict" ? undefined : offers.find(({ kind }) => kind === "dead");
      if (dead?.kind !== "dead") return offers;
      this.dead.push(...dead.offsets);
      this.groups.ask((ticket) => group.leases.bury(PLACE, dead.generation, dead.offsets.at(-1)! + 1, ticket, now));
    }
  }

  #read(offers: readonly Offer[], recordsMax: number): ReadOffer[] {
    let left = recordsMax;
    let hasLast = false;
    return offers.flatMap((offer): ReadOffer[] => {
      const isLast = offer.kind === "again" && offer.isLastAttempt;
      const all = offer.kind === "new" ? offsetsFrom(offer.from, this.end) : offer.offsets;
      const offsets = all.slice(0, offer.kind === "new" ? Math.min(left, offer.recordsMax) : left);
      if (offsets.length === 0 || (isLast && hasLast)) return [];
      hasLast ||= isLast;
      left -= offsets.length;
      const secret = (++this.#secrets).toString(16).padStart(16, "0");
      return [{ ...PLACE, topicId: "t", offer, read: { offsets, end: offsets.at(-1)! + 1 }, secret }];
    });
  }
}

function offsetsFrom(from: number, to: number): number[] {
  return Array.from({ length: Math.max(0, to - from) }, (_, at) => from + at);
}
