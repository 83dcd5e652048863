/** The endpoint of a push subscription. docs/queues.md describes the requests and responses. */
import { decodeBase64 } from "../../bytes/base64.ts";
import { concatBytes } from "../../bytes/concat.ts";
import { parseWebhookSecret, WEBHOOK_SECRET_FORMAT } from "../../bytes/webhook_secret.ts";
import { ClientError } from "./client_error.ts";
import type { Job, PushHandler, ReceiveOptions } from "./client_interface.ts";
import { failureOf, type JobFailure, jobOf } from "./job.ts";
import { jsonCodec } from "./json_codec.ts";

/** How far a request's timestamp may be from this host's clock, as in the Standard Webhooks libraries. */
const TOLERANCE_SECONDS = 300;
/** Limits what an unauthenticated sender can make the handler buffer. */
const BODY_BYTES_MAX = 64 * 1024 * 1024;
/** The broker sends at most two. Each costs a pass over the body. */
const SIGNATURES_MAX = 4;
/** Shared by the reasons in one response, so that it stays below the broker's 64 KiB even if they are all escaped. */
const REASONS_LENGTH_MAX = 4_000;

/** Returns whether `signature` is the HMAC-SHA256 of `message`. Must compare in constant time. */
export type VerifyHmac = (key: Uint8Array, signature: Uint8Array, message: Uint8Array) => Promise<boolean>;

export interface ReceiverPlatform {
  readonly nowMs: () => number;
  readonly verifyHmac: VerifyHmac;
  readonly logError: (error: unknown) => void;
}

interface Delivery {
  readonly group: string;
  readonly lease: string;
  readonly ordering: string;
  readonly records: readonly { readonly id: string; readonly attempt: number }[];
}

export function createReceiver<Data, Env>(
  handler: (job: Job<Data>, env: Env) => unknown,
  options: ReceiveOptions<Env>,
  platform: ReceiverPlatform,
): PushHandler<Env> {
  const secret = options?.secret;
  if (typeof secret !== "function") keysOf(secret);
  const onError = options.onError ?? ((error) => platform.logError(error));
  return async (request, env) => {
    const keys = keysOf(typeof secret === "function" ? await secret(env as Env) : secret);
    const body = await verifiedBody(request, keys, platform);
    if (body instanceof Response) return body;
    const delivery = deliveryOf(body);
    if (delivery === null) return new Response("The body is not a delivery of jobs", { status: 400 });
    return await runJobs(delivery, request.signal, async (item) => {
      const { id, attempt } = item;
      let isCommitted: Promise<boolean> | undefined;
      const track = (committed: Promise<unknown>): void => {
        const earlier = isCommitted;
        isCommitted = committed.then(() => true, () => earlier ?? false);
      };
      try {
        const record = jsonCodec.storedRecord(item);
        const receipt = { group: delivery.group, lease: delivery.lease, offset: record.offset, track };
        await handler(jobOf<Data>({ id, attempt, record, signal: request.signal, receipt }), env as Env);
        await isCommitted;
        return null;
      } catch (thrown) {
        // A failing error callback must not hide the results of the other jobs.
        await Promise.resolve().then(() => onError(thrown, item.id)).catch(platform.logError);
        return await isCommitted ? null : failureOf(thrown);
      }
    });
  };
}

function keysOf(secret: unknown): Uint8Array[] {
  const keys = [secret].flat().map(parseWebhookSecret);
  if (keys.length > 0 && !keys.includes(null)) return keys as Uint8Array[];
  const problem = secret ? "invalid" : "missing";
  throw new ClientError("invalid_parameter", `The secret of receive is ${problem}: expected ${WEBHOOK_SECRET_FORMAT}`);
}

/** Returns the body if its Standard Webhooks signature is valid, and otherwise the response that rejects it. */
async function verifiedBody(
  request: Request,
  keys: readonly Uint8Array[],
  { nowMs, verifyHmac }: ReceiverPlatform,
): Promise<Uint8Array | Response> {
  if (request.method !== "POST") return new Response("Use POST", { status: 405, headers: { allow: "POST" } });
  const reject = (text: string): Response => new Response(text, { status: 401 });
  const [id, timestamp, list] = ["id", "timestamp", "signature"].map((name) => request.headers.get(`webhook-${name}`));
  if (!id || !timestamp || !list) return reject("The webhook-id, -timestamp or -signature header is missing");
  if (!/^\d+$/.test(timestamp) || Math.abs(nowMs() / 1_000 - Number(timestamp)) > TOLERANCE_SECONDS) {
    return reject(`The timestamp is more than ${TOLERANCE_SECONDS} s from this host's clock`);
  }
  const prefix = new TextEncoder().encode(`${id}.${timestamp}.`);
  const chunks: Uint8Array[] = [prefix];
  const reader = request.body?.getReader();
  for (let bytes = 0; reader !== undefined;) {
    const { value } = await reader.read();
    if (value === undefined) break;
    bytes += value.length;
    if (bytes > BODY_BYTES_MAX) return new Response(`The body exceeds ${BODY_BYTES_MAX} bytes`, { status: 413 });
    chunks.push(value);
  }
  const message = concatBytes(chunks);
  for (const entry of list.split(" ").filter((each) => each.startsWith("v1,")).slice(0, SIGNATURES_MAX)) {
    const signature = decodeBase64(entry.slice("v1,".length));
    if (signature === null) continue;
    for (const key of keys) if (await verifyHmac(key, signature, message)) return message.subarray(prefix.length);
  }
  return reject("The signature is invalid");
}

function deliveryOf(body: Uint8Array): Delivery | null {
  try {
    const delivery = jsonCodec.decode(body) as Delivery;
    return delivery.records.every(({ id }) => typeof id === "string") ? delivery : null;
  } catch {
    return null;
  }
}

/**
 * `run` resolves with null on success. With `partition` ordering, jobs run in turn until one fails or the request is
 * aborted. The broker then sends the batch again, and the remaining jobs would run alongside their predecessors.
 */
async function runJobs(
  { ordering, records }: Delivery,
  signal: AbortSignal,
  run: (item: Delivery["records"][number]) => Promise<JobFailure | null>,
): Promise<Response> {
  const results = ordering === "partition" ? [] : await Promise.all(records.map(run));
  while (results.length < records.length && !results.at(-1)) {
    results.push(await run(records[results.length]!));
    if (signal.aborted) break;
  }
  const failures = results.flatMap((failure, at) => failure === null ? [] : [{ id: records[at]!.id, ...failure }]);
  if (failures.length === 0 && results.length === records.length) return new Response(null, { status: 204 });
  const length = REASONS_LENGTH_MAX / failures.length;
  const failed = failures.map((failure) => ({ ...failure, reason: failure.reason.slice(0, length).toWellFormed() }));
  return Response.json({ failed, skipped: records.slice(results.length).map(({ id }) => id) }, { status: 207 });
}
