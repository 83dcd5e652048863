/**
 * Implements `startBroker` for the `testing` entry point of each runtime. The nodes run the production server on a
 * platform that the test controls. No production code imports this folder.
 */
import { SentinelError } from "../base/errors.ts";
import { type NodeId, type PartitionId, partitionName } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import { LOOPBACK_RULES } from "../base/push_allow.ts";
import { type Settings, settingsWith } from "../base/settings.ts";
import type { Broker } from "../broker/broker.ts";
import type { Client } from "../client/http/client_interface.ts";
import { OFFSETS_TOPIC } from "../metadata/internal_topics.ts";
import type { PartitionDescription } from "../partitions/types.ts";
import { Activity } from "./activity.ts";
import { AdvanceableClock, StallFreeClock } from "./clocks.ts";
import { FaultInjector, idOf } from "./faults.ts";
import { TEST_LIMITS } from "./limits.ts";
import { clusterAddressOf, joinsInOrder, PeerSwitch } from "./peer_switch.ts";
import type {
  TestBroker,
  TestBrokerOptions,
  TestClock,
  TestLogEntry,
  TestNode,
  TestTopicOptions,
} from "./test_broker_interface.ts";
import { EmbeddedNode, type NodeHost } from "./test_node.ts";
import type { TestRuntime } from "./test_runtime.ts";
import { rejectUnknownOptions, validateInteger } from "./validate_options.ts";

const OPTIONS = Object.keys(
  {
    nodes: true,
    topics: true,
    users: true,
    tokens: true,
    memory: true,
    dataPath: true,
    partitions: true,
    autoCreateTopics: true,
    storageEngine: true,
    corsOrigins: true,
    log: true,
  } satisfies Record<keyof TestBrokerOptions, true>,
);
const SECRET_FILE = "/secret";
const POLL_MS = 3;

export async function startTestBroker<Token extends string>(
  runtime: TestRuntime,
  options: TestBrokerOptions<Token>,
): Promise<TestBroker<Token>> {
  rejectUnknownOptions("startBroker", options, OPTIONS);
  validateInteger("nodes", options.nodes ?? 1, 1, TEST_LIMITS.nodesMax);
  validateInteger("partitions", options.partitions ?? 1, 1, LIMITS.topicPartitionsMax);
  const broker = new EmbeddedBroker(runtime, options);
  const release = runtime.keepAlive();
  try {
    await broker.start();
    return broker;
  } catch (thrown) {
    await broker.stop();
    throw thrown;
  } finally {
    release();
  }
}

class EmbeddedBroker<Token extends string> implements TestBroker<Token> {
  readonly nodes: readonly EmbeddedNode[];
  readonly tokens = {} as Record<Token, string>;
  readonly logs: TestLogEntry[] = [];
  readonly faults: FaultInjector;
  readonly clock: TestClock;
  readonly #options: TestBrokerOptions<Token>;
  readonly #host: NodeHost;
  readonly #stopRequested = Promise.withResolvers<void>();
  #stopping: Promise<void> | null = null;
  #client: Client | null = null;
  #clientToken: string | null = null;

