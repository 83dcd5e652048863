/** The JSON forms of queue settings, depth and dead letters. */
import { z } from "zod";
import { LIMITS } from "../base/limits.ts";
import { PUSH_LIMITS } from "../base/push_limits.ts";
import type { CborInput } from "../cbor/encode_cbor.ts";
import { type QueueStatus, type TopicDepth, totalDepth } from "../coordinator/group/lease/leases_api.ts";
import { PUSH_DEFAULTS, type PushSettings } from "../coordinator/group/lease/push_settings.ts";
import { QUEUE_DEFAULTS, type QueueSettings } from "../coordinator/group/lease/queue_settings.ts";
import { integerText, storedRecordSchema, topicNameSchema } from "./schemas.ts";

type Fields = { readonly [name: string]: CborInput };

const count = z.number().int().min(0);
const delayMs = count.max(LIMITS.leaseMsMax);

/** Returns the URL in the form that the broker connects to, or reports why it cannot be an endpoint. */
function normalizeUrl(text: string, context: z.RefinementCtx): string {
  const url = URL.canParse(text) ? new URL(text) : null;
  if (url !== null && url.username === "" && url.password === "" && /^https?:$/.test(url.protocol)) {
    url.hash = "";
    return url.href;
  }
  context.addIssue({ code: "custom", message: "must be an HTTP or HTTPS URL without a user name or password" });
  return z.NEVER;
}

function pushSchema() {
  return z.strictObject({
    url: z.string().max(PUSH_LIMITS.urlCharsMax).transform(normalizeUrl).pipe(z.string()).describe(
      "The endpoint, which --push-allow must allow",
    ),
    secrets: z.array(z.string()).min(1).max(PUSH_LIMITS.secretsMax).describe(
      "Signing secrets (whsec_…). They are never returned, so send them with every change",
    ),
    batchSize: count.min(1).max(PUSH_LIMITS.batchRecordsMax).default(PUSH_DEFAULTS.batchSize),
    concurrency: count.min(1).max(PUSH_LIMITS.concurrencyMax).default(PUSH_DEFAULTS.concurrency),
    ratePerSecond: z.number().min(PUSH_LIMITS.ratePerSecondMin).nullable().default(PUSH_DEFAULTS.ratePerSecond)
      .describe("Requests per second, or null for unlimited"),
    timeoutMs: count.min(1).max(PUSH_LIMITS.timeoutMsMax).default(PUSH_DEFAULTS.timeoutMs),
  });
}

export const queueSettingsSchema = z.lazy(() =>
  z.strictObject({
    topics: z.array(topicNameSchema).min(1).max(LIMITS.leaseTopicsMax)
      .refine((topics) => new Set(topics).size === topics.length, "must not list a topic twice"),
    ordering: z.enum(["none", "partition", "key"]).default(QUEUE_DEFAULTS.ordering).describe(
      "partition or key: a job is delivered only after the earlier jobs of its partition or key are finished",
    ),
    visibilityTimeoutMs: delayMs.min(1).default(QUEUE_DEFAULTS.visibilityTimeoutMs).describe(
      "Milliseconds until unacknowledged records are redelivered",
    ),
    maxAttempts: count.min(1).max(LIMITS.leaseAttemptsMax).nullable().default(QUEUE_DEFAULTS.maxAttempts).describe(
      "Deliveries before a record is sent to the dead-letter topic, or null for unlimited",
    ),
    backoff: z.strictObject({
      initialMs: delayMs.default(QUEUE_DEFAULTS.backoff.initialMs),
      maxMs: delayMs.default(QUEUE_DEFAULTS.backoff.maxMs),
    }).default(QUEUE_DEFAULTS.backoff).describe("The delay after a nack. It doubles with each attempt, up to maxMs"),
    start: z.enum(["earliest", "latest"]).default(QUEUE_DEFAULTS.start).describe(
      "Where the group starts in a topic for which it has no committed offset",
    ),
    retainUnfinished: z.boolean().default(QUEUE_DEFAULTS.retainUnfinished).describe(
      "Whether retention.ms keeps the records that this group has not finished",
    ),
    push: pushSchema().optional().describe("Makes the broker POST the jobs to a URL, signed as Standard Webhooks"),
  })
);

