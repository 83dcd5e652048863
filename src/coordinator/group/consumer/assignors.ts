/**
 * The server-side assignors of KIP-848, as pure functions. Each gives every partition of a subscribed topic to exactly
 * one of its subscribers, and returns the same result when it is given its own result as the previous target.
 */
import { CONSUMER_LIMITS } from "../../../base/consumer_group_limits.ts";
import { partitionKey, partitionOf } from "./partition_keys.ts";
import type { PartitionKey, TopicMetadata } from "./types.ts";

export interface AssignorMember {
  readonly memberId: string;
  readonly instanceId: string | null;
  /** The names of the subscribed topics, without duplicates. Some may not exist. */
  readonly topics: readonly string[];
  /** The previous target. */
  readonly target: ReadonlySet<PartitionKey>;
}

/** Returns the partitions of each member, in the order of `members`. */
type Assignor = (members: readonly AssignorMember[], topics: readonly TopicMetadata[]) => PartitionKey[][];

/** The first is the default, and wins a tied vote. */
export const ASSIGNORS: ReadonlyMap<string, Assignor> = new Map([["uniform", assignUniform], ["range", assignRange]]);

/** Returns the assignor that most members request. Requests for unknown assignors are ignored. */
export function selectAssignor(requested: Iterable<string | null>): string {
  const votes = new Map([...ASSIGNORS.keys()].map((name) => [name, 0]));
  for (const name of requested) if (name !== null && votes.has(name)) votes.set(name, votes.get(name)! + 1);
  return [...votes].reduce((best, each) => each[1] > best[1] ? each : best)[0];
}

/**
 * Gives each subscriber a contiguous range of each topic. Topics with the same subscribers and partition count are
 * co-partitioned. Static members are ordered by instance id, so that a replacement gets the same ranges.
 */
function assignRange(members: readonly AssignorMember[], topics: readonly TopicMetadata[]): PartitionKey[][] {
  const result = members.map((): PartitionKey[] => []);
  const subscribers = subscribersByTopic(members);
  for (const { name, topicId, partitions } of topics) {
    const ofTopic = subscribers.get(name) ?? [];
    let next = 0;
    for (const [rank, member] of ofTopic.entries()) {
      const end = next + Math.ceil((partitions - next) / (ofTopic.length - rank));
      while (next < end) result[member]!.push(partitionKey(topicId, next++));
    }
  }
  return result;
}

/** The partitions of all topics that have the same subscribers. They are interchangeable for balancing. */
interface Pool {
  /** The pool's partitions that each subscriber has, by member index. */
  readonly held: Map<number, PartitionKey[]>;
  readonly unassigned: PartitionKey[];
}

/**
 * Spreads all partitions evenly and moves as few as possible. Afterwards, no member has two partitions more than
 * another subscriber of one of its assigned topics, unless `assignorStepsMax` was reached.
 */
function assignUniform(members: readonly AssignorMember[], topics: readonly TopicMetadata[]): PartitionKey[][] {
  const loads = members.map(() => 0);
  const pools = poolsOf(members, topics);
  for (const { held } of pools) for (const [member, keys] of held) loads[member]! += keys.length;
  for (const { held, unassigned } of pools) {
    const receivers = new LevelOrder([...held.keys()], (member) => loads[member]!);
    for (const key of unassigned) {
      held.get(receivers.first)!.push(key);
      loads[receivers.first]! += 1;
      receivers.advance();
    }
  }
  // A move within one pool can unbalance another, so repeat until nothing moves.
  for (let steps = 0, hasMoved = true; hasMoved && steps < CONSUMER_LIMITS.assignorStepsMax;) {
    hasMoved = false;
    for (const pool of pools) {
      const moves = balance(pool, loads);
      hasMoved ||= moves > 0;
      steps += pool.held.size + moves;
    }
  }
  const result = members.map((): PartitionKey[] => []);
  for (const { held } of pools) for (const [member, keys] of held) for (const key of keys) result[member]!.push(key);
  return result;
}

