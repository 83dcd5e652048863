/** A simulated client. It picks its next action at random and reports its observations to the checkers. */
import { LSM_DIRECTORY } from "../../src/cluster/shared_lsm_store.ts";
import { SimulatedClock } from "../../adapters/simulation/clock.ts";
import type { SimulatedHost } from "../../adapters/simulation/network.ts";
import type { SimulatedRandom } from "../../adapters/simulation/random.ts";
import { SentinelError } from "../../src/base/errors.ts";
import { connectNative, type NativeClient } from "../../src/client/native/native_client.ts";
import { administer } from "./admin_actions.ts";
import { appendIfMatch, trim } from "./broker_actions.ts";
import { BROKER_ADDRESS } from "./broker_node.ts";
import { sendWithRetries } from "./idempotent_actions.ts";
import { lookUpRandomKey } from "./lookup_actions.ts";
import { recordAck, recordError } from "./outcomes.ts";
import type { PartitionModel, TopicSlot } from "./model.ts";
import type { ClientAction } from "./swarm.ts";
import type { World } from "./world.ts";

const REQUEST_MS_MAX = 5_000;
const READ_BYTES = [1, 500, 20_000, 1_000_000] as const;

export class ClientActor {
  readonly world: World;
  readonly index: number;
  readonly clock: SimulatedClock;
  readonly #host: SimulatedHost;
  /** The error message of the latest failed request. */
  lastFailure = "";
  #client: NativeClient | null = null;
  #connections = 0;
  #sent = 0;
  /** The next offset to read, per partition. */
  readonly #positions = new Map<PartitionModel, number>();

  constructor(world: World, index: number) {
    this.world = world;
    this.index = index;
    this.clock = new SimulatedClock(world.scheduler);
    this.#host = world.networks.host(`client${index}`);
  }

  /** Identifies the current connection. Requests on different connections are not ordered. */
  get session(): string {
    return `${this.index}/${this.#connections}`;
  }

  nextOrder(): number {
    return this.#sent++;
  }

  async run(): Promise<void> {
    const { world } = this;
    const { thinkMs, weights } = world.configuration;
    for (let step = 0; !world.isEnding; step++) {
      const random = world.random.stream(`client ${this.index} ${step}`);
      await world.sleep(random.skewed(thinkMs, thinkMs * 20) + 1);
      const action = pickWeighted(random, weights);
      if (world.decides(`client ${this.index} ${step}`, action)) await this.#act(random, action);
    }
    this.disconnect();
  }

  /** Returns the connection, and connects first if necessary. Returns null if the broker is unreachable. */
  async connected(): Promise<NativeClient | null> {
    if (this.#client !== null) return this.#client;
    try {
      this.#connections += 1;
      this.#client = await connectNative(this.#host, this.clock, BROKER_ADDRESS, { requestTimeoutMs: REQUEST_MS_MAX });
    } catch (thrown) {
      recordError(this.world, thrown);
    }
    return this.#client;
  }

  disconnect(): void {
    this.#client?.close();
    this.#client = null;
  }

  /** Records a failed request. After a timeout or a connection error, also drops the connection. */
  onFailure(thrown: unknown): void {
    this.lastFailure = thrown instanceof Error ? thrown.message : String(thrown);
    recordError(this.world, thrown);
    if (!(thrown instanceof SentinelError) || thrown.code === "timed_out") this.disconnect();
  }

  async #act(random: SimulatedRandom, action: ClientAction): Promise<void> {
    const client = await this.connected();
    if (client === null) return;
    const slot = random.pick(this.world.model.slots);
    if (action === "create" || action === "delete" || action === "alter") {
      await administer(this, client, slot, action, random);
      return;
    }
    if (slot.topic === null && !slot.isExclusive && random.chance(1, 2)) {
      await administer(this, client, slot, "create", random);
      return;
    }
    if (slot.topic === null || slot.isExclusive) return;
    slot.shared += 1;
    try {
      await this.#use(client, slot, random.pick(slot.topic.partitions), action, random);
    } finally {
      slot.shared -= 1;
    }
  }

