/**
 * Coordinates the groups of the `__consumer_offsets` partitions that this node leads.
 *
 * - The record formats and the hash from group id to partition are Kafka's, so Kafka's tools can read the topic. A
 *   partition loads in the background, and requests get COORDINATOR_LOAD_IN_PROGRESS meanwhile. An invalid record
 *   affects only its own group (see `ClassicGroup.restoreInvalid`).
 * - The compacted topic is created by the first group request, with 8 partitions (Kafka: 50). One fsync covers all
 *   pending writes of a partition, so fewer partitions are faster on a single node.
 */
import type { ErrorCode } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import { utf8Bytes } from "../../bytes/utf8.ts";
import type { InternalFormat } from "../../cluster/internal_batch.ts";
import type { InternalLog } from "../runtime/internal_log.ts";
import { CoordinatorRuntime, type CoordinatorRuntimeOptions } from "../runtime/coordinator_runtime.ts";
import { OFFSETS_TOPIC, OFFSETS_TOPIC_CONFIG } from "../../metadata/internal_topics.ts";
import type { ClassicGroup, GroupTotals } from "./classic_group.ts";
import { GroupStateMachine, type GroupStateMachineOptions } from "./group_state_machine.ts";
import { decodeGroupRecord, encodeGroupRecord } from "./group_records.ts";
import type { GroupRecord } from "./types.ts";

type CoordinatorOptions = Pick<
  CoordinatorRuntimeOptions<GroupRecord, GroupStateMachine>,
  "topics" | "partitions" | "clock" | "compression" | "onError"
>;

export type GroupCoordinatorOptions = CoordinatorOptions & Omit<GroupStateMachineOptions, "isFull">;

const FORMAT: InternalFormat<GroupRecord> = {
  encode: (record) => ({ ...encodeGroupRecord(record), headers: [] }),
  decode: ({ key, value }) => key === null ? { invalidReason: "The record has no key" } : decodeGroupRecord(key, value),
};

export class GroupCoordinator extends CoordinatorRuntime<GroupRecord, GroupStateMachine> {
  #isStopping = false;

  constructor(options: GroupCoordinatorOptions) {
    const createStateMachine = (log: InternalLog<GroupRecord>): GroupStateMachine => {
      const machine = new GroupStateMachine(log, { ...options, isFull: () => this.#isFull() });
      if (this.#isStopping) machine.stop();
      return machine;
    };
    super({ ...options, topic: OFFSETS_TOPIC, config: OFFSETS_TOPIC_CONFIG, format: FORMAT, createStateMachine });
  }

  /** Totals over all groups that this node coordinates. */
  get totals(): Pick<GroupTotals, "committedOffsets" | "leasedRecords"> {
    const totals = { committedOffsets: 0, leasedRecords: 0 };
    for (const machine of this.machines()) {
      totals.committedOffsets += machine.totals.committedOffsets;
      totals.leasedRecords += machine.totals.leasedRecords;
    }
    return totals;
  }

  override of(groupId: string): GroupStateMachine | ErrorCode {
    if (groupId === "" || utf8Bytes(groupId) > LIMITS.groupNameBytesMax) return "invalid_group_id";
    // UTF-8 cannot encode a lone surrogate, so the group would be loaded under another id.
    return groupId.isWellFormed() ? super.of(groupId) : "invalid_group_id";
  }

  get(groupId: string): ClassicGroup | undefined {
    const machine = this.of(groupId);
    return typeof machine === "string" ? undefined : machine.get(groupId);
  }

  *groups(): IterableIterator<ClassicGroup> {
    for (const machine of this.machines()) yield* machine.groups();
  }

  /** Deletes a deleted topic's committed offsets from every group. */
  onTopicDeleted(topic: string): void {
    for (const machine of this.machines()) machine.onTopicDeleted(topic);
  }

  /** Fails pending and future JoinGroup and SyncGroup requests. Offset commits are accepted until the log closes. */
  stop(): void {
    this.#isStopping = true;
    this.cancelLoads();
    for (const machine of this.machines()) machine.stop();
  }

  #isFull(): boolean {
    let count = 0;
    for (const { size } of this.machines()) count += size;
    return count >= LIMITS.groupsMax;
  }
}
