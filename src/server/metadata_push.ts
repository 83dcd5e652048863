/**
 * Pushes partition leadership to the external metadata API (`deploy/deno-deploy`), where clients can look up leaders
 * without contacting a broker.
 *
 * The controller sends `PUT <url>/v1/metadata` with a JSON body that contains its epoch, a monotonically increasing
 * version, the time and the metadata. The `Sentinel-Signature` header is the base64 Ed25519 signature of the body, with
 * a key derived from the secret file.
 *
 * The first message is a full snapshot. Later messages are deltas: `base` is the previous version, and only changed and
 * `removed` topics are listed. An empty delta is sent every ten seconds as a heartbeat.
 */
import { assert } from "../base/assert.ts";
import { SentinelError } from "../base/errors.ts";
import type { Settings } from "../base/settings.ts";
import type { BrokerApi } from "../broker/broker_api.ts";
import { encodeBase64 } from "../bytes/base64.ts";
import { encodeUtf8 } from "../bytes/utf8.ts";
import type { Cancel, Clock } from "../platform/clock.ts";
import type { OutboundHttp } from "../platform/outbound_http.ts";
import type { Platform } from "../platform/platform.ts";
import { metadataKeys } from "../sasl/secret_file.ts";
import { readSecretFile } from "./read_secret_file.ts";

/** How often the metadata is compared with what was last sent. */
const POLL_INTERVAL_MS = 250;
/** The pause is at least this multiple of the time spent collecting metadata, which limits CPU use to about 5%. */
const PAUSE_FACTOR = 20;
const RETRY_MS = 1_000;
const HEARTBEAT_MS = 10_000;
const REQUEST_TIMEOUT_MS = 5_000;
/** The number of topics to describe before yielding to the event loop. */
const SLICE_TOPICS = 500;

/** A metadata snapshot as JSON strings, which are cheap to compare. */
interface Metadata {
  /** All fields except the topics, as a JSON object without its braces. */
  readonly cluster: string;
  readonly topics: ReadonlyMap<string, string>;
}

export interface MetadataPushOptions {
  readonly clock: Clock;
  readonly outbound: OutboundHttp;
  readonly url: string;
  /** A 32-byte Ed25519 private key. */
  readonly privateKey: Uint8Array;
  /** The name of the broker's partitioner. */
  readonly partitioner: string;
  readonly log: (level: "info" | "warn", message: string) => void;
}

export class MetadataPush {
  readonly #options: MetadataPushOptions;
  #isStopped = false;
  #endPause: () => void = () => {};
  #cancelPause: Cancel = () => {};
  /** The last snapshot that the metadata API accepted, and when. Null if its state is unknown. */
  #sent: Metadata | null = null;
  #sentMs = 0;
  #version = 0;
  #isFailing = false;

  constructor(options: MetadataPushOptions) {
    this.#options = options;
  }

  /** Returns null without `--metadata-push`. Throws `invalid_config` if there is no secret file. */
  static async open(
    { clock, files, outbound }: Platform,
    { metadataPush: url, secretFile, partitioner }: Settings,
    log: MetadataPushOptions["log"],
  ): Promise<MetadataPush | null> {
    if (url === undefined) return null;
    if (secretFile === undefined) {
      throw new SentinelError("invalid_config", "--metadata-push requires --secret-file to sign the metadata");
    }
    assert(outbound !== undefined, "A platform with a file system must support outbound HTTP");
    const privateKey = (await readSecretFile(files, secretFile, metadataKeys))[0]!;
    return new MetadataPush({ clock, outbound, url, privateKey, partitioner, log });
  }

  /** Pushes metadata while this node is the controller. Resolves after `stop`. */
  async run(broker: BrokerApi): Promise<void> {
    const { clock } = this.#options;
    while (!this.#isStopped) {
      const startMs = clock.monotonicMs();
      const metadata = await this.#describe(broker);
      const pauseMs = PAUSE_FACTOR * (clock.monotonicMs() - startMs);
      if (metadata === null) this.#sent = null;
      else await this.#pushIfDue(metadata);
      await this.#pause(Math.max(pauseMs, this.#isFailing ? RETRY_MS : POLL_INTERVAL_MS));
    }
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelPause();
    this.#endPause();
  }

