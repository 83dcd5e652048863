/**
 * An `ObjectStore` over the S3 REST API, using `fetch`. Each body's SHA-256 is signed, so the store verifies what it
 * receives.
 */
import { Buffer } from "node:buffer";
import { AwsV4Signer } from "aws4fetch";
import { PlatformError, SentinelError } from "../../src/base/errors.ts";
import { BUCKET_LIMITS } from "../../src/base/tiered_storage_limits.ts";
import type { ObjectPage, ObjectStore } from "../../src/platform/object_store.ts";
import type { DiskFile } from "../../src/platform/disk.ts";

interface S3Request {
  readonly query?: Readonly<Record<string, string>>;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Uint8Array;
  /** The buffer for a successful response body. Allocating one per response would dominate the cost. */
  readonly into?: Uint8Array;
  /** S3 error codes to return as an unsuccessful response instead of throwing. */
  readonly expected?: readonly string[];
}

interface S3Response {
  readonly isOk: boolean;
  readonly headers: Headers;
  readonly bytes: Uint8Array;
}

const CONDITION_FAILED = ["PreconditionFailed", "ConditionalRequestConflict", "NoSuchKey"];
const ENTITIES: Readonly<Record<string, string>> = { amp: "&", lt: "<", gt: ">", quot: '"', apos: "'" };
const DISPLAY_CHARS_MAX = 200;

export class S3ObjectStore implements ObjectStore {
  readonly name: string;
  readonly #root: string;
  /** Empty, or ends with a slash. */
  readonly #prefix: string;
  readonly #signing: Omit<ConstructorParameters<typeof AwsV4Signer>[0], "url">;
  readonly #running = new Set<AbortController>();
  #isClosed = false;

  /** `url` is `s3://NAME/PREFIX`. Credentials, region and endpoint come from the standard AWS environment variables. */
  constructor(url: string, environment: Readonly<Record<string, string | undefined>>) {
    const { AWS_ACCESS_KEY_ID: accessKeyId, AWS_SECRET_ACCESS_KEY: secretAccessKey } = environment;
    if (!accessKeyId || !secretAccessKey) {
      throw new SentinelError("invalid_config", `${url} needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to be set`);
    }
    const region = environment["AWS_REGION"] || "us-east-1";
    const endpoint = environment["AWS_ENDPOINT_URL"] || `https://s3.${region}.amazonaws.com`;
    if (!/^https?:\/\//.test(endpoint) || !URL.canParse(endpoint)) {
      throw new SentinelError("invalid_config", `AWS_ENDPOINT_URL must be an http or https URL, got ${endpoint}`);
    }
    const [bucket, ...folders] = url.slice("s3://".length).split("/").filter((part) => part !== "");
    const sessionToken = environment["AWS_SESSION_TOKEN"] ?? "";
    this.name = url.replace(/\/$/, "");
    this.#root = `${endpoint.replace(/\/$/, "")}/${bucket}`;
    this.#prefix = folders.map((folder) => `${folder}/`).join("");
    this.#signing = { accessKeyId, secretAccessKey, sessionToken, region, service: "s3", cache: new Map() };
  }