  constructor(runtime: TestRuntime, options: TestBrokerOptions<Token>) {
    const ids = Array.from({ length: options.nodes ?? 1 }, (_, at) => at + 1);
    const cluster = ids.length === 1 ? [] : ids.map(clusterAddressOf);
    const activity = new Activity(runtime.platform.clock);
    const applicationClock = new AdvanceableClock(activity.clock);
    this.#options = options;
    this.faults = new FaultInjector(applicationClock, ids.length);
    this.clock = { now: () => applicationClock.nowMs(), advance: (ms) => this.#advance(applicationClock, ms) };
    this.#host = {
      runtime,
      clock: ids.length === 1 ? activity.clock : new StallFreeClock(activity.clock),
      applicationClock,
      files: runtime.createMemoryDisk(),
      activity,
      peers: new PeerSwitch(activity.clock, cluster),
      faults: this.faults,
      log: (level, message, node) => this.#log({ level, message, node, timeMs: applicationClock.nowMs() }),
      start: (node) => this.#restart(node),
    };
    this.nodes = ids.map((id) => new EmbeddedNode(id, settingsOf(options, id, cluster), this.#host));
  }

  get kafka(): string {
    return this.node(1).kafka;
  }

  get brokers(): string[] {
    return this.nodes.map(({ kafka }) => kafka);
  }

  get http(): string {
    return this.node(1).http;
  }

  get client(): Client {
    const [urls, token] = [this.nodes.map(({ http }) => http).join(","), this.#clientToken];
    return this.#client ??= this.#host.runtime.createClient(urls, token === null ? {} : { token });
  }

  node(id: NodeId): EmbeddedNode {
    validateInteger("The node ID", id, 1, this.nodes.length);
    return this.nodes[id - 1]!;
  }

  async start(): Promise<void> {
    const { runtime: { platform }, files } = this.#host;
    const credentials = requiresCredentials(this.#options) ? await import("./credentials.ts") : null;
    await credentials?.writeSecretFile(files, SECRET_FILE, platform);
    const { promise: stopRequested } = this.#stopRequested;
    const joins = joinsInOrder(this.nodes.length, stopRequested);
    const launches = this.nodes.map((node, at) => node.launch(stopRequested, joins[at]));
    try {
      await Promise.all(launches);
    } catch (thrown) {
      this.#stopRequested.resolve();
      await Promise.allSettled(launches);
      throw thrown;
    }
    await this.#waitUntilReady();
    // A cluster creates this topic in the background, and a consumer that comes too early would back off.
    if (this.nodes.length > 1) {
      await this.#waitFor(() => this.node(1).broker!.describeTopic(OFFSETS_TOPIC) ? null : "groups are not available");
      await this.leader(OFFSETS_TOPIC);
    }
    const api = this.node(1).broker!.routed;
    if (credentials !== null) {
      const { users = {}, tokens = {} } = this.#options as TestBrokerOptions;
      await credentials.createUsers(api, users, platform);
      this.#clientToken = await credentials.createToken(api, "test-broker-client", {}, this.clock.now());
      for (const [name, token] of Object.entries(tokens)) {
        this.tokens[name as Token] = await credentials.createToken(api, name, token, this.clock.now());
      }
    }
    await Promise.all(topicsOf(this.#options).map(([name, topic]) => this.#createTopic(name, topic)));
  }

  async leader(topic: string, partition: PartitionId = 0): Promise<EmbeddedNode> {
    let leader: EmbeddedNode | null = null;
    await this.#waitFor(() => {
      leader = this.#agreedLeader(topic, partition);
      return leader === null ? `${partitionName(topic, partition)} has no leader` : null;
    });
    return leader!;
  }

  async moveLeader(topic: string, partition: PartitionId = 0, to?: TestNode | NodeId): Promise<EmbeddedNode> {
    const [name, from] = [partitionName(topic, partition), await this.leader(topic, partition)];
    const { replicas } = describePartition(from.broker!, topic, partition);
    const running = this.nodes.filter(({ id, isRunning }) => isRunning && replicas.includes(id));
    const target = to === undefined ? running[(running.indexOf(from) + 1) % running.length]! : this.node(idOf(to));
    if (to === undefined && target === from) {
      throw new SentinelError(
        "invalid_parameter",
        `Cannot move the leader of ${name}: no other replica is running. Use startBroker({ nodes: 3 })`,
      );
    }
    if (!running.includes(target)) {
      const ids = running.map(({ id }) => id).join(", ");
      throw new SentinelError(
        "invalid_parameter",
        `Cannot move the leader of ${name} to node ${target.id}: the running replicas are on ${ids}`,
      );
    }
    await this.#waitFor(() => {
      const leader = this.#agreedLeader(topic, partition);
      if (leader === target) return null;
      leader?.broker?.transferPartition(topic, partition, target.id);
      return `node ${target.id} is not the leader of ${name}`;
    });
    return target;
  }

  closeConnections(): void {
    for (const node of this.nodes) node.closeConnections();
  }

  readonly stop = (): Promise<void> => this.#stopping ??= this.#stop();

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  async #stop(): Promise<void> {
    this.faults.clear();
    this.#stopRequested.resolve();
    // Nodes that shut down together would wait for each other to take over, although nothing is left to preserve.
    const isDiscarded = this.nodes.length > 1 && isInMemory(this.#options);
    await Promise.all(this.nodes.map((node) => isDiscarded ? node.kill() : node.stop()));
  }

  async #restart(node: EmbeddedNode): Promise<void> {
    if (this.#stopping !== null) {
      throw new SentinelError("shutting_down", `Cannot restart node ${node.id}: the broker has been stopped`);
    }
    const release = this.#host.runtime.keepAlive();
    try {
      await node.launch(this.#stopRequested.promise);
      if (2 * this.#running().length > this.nodes.length) await this.#waitUntilReady();
    } finally {
      release();
    }
  }

  async #createTopic(name: string, topic: TestTopicOptions): Promise<void> {
    rejectUnknownOptions(`the topic ${name}`, topic, ["partitions", "replicas", "config"]);
    const config = Object.fromEntries(Object.entries(topic.config ?? {}).map(([key, value]) => [key, String(value)]));
    const api = this.node(1).broker!.routed;
    const { partitions } = api.describeTopic(name) ?? await api.createTopic(name, { ...topic, config });
    for (const { partition } of partitions) await this.leader(name, partition);
  }

  async #advance(clock: AdvanceableClock, durationMs: number): Promise<void> {
    validateInteger("The duration in milliseconds", durationMs, 0);
    // Work that is still in flight must start its timers before the jump.
    await this.#host.activity.settle();
    clock.jump(durationMs);
    await this.#host.activity.settle();
    // Retention would otherwise wait for its next check, which is up to five minutes away.
    const retention = Promise.all(this.#running().map((broker) => broker.applyRetention()));
    void this.#host.activity.track(retention);
    await this.#host.activity.settle();
  }

  #running(): Broker[] {
    return this.nodes.flatMap(({ broker }) => broker ?? []);
  }

  /** Returns null unless all running nodes name the same leader, and that node is running. */
  #agreedLeader(topic: string, partition: PartitionId): EmbeddedNode | null {
    const running = this.#running();
    const informed = running.filter((broker) => broker.describeTopic(topic) !== null);
    // If no node knows the topic, `describePartition` throws.
    if (informed.length > 0 && informed.length < running.length) return null;
    const leaders = new Set(running.map((broker) => describePartition(broker, topic, partition).leader));
    return leaders.size === 1 ? this.nodes.find(({ id, isRunning }) => isRunning && leaders.has(id)) ?? null : null;
  }

