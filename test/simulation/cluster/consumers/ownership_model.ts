/** What the members of one simulated group believe, judging only by the responses that they have received. */
import { Violation } from "../../observation.ts";

/** The part of a member that the model reads. Partitions are keys of the form `topicId:partition`. */
export interface Believer {
  readonly name: string;
  /** The partitions that the member consumes, including those that it is still revoking. */
  readonly owned: ReadonlySet<string>;
  /**
   * The coordinator must not remove the member before this time: one session timeout after it sent the last request that
   * renewed its session. Afterwards it is a zombie, which only epochs can fence.
   */
  readonly liveUntilMs: number;
}

/** I64: throws if `member` is live and shares a partition with another live member. */
export function assertExclusive(member: Believer, others: Iterable<Believer>, nowMs: number): void {
  if (member.liveUntilMs <= nowMs) return;
  for (const other of others) {
    if (other === member || other.liveUntilMs <= nowMs) continue;
    const shared = [...member.owned].find((key) => other.owned.has(key));
    if (shared !== undefined) throw new Violation("I64", `${member.name} and ${other.name} both own ${shared}`);
  }
}

/** The epochs and assignments that one member has received since it last joined. */
export class EpochHistory {
  readonly epochs: number[] = [];
  readonly #name: string;
  /** The assignment with which the member entered each of `epochs`. It had no revocation pending then. */
  readonly #entered: ReadonlySet<string>[] = [];

  constructor(name: string) {
    this.#name = name;
  }

  /** I65: a member's epoch never decreases. */
  onResponse(epoch: number, assigned: ReadonlySet<string>): void {
    const last = this.epochs.at(-1) ?? 0;
    if (epoch < last) throw new Violation("I65", `the epoch of ${this.#name} fell from ${last} to ${epoch}`);
    if (epoch === last) return;
    this.epochs.push(epoch);
    this.#entered.push(assigned);
  }

  /** I66: a commit must be rejected if the member has since entered an epoch without the partition. */
  onCommitAccepted(epoch: number, key: string): void {
    const without = this.epochs.find((later, at) => later > epoch && !this.#entered[at]!.has(key));
    if (without === undefined) return;
    throw new Violation("I66", `${this.#name} committed ${key} with epoch ${epoch}, but did not own it in ${without}`);
  }
}

export interface SettledMember extends Pick<Believer, "name" | "owned"> {
  /** The ids of the topics that the member subscribes to. */
  readonly topicIds: ReadonlySet<string>;
}

/** I67: returns why the members do not have a complete and balanced assignment, or null. */
export function imbalanceOf(
  members: readonly SettledMember[],
  partitionCounts: ReadonlyMap<string, number>,
  assignor: string,
): string | null {
  let total = 0;
  for (const [topicId, count] of partitionCounts) {
    const subscribers = members.filter(({ topicIds }) => topicIds.has(topicId));
    if (subscribers.length === 0) continue;
    total += count;
    const keys = Array.from({ length: count }, (_, partition) => `${topicId}:${partition}`);
    const loadOf = ({ owned }: SettledMember): number =>
      assignor === "range" ? keys.filter((key) => owned.has(key)).length : owned.size;
    for (const key of keys) {
      const owner = subscribers.find(({ owned }) => owned.has(key));
      if (owner === undefined) return `no subscriber owns ${key}`;
      const idle = subscribers.find((other) => loadOf(other) + 2 <= loadOf(owner));
      if (idle !== undefined) return `${owner.name} has ${loadOf(owner)} partitions and ${idle.name} ${loadOf(idle)}`;
    }
  }
  const owned = members.reduce((sum, { owned }) => sum + owned.size, 0);
  return owned === total ? null : `the members own ${owned} partitions, but subscribe to ${total}`;
}
