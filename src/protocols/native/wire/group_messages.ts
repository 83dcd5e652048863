/** Payload schemas for consumer group messages (native protocol, version 1). */
import { z } from "zod";
import { LIMITS } from "../../../base/limits.ts";
import { expected, integer, partitionIndex, text, topicName } from "./fields.ts";

const INT32_MAX = 2_147_483_647;
const count = integer(0, Number.MAX_SAFE_INTEGER);
const int32 = integer(-2_147_483_648, INT32_MAX);
/** Kafka's default for session.timeout.ms. */
const SESSION_MS_DEFAULT = 45_000;
/** Kafka's default for max.poll.interval.ms, which Kafka consumers send as the rebalance timeout. */
const REBALANCE_MS_DEFAULT = 300_000;

/** Invalid names are rejected on lookup. The length is checked here so that a name always fits in a Kafka string. */
const readTopic = topicName.max(LIMITS.topicNameCharsMax, {
  error: `is longer than ${LIMITS.topicNameCharsMax} characters`,
});
const group = text.min(1, { error: "is required" });
const memberId = text;
const topicPartition = z.object({ topic: readTopic, partition: partitionIndex });
const topicPartitions = z.array(topicPartition, { error: expected("a list of partitions") })
  .max(LIMITS.brokerPartitionsMax, { error: `has more than ${LIMITS.brokerPartitionsMax} entries` });

export const joinGroupRequest = z.lazy(() =>
  z.object({
    group,
    /** The id from an earlier join. Empty for a new member. */
    memberId: memberId.default(""),
    instanceId: text.nullable().default(null),
    topics: z.array(readTopic, { error: expected("a list of topics") }).min(1, { error: "is empty" }).max(1_000, {
      error: "has more than 1000 names",
    }),
    sessionTimeoutMs: integer(1, INT32_MAX).default(SESSION_MS_DEFAULT),
    rebalanceTimeoutMs: integer(1, INT32_MAX).default(REBALANCE_MS_DEFAULT),
  })
);

export const syncGroupRequest = z.lazy(() =>
  z.object({
    group,
    memberId,
    generation: int32,
    /** Sent only by the group leader. */
    assignments: z.array(z.object({ memberId, partitions: topicPartitions }), {
      error: expected("a list of assignments"),
    })
      .max(LIMITS.groupMembersMax, { error: `has more than ${LIMITS.groupMembersMax} entries` }).default([]),
  })
);

export const groupHeartbeatRequest = z.object({ group, memberId, generation: int32 });

export const leaveGroupRequest = z.object({ group, memberId });

/** A commit without a member id is an admin commit, which is accepted only while the group is empty. */
export const commitOffsetsRequest = z.lazy(() =>
  z.object({
    group,
    memberId: memberId.default(""),
    generation: int32.default(-1),
    offsets: z.array(
      topicPartition.extend({
        offset: count,
        leaderEpoch: int32.default(-1),
        metadata: text.default(""),
      }),
      { error: expected("a list of offsets") },
    ).max(LIMITS.brokerPartitionsMax, { error: `has more than ${LIMITS.brokerPartitionsMax} entries` }),
  })
);

export const committedOffsetsRequest = z.object({ group, partitions: topicPartitions.optional() });

export const listGroupsRequest = z.object({});

export const groupRequest = z.object({ group });

export const deadLettersRequest = z.object({ group, topic: readTopic });

export const pauseQueueRequest = z.object({ group, paused: z.boolean() });

// -- Replies ----------------------------------------------------------------------------------------------------------

export const joinGroupReply = z.lazy(() =>
  z.object({
    memberId,
    generation: count,
    leader: text,
    protocol: text,
    members: z.array(z.object({ memberId, topics: z.array(text) })),
  })
);

export const syncGroupReply = z.object({ partitions: z.array(topicPartition) });

export const commitOffsetsReply = z.lazy(() =>
  z.object({ offsets: z.array(topicPartition.extend({ error: text.optional() })) })
);

export const committedOffsetsReply = z.lazy(() =>
  z.object({
    offsets: z.array(topicPartition.extend({
      offset: count,
      leaderEpoch: int32,
      metadata: text,
      /** When the offset last changed, in milliseconds since the Unix epoch. Older brokers omit it. */
      advancedMs: count.optional(),
    })),
  })
);

/** `classic`, or `consumer` for KIP-848. Older brokers omit it. */
const groupType = text.default("classic");

export const listGroupsReply = z.lazy(() =>
  z.object({
    groups: z.array(z.object({ group: text, type: groupType, state: text, protocolType: text })),
  })
);

export const describeGroupReply = z.lazy(() =>
  z.object({
    group: text,
    type: groupType,
    state: text,
    generation: count,
    protocolType: text,
    protocol: text,
    leader: text.nullable(),
    members: z.array(
      z.object({
        memberId,
        instanceId: text.nullable(),
        clientId: text,
        clientHost: text,
        partitions: z.array(topicPartition),
      }),
    ),
    /** Records that are leased to HTTP workers, or that were leased and not acknowledged. Older brokers omit it. */
    leases: z.array(
      topicPartition.extend({
        generation: count,
        first: count,
        last: count,
        records: count,
        attempt: count,
        state: text,
        untilMs: count,
      }),
    ).default([]),
    /** Whether `describeQueue` has more to report. */
    isQueue: z.boolean().default(false),
  })
);

export const deadLettersReply = z.object({ records: count });

export const describeQueueReply = z.lazy(() =>
  z.object({
    /** Null if the group does not exist or is not a queue. */
    queue: z.object({
      /** Null if the group has no settings. */
      settings: z.object({ ordering: text, visibilityTimeoutMs: count, maxAttempts: count.nullable() }).nullable(),
      /** Absent without push delivery. `url` has no path unless the caller may change the settings. */
      push: z.object({
        url: text,
        batchSize: count,
        concurrency: count,
        ratePerSecond: z.number().nullable(),
        timeoutMs: count,
      }).optional(),
      owner: text.nullable(),
      paused: z.boolean(),
      problem: text.nullable(),
      topics: z.array(z.object({
        topic: text,
        ready: count,
        inFlight: count,
        delayed: count,
        dead: count,
        expired: count,
        oldestReadyMs: count.nullable(),
        deadLettersFrom: count,
      })),
    }).nullable(),
  })
);

export type JoinGroupReply = z.output<typeof joinGroupReply>;
export type SyncGroupReply = z.output<typeof syncGroupReply>;
export type CommitOffsetsReply = z.output<typeof commitOffsetsReply>;
export type CommittedOffsetsReply = z.output<typeof committedOffsetsReply>;
export type ListGroupsReply = z.output<typeof listGroupsReply>;
export type DescribeGroupReply = z.output<typeof describeGroupReply>;
export type DeadLettersReply = z.output<typeof deadLettersReply>;
export type DescribeQueueReply = z.output<typeof describeQueueReply>;
