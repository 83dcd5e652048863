/**
 * Coordinates the groups of the `__consumer_offsets` partitions that this node leads.
 *
 * - The record formats and the hash from group id to partition are Kafka's, so Kafka's tools can read the topic. A
 *   partition loads in the background, and requests get COORDINATOR_LOAD_IN_PROGRESS meanwhile. An invalid record
 *   affects only its own group (see `Group.restoreInvalid`).
 * - The compacted topic is created by the first group request, with 8 partitions (Kafka: 50). One fsync covers all
 *   pending writes of a partition, so fewer partitions are faster on a single node.
 */
import type { ErrorCode } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import { decodeUtf8, encodeUtf8, utf8Bytes } from "../../bytes/utf8.ts";
import { type InternalFormat, isInvalidRecord } from "../../cluster/internal_batch.ts";
import type { InternalLog } from "../runtime/internal_log.ts";
import { CoordinatorRuntime, type CoordinatorRuntimeOptions } from "../runtime/coordinator_runtime.ts";
import { OFFSETS_TOPIC, OFFSETS_TOPIC_CONFIG } from "../../metadata/internal_topics.ts";
import type { Group, GroupTotals } from "./group.ts";
import { GroupShares } from "./group_shares.ts";
import { GroupStateMachine, type GroupStateMachineOptions } from "./group_state_machine.ts";
import { decodeGroupRecord, encodeGroupRecord } from "./group_records.ts";
import { emptyQueueShares } from "./lease/group_leases.ts";
import type { GroupRecord, OwnedGroupRecord } from "./types.ts";

type CoordinatorOptions = Pick<
  CoordinatorRuntimeOptions<GroupRecord, GroupStateMachine>,
  "topics" | "partitions" | "clock" | "compression" | "onError"
>;

export type GroupCoordinatorOptions = CoordinatorOptions & Omit<GroupStateMachineOptions, "shares">;

const OWNER_HEADER = "sentinel.owner";

const FORMAT: InternalFormat<OwnedGroupRecord> = {
  encode: (record) => ({
    ...encodeGroupRecord(record),
    headers: record.chargedTo === undefined ? [] : [{ key: OWNER_HEADER, value: encodeUtf8(record.chargedTo) }],
  }),
  decode: ({ key, value, headers, timestamp }) => {
    if (key === null) return { invalidReason: "The record has no key" };
    const record = decodeGroupRecord(key, value, timestamp);
    const owner = headers.find((header) => header.key === OWNER_HEADER)?.value ?? null;
    const chargedTo = owner === null ? null : decodeUtf8(owner);
    return record === null || isInvalidRecord(record) || chargedTo === null ? record : { ...record, chargedTo };
  },
};

export class GroupCoordinator extends CoordinatorRuntime<GroupRecord, GroupStateMachine> {
  #isStopping = false;

  constructor(options: GroupCoordinatorOptions) {
    const queueShares = emptyQueueShares();
    const shares = new GroupShares(options.clock, options.onError);
    const createStateMachine = (log: InternalLog<GroupRecord>): GroupStateMachine => {
      const machine = new GroupStateMachine(log, { ...options, shares, queueShares });
      if (this.#isStopping) machine.stop();
      return machine;
    };
    super({ ...options, topic: OFFSETS_TOPIC, config: OFFSETS_TOPIC_CONFIG, format: FORMAT, createStateMachine });
  }

  /** Totals over all groups that this node coordinates. */
  get totals(): Pick<GroupTotals, "committedOffsets"> {
    const totals = { committedOffsets: 0 };
    for (const machine of this.machines()) {
      totals.committedOffsets += machine.totals.committedOffsets;
    }
    return totals;
  }

  override of(groupId: string): GroupStateMachine | ErrorCode {
    if (groupId === "" || utf8Bytes(groupId) > LIMITS.groupNameBytesMax) return "invalid_group_id";
    // UTF-8 cannot encode a lone surrogate, so the group would be loaded under another id.
    return groupId.isWellFormed() ? super.of(groupId) : "invalid_group_id";
  }

  get(groupId: string): Group | undefined {
    const machine = this.of(groupId);
    return typeof machine === "string" ? undefined : machine.get(groupId);
  }

  *groups(): IterableIterator<Group> {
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
}