  /** Collects a snapshot. Returns null if this node is not ready, is not the controller, or is stopping. */
  async #describe(broker: BrokerApi): Promise<Metadata | null> {
    const { clusterId, controller, controllerEpoch: epoch, nodes } = broker.describeCluster();
    if (!broker.isReady || controller !== nodes[0]?.id) return null;
    const topics = new Map<string, string>();
    for (const [at, name] of broker.topicNames().entries()) {
      if (at % SLICE_TOPICS === SLICE_TOPICS - 1) await this.#pause(0);
      if (this.#isStopped) return null;
      const topic = broker.describeTopic(name);
      if (topic === null) continue;
      const leaders = topic.partitions.map(({ leader }) => leader ?? -1);
      topics.set(name, JSON.stringify({ name, topicId: topic.topicId, leaders }));
    }
    const cluster = JSON.stringify({
      epoch,
      clusterId,
      controller,
      partitioner: this.#options.partitioner,
      nodes: nodes.map(({ id, host, port, http }) => ({ id, host, port, http })),
    }).slice(1, -1);
    return { cluster, topics };
  }

  async #pushIfDue(metadata: Metadata): Promise<void> {
    const [{ cluster, topics }, sent] = [metadata, this.#sent];
    if (sent === null) return await this.#push(metadata, `"topics":[${[...topics.values()]}]`);
    const changed = [...topics].filter(([name, text]) => sent.topics.get(name) !== text).map(([, text]) => text);
    const removed = [...sent.topics.keys()].filter((name) => !topics.has(name));
    const isSame = cluster === sent.cluster && changed.length + removed.length === 0;
    if (isSame && this.#options.clock.monotonicMs() - this.#sentMs < HEARTBEAT_MS) return;
    await this.#push(metadata, `"base":${this.#version},"topics":[${changed}],"removed":${JSON.stringify(removed)}`);
  }

  /** Sends one message. `topicMembers` contains its topic fields, as a JSON object without braces. */
  async #push(metadata: Metadata, topicMembers: string): Promise<void> {
    const { clock, outbound, url, privateKey } = this.#options;
    const atMs = clock.nowMs();
    // The version is based on the wall clock so that it keeps increasing across restarts.
    this.#version = Math.max(atMs, this.#version + 1);
    const text = `{"version":${this.#version},"atMs":${atMs},${metadata.cluster},${topicMembers}}`;
    const body = encodeUtf8(text.toWellFormed())!;
    // If this request fails, the state of the metadata API is unknown and the next message must be a full snapshot.
    this.#sent = null;
    try {
      const signature = await outbound.sign(privateKey, body);
      const headers = { "content-type": "application/json", "sentinel-signature": encodeBase64(signature) };
      const response = await outbound.put(`${url}/v1/metadata`, body, { headers, timeoutMs: REQUEST_TIMEOUT_MS });
      if (response.status >= 300) {
        return this.#logFailure(`HTTP ${response.status}: ${this.#handleErrorResponse(response.text)}`);
      }
    } catch (thrown) {
      return this.#logFailure(thrown instanceof Error ? thrown.message : String(thrown));
    }
    this.#sent = metadata;
    this.#sentMs = clock.monotonicMs();
    if (this.#isFailing) this.#options.log("info", `Metadata push to ${url} recovered`);
    this.#isFailing = false;
  }

  /**
   * Returns the detail of an error response. On `stale_version`, adopts the higher version left by a clock that was
   * ahead.
   */
  #handleErrorResponse(text: string): string {
    try {
      const { code, version, detail } = JSON.parse(text);
      if (code === "stale_version" && Number.isSafeInteger(version + 1)) this.#version = version;
      return String(detail);
    } catch {
      return text.slice(0, 200);
    }
  }

  /** Logs only the first of consecutive failures. */
  #logFailure(reason: string): void {
    if (!this.#isFailing && !this.#isStopped) {
      this.#options.log("warn", `Metadata push to ${this.#options.url} failed: ${reason}`);
    }
    this.#isFailing = true;
  }

  #pause(ms: number): Promise<void> {
    if (this.#isStopped) return Promise.resolve();
    return new Promise((resolve) => {
      this.#endPause = resolve;
      this.#cancelPause = this.#options.clock.after(ms, resolve);
    });
  }
}