/** Keeps each partition with its previous member if that is still a subscriber. Pools with few subscribers come first. */
function poolsOf(members: readonly AssignorMember[], topics: readonly TopicMetadata[]): Pool[] {
  const previous = new Map<PartitionKey, number>();
  for (const [member, { target }] of members.entries()) for (const key of target) previous.set(key, member);
  const subscribers = subscribersByTopic(members);
  const pools = new Map<string, Pool>();
  for (const { name, topicId, partitions } of topics) {
    const ofTopic = subscribers.get(name);
    if (ofTopic === undefined) continue;
    const id = ofTopic.join();
    const pool: Pool = pools.get(id) ?? { held: new Map(ofTopic.map((member) => [member, []])), unassigned: [] };
    pools.set(id, pool);
    for (let partition = 0; partition < partitions; partition++) {
      const key = partitionKey(topicId, partition);
      (pool.held.get(previous.get(key) ?? -1) ?? pool.unassigned).push(key);
    }
  }
  return [...pools].sort(([leftId, left], [rightId, right]) =>
    left.held.size - right.held.size || (leftId < rightId ? -1 : 1)
  ).map(([, pool]) => pool);
}

/** Moves partitions from the most loaded subscribers to the least loaded. Returns the number of moves. */
function balance({ held }: Pool, loads: number[]): number {
  const receivers = new LevelOrder([...held.keys()], (member) => loads[member]!);
  const holders = [...held.keys()].filter((member) => held.get(member)!.length > 0);
  const donors = new LevelOrder(holders, (member) => -loads[member]!);
  const sorted = new Set<number>();
  let moves = 0;
  while (!donors.isEmpty && loads[donors.first]! - loads[receivers.first]! >= 2) {
    const keys = held.get(donors.first)!;
    // A donor gives up its highest partition numbers, so that it loses a part of each topic and not entire topics.
    if (!sorted.has(donors.first)) keys.sort((a, b) => partitionOf(a) - partitionOf(b) || (a < b ? -1 : 1));
    sorted.add(donors.first);
    held.get(receivers.first)!.push(keys.pop()!);
    loads[donors.first]! -= 1;
    loads[receivers.first]! += 1;
    moves += 1;
    receivers.advance();
    if (keys.length === 0) donors.removeFirst();
    else donors.advance();
  }
  return moves;
}

/**
 * Yields the member with the lowest level, provided that the caller raises that member's level by one before each
 * `advance`. It goes round the members of the lowest level, so a step takes constant time.
 */
class LevelOrder {
  readonly #members: number[];
  readonly #levelOf: (member: number) => number;
  #at = 0;

  constructor(members: number[], levelOf: (member: number) => number) {
    this.#members = members.sort((left, right) => levelOf(left) - levelOf(right) || left - right);
    this.#levelOf = levelOf;
  }

  get isEmpty(): boolean {
    return this.#members.length === 0;
  }

  get first(): number {
    return this.#members[this.#at]!;
  }

  advance(): void {
    const next = this.#members[this.#at + 1];
    this.#at = next !== undefined && this.#levelOf(next) < this.#levelOf(this.first) ? this.#at + 1 : 0;
  }

  removeFirst(): void {
    const removed = this.#at;
    this.advance();
    this.#members.splice(removed, 1);
    if (this.#at > removed) this.#at -= 1;
  }
}

/** Returns the member indexes of each topic's subscribers, ordered by instance id or else by member id. */
function subscribersByTopic(members: readonly AssignorMember[]): Map<string, number[]> {
  // The prefix separates an instance id from an equal member id.
  const ids = members.map(({ instanceId, memberId }) => instanceId === null ? `1${memberId}` : `0${instanceId}`);
  const subscribers = new Map<string, number[]>();
  for (const member of [...members.keys()].sort((left, right) => ids[left]! < ids[right]! ? -1 : 1)) {
    for (const name of members[member]!.topics) {
      const listed = subscribers.get(name);
      if (listed === undefined) subscribers.set(name, [member]);
      else listed.push(member);
    }
  }
  return subscribers;
}
