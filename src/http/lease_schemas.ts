/** The shapes of what workers with leases send and get. */
import { z } from "zod";
import { LIMITS } from "../base/limits.ts";
import { problemSchema, storedRecordSchema, topicNameSchema } from "./schemas.ts";

const offset = z.number().int().min(0).max(Number.MAX_SAFE_INTEGER);
const leaseMs = z.number().int().min(1).max(LIMITS.leaseMsMax);
const lease = z.string().describe("As it was given");
const offsets = z.array(offset).min(1).max(LIMITS.leaseRecordsMax).optional().describe(
  "Only these records of the lease",
);

export const takeLeasesBodySchema = z.lazy(() =>
  z.strictObject({
    topics: z.array(topicNameSchema).min(1).max(LIMITS.leaseTopicsMax),
    mode: z.enum(["ordered", "share"]).default("ordered").describe(
      "ordered: one worker at a time has a partition; share: many do, and the order is not kept",
    ),
    max: z.number().int().min(1).max(LIMITS.leaseRecordsMax).default(LIMITS.httpReadRecordsDefault).describe(
      "Records of the whole answer",
    ),
    maxBytes: z.number().int().min(1).max(LIMITS.fetchBytesMax).default(LIMITS.fetchBytesDefault),
    wait: z.number().int().min(0).max(LIMITS.httpWaitSecondsMax).default(0).describe(
      "Seconds to wait for a first record",
    ),
    leaseMs: leaseMs.default(30_000).describe("After this time the records are given out again"),
    attempts: z.number().int().min(1).max(LIMITS.leaseAttemptsMax).nullable().optional().describe(
      "So often is a record given out before it goes to the dead-letter topic; null: for ever. " +
        "By default 5 in mode share, for ever in mode ordered",
    ),
  })
);

export const takenLeasesSchema = z.lazy(() =>
  z.object({
    leases: z.array(z.object({
      lease: z.string().describe("Shown to acknowledge"),
      topic: z.string(),
      partition: z.number().int(),
      attempt: z.number().int(),
      expiresAt: z.number().int().describe("Milliseconds since 1970"),
      records: z.array(storedRecordSchema),
    })),
  })
);

export const changeLeasesBodySchema = z.lazy(() =>
  z.strictObject({
    acks: z.array(z.strictObject({
      lease,
      upTo: offset.optional().describe("The last record that is done; without it and offsets, all are"),
      offsets,
    })).default([]),
    nacks: z.array(z.strictObject({
      lease,
      offsets,
      delayMs: z.number().int().min(0).max(LIMITS.leaseMsMax).default(0).describe("Not given out again before"),
      deadLetter: z.boolean().default(false).describe("To the dead-letter topic at once"),
    })).default([]),
    extends: z.array(z.strictObject({ lease, ms: leaseMs.describe("From now on") })).default([]),
  })
);

export const changedLeasesSchema = z.lazy(() =>
  z.object({
    results: z.array(z.union([
      z.object({ ok: z.literal(true), expiresAt: z.number().int().optional().describe("Of an extended lease") }),
      z.object({ problem: problemSchema }),
    ])).describe("Of acks, then nacks, then extends, in their order"),
  })
);
