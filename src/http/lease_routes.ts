/** Records by lease: a worker takes them, does its work and acknowledges, each with one request to any node. */
import { z } from "zod";
import { SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import type { CborInput } from "../cbor/encode_cbor.ts";
import type { ChangeOutcome } from "../coordinator/group/lease/group_leases.ts";
import type { AcquiredLease, TakeRequest } from "../coordinator/group/lease/leases_api.ts";
import { type LeaseChange, parseLeaseToken } from "../coordinator/group/lease/types.ts";
import { type Exchange, respond } from "./exchange.ts";
import { groupOf } from "./group_routes.ts";
import type { HttpAppContext, PathParameters } from "./http_app_context.ts";
import { recordEncoding } from "./page_encoding.ts";
import { problemOf } from "./problem.ts";
import { readChecked } from "./request_body.ts";
import { problemSchema, storedRecordSchema, topicNameSchema } from "./schemas.ts";

/** The shapes of what workers with leases send and get. */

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

/** Kafka's group.share.delivery.count.limit. In order, a record is given out until somebody acknowledges it. */
const ATTEMPTS_DEFAULT = { share: 5, ordered: null };

export async function takeLeases(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  const group = groupOf(path);
  const body = await readChecked(app, exchange, takeLeasesBodySchema);
  await app.broker.learnTopics(body.topics);
  const partitions = body.topics.reduce((sum, topic) => sum + (app.broker.partitionCount(topic) ?? 0), 0);
  const limit = app.limits.httpReadPartitionsMax;
  if (partitions > limit) {
    const detail = `The topics have ${partitions} partitions, and one request goes over at most ${limit}`;
    throw new SentinelError("invalid_parameter", detail, { facts: { limit } });
  }
  const request: TakeRequest = {
    topics: body.topics,
    mode: body.mode,
    leaseMs: body.leaseMs,
    attemptsMax: body.attempts === undefined ? ATTEMPTS_DEFAULT[body.mode] : body.attempts,
    recordsMax: body.max,
    bytesMax: body.maxBytes,
    waitMs: 0,
    memory: app.memory,
  };
  const leases = await takeOrWait(app, exchange, group, request, body.wait * 1_000);
  return respond(exchange, 200, { leases: leases.map((lease) => leaseForm(lease, exchange)) });
}

export async function changeLeases(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  const group = groupOf(path);
  const { acks, nacks, extends: extensions } = await readChecked(app, exchange, changeLeasesBodySchema);
  const limit = app.limits.leaseChangesMax;
  const count = acks.length + nacks.length + extensions.length;
  if (count > limit) {
    const detail = `The request changes ${count} leases, and the limit is ${limit}`;
    throw new SentinelError("invalid_parameter", detail, { facts: { limit } });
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
  return respond(exchange, 200, { results: outcomes.map((outcome) => outcomeForm(outcome, exchange)) });
}

/** Only where there is nothing yet, and the caller is willing to, it waits. */
async function takeOrWait(
  app: HttpAppContext,
  exchange: Exchange,
  group: string,
  request: TakeRequest,
  waitMs: number,
): Promise<readonly AcquiredLease[]> {
  const { leases } = app.broker.groups;
  const taken = await leases.take(group, request).result;
  if (taken.length > 0 || waitMs === 0 || app.admission.isStopping) return taken;
  const { signal } = exchange.request;
  if (signal.aborted) return [];
  const pending = leases.take(group, { ...request, waitMs });
  const cancel = (): void => pending.cancel();
  signal.addEventListener("abort", cancel, { once: true });
  try {
    app.admission.beginWait(exchange.holding, cancel);
    exchange.context.keepOpen();
    return await pending.result;
  } finally {
    cancel();
    signal.removeEventListener("abort", cancel);
  }
}

function leaseForm(
  { token, topic, partition, attempt, expiresMs, records }: AcquiredLease,
  exchange: Exchange,
): { readonly [name: string]: CborInput } {
  return {
    lease: token,
    topic,
    partition,
    attempt,
    expiresAt: expiresMs,
    records: records.map((record) => recordEncoding({ record, partition }, exchange)),
  };
}

function outcomeForm({ error, expiresMs }: ChangeOutcome, exchange: Exchange): { readonly [name: string]: CborInput } {
  if (error === null) return expiresMs === undefined ? { ok: true } : { ok: true, expiresAt: expiresMs };
  const detail = "The lease has ended, or was never given: its records are done, or are given out again";
  return { problem: problemOf(new SentinelError(error, detail), exchange.id) };
}
