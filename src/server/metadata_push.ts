/**
 * Tells a copy of the metadata elsewhere (`deploy/deno-deploy`) which node leads which partition. A client finds the
 * right broker there without asking a broker.
 *
 * The controller sends `PUT <url>/v1/metadata`: JSON with its epoch, a version that only grows, the time, and the metadata;
 * the header `Sentinel-Signature` is the Ed25519 signature of these bytes in base64, by a key that comes from the secret file.
 * The first message is a snapshot with all topics. Later ones name the version before as their `base`, and have only the
 * topics that were changed or `removed`: none, every ten seconds, to confirm the rest.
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

/** How often the metadata are compared with what was sent. */
const LOOK_MS = 250;
/** … or less often: comparing takes at most a twentieth of the time. */
const REST_FACTOR = 20;
const RETRY_MS = 1_000;
const CONFIRM_MS = 10_000;
const ANSWER_MS_MAX = 5_000;
/** Topics that are described before others get the event loop. */
const SLICE_TOPICS = 500;

/** As JSON, which is cheap to compare. */
interface Metadata {
  /** All but the topics: the inside of an object. */
  readonly cluster: string;
  readonly topics: ReadonlyMap<string, string>;
}

export interface MetadataPushOptions {
  readonly clock: Clock;
  readonly outbound: OutboundHttp;
  readonly url: string;
  /** Of Ed25519, 32 bytes. */
  readonly privateKey: Uint8Array;
  /** How this broker spreads keys over partitions. */
  readonly partitioner: string;
  readonly log: (level: "info" | "warn", message: string) => void;
}

export class MetadataPush {
  readonly #options: MetadataPushOptions;
  #isStopped = false;
  #endPause: () => void = () => {};
  #cancelPause: Cancel = () => {};
  /** What the other side has, and since when. */
  #sent: Metadata | null = null;
  #sentMs = 0;
  #version = 0;
  #isFailing = false;

  constructor(options: MetadataPushOptions) {
    this.#options = options;
  }

  /** By the settings; null when they name no place. Fails with `invalid_config` without a secret. */
  static async open(
    { clock, files, outbound }: Platform,
    { metadataPush: url, secretFile, partitioner }: Settings,
    log: MetadataPushOptions["log"],
  ): Promise<MetadataPush | null> {
    if (url === undefined) return null;
    if (secretFile === undefined) {
      throw new SentinelError("invalid_config", "--metadata-push needs --secret-file FILE, to sign what it sends");
    }
    assert(outbound !== undefined, "a platform with files has a way to servers elsewhere");
    const privateKey = (await readSecretFile(files, secretFile, metadataKeys))[0]!;
    return new MetadataPush({ clock, outbound, url, privateKey, partitioner, log });
  }

  /** Pushes whenever this node is the controller; resolves after `stop`. */
  async run(broker: BrokerApi): Promise<void> {
    const { clock } = this.#options;
    while (!this.#isStopped) {
      const startMs = clock.monotonicMs();
      const metadata = await this.#describe(broker);
      const restMs = REST_FACTOR * (clock.monotonicMs() - startMs);
      if (metadata === null) this.#sent = null;
      else await this.#pushIfDue(metadata);
      await this.#pause(Math.max(restMs, this.#isFailing ? RETRY_MS : LOOK_MS));
    }
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelPause();
    this.#endPause();
  }

  /** Null: it is not for this node to say. */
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
    if (isSame && this.#options.clock.monotonicMs() - this.#sentMs < CONFIRM_MS) return;
    await this.#push(metadata, `"base":${this.#version},"topics":[${changed}],"removed":${JSON.stringify(removed)}`);
  }

  /** `topicMembers`: what the message says of topics, as the inside of a JSON object. */
  async #push(metadata: Metadata, topicMembers: string): Promise<void> {
    const { clock, outbound, url, privateKey } = this.#options;
    const atMs = clock.nowMs();
    // By the clock, so that it grows over restarts.
    this.#version = Math.max(atMs, this.#version + 1);
    const text = `{"version":${this.#version},"atMs":${atMs},${metadata.cluster},${topicMembers}}`;
    const body = encodeUtf8(text.toWellFormed())!;
    // After a failure the other side's state is unknown.
    this.#sent = null;
    try {
      const signature = await outbound.sign(privateKey, body);
      const headers = { "content-type": "application/json", "sentinel-signature": encodeBase64(signature) };
      const answer = await outbound.put(`${url}/v1/metadata`, body, { headers, timeoutMs: ANSWER_MS_MAX });
      if (answer.status >= 300) return this.#tellFailure(`It answers ${answer.status}: ${this.#refusal(answer.text)}`);
    } catch (thrown) {
      return this.#tellFailure(thrown instanceof Error ? thrown.message : String(thrown));
    }
    this.#sent = metadata;
    this.#sentMs = clock.monotonicMs();
    if (this.#isFailing) this.#options.log("info", `The metadata API at ${url} takes snapshots again`);
    this.#isFailing = false;
  }

  /** What the answer says. A clock that was ahead has left a version to which ours must catch up. */
  #refusal(text: string): string {
    try {
      const { code, version, detail } = JSON.parse(text);
      if (code === "stale_version" && Number.isSafeInteger(version + 1)) this.#version = version;
      return String(detail);
    } catch {
      return text.slice(0, 200);
    }
  }

  /** Once, until it works again. */
  #tellFailure(why: string): void {
    if (!this.#isFailing && !this.#isStopped) {
      this.#options.log("warn", `The metadata API at ${this.#options.url} does not take snapshots. ${why}`);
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