function depthFields() {
  return {
    depth: z.object({ ready: count, inFlight: count, delayed: count, dead: count }),
    expired: count.describe("Unfinished offsets that were deleted from the log"),
    oldestReadyMs: count.nullable().describe("Age of the oldest ready job: 0 if there is none, null if unknown"),
  };
}

/** The fields that a queue adds to its entry in the list of groups. */
export function queueSummaryFields() {
  return z.object({
    ...depthFields(),
    paused: z.boolean(),
    problem: z.string().nullable().describe("Why jobs are not making progress"),
  }).partial().shape;
}

/** The fields that a queue adds to the description of its group. */
export function queueFields() {
  const own = z.object({
    settings: queueSettingsSchema.unwrap().extend({ push: pushSchema().omit({ secrets: true }).optional() }).nullable()
      .describe("Null if workers poll the group without having configured it"),
    owner: z.string().nullable().describe("The user or token that background work runs as"),
    topics: z.array(z.object({ topic: z.string(), ...depthFields() })),
  });
  return { ...queueSummaryFields(), ...own.partial().shape };
}

export const deadLettersQuerySchema = z.lazy(() =>
  z.strictObject({
    topic: topicNameSchema.describe("The source topic"),
    from: integerText(0, Number.MAX_SAFE_INTEGER).default(0).describe("The `next` of the previous page"),
    limit: integerText(1, LIMITS.leaseRecordsMax).default(LIMITS.httpReadRecordsDefault),
  })
);

export const deadLetterPageSchema = z.lazy(() =>
  z.object({
    topic: z.string().describe("The dead-letter topic"),
    records: z.array(storedRecordSchema).describe("Their dead-letter-* headers have the origin and the reason"),
    next: count.describe("Where the next page starts. This is the last page if it equals `end`"),
    end: count,
  })
);

export const deadLetterRangeSchema = z.lazy(() =>
  z.strictObject({
    topic: topicNameSchema.describe("The source topic"),
    upTo: count.optional().describe("The last offset to include, in the dead-letter topic. Defaults to all"),
  })
);

export const deadLetterCountSchema = z.lazy(() => z.object({ records: count }));

export function encodeQueueSummary({ topics, isPaused, problem }: QueueStatus): Fields {
  return { ...encodeDepth(totalDepth(topics)), paused: isPaused, problem };
}

export function encodeQueue(status: QueueStatus): Fields {
  return {
    settings: status.settings && encodeSettings(status.settings),
    owner: status.owner,
    ...encodeQueueSummary(status),
    topics: status.topics.map((depth) => ({ topic: depth.topic, ...encodeDepth(depth) })),
  };
}

function encodeSettings(settings: QueueSettings): Fields {
  const { topics, ordering, visibilityTimeoutMs, maxAttempts, backoff, start, retainUnfinished } = settings;
  return {
    topics: [...topics],
    ordering,
    visibilityTimeoutMs,
    maxAttempts,
    backoff: { ...backoff },
    start,
    retainUnfinished,
    ...(settings.push === undefined ? {} : { push: encodePush(settings.push) }),
  };
}

function encodePush({ url, batchSize, concurrency, ratePerSecond, timeoutMs }: PushSettings): Fields {
  return { url, batchSize, concurrency, ratePerSecond, timeoutMs };
}

function encodeDepth({ ready, inFlight, delayed, dead, expired, oldestReadyMs }: Omit<TopicDepth, "topic">): Fields {
  return { depth: { ready, inFlight, delayed, dead }, expired, oldestReadyMs };
}
