/** The shapes of what goes in and out about groups. */
import { z } from "zod";
import { LIMITS } from "../base/limits.ts";
import { integerText, topicNameSchema } from "./schemas.ts";

const offset = z.number().int().min(0).max(Number.MAX_SAFE_INTEGER);
const partition = z.number().int().min(0).max(LIMITS.topicPartitionsMax - 1);

export const groupOffsetsQuerySchema = z.lazy(() =>
  z.strictObject({
    topic: topicNameSchema.optional().describe("Only offsets of this topic"),
  })
);

export const putGroupOffsetsBodySchema = z.lazy(() =>
  z.strictObject({
    offsets: z.array(z.strictObject({
      topic: topicNameSchema,
      partition,
      offset,
      metadata: z.string().refine((text) => text.isWellFormed(), "has a lone surrogate").optional(),
    })).min(1).max(LIMITS.topicPartitionsMax),
  })
);

const state = z.enum(["Empty", "PreparingRebalance", "CompletingRebalance", "Stable", "Dead"]);
const timeMs = z.number().int().describe("Milliseconds since 1970");

export const groupListQuerySchema = z.lazy(() =>
  z.strictObject({
    limit: integerText(1, LIMITS.httpPageGroupsMax).default(LIMITS.httpPageGroupsMax),
    pageToken: z.string().optional(),
  })
);
export const groupListSchema = z.lazy(() =>
  z.object({
    groups: z.array(z.object({
      group: z.string(),
      state,
      protocolType: z.string(),
      members: z.number().int(),
      topics: z.array(z.string()).describe("Topics in which it has committed"),
      lag: offset.describe("Records behind the high watermarks, over all partitions in which it has committed"),
      advancedAt: timeMs.optional().describe("When one of its offsets last changed"),
    })),
    nextPageToken: z.string().optional(),
  })
);
export const groupSchema = z.lazy(() =>
  z.object({
    group: z.string(),
    state,
    generation: z.number().int(),
    protocolType: z.string(),
    protocol: z.string(),
    leader: z.string().nullable(),
    members: z.array(z.object({
      memberId: z.string(),
      instanceId: z.string().nullable(),
      clientId: z.string(),
      host: z.string(),
      partitions: z.array(z.object({ topic: z.string(), partition })),
      advancedAt: timeMs.optional().describe("When an offset of its partitions last changed"),
    })),
    leases: z.array(z.object({
      topic: z.string(),
      partition,
      generation: z.number().int(),
      first: offset,
      last: offset,
      records: z.number().int().describe("That are not acknowledged"),
      attempt: z.number().int(),
      state: z.enum(["leased", "returned", "dead"]),
      untilMs: timeMs,
    })).describe("What workers over HTTP have, or had and did not acknowledge"),
  })
);

export const groupOffsetsSchema = z.lazy(() =>
  z.object({
    group: z.string(),
    state,
    offsets: z.array(z.object({
      topic: z.string(),
      partition,
      offset,
      metadata: z.string(),
      timestamp: z.number().int().describe("When it was committed, in milliseconds since 1970"),
      end: offset.optional().describe("The high watermark; absent when the partition is gone"),
      lag: offset.optional(),
      lagMs: z.number().int().optional().describe(
        "For how long the first record has been there that the group has not committed; absent when that is not known",
      ),
      advancedAt: timeMs.optional().describe("When the offset last changed, as far as this process knows"),
    })),
  })
);
