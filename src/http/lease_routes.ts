/** Lease routes. A worker acquires records, processes them and acknowledges them. Any node can serve each request. */
import { z } from "zod";
import { SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import { utf8Bytes } from "../bytes/utf8.ts";
import type { CborInput } from "../cbor/encode_cbor.ts";
import type { AcquiredLease, AcquireRequest } from "../coordinator/group/lease/leases_api.ts";
import { type ChangeOutcome, type LeaseChange, parseLeaseToken } from "../coordinator/group/lease/types.ts";
import { type Exchange, respond } from "./exchange.ts";
import { groupOf } from "./group_routes.ts";
import type { HttpAppContext, PathParameters } from "./http_app_context.ts";
import { encodeRecord } from "./page_encoding.ts";
import { problemOf } from "./problem.ts";
import { readValidated } from "./request_body.ts";
import { problemSchema, storedRecordSchema, topicNameSchema } from "./schemas.ts";

const offset = z.number().int().min(0).max(Number.MAX_SAFE_INTEGER);
const leaseMs = z.number().int().min(1).max(LIMITS.leaseMsMax);
const lease = z.string().describe("The lease token returned when the lease was acquired");
const offsets = z.array(offset).max(LIMITS.leaseRecordsMax).optional().describe(
  "Apply only to these records of the lease",
);

export const acquireLeasesBodySchema = z.lazy(() =>
  z.strictObject({
    topics: z.array(topicNameSchema).min(1).max(LIMITS.leaseTopicsMax),
    max: z.number().int().min(1).max(LIMITS.leaseRecordsMax).default(LIMITS.httpReadRecordsDefault).describe(
      "Maximum number of records in the response",
    ),
    maxBytes: z.number().int().min(1).max(LIMITS.fetchBytesMax).default(LIMITS.fetchBytesDefault),
    wait: z.number().int().min(0).max(LIMITS.httpWaitSecondsMax).default(0).describe(
      "Seconds to wait if no record is available",
    ),
    mode: z.enum(["ordered", "share"]).optional().meta(replacedBy("ordering")),
    leaseMs: leaseMs.optional().meta(replacedBy("visibilityTimeoutMs")),
    attempts: z.number().int().min(1).max(LIMITS.leaseAttemptsMax).nullable().optional().meta(
      replacedBy("maxAttempts"),
    ),
  })
);

function replacedBy(setting: string): { readonly deprecated: true; readonly description: string } {
  return { deprecated: true, description: `Use the group setting ${setting} instead` };
}

export const acquiredLeasesSchema = z.lazy(() =>
  z.object({
    ordering: z.enum(["none", "partition", "key"]).optional().describe("Absent if there are no leases"),
    visibilityTimeoutMs: z.number().int().optional().describe("The duration of the leases. Absent if there are none"),
    leases: z.array(z.object({
      lease: z.string().describe("The token that identifies this lease in acks, nacks, extends and releases"),
      topic: z.string(),
      partition: z.number().int(),
      sourceTopic: z.string().optional().describe(
        "For redriven records, the topic that they came from. `topic` is then the dead-letter topic",
      ),
      attempt: z.number().int(),
      expiresAt: z.number().int().describe("Unix time in milliseconds"),
      records: z.array(storedRecordSchema),
    })),
  })
);

export const leaseAckSchema = z.lazy(() =>
  z.strictObject({
    lease,
    upTo: offset.optional().describe("Last offset to acknowledge. Without upTo and offsets, acknowledges all records"),
    offsets,
  })
);

export const updateLeasesBodySchema = z.lazy(() =>
  z.strictObject({
    acks: z.array(leaseAckSchema).default([]),
    nacks: z.array(z.strictObject({
      lease,
      offsets,
      delayMs: z.number().int().min(0).max(LIMITS.leaseMsMax).optional().describe(
        "Delay before redelivery. Defaults to the group's backoff",
      ),
      deadLetter: z.boolean().default(false).describe("Send the records to the dead-letter topic immediately"),
      reason: z.string().refine(
        (text) => utf8Bytes(text) <= LIMITS.nackReasonBytesMax,
        `must be at most ${LIMITS.nackReasonBytesMax} bytes long`,
      ).optional().describe("Stored with the dead letter if this was the last attempt"),
    })).default([]),
    extends: z.array(z.strictObject({
      lease,
      ms: leaseMs.optional().describe("New lease duration, counted from now. Defaults to the visibility timeout"),
    })).default([]),
    releases: z.array(z.strictObject({ lease, offsets })).default([]).describe(
      "Return records immediately, without counting the attempt",
    ),
  })
);

export const leaseResultsSchema = z.lazy(() =>
  z.object({
    results: z.array(z.union([
      z.object({
        ok: z.literal(true),
        expiresAt: z.number().int().optional().describe("New expiry of an extended lease"),
        duplicate: z.literal(true).optional().describe("An acknowledged record was already finished"),
      }),
      z.object({ problem: problemSchema }),
    ])).describe("One result per operation, in request order: acks, nacks, extends, then releases"),
  })
);

export async function acquireLeases(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  const group = groupOf(path);
  const body = await readValidated(app, exchange, acquireLeasesBodySchema);
  await app.broker.refreshIfUnknown(body.topics);
  assertPartitionsFit(app, body.topics);
  const request: AcquireRequest = {
    topics: body.topics,
    mode: body.mode,
    leaseMs: body.leaseMs,
    attemptsMax: body.attempts,
    recordsMax: body.max,
    bytesMax: body.maxBytes,
    waitMs: 0,
    memory: app.memory,
  };
  const leases = await acquireOrWait(app, exchange, group, request, body.wait * 1_000);
  const [first] = leases;
  // An older coordinator does not report these.
  const terms = first?.ordering === undefined ? {} : { ordering: first.ordering, visibilityTimeoutMs: first.leaseMs };
  return respond(exchange, 200, { ...terms, leases: leases.map((lease) => encodeLease(lease, exchange)) });
}

export async function updateLeases(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  const group = groupOf(path);
  const { acks, nacks, extends: extensions, releases } = await readValidated(app, exchange, updateLeasesBodySchema);
  const limit = app.limits.leaseChangesMax;
  const count = acks.length + nacks.length + extensions.length + releases.length;
  if (count > limit) {
    const detail = `The request updates ${count} leases, which exceeds the limit of ${limit}`;
    throw new SentinelError("invalid_parameter", detail, { details: { limit } });
  }
  const changes: LeaseChange[] = [
    ...acks.map(({ lease, ...ack }) => ({ kind: "ack" as const, claim: parseLeaseToken(lease), ...ack })),
    ...nacks.map(({ lease, deadLetter, ...nack }) => ({
      kind: "nack" as const,
      claim: parseLeaseToken(lease),
      isDead: deadLetter,
      ...nack,
    })),
    ...extensions.map(({ lease, ms }) => ({ kind: "extend" as const, claim: parseLeaseToken(lease), ms })),
    ...releases.map(({ lease, offsets }) => ({ kind: "release" as const, claim: parseLeaseToken(lease), offsets })),
  ];
  const outcomes = changes.length === 0 ? [] : await app.broker.groups.leases.change(group, changes);
  return respond(exchange, 200, { results: outcomes.map((outcome) => encodeRpcResponse(outcome, exchange)) });
}

/** Every poll visits all partitions of its topics. */
export function assertPartitionsFit(app: HttpAppContext, topics: readonly string[]): void {
  const partitions = topics.reduce((sum, topic) => sum + (app.broker.partitionCount(topic) ?? 0), 0);
  const limit = app.limits.httpReadPartitionsMax;
  if (partitions <= limit) return;
  const detail = `The topics have ${partitions} partitions, which exceeds the limit of ${limit} per request`;
  throw new SentinelError("invalid_parameter", detail, { details: { limit } });
}

/** Tries to acquire leases immediately, and long-polls only if no records are available and `waitMs` is positive. */
async function acquireOrWait(
  app: HttpAppContext,
  exchange: Exchange,
  group: string,
  request: AcquireRequest,
  waitMs: number,
): Promise<readonly AcquiredLease[]> {
  const { leases } = app.broker.groups;
  const acquired = await leases.acquire(group, request).result;
  if (acquired.length > 0 || waitMs === 0 || app.admission.isStopping) return acquired;
  const { signal } = exchange.request;
  if (signal.aborted) return [];
  const pending = leases.acquire(group, { ...request, waitMs });
  const cancel = (): void => pending.cancel();
  signal.addEventListener("abort", cancel, { once: true });
  try {
    app.admission.beginWait(exchange.reservation, cancel);
    exchange.context.keepOpen();
    return await pending.result;
  } finally {
    cancel();
    signal.removeEventListener("abort", cancel);
  }
}

function encodeLease(
  { token, topic, partition, sourceTopic, attempt, expiresMs, records }: AcquiredLease,
  exchange: Exchange,
): { readonly [name: string]: CborInput } {
  return {
    lease: token,
    topic,
    partition,
    ...(sourceTopic === undefined ? {} : { sourceTopic }),
    attempt,
    expiresAt: expiresMs,
    records: records.map((record) => encodeRecord({ record, partition }, exchange)),
  };
}

function encodeRpcResponse(
  { error, expiresMs, isDuplicate }: ChangeOutcome,
  exchange: Exchange,
): { readonly [name: string]: CborInput } {
  if (isDuplicate === true) return { ok: true, duplicate: true };
  if (error === null) return expiresMs === undefined ? { ok: true } : { ok: true, expiresAt: expiresMs };
  const detail = "The lease does not hold these records. They were returned, redelivered or dead-lettered";
  return { problem: problemOf(new SentinelError(error, detail), exchange.id) };
}
