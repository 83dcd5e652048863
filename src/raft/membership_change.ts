import { isSameReplica, type ReplicaId } from "../base/ids.ts";
import { isIn, isMajority } from "./quorum.ts";
import type { VoterSet } from "./raft_log.ts";

export interface MembersChange {
  readonly me: ReplicaId;
  readonly voters: VoterSet;
  /** The target voter set. Its replicas that are not voters yet are learners. */
  readonly wanted: VoterSet;
  /** Whether the replica has reached a recent commit offset. */
  readonly hasCaughtUp: (replica: ReplicaId) => boolean;
  /** Whether the replica is unresponsive or has been replaced by a new incarnation. */
  readonly isDown: (replica: ReplicaId) => boolean;
}

/**
 * Returns the next voter set on the way to the target. Returns null if the target is reached, or if a replica must
 * first catch up or come back online.
 *
 * One voter is added or removed at a time, so the majorities of consecutive sets overlap. Once a new voter is ready, a
 * dead voter is removed before the addition and a live voter after it, so no step reduces fault tolerance.
 */
export function nextVoterSet(change: MembersChange): VoterSet | null {
  const next = nextStep(change);
  const live = next?.filter((voter) => isSameReplica(voter, change.me) || !change.isDown(voter)) ?? [];
  return next !== null && isMajority(live.length, next.length) ? next : null;
}

function nextStep({ me, voters, wanted, hasCaughtUp, isDown }: MembersChange): VoterSet | null {
  const added = wanted.filter((replica) => !isIn(voters, replica));
  const removed = voters.filter((voter) => !isIn(wanted, voter));
  if (added.length + removed.length === 0) return null;
  // A set of two would need both voters for a quorum, so a single voter waits until all new replicas have caught up. It
  // stays a voter in this step: after a crash it may be the only replica with the new set, and only voters campaign.
  if (voters.length === 1) return added.every(hasCaughtUp) ? [...wanted, ...removed] : null;

  const others = removed.filter((voter) => !isSameReplica(voter, me));
  const dead = others.find(isDown);
  const isReplaced = voters.length > wanted.length && removed.length < voters.length;
  if (removed.length > 0 && (added.length === 0 || isReplaced)) return without(voters, dead ?? others[0] ?? me);
  const ready = added.find(hasCaughtUp);
  if (ready === undefined) return null;
  if (dead !== undefined) return without(voters, dead);
  // Keep the target order, because the first voter is the preferred leader.
  return [...wanted.filter((replica) => isSameReplica(replica, ready) || isIn(voters, replica)), ...removed];
}

function without(voters: VoterSet, dead: ReplicaId): VoterSet {
  return voters.filter((voter) => !isSameReplica(voter, dead));
}
