/**
 * Verifies that Sentinel responds like Apache Kafka. Sends the same valid and invalid requests to both, at every
 * version that both support, and decodes the responses with Kafka's message definitions. The responses must be equal,
 * except as listed in `kafka/differences.ts`. A listed difference that no longer occurs also fails the suite.
 *
 *   npm run test:interop -- kafka_differential
 *
 * To add a request, add a step to a script in `kafka/scripts/`, or add a new script to `SCRIPTS`.
 */
import { join } from "node:path";
import { bunPlatform } from "../../adapters/bun/platform.ts";
import { type RunningKafka, startKafkaForTest } from "../../bench/peers/kafka.ts";
import { KafkaUnavailable } from "../../bench/peers/kafka_libraries.mjs";
import { startTestBroker } from "../server/standalone_broker.ts";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { type Difference, differencesBetween } from "./kafka/compare.ts";
import { EXPECTED_DIFFERENCES, isExpected } from "./kafka/differences.ts";
import {
  type ApiDefinition,
  isFlexible,
  loadApiDefinitions,
  type Message,
  versionRange,
} from "./kafka/message_definitions.ts";
import { RawConnection } from "./kafka/raw_connection.ts";
import { batchesScript } from "./kafka/scripts/batches.ts";
import { configsScript } from "./kafka/scripts/configs.ts";
import { dataScript } from "./kafka/scripts/data.ts";
import { groupsScript } from "./kafka/scripts/groups.ts";
import { partitionsScript } from "./kafka/scripts/partitions.ts";
import { topicsScript } from "./kafka/scripts/topics.ts";
import { transactionsScript } from "./kafka/scripts/transactions.ts";
import type { Script, Step } from "./kafka/step.ts";

const SCRIPTS: readonly Script[] = [
  dataScript,
  batchesScript,
  topicsScript,
  configsScript,
  partitionsScript,
  groupsScript,
  transactionsScript,
];
/** How long Kafka's broker may take to apply a change that its controller has acknowledged. */
const PROPAGATION_MS_MAX = 3_000;
const RETRY_MS = 50;
/** How long a step may wait for the effects of earlier steps. */
const SETTLE_MS_MAX = 60_000;
const API_VERSIONS = 18;

/** One of the two brokers: its connection, and the values saved from its earlier responses. */
class Peer {
  readonly memory = new Map<string, string>();
  readonly #host: string;
  readonly #port: number;
  #connection: RawConnection | null = null;

  constructor(host: string, port: number) {
    this.#host = host;
    this.#port = port;
  }

  /** Sends a step's request. Returns the response, or a string that describes the failure. */
  async send(api: ApiDefinition, version: number, step: Step): Promise<Message | string> {
    if (this.#connection === null || !this.#connection.isOpen) {
      this.#connection = await RawConnection.open(this.#host, this.#port);
    }
    const context = { version, recall: (name: string) => this.#recall(name) };
    const body = typeof step.request === "function" ? step.request(context) : step.request;
    try {
      const response = await this.#connection.call(api, version, body);
      if (typeof response === "string") this.close();
      return response;
    } catch (thrown) {
      this.close();
      return `cannot decode the response: ${thrown instanceof Error ? thrown.message : thrown}`;
    }
  }

  /** Sends a possibly invalid request and returns whether the broker responded, closed the connection or timed out. */
  async sendRaw(apiKey: number, version: number, flexible: boolean, body: Uint8Array): Promise<string> {
    const connection = await RawConnection.open(this.#host, this.#port);
    const response = await connection.callRaw(apiKey, version, flexible, body);
    connection.close();
    return typeof response === "string" ? response : "a response";
  }

  keep(step: Step, response: Message | string, version: number): void {
    if (step.keep === undefined || typeof response === "string") return;
    for (const [name, value] of Object.entries(step.keep(response, version))) this.memory.set(name, value);
  }

  close(): void {
    this.#connection?.close();
    this.#connection = null;
  }

  #recall(name: string): string {
    const value = this.memory.get(name);
    if (value === undefined) throw new Error(`no earlier step saved ${name}`);
    return value;
  }
}

/** Sends a step's request, retrying until the response satisfies `step.isSettled`. */
async function settled(peer: Peer, api: ApiDefinition, version: number, step: Step): Promise<Message | string> {
  const deadline = Date.now() + SETTLE_MS_MAX;
  while (true) {
    const startMs = performance.now();
    const response = await peer.send(api, version, step);
    if (step.waitMs !== undefined && typeof response !== "string") {
      // A timer may fire slightly early.
      return { ...response, HasWaited: performance.now() - startMs > step.waitMs - 10 };
    }
    if (step.isSettled === undefined) return response;
    if (typeof response !== "string" && step.isSettled(response)) return response;
    if (Date.now() > deadline) throw new Error(`Timed out waiting for "${step.name}": ${JSON.stringify(response)}`);
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
  }
}

class Comparison {
  readonly #apis: ReadonlyMap<number, ApiDefinition>;
  readonly #kafka: Peer;
  readonly #ours: Peer;
  readonly #used = new Set<number>();
  readonly #unsupported = new Set<string>();
  #supported = new Map<number, readonly [number, number]>();
  /** When the last mutating request was sent. */
  #changedMs = 0;
  passed = 0;
  failed = 0;

