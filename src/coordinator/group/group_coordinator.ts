/**
 * The groups that this node coordinates: those of the partitions of `__consumer_offsets` that it leads.
 *
 * - Records are Kafka's in Kafka's versions and its tools read them; a group's partition is Kafka's hash of its id. A
 *   partition is read in the background, requests get COORDINATOR_LOAD_IN_PROGRESS meanwhile, and an invalid record
 *   affects only its own group (see `Group.restoreInvalid`).
 * - The topic is made when a group is first asked for, compacted, with 8 partitions (Kafka: 50): one sync serves all
 *   that waits in one partition, so that on one node fewer are faster.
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
  decode: ({ key, value }) => key === null ? { fault: "A record without a key" } : decodeGroupRecord(key, value),
};

export class GroupCoordinator extends CoordinatorRuntime<GroupRecord, GroupStateMachine> {
  #isStopping = false;

  constructor(options: GroupCoordinatorOptions) {
    const make = (log: InternalLog<GroupRecord>): GroupStateMachine => {
      const machine = new GroupStateMachine(log, { ...options, isFull: () => this.#isFull() });
      if (this.#isStopping) machine.stop();
      return machine;
    };
    super({ ...options, topic: OFFSETS_TOPIC, config: OFFSETS_TOPIC_CONFIG, format: FORMAT, make });
  }

  /** What all groups here have together. */
  get totals(): Pick<GroupTotals, "positions" | "leasedRecords"> {
    const totals = { positions: 0, leasedRecords: 0 };
    for (const machine of this.machines()) {
      totals.positions += machine.totals.positions;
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

  /** Deletes the positions of a topic that is gone, in every group. */
  forget(topic: string): void {
    for (const machine of this.machines()) machine.forget(topic);
  }

  /** Answers members that wait for others, and refuses further waits. Positions are taken until the log closes. */
  stop(): void {
    this.#isStopping = true;
    this.endLoads();
    for (const machine of this.machines()) machine.stop();
  }

  #isFull(): boolean {
    let count = 0;
    for (const { size } of this.machines()) count += size;
    return count >= LIMITS.groupsMax;
  }
}
