/**
 * The membership of one consumer in a group: joins, assigns partitions as the leader, heartbeats, commits and leaves.
 */
import { type ErrorCode, PlatformError, SentinelError } from "../../base/errors.ts";
import type { Cancel, Clock } from "../../platform/clock.ts";
import type { NativeClient } from "./native_client.ts";
import type { OffsetAndMetadata, PartitionName } from "./group_client.ts";
import { assignRange } from "./range_assignor.ts";

export interface GroupSessionOptions {
  readonly group: string;
  readonly topics: readonly string[];
  readonly sessionTimeoutMs?: number;
  readonly rebalanceTimeoutMs?: number;
}

const SESSION_MS = 10_000;
const REBALANCE_MS = 30_000;
/** Kafka's recommendation: heartbeat three times per session timeout, so that two heartbeats can be lost. */
const HEARTBEATS_PER_SESSION = 3;
/** The delay before retrying a failed join. */
const RETRY_MS = 200;

/** Errors that mean this member id or generation is no longer valid, so the consumer must join as a new member. */
const FENCED: ReadonlySet<ErrorCode> = new Set<ErrorCode>(["unknown_member", "member_fenced", "illegal_generation"]);
const RETRIABLE: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  "rebalance_in_progress",
  "coordinator_loading",
  "coordinator_unavailable",
  "not_coordinator",
]);

export class GroupSession {
  readonly #client: NativeClient;
  readonly #clock: Clock;
  readonly #options: Required<GroupSessionOptions>;
  #memberId = "";
  #generation = -1;
  #mustJoin = true;
  #isOwner = false;
  #cancelHeartbeat: Cancel | null = null;
  #failure: unknown = null;
  /** The partition counts that this member used for the assignment as group leader. Null if it is not the leader. */
  #partitionCounts: ReadonlyMap<string, number> | null = null;

  constructor(client: NativeClient, clock: Clock, options: GroupSessionOptions) {
    this.#client = client;
    this.#clock = clock;
    this.#options = { sessionTimeoutMs: SESSION_MS, rebalanceTimeoutMs: REBALANCE_MS, ...options };
  }

  /** The generation of the last join, or -1 before the first. */
  get generation(): number {
    return this.#generation;
  }

  /**
   * Whether the member must commit and rejoin because of a rebalance. Throws the error that ended the session, if any.
   */
  get mustJoin(): boolean {
    if (this.#failure !== null) throw this.#failure;
    return this.#mustJoin;
  }

  /** Joins the group, retrying until it receives an assignment, which may be empty. */
  async join(): Promise<readonly PartitionName[]> {
    this.#stopHeartbeats();
    this.#isOwner = false;
    while (true) {
      try {
        const partitions = await this.#joinOnce();
        this.#mustJoin = false;
        this.#isOwner = true;
        this.#scheduleHeartbeat();
        return partitions;
      } catch (thrown) {
        if (!this.#canRejoin(thrown)) throw thrown;
        await new Promise<void>((resolve) => this.#clock.after(RETRY_MS, resolve));
      }
    }
  }

  /** Returns true if the offsets were committed, or false if the member must rejoin first. */
  async commit(offsetsToCommit: readonly OffsetAndMetadata[]): Promise<boolean> {
    if (offsetsToCommit.length === 0) return true;
    const { group } = this.#options;
    const member = { memberId: this.#memberId, generation: this.#generation };
    const { offsets } = await this.#client.groups.commit(group, offsetsToCommit, member);
    const error = offsets.find((each) => each.error !== undefined)?.error as ErrorCode | undefined;
    if (error === undefined) return true;
    const rejection = new SentinelError(error, `Group ${group} rejected the offset commit`);
    if (!this.#canRejoin(rejection)) throw rejection;
    return false;
  }

  /** Leaves the group, so that the other members need not wait for the session timeout. */
  async leave(): Promise<void> {
    this.#stopHeartbeats();
    if (!this.#isOwner) return;
    this.#isOwner = false;
    try {
      await this.#client.groups.leave(this.#options.group, this.#memberId);
    } catch (thrown) {
      // Leaving is best effort: the member is already gone, or its session will time out.
      if (!(thrown instanceof SentinelError || thrown instanceof PlatformError)) throw thrown;
    }
  }

  /** Stops heartbeating without notifying the coordinator, which removes the member after the session timeout. */
  abandon(): void {
    this.#stopHeartbeats();
    this.#isOwner = false;
  }

  async #joinOnce(): Promise<readonly PartitionName[]> {
    const { groups } = this.#client;
    const { group, topics, sessionTimeoutMs, rebalanceTimeoutMs } = this.#options;
    const memberId = this.#memberId;
    const joined = await groups.join({ group, memberId, topics, sessionTimeoutMs, rebalanceTimeoutMs });
    this.#memberId = joined.memberId;
    this.#generation = joined.generation;
    this.#partitionCounts = null;
    let assignments: Map<string, PartitionName[]> | undefined;
    if (joined.leader === joined.memberId) {
      const subscribed = [...new Set(joined.members.flatMap((member) => member.topics))];
      const metadata = await this.#client.metadata(subscribed);
      const counts = new Map(metadata.topics.map(({ name, partitions }) => [name, partitions.length]));
      assignments = assignRange(joined.members, counts);
      this.#partitionCounts = counts;
    }
    return await groups.sync({ group, memberId: this.#memberId, generation: this.#generation }, assignments);
  }

  /** Returns whether rejoining recovers from the error, and if so prepares for it. */
  #canRejoin(thrown: unknown): boolean {
    if (!(thrown instanceof SentinelError)) return false;
    if (FENCED.has(thrown.code)) this.#memberId = "";
    else if (!RETRIABLE.has(thrown.code)) return false;
    this.#mustJoin = true;
    return true;
  }

  #scheduleHeartbeat(): void {
    const everyMs = this.#options.sessionTimeoutMs / HEARTBEATS_PER_SESSION;
    this.#cancelHeartbeat = this.#clock.after(everyMs, () => void this.#heartbeat());
  }

  async #heartbeat(): Promise<void> {
    const { group } = this.#options;
    try {
      await this.#client.groups.heartbeat({ group, memberId: this.#memberId, generation: this.#generation });
      // The leader must rejoin to assign newly added partitions.
      if (await this.#hasMorePartitions()) this.#mustJoin = true;
    } catch (thrown) {
      // Keep the member id even if fenced: the final commit before the next join needs it.
      if (thrown instanceof SentinelError && (FENCED.has(thrown.code) || RETRIABLE.has(thrown.code))) {
        this.#mustJoin = true;
      } else this.#failure = thrown;
    }
    // Keep heartbeating during a rebalance, until this member has rejoined.
    if (this.#isOwner && this.#failure === null) this.#scheduleHeartbeat();
  }

  async #hasMorePartitions(): Promise<boolean> {
    const counts = this.#partitionCounts;
    if (counts === null) return false;
    const { topics } = await this.#client.metadata([...counts.keys()]);
    return topics.some(({ name, partitions }) => partitions.length > counts.get(name)!);
  }

  #stopHeartbeats(): void {
    this.#cancelHeartbeat?.();
    this.#cancelHeartbeat = null;
  }
}