  async get(key: string): ReturnType<ObjectStore["get"]> {
    const response = await this.#request("GET", key, { expected: ["NoSuchKey"] });
    return response.isOk ? { bytes: response.bytes, etag: this.#etagOf(key, response) } : null;
  }

  async getRange(key: string, position: number, into: Uint8Array): Promise<void> {
    const range = `bytes=${position}-${position + into.length - 1}`;
    const { bytes } = await this.#request("GET", key, { headers: { range }, into });
    if (bytes.length !== into.length) throw this.#invalidResponse(key, `received ${bytes.length} bytes for ${range}`);
  }

  async put(key: string, source: Pick<DiskFile, "readAt">, sizeBytes: number): Promise<void> {
    const buffer = new Uint8Array(Math.min(sizeBytes, BUCKET_LIMITS.partBytes));
    const partAt = async (position: number): Promise<Uint8Array> => {
      const part = buffer.subarray(0, sizeBytes - position);
      if (await source.readAt(position, part) === part.length) return part;
      throw new PlatformError("io", "upload", key, { detail: `the file is shorter than ${sizeBytes} bytes` });
    };
    if (sizeBytes === buffer.length) return void await this.#request("PUT", key, { body: await partAt(0) });
    const [uploadId] = textsOf(xmlOf(await this.#request("POST", key, { query: { uploads: "" } })), "UploadId");
    if (uploadId === undefined) throw this.#invalidResponse(key, "the response has no UploadId");
    try {
      const parts: string[] = [];
      for (let position = 0; position < sizeBytes; position += buffer.length) {
        const partNumber = String(parts.length + 1);
        const response = await this.#request("PUT", key, {
          query: { partNumber, uploadId },
          body: await partAt(position),
        });
        parts.push(`<Part><PartNumber>${partNumber}</PartNumber><ETag>${this.#etagOf(key, response)}</ETag></Part>`);
      }
      const body = new TextEncoder().encode(`<CompleteMultipartUpload>${parts.join("")}</CompleteMultipartUpload>`);
      const ended = xmlOf(await this.#request("POST", key, { query: { uploadId }, body }));
      // S3 sends status 200 first and reports a failure in the body.
      if (!ended.includes("</CompleteMultipartUploadResult>")) throw this.#invalidResponse(key, reasonOf(ended));
    } catch (thrown) {
      await this.#abort(key, uploadId).catch(() => {});
      throw thrown;
    }
  }

  async swap(key: string, body: Uint8Array, etag: string | null): Promise<string | null> {
    const headers = etag === null ? { "if-none-match": "*" } : { "if-match": etag };
    const response = await this.#request("PUT", key, { headers, body, expected: CONDITION_FAILED });
    return response.isOk ? this.#etagOf(key, response) : null;
  }

  async remove(key: string): Promise<void> {
    await this.#request("DELETE", key, { expected: ["NoSuchKey"] });
  }

  async list(prefix: string, from: string | null): Promise<ObjectPage> {
    const query = { "list-type": "2", prefix: this.#prefix + prefix, ...(from ? { "continuation-token": from } : {}) };
    const response = await this.#request("GET", null, { query });
    const objects = this.#entriesOf(response, "Contents", "LastModified").map(({ key, ageMs }) => ({ key, ageMs }));
    return { objects, next: textsOf(xmlOf(response), "NextContinuationToken")[0] || null };
  }

  /** Processes one page of uploads. The next call continues with the remainder. */
  async removeUnfinished(prefix: string, ageMsMin: number): Promise<void> {
    const response = await this.#request("GET", null, { query: { uploads: "", prefix: this.#prefix + prefix } });
    for (const { key, ageMs, xml } of this.#entriesOf(response, "Upload", "Initiated")) {
      const [uploadId] = textsOf(xml, "UploadId");
      if (uploadId && ageMs >= ageMsMin) await this.#abort(key, uploadId);
    }
  }

  close(): void {
    this.#isClosed = true;
    for (const request of this.#running) request.abort();
  }

  async #abort(key: string, uploadId: string): Promise<void> {
    await this.#request("DELETE", key, { query: { uploadId }, expected: ["NoSuchUpload"] });
  }

  /** An entry without a valid timestamp is treated as new. */
  #entriesOf(response: S3Response, element: string, time: string): { key: string; ageMs: number; xml: string }[] {
    const nowMs = Date.parse(response.headers.get("date") ?? "");
    return elementsOf(xmlOf(response), element).flatMap((xml) => {
      const [key] = textsOf(xml, "Key");
      const ageMs = Math.max(0, nowMs - Date.parse(textsOf(xml, time)[0] ?? "") || 0);
      return key?.startsWith(this.#prefix) ? [{ key: key.slice(this.#prefix.length), ageMs, xml }] : [];
    });
  }

  /** A null `key` addresses the bucket itself. */
  async #request(method: string, key: string | null, request: S3Request): Promise<S3Response> {
    const subject = `${this.name}/${key ?? ""}`;
    const control = new AbortController();
    if (this.#isClosed) control.abort();
    const timer = setTimeout(() => control.abort(), BUCKET_LIMITS.requestMsMax);
    this.#running.add(control);
    try {
      const response = await this.#send(method, key, request, control.signal);
      const { ok: isOk, status, headers } = response;
      const result = { isOk, headers, bytes: await bodyOf(response, request.into) };
      if (isOk || request.expected?.includes(textsOf(xmlOf(result), "Code")[0] ?? "")) return result;
      const code = status === 403 ? "permission_denied" : status === 404 ? "not_found" : "io";
      throw new PlatformError(code, method, subject, { detail: `${status} ${reasonOf(xmlOf(result))}` });
    } catch (cause) {
      if (cause instanceof PlatformError) throw cause;
      const code = this.#isClosed ? "closed" : control.signal.aborted ? "timed_out" : "connection_refused";
      const detail = `${new URL(this.#root).origin}: ${cause instanceof Error ? cause.message : cause}`;
      throw new PlatformError(code, method, subject, { cause, detail });
    } finally {
      clearTimeout(timer);
      this.#running.delete(control);
    }
  }

  async #send(method: string, key: string | null, request: S3Request, signal: AbortSignal): Promise<Response> {
    const path = key === null ? "" : `/${encodeURIComponent(this.#prefix + key).replaceAll("%2F", "/")}`;
    const url = `${this.#root}${path}${request.query ? `?${new URLSearchParams(request.query)}` : ""}`;
    const body = (request.body ?? null) as Uint8Array<ArrayBuffer> | null;
    const hash = Buffer.from(await crypto.subtle.digest("SHA-256", body ?? new Uint8Array())).toString("hex");
    const signed = { ...request.headers, "x-amz-content-sha256": hash };
    const { headers } = await new AwsV4Signer({ ...this.#signing, method, url, headers: signed }).sign();
    // A response that is compressed in transit has a different ETag.
    headers.set("accept-encoding", "identity");
    return await fetch(url, { method, headers, body, signal, redirect: "manual" });
  }

  #etagOf(key: string, { headers }: S3Response): string {
    const etag = headers.get("etag");
    if (etag === null) throw this.#invalidResponse(key, "the response has no ETag");
    return etag;
  }

  #invalidResponse(key: string, detail: string): PlatformError {
    return new PlatformError("io", "use", `${this.name}/${key}`, { detail });
  }
}

async function bodyOf(response: Response, into: Uint8Array | undefined): Promise<Uint8Array> {
  if (into === undefined || !response.ok || response.body === null) return new Uint8Array(await response.arrayBuffer());
  let count = 0;
  for await (const chunk of response.body) {
    if (count + chunk.length > into.length) throw new RangeError(`received more than ${into.length} bytes`);
    into.set(chunk, count);
    count += chunk.length;
    // Free the chunk now, so that the next one reuses its memory without waiting for garbage collection.
    if (chunk.length === chunk.buffer.byteLength) chunk.buffer.transfer(0);
  }
  return into.subarray(0, count);
}

function xmlOf({ bytes }: S3Response): string {
  return new TextDecoder().decode(bytes);
}

/** Returns the contents of all elements with this name. The elements used here have no attributes and do not nest. */
function elementsOf(xml: string, name: string): string[] {
  return xml.split(`<${name}>`).slice(1).map((rest) => rest.split(`</${name}>`, 1)[0]!);
}

function textsOf(xml: string, name: string): string[] {
  return elementsOf(xml, name).map((text) => text.replace(/&(amp|lt|gt|quot|apos);/g, (_, word) => ENTITIES[word]!));
}

function reasonOf(xml: string): string {
  return [...textsOf(xml, "Code"), ...textsOf(xml, "Message")].join(": ").slice(0, DISPLAY_CHARS_MAX);
}