  constructor(apis: ReadonlyMap<number, ApiDefinition>, kafka: Peer, ours: Peer) {
    this.#apis = apis;
    this.#kafka = kafka;
    this.#ours = ours;
  }

  /** Determines the API versions that both brokers support. */
  async negotiateVersions(): Promise<void> {
    const [kafka, ours] = await Promise.all([this.#versionsOf(this.#kafka), this.#versionsOf(this.#ours)]);
    for (const [key, [min, max]] of ours) {
      const theirs = kafka.get(key);
      const definition = this.#apis.get(key);
      if (theirs === undefined || definition === undefined) continue;
      // Kafka advertises Produce from version 0, but does not support the oldest versions.
      const [declared] = versionRange(definition.request);
      this.#supported.set(key, [Math.max(min, theirs[0], declared), Math.min(max, theirs[1])]);
    }
  }

  async #versionsOf(peer: Peer): Promise<Map<number, readonly [number, number]>> {
    const api = this.#apis.get(API_VERSIONS)!;
    const response = await peer.send(api, 0, { name: "versions", api: API_VERSIONS, request: {} });
    if (typeof response === "string") throw new Error(`ApiVersions: ${response}`);
    const entries = response["ApiKeys"] as readonly { ApiKey: number; MinVersion: number; MaxVersion: number }[];
    return new Map(entries.map((entry) => [entry.ApiKey, [entry.MinVersion, entry.MaxVersion] as const]));
  }

  async run(script: Script): Promise<void> {
    for (const step of script.steps) {
      const range = this.#supported.get(step.api);
      if (range === undefined) this.#unsupported.add(this.#apis.get(step.api)!.request.name.replace("Request", ""));
      else await this.#runStep(step, range);
    }
  }

  async #runStep(step: Step, [min, max]: readonly [number, number]): Promise<void> {
    const api = this.#apis.get(step.api)!;
    for (let version = min; version <= max; version += 1) {
      if (step.versions?.(version) === false) continue;
      const ours = await settled(this.#ours, api, version, step);
      let kafka = await settled(this.#kafka, api, version, step);
      let unexpected = this.#unexpected(step, kafka, ours);
      if (step.isRead !== true) this.#changedMs = Date.now();
      while (unexpected.length > 0 && step.isRead === true && Date.now() < this.#changedMs + PROPAGATION_MS_MAX) {
        await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
        kafka = await this.#kafka.send(api, version, step);
        unexpected = this.#unexpected(step, kafka, ours);
      }
      this.#kafka.keep(step, kafka, version);
      this.#ours.keep(step, ours, version);
      this.#markUsed(step, kafka, ours);
      this.#count(`${step.name} (${api.request.name.replace("Request", "")} v${version})`, unexpected);
    }
  }

  /** Compares whether the connection is closed on unsupported versions, unknown API keys and malformed bodies. */
  async runBadFrames(): Promise<void> {
    const emptyBody = new Uint8Array();
    for (const [key, [min, max]] of this.#supported) {
      const { request } = this.#apis.get(key)!;
      const name = request.name.replace("Request", "");
      await this.#compareRaw(`${name} v${max + 1}, unsupported`, key, max + 1, true, emptyBody);
      if (min > 0) await this.#compareRaw(`${name} v${min - 1}, unsupported`, key, min - 1, false, emptyBody);
      for (let version = min; version <= max; version += 1) {
        const flexible = isFlexible(request, version);
        await this.#compareRaw(`${name} v${version} without a body`, key, version, flexible, emptyBody);
        await this.#compareRaw(
          `${name} v${version} filled with 0x7f`,
          key,
          version,
          flexible,
          new Uint8Array(40).fill(0x7f),
        );
        await this.#compareRaw(
          `${name} v${version} filled with 0xff`,
          key,
          version,
          flexible,
          new Uint8Array(40).fill(0xff),
        );
      }
    }
    // Sentinel would interpret larger keys as native protocol frames.
    for (const key of [93, 200, 20_000]) await this.#compareRaw(`unknown API key ${key}`, key, 0, false, emptyBody);
  }