  /** Waits until every running node is ready, and advertises all the others to clients. */
  #waitUntilReady(): Promise<void> {
    return this.#waitFor(() => {
      const running = this.nodes.filter(({ isRunning }) => isRunning);
      for (const { id, broker } of running) {
        if (!broker!.isReady) return `node ${id} is not ready: ${broker!.notReadyReasons.join("; ")}`;
        const known = broker!.describeCluster().nodes.map((node) => node.id);
        const unknown = running.find((node) => !known.includes(node.id));
        if (unknown !== undefined) return `node ${id} is not connected to node ${unknown.id}`;
      }
      return null;
    });
  }

  /** Polls until `obstacle` returns null instead of what is still missing. */
  async #waitFor(obstacle: () => string | null): Promise<void> {
    const { clock } = this.#host;
    const untilMs = clock.monotonicMs() + TEST_LIMITS.waitMsMax;
    for (let reason = obstacle(); reason !== null; reason = obstacle()) {
      if (this.#stopping !== null) throw new SentinelError("shutting_down", `The broker was stopped while ${reason}`);
      if (clock.monotonicMs() >= untilMs) {
        const running = `${this.#running().length} of ${this.nodes.length} nodes are running`;
        throw new SentinelError("timed_out", `Timed out after ${TEST_LIMITS.waitMsMax} ms: ${reason} (${running})`);
      }
      const release = this.#host.runtime.keepAlive();
      await new Promise<void>((resolve) => void clock.after(POLL_MS, resolve));
      release();
    }
  }

  #log(entry: TestLogEntry): void {
    const { level, message, node } = entry;
    if (this.logs.push(entry) > TEST_LIMITS.logEntriesMax) this.logs.shift();
    if (this.#options.log !== undefined) this.#options.log(level, message, node);
    else if (level === "error") {
      // A 500 response does not say what went wrong.
      this.#host.runtime.printError(`Sentinel${this.nodes.length > 1 ? ` node ${node}` : ""}: ${message}`);
    }
  }
}

function describePartition(broker: Broker, topic: string, partition: PartitionId): PartitionDescription {
  const partitions = broker.describeTopic(topic)?.partitions;
  if (partitions === undefined) throw new SentinelError("unknown_topic", `The topic ${topic} does not exist`);
  validateInteger(`The partition of ${topic}`, partition, 0, partitions.length - 1);
  return partitions[partition]!;
}

function topicsOf({ topics = [] }: TestBrokerOptions): [string, TestTopicOptions][] {
  return Array.isArray(topics) ? topics.map((name) => [name, {}]) : Object.entries(topics);
}

function isInMemory({ memory, dataPath }: TestBrokerOptions): boolean {
  return memory ?? dataPath === undefined;
}

function requiresCredentials({ users, tokens }: TestBrokerOptions): boolean {
  return users !== undefined || tokens !== undefined;
}

function settingsOf(options: TestBrokerOptions, id: NodeId, cluster: NonNullable<Settings["cluster"]>): Settings {
  const memory = isInMemory(options);
  if (!memory && options.dataPath === undefined) {
    throw new SentinelError("invalid_parameter", "memory: false requires a dataPath");
  }
  const data = options.dataPath ?? "/memory";
  return settingsWith({
    ...(cluster.length === 0
      ? { port: 0, data }
      : { port: cluster[id - 1]!.port, data: `${data}/node-${id}`, cluster, offsetsTopicPartitions: 1 }),
    ...(requiresCredentials(options) && { secretFile: SECRET_FILE, pushAllow: LOOPBACK_RULES }),
    memory,
    partitions: options.partitions ?? 1,
    autoCreate: options.autoCreateTopics ?? true,
    storageEngine: options.storageEngine ?? "log",
    corsOrigin: [...options.corsOrigins ?? []],
    // Let the first consumer of a group start without waiting for other members.
    groupInitialRebalanceDelayMs: 0,
    // Leaders stay where the test has put them.
    preferredLeaderMs: Infinity,
  });
}
