/**
 * Divides the groups, committed offsets and member memory of one node among their owners.
 *
 * Everything in a group is charged to the group's owner, the first principal that joined it or committed to it. The owner
 * is stored as a header of the group's records, which Kafka's tools and older nodes ignore.
 */
import type { SentinelError } from "../../base/errors.ts";
import { FairShare, type Owner } from "../../base/fair_share.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Group } from "./group.ts";

const REMEDIES = {
  groups: "Delete unused groups",
  offsets: "Delete unused groups or offsets",
  memberBytes: "Use fewer members, or smaller subscriptions and assignments",
} as const;

type Table = keyof typeof REMEDIES;

/** What one group is currently charged, and to whom. */
export interface GroupCharge extends Record<Table, number> {
  owner: Owner;
}

export function emptyCharge(): GroupCharge {
  return { owner: null, groups: 0, offsets: 0, memberBytes: 0 };
}

export class GroupShares {
  readonly #shares: Readonly<Record<Table, FairShare>> = {
    groups: new FairShare(LIMITS.groupsMax, "groups"),
    offsets: new FairShare(LIMITS.committedOffsetsMax, "committed offsets"),
    memberBytes: new FairShare(LIMITS.groupMembersBytesMax, "bytes of group members"),
  };
  readonly #clock: Clock;
  readonly #onError: (error: SentinelError) => void;
  #reportedMs = -Infinity;

  constructor(clock: Clock, onError: (error: SentinelError) => void) {
    this.#clock = clock;
    this.#onError = onError;
  }

  /**
   * Returns null if `owner` may add `amount`, and otherwise the error. Kafka's group responses carry only an error code,
   * so the reason is also logged.
   */
  check(table: Table, owner: Owner, amount: number): SentinelError | null {
    const share = this.#shares[table];
    if (amount <= share.available(owner)) return null;
    const error = share.error(owner, REMEDIES[table]);
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#reportedMs >= LIMITS.auditIntervalMs) {
      this.#reportedMs = nowMs;
      this.#onError(error);
    }
    return error;
  }

  /** Charges the group's current size. A null `group` releases everything. */
  update(charge: GroupCharge, group: Group | null): void {
    this.#set(charge, "groups", group === null ? 0 : 1);
    this.#set(charge, "offsets", group === null ? 0 : group.offsets.weight + group.pending.weight);
    this.#set(charge, "memberBytes", group?.membership.memberBytes ?? 0);
  }

  /** Gives a group that has no owner yet to `owner`. */
  adopt(charge: GroupCharge, group: Group, owner: Owner): void {
    if (charge.owner !== null || owner === null) return;
    this.update(charge, null);
    charge.owner = owner;
    this.update(charge, group);
  }

  #set(charge: GroupCharge, table: Table, amount: number): void {
    this.#shares[table].add(charge.owner, amount - charge[table]);
    charge[table] = amount;
  }
}