  async #compareRaw(name: string, key: number, version: number, flexible: boolean, body: Uint8Array): Promise<void> {
    const [kafka, ours] = await Promise.all(
      [this.#kafka, this.#ours].map((peer) => peer.sendRaw(key, version, flexible, body)),
    );
    this.#count(name, kafka === ours ? [] : [{ path: "", kafka: kafka!, ours: ours! }]);
  }

  #unexpected(step: Step, kafka: Message | string, ours: Message | string): Difference[] {
    return differencesBetween(kafka, ours).filter((difference) =>
      !EXPECTED_DIFFERENCES.some((entry) => isExpected(entry, step.name, difference))
    );
  }

  #markUsed(step: Step, kafka: Message | string, ours: Message | string): void {
    for (const difference of differencesBetween(kafka, ours)) {
      EXPECTED_DIFFERENCES.forEach((entry, at) => {
        if (isExpected(entry, step.name, difference)) this.#used.add(at);
      });
    }
  }

  #count(name: string, unexpected: readonly Difference[]): void {
    if (unexpected.length === 0) {
      this.passed += 1;
      return;
    }
    this.failed += 1;
    console.log(`FAILED  ${name}`);
    for (const { path, kafka, ours } of unexpected) {
      console.log(`        ${path}\n          Kafka: ${kafka.slice(0, 300)}\n          ours:  ${ours.slice(0, 300)}`);
    }
  }

  /** Fails every expected difference that did not occur. */
  finish(): void {
    EXPECTED_DIFFERENCES.forEach((entry, at) => {
      if (this.#used.has(at)) return;
      this.failed += 1;
      console.log(`FAILED  expected difference did not occur: ${entry.step} ${entry.path} (${entry.reason})`);
    });
    if (this.#unsupported.size > 0) console.log(`unsupported APIs, not compared: ${[...this.#unsupported].join(", ")}`);
    console.log(`${EXPECTED_DIFFERENCES.length} expected differences`);
  }
}

async function compareWith(kafka: RunningKafka, cache: string): Promise<number> {
  await using directory = await createTemporaryDirectory();
  await using broker = await startTestBroker(bunPlatform(), {
    memory: false,
    dataPath: join(directory.path, "data"),
  });
  const [host, port] = broker.kafka.split(":") as [string, string];
  const peers = [new Peer(kafka.host, kafka.port), new Peer(host, Number(port))] as const;
  const comparison = new Comparison(loadApiDefinitions(kafka.libraries, cache), ...peers);
  await comparison.negotiateVersions();
  for (const script of SCRIPTS) await comparison.run(script);
  await comparison.runBadFrames();
  comparison.finish();
  for (const peer of peers) peer.close();
  console.log(`${comparison.passed} passed, ${comparison.failed} failed`);
  return comparison.failed === 0 ? 0 : 1;
}

async function main(): Promise<number> {
  const cache = process.env["SENTINEL_INTEROP_CACHE"] ?? ".interop";
  try {
    await using kafka = await startKafkaForTest(cache);
    return await compareWith(kafka, cache);
  } catch (thrown) {
    if (!(thrown instanceof KafkaUnavailable)) throw thrown;
    console.log(`cannot run: ${thrown.message}`);
    return 0;
  }
}

process.exit(await main());
