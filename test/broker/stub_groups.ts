/** A stub `GroupsApi` for tests that do not use groups. */
import { joinFailure, syncFailure } from "../../src/coordinator/group/types.ts";
import type { GroupsApi } from "../../src/coordinator/group/groups_api.ts";
import { heartbeatFailure } from "../../src/coordinator/group/consumer/types.ts";

export const NO_GROUPS: GroupsApi = {
  leases: {
    acquire: () => ({ result: Promise.resolve([]), cancel: () => {} }),
    change: (_groupId, changes) => Promise.resolve(changes.map(() => ({ error: "lease_fenced" }))),
  },
  queues: {
    configure: () => Promise.resolve(),
    status: () => Promise.resolve(null),
    ownStatuses: () => Promise.resolve([]),
    setPaused: () => Promise.resolve(),
    deadLetters: (_groupId, { topic }) => Promise.resolve({ topic, records: [], next: 0, end: 0 }),
    redrive: () => Promise.resolve(0),
    purge: () => Promise.resolve(0),
  },
  coordinatorOf: () => null,
  prepare: () => Promise.resolve("coordinator_unavailable"),
  whenLoaded: () => Promise.resolve(),
  join: (_groupId, { memberId }) => Promise.resolve(joinFailure("coordinator_unavailable", memberId)),
  sync: () => Promise.resolve(syncFailure("coordinator_unavailable")),
  heartbeat: () => Promise.resolve("coordinator_unavailable"),
  leave: (_groupId, members) =>
    Promise.resolve(members.map((member) => ({ ...member, error: "coordinator_unavailable" }))),
  consumerHeartbeat: () => Promise.resolve(heartbeatFailure("coordinator_unavailable")),
  commitOffsets: (_groupId, _claim, partitions) =>
    Promise.resolve(partitions.map(({ topic, partition }) => ({ topic, partition, error: "coordinator_unavailable" }))),
  commitTransactionalOffsets: (_groupId, _claim, partitions) =>
    Promise.resolve(partitions.map(({ topic, partition }) => ({ topic, partition, error: "coordinator_unavailable" }))),
  fetchOffsets: () => Promise.resolve({ error: "coordinator_unavailable", offsets: [] }),
  deleteOffsets: () => Promise.resolve("coordinator_unavailable"),
  list: () => Promise.resolve({ error: null, groups: [] }),
  describe: () => Promise.resolve(null),
  describeConsumerGroup: () => Promise.resolve(null),
  delete: () => Promise.resolve("unknown_group"),
  lags: () => Promise.resolve([]),
  ownGroups: () => [].values(),
  ownLags: () => [].values(),
  ownOffsetCount: 0,
  lagsMs: () => Promise.resolve([]),
};
