/**
 * A cluster that runs the same workload every day for weeks, with short retention and small limits. Each day has new
 * producers, a new consumer group, new idempotency keys and a temporary topic. The rest of the day is skipped.
 */
import { asSentinelError } from "../../../src/base/errors.ts";
import { partitionName } from "../../../src/base/ids.ts";
import type { Settings } from "../../../src/base/settings.ts";
import type { BrokerApi } from "../../../src/broker/broker_api.ts";
import { OFFSETS_TOPIC } from "../../../src/metadata/internal_topics.ts";
import { DATA_PATH } from "../hosts/host.ts";
import { NoGrowth } from "./checkers/no_growth.ts";
import { ClusterClient } from "./cluster_client.ts";
import { ClusterWorld } from "./cluster_world.ts";
import type { NodeHost } from "./node_host.ts";
import { PartitionReader } from "./partition_reader.ts";
import { failureOf, SequencedProducer } from "./sequenced_producer.ts";
import { TopicAdmin } from "./topic_admin.ts";

const DAYS = 42;
const DAY_MS = 86_400_000;
const LEADER_CHANGE_BYTES = 104;
/** Producers expire after a day, and a partition has at most two per day. */
const PRODUCERS_MAX = 4;
const CHECK_MS = 1_000;
const NO_MEMBER = { memberId: "", instanceId: null, generation: -1 };

export class WeeksWorld extends ClusterWorld {
  override readonly topicConfig = { "retention.ms": String(2 * DAY_MS), "segment.ms": "3600000" };
  readonly #client = new ClusterClient(this, "daily", true);

  override get settings(): Partial<Settings> {
    const checks = { retentionCheckMs: CHECK_MS, compactionCheckMs: CHECK_MS, offsetsExpiryCheckMs: CHECK_MS };
    return { ...checks, offsetsRetentionMinutes: 1_440, lsmMemtableBytes: 4_096 };
  }

  override async run(): Promise<void> {
    const growth = new NoGrowth();
    const { random } = this.#client;
    this.trimMetadataOften();
    for (const host of this.hosts) host.start();
    await new TopicAdmin(this).createInitialTopics();
    const config = { "segment.ms": String(DAY_MS), "min.cleanable.dirty.ratio": "0.1" };
    await this.#request("alter a topic", (broker) => broker.alterTopic(OFFSETS_TOPIC, { config }));
    // A restart would hide a leak in memory, so only one host ever restarts.
    const restarted = random.pick(this.hosts);
    for (let day = 0; day < DAYS; day++) {
      await this.#work(day);
      await this.sleep(CHECK_MS);
      growth.observe(this.hosts.flatMap((host) => sizesOf(host, this.configuration.journalBytes)));
      for (const host of this.hosts) if (host !== restarted) this.#checkProducers(host);
      if (random.chance(1, 8) && this.decides(`restart ${day}`, restarted.name)) restarted.kill();
      this.scheduler.skip(DAY_MS * 1_000);
      restarted.start();
      await this.eventually("not all nodes are ready", () => this.hosts.every(({ broker }) => broker?.isReady));
    }
    growth.check();
    this.isDone = true;
  }

  /** Leaders change every night, so a leak that only followers have would not show as a trend. */
  #checkProducers({ name, replicas }: NodeHost): void {
    for (const { place: { topic }, log: { producers: { size } } } of replicas.values()) {
      if (size > PRODUCERS_MAX) {
        this.violate("I57", `${name} tracks ${size} producers of ${topic}, most of them expired`);
      }
    }
  }

  async #work(day: number): Promise<void> {
    const client = new ClusterClient(this, `day ${day}`, true);
    const partitions = this.topics.flatMap((topic) => topic.partitions);
    const { topic, partition, sent } = partitions[0]!;
    const key = `key-${day}`;
    sent.add(key);
    const records = [{ record: { key: null, value: new TextEncoder().encode(key), headers: [] }, partition }];
    const commit = { topic, partition, offset: day, leaderEpoch: -1, metadata: "" };
    await Promise.all([
      ...partitions.map(async (history) => {
        const [producer, reader] = [new SequencedProducer(client, history), new PartitionReader(client, history)];
        // Yesterday's records are within the retention time.
        reader.next = Math.max(0, ...history.acknowledged);
        producer.createBatches();
        await this.eventually(() => `day ${day} has no writes: ${producer.lastFailure}`, async () => {
          await producer.send();
          return producer.isDone && await reader.read(0, 1_000_000) !== null;
        });
      }),
      this.#request("use a key", (broker) => broker.produceIdempotent(topic, key, records, { acks: "all" })),
      this.#request("commit", async ({ groups }) => {
        const [outcome] = await groups.commitOffsets(`group ${day}`, NO_MEMBER, [commit]);
        return outcome!.error === null;
      }),
      this.#request("use a temporary topic", async (broker) => {
        const ignore = (code: string) => (thrown: unknown) => {
          if (asSentinelError(thrown).code !== code) throw thrown;
        };
        await broker.createTopic(`day.${day}`, { partitions: 1 }).catch(ignore("topic_exists"));
        await broker.deleteTopic(`day.${day}`).catch(ignore("unknown_topic"));
      }),
    ]);
  }

  /** Retries `work` on random nodes until it neither fails nor returns false. */
  async #request(action: string, work: (broker: BrokerApi) => Promise<unknown>): Promise<void> {
    let outcome: unknown;
    await this.eventually(() => `clients cannot ${action}: ${outcome}`, async () => {
      outcome = await this.#client.call(this.#client.random.pick(this.hosts), work).catch(failureOf);
      return outcome !== false && !(outcome instanceof Error);
    });
  }
}

function sizesOf({ name, volume, process, replicas }: NodeHost, journalBytesMax: number): [string, number][] {
  // The journal takes weeks of this load to reach its fixed size.
  const journal = volume.find(`${DATA_PATH}/journal`);
  const journalBytes = journal?.kind === "file" ? Math.min(journal.visible.sizeBytes, journalBytesMax) : 0;
  const sizes: [string, number][] = [
    ["files", volume.filePaths().length],
    ["disk KiB", (volume.capacityBytes - volume.freeBytes - journalBytes) >> 10],
    ["open files", process!.disk.openFiles],
    ["connections", process!.host.openConnections],
    ["timers", process!.clock.pendingTimers],
  ];
  for (const { place, log, isClosed } of replicas.values()) {
    if (isClosed || place.topic.startsWith("day.")) continue;
    const partition = partitionName(place.topic, place.partition);
    sizes.push([`${partition} producers`, log.producers.size], [
      `${partition} voter sets`,
      log.epochs.voterSets.length,
    ]);
    // A log that is only compacted keeps one control batch and one epoch for each election, because its start offset
    // never advances. That cost depends on failures, not on time or load, so only the rest of the log must be bounded.
    const elections = place.topic === OFFSETS_TOPIC ? log.epochs.starts.length : 0;
    sizes.push(
      [`${partition} epochs`, log.epochs.starts.length - elections],
      [`${partition} KiB`, (log.sizeBytes - elections * LEADER_CHANGE_BYTES) / 1_024],
    );
  }
  return sizes.map(([what, size]) => [`${name} ${what}`, size]);
}