  async #use(
    client: NativeClient,
    slot: TopicSlot,
    partition: PartitionModel,
    action: ClientAction,
    random: SimulatedRandom,
  ): Promise<void> {
    switch (action) {
      case "produce": {
        const count = random.between(1, this.world.configuration.pipelineMax);
        await Promise.all(Array.from({ length: count }, () => this.produce(client, slot, partition, random)));
        return;
      }
      case "trim":
        return await trim(this, partition, random);
      case "sequenced":
      case "keyed":
        return await sendWithRetries(this, slot, partition, action, random);
      case "if-match":
        return await appendIfMatch(this, partition, random);
      case "lookup":
        if (!partition.topic.isCompacted) return await this.#read(client, partition, random, false);
        await lookUpRandomKey(this, client, partition, random);
        return;
      default:
        return await this.#read(client, partition, random, action === "tail");
    }
  }

  async produce(
    client: NativeClient,
    slot: TopicSlot,
    partition: PartitionModel,
    random: SimulatedRandom,
  ): Promise<boolean> {
    const { world } = this;
    const { recordBytesMean, recordsPerBatchMean } = world.configuration;
    const { topic } = partition;
    const to = { topicName: slot.name, partition: partition.partition, session: this.session };
    const created = Array.from(
      { length: 1 + random.skewed(recordsPerBatchMean - 1, recordsPerBatchMean * 8) },
      () =>
        world.model.newRecord(random, { ...to, order: this.nextOrder() }, {
          nowMs: this.clock.nowMs(),
          bytesMean: recordBytesMean,
          isCompacted: topic.isCompacted,
        }),
    );
    const records = created.map(({ record }) => record);
    const { bootCount, powerLosses } = world.node;
    const parameters = {
      topic: slot.name,
      partition: partition.partition,
      acks: random.pick(["all", "all", "leader", "none"] as const),
    };
    const isDurable = topic.durability === "fsync";
    // All partitions in the LSM store share one WAL.
    const log = topic.engine === "lsm" ? LSM_DIRECTORY : `${slot.name}-${partition.partition}`;
    const syncHadFailed = world.node.failedSyncs.has(log);
    try {
      const isBatch = random.chance(1, 2);
      const { acks } = await (isBatch
        ? client.produce(parameters, records)
        : client.produceRecords(parameters, records.map((record) => ({ ...record, partition: partition.partition }))));
      if (acks.length === 0) {
        return true;
      }
      if (syncHadFailed && world.node.bootCount === bootCount) {
        world.violate("I46", `${partition.name} acknowledged a produce request that was sent after a failed sync`);
      }
      recordAck(
        world,
        partition,
        created.map(({ sent }) =>
          sent
        ),
        { ...acks[0]!, isDurable: isDurable && topic.durability === "fsync", powerLosses },
      );
      return true;
    } catch (thrown) {
      if (isDefiniteFailure(thrown, created.length)) { for (const { sent } of created) sent.outcome = "rejected"; }
      else world.probes.sometimes("a produce request had an unknown outcome");
      this.onFailure(thrown);
      return false;
    }
  }

  async #read(
    client: NativeClient,
    partition: PartitionModel,
    random: SimulatedRandom,
    isTail: boolean,
  ): Promise<void> {
    const position = this.#positions.get(partition);
    const offset = isTail || random.chance(1, 2) ? position ?? "earliest" : random.pick(
      ["earliest", "latest", random.between(partition.logStart, partition.logStart + partition.known.size)] as const,
    );
    const next = await this.read(client, partition, {
      offset,
      maxBytes: random.pick(READ_BYTES),
      waitMs: isTail ? random.pick([0, 100, 2_000]) : 0,
      maxRecords: random.pick([1, 10, 1_000]),
    });
    if (next === null) this.#positions.delete(partition);
    else if (isTail || position === undefined) this.#positions.set(partition, next);
  }

  /** Fetches once. Returns the next offset, or null if the fetch failed. */
  async read(
    client: NativeClient,
    partition: PartitionModel,
    from: { offset: number | "earliest" | "latest"; maxBytes: number; waitMs: number; maxRecords: number },
  ): Promise<number | null> {
    const { world } = this;
    const { topic } = partition;
    const { highWatermark, logStart, durableEnd } = partition;
    const before = { highWatermark, logStart, durableEnd };
    const requested = typeof from.offset === "number" ? from.offset : null;
    const { powerLosses } = world.node;
    try {
      const response = await client.fetch({ topic: topic.name, partition: partition.partition, ...from });
      // A response that was in flight during a power loss may contain records that have since been lost.
      if (world.node.powerLosses !== powerLosses && !topic.isAlwaysFsync) return null;
      world.observe({ kind: "read", partition, requested, before, ...response });
      world.probes.sometimes("a long poll returned records", from.waitMs > 0 && response.records.length > 0);
      return response.next;
    } catch (thrown) {
      if (thrown instanceof SentinelError && thrown.code === "offset_out_of_range" && requested !== null) {
        const { earliest, tail } = thrown.details;
        if (typeof earliest === "number" && typeof tail === "number") {
          world.observe({ kind: "out-of-range", partition, requested, earliest, tail, before });
        }
      }
      this.onFailure(thrown);
      return null;
    }
  }
}

/** Error codes that guarantee that nothing was or will be appended. */
const DEFINITE_ERRORS: ReadonlySet<string> = new Set([
  "unknown_topic",
  "unknown_partition",
  "invalid_request",
  "invalid_record",
  "invalid_timestamp",
  "too_large",
  "offset_mismatch",
  "overloaded",
]);

/** Returns whether the error guarantees that none of the `recordCount` records was or will be stored. */
export function isDefiniteFailure(thrown: unknown, recordCount = 0): boolean {
  if (!(thrown instanceof SentinelError)) return false;
  if (DEFINITE_ERRORS.has(thrown.code)) return true;
  // These messages mean that the failed write was rolled back. With several records, an earlier batch may still have
  // been stored.
  return recordCount === 1 && thrown.code === "storage_error" &&
    /Cannot write to (log|LSM store)/.test(thrown.message);
}

function pickWeighted(random: SimulatedRandom, weights: Readonly<Record<ClientAction, number>>): ClientAction {
  const entries = Object.entries(weights) as [ClientAction, number][];
  let at = random.below(entries.reduce((sum, [, weight]) => sum + weight, 0));
  for (const [action, weight] of entries) {
    if (at < weight) return action;
    at -= weight;
  }
  return "produce";
}
