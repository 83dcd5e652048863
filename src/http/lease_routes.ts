/** Lease routes. A worker acquires records, processes them and acknowledges them. Any node can serve each request. */
import { z } from "zod";
import { SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import type { CborInput } from "../cbor/encode_cbor.ts";
import type { ChangeOutcome } from "../coordinator/group/lease/group_leases.ts";
import type { AcquiredLease, AcquireRequest } from "../coordinator/group/lease/leases_api.ts";
import { type LeaseChange, parseLeaseToken } from "../coordinator/group/lease/types.ts";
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
const offsets = z.array(offset).min(1).max(LIMITS.leaseRecordsMax).optional().describe(
  "Apply only to these records of the lease",
);

export const acquireLeasesBodySchema = z.lazy(() =>
  z.strictObject({
    topics: z.array(topicNameSchema).min(1).max(LIMITS.leaseTopicsMax),
    mode: z.enum(["ordered", "share"]).default("ordered").describe(
      "ordered: a partition is leased to one worker at a time. share: to many workers, without ordering",
    ),
    max: z.number().int().min(1).max(LIMITS.leaseRecordsMax).default(LIMITS.httpReadRecordsDefault).describe(
      "Maximum number of records in the response",
    ),
    maxBytes: z.number().int().min(1).max(LIMITS.fetchBytesMax).default(LIMITS.fetchBytesDefault),
    wait: z.number().int().min(0).max(LIMITS.httpWaitSecondsMax).default(0).describe(
      "Seconds to wait if no record is available",
    ),
    leaseMs: leaseMs.default(30_000).describe("Milliseconds until unacknowledged records are redelivered"),
    attempts: z.number().int().min(1).max(LIMITS.leaseAttemptsMax).nullable().optional().describe(
      "Delivery attempts before a record is sent to the dead-letter topic, or null for unlimited. " +
        "Defaults to 5 in share mode and to unlimited in ordered mode",
    ),
  })
);

export const acquiredLeasesSchema = z.lazy(() =>
  z.object({
    leases: z.array(z.object({
      lease: z.string().describe("The token that identifies this lease in acks, nacks and extends"),
      topic: z.string(),
      partition: z.number().int(),
      attempt: z.number().int(),
      expiresAt: z.number().int().describe("Unix time in milliseconds"),
      records: z.array(storedRecordSchema),
    })),
  })
);

export const updateLeasesBodySchema = z.lazy(() =>
  z.strictObject({
    acks: z.array(z.strictObject({
      lease,
      upTo: offset.optional().describe(
        "Last offset to acknowledge. Without upTo and offsets, acknowledges all records",
      ),
      offsets,
    })).default([]),
    nacks: z.array(z.strictObject({
      lease,
      offsets,
      delayMs: z.number().int().min(0).max(LIMITS.leaseMsMax).default(0).describe("Delay before redelivery"),
      deadLetter: z.boolean().default(false).describe("Send the records to the dead-letter topic immediately"),
    })).default([]),
    extends: z.array(z.strictObject({ lease, ms: leaseMs.describe("New lease duration, counted from now") })).default(
      [],
    ),
  })
);

export const leaseResultsSchema = z.lazy(() =>
  z.object({
    results: z.array(z.union([
      z.object({
        ok: z.literal(true),
        expiresAt: z.number().int().optional().describe("New expiry of an extended lease"),
      }),
      z.object({ problem: problemSchema }),
    ])).describe("One result per operation, in request order: acks, then nacks, then extends"),
  })
);

/**
 * Share mode uses the default of Kafka's `group.share.delivery.count.limit`. Ordered mode redelivers a record until it
 * is acknowledged.
 */
const ATTEMPTS_DEFAULT = { share: 5, ordered: null };

export async function acquireLeases(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  const group = groupOf(path);
  const body = await readValidated(app, exchange, acquireLeasesBodySchema);
  await app.broker.refreshIfUnknown(body.topics);
  const partitions = body.topics.reduce((sum, topic) => sum + (app.broker.partitionCount(topic) ?? 0), 0);
  const limit = app.limits.httpReadPartitionsMax;
  if (partitions > limit) {
    const detail = `The topics have ${partitions} partitions, which exceeds the limit of ${limit} per request`;
    throw new SentinelError("invalid_parameter", detail, { details: { limit } });
  }
  const request: AcquireRequest = {
    topics: body.topics,
    mode: body.mode,
    leaseMs: body.leaseMs,
    attemptsMax: body.attempts === undefined ? ATTEMPTS_DEFAULT[body.mode] : body.attempts,
    recordsMax: body.max,
    bytesMax: body.maxBytes,
    waitMs: 0,
    memory: app.memory,
  };
  const leases = await acquireOrWait(app, exchange, group, request, body.wait * 1_000);
  return respond(exchange, 200, { leases: leases.map((lease) => encodeLease(lease, exchange)) });
}

export async function updateLeases(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  const group = groupOf(path);
  const { acks, nacks, extends: extensions } = await readValidated(app, exchange, updateLeasesBodySchema);
  const limit = app.limits.leaseChangesMax;
  const count = acks.length + nacks.length + extensions.length;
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
  ];
  const outcomes = changes.length === 0 ? [] : await app.broker.groups.leases.change(group, changes);
  return respond(exchange, 200, { results: outcomes.map((outcome) => encodeRpcResponse(outcome, exchange)) });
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
  { token, topic, partition, attempt, expiresMs, records }: AcquiredLease,
  exchange: Exchange,
): { readonly [name: string]: CborInput } {
  return {
    lease: token,
    topic,
    partition,
    attempt,
    expiresAt: expiresMs,
    records: records.map((record) => encodeRecord({ record, partition }, exchange)),
  };
}

function encodeRpcResponse(
  { error, expiresMs }: ChangeOutcome,
  exchange: Exchange,
): { readonly [name: string]: CborInput } {
  if (error === null) return expiresMs === undefined ? { ok: true } : { ok: true, expiresAt: expiresMs };
  const detail = "The lease has expired or is unknown. Its records were already acknowledged or will be redelivered";
  return { problem: problemOf(new SentinelError(error, detail), exchange.id) };
}
