/** Builds the request that delivers jobs, and signs it as Standard Webhooks specifies (https://www.standardwebhooks.com). */
import { hmac } from "@noble/hashes/hmac.js";
import { sha256 } from "@noble/hashes/sha2.js";
import type { PartitionId, TimestampMs } from "../../base/ids.ts";
import { encodeBase64, encodeBase64Url } from "../../bytes/base64.ts";
import type { StoredRecord } from "../../records/record.ts";
import { recordToJson } from "../../records/record_json.ts";

export interface Delivery {
  readonly group: string;
  /** The lease token, with which the endpoint can acknowledge the jobs in a transaction. */
  readonly lease: string;
  readonly topic: string;
  readonly partition: PartitionId;
  readonly ordering: string;
  readonly attempt: number;
  readonly jobs: readonly { readonly id: string; readonly record: StoredRecord }[];
}

export interface PushRequest {
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Uint8Array;
}

const utf8 = (text: string): Uint8Array => new TextEncoder().encode(text);

/** Adds one `v1` signature (HMAC-SHA256) for each of `keys`. */
export function pushRequestOf(delivery: Delivery, keys: readonly Uint8Array[], nowMs: TimestampMs): PushRequest {
  const { group, lease, topic, partition, ordering, attempt, jobs } = delivery;
  const records = jobs.map(({ id, record }) => ({ id, attempt, ...recordToJson(record, partition) }));
  const body = utf8(JSON.stringify({ group, topic, ordering, lease, records }));
  // A retry of the same jobs has the same id.
  const digest = sha256(utf8(JSON.stringify([group, topic, ...jobs.map(({ id }) => id)])));
  const id = `msg_${encodeBase64Url(digest.subarray(0, 18))}`;
  const timestamp = String(Math.floor(nowMs / 1_000));
  const prefix = utf8(`${id}.${timestamp}.`);
  const signatures = keys.map((key) => hmac.create(sha256, key).update(prefix).update(body).digest());
  const headers = {
    "content-type": "application/json",
    "user-agent": "sentinel-push",
    "webhook-id": id,
    "webhook-timestamp": timestamp,
    "webhook-signature": signatures.map((signature) => `v1,${encodeBase64(signature)}`).join(" "),
  };
  return { headers, body };
}
