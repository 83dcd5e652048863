import { isSameReplica, type ReplicaId } from "../base/ids.ts";

/** Quorum arithmetic. Every decision of a group goes through `isMajority` or `reachedByMajority`. */

/** Whether `count` of `total` voters are more than half of them. */
export function isMajority(count: number, total: number): boolean {
  return 2 * count > total;
}

/** The largest value that a majority has reached. `values` holds one number for each voter and is sorted in place. */
export function reachedByMajority(values: number[]): number {
  values.sort((one, other) => other - one);
  return values[values.length >> 1]!;
}

export function isIn(replicas: readonly ReplicaId[], replica: ReplicaId): boolean {
  return replicas.some((each) => isSameReplica(each, replica));
}
