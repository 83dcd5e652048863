import { isSameReplica, type ReplicaId } from "../base/ids.ts";
import { isIn, isMajority } from "./quorum.ts";
import type { VoterSet } from "./raft_log.ts";

export interface MembersChange {
  readonly me: ReplicaId;
  readonly voters: VoterSet;
  /** What the voters should become. Those that are no voters yet are learners meanwhile. */
  readonly wanted: VoterSet;
  /** It has what was committed a moment ago. */
  readonly hasCaughtUp: (replica: ReplicaId) => boolean;
  /** It does not answer, or another one is in its place. */
  readonly isGone: (replica: ReplicaId) => boolean;
}

/**
 * The next set on the way from one set of voters to another; null: there is none, or a replica has to catch up or to come
 * back first.
 * One voter comes or goes at a time, so that each two sets have a majority in common. When a new voter is ready, a dead
 * voter is removed before it is added, and a live voter after. So no step makes the group weaker.
 */
export function nextVoterSet(change: MembersChange): VoterSet | null {
  const next = nextStep(change);
  const living = next?.filter((voter) => isSameReplica(voter, change.me) || !change.isGone(voter)) ?? [];
  return next !== null && isMajority(living.length, next.length) ? next : null;
}

function nextStep({ me, voters, wanted, hasCaughtUp, isGone }: MembersChange): VoterSet | null {
  const added = wanted.filter((replica) => !isIn(voters, replica));
  const removed = voters.filter((voter) => !isIn(wanted, voter));
  if (added.length + removed.length === 0) return null;
  // Two would both be needed: a single voter goes on alone until all others are there. It stays for this step: after a
  // crash it may be the only one that knows the new set, and only a voter asks for votes.
  if (voters.length === 1) return added.every(hasCaughtUp) ? [...wanted, ...removed] : null;

  const others = removed.filter((voter) => !isSameReplica(voter, me));
  const gone = others.find(isGone);
  const isReplaced = voters.length > wanted.length && removed.length < voters.length;
  if (removed.length > 0 && (added.length === 0 || isReplaced)) return without(voters, gone ?? others[0] ?? me);
  const ready = added.find(hasCaughtUp);
  if (ready === undefined) return null;
  if (gone !== undefined) return without(voters, gone);
  // In the order that is wanted: the first one should lead.
  return [...wanted.filter((replica) => isSameReplica(replica, ready) || isIn(voters, replica)), ...removed];
}

function without(voters: VoterSet, gone: ReplicaId): VoterSet {
  return voters.filter((voter) => !isSameReplica(voter, gone));
}
