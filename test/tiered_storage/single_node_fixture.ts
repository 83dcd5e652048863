/** A restartable single broker with a simulated object store, running in virtual time. */
import { SimulatedObjectStore, SimulatedStore } from "../../adapters/simulation/object_store.ts";
import { type Settings, settingsWith } from "../../src/base/settings.ts";
import { Broker } from "../../src/broker/broker.ts";
import type { OffsetSpec } from "../../src/partitions/types.ts";
import { TieredStorage } from "../../src/tiered_storage/tiered_storage.ts";
import type { LocalReplica } from "../../src/cluster/local_replica.ts";
import type { CommitPolicyFactory } from "../../src/cluster/partition_store.ts";
import type { PartitionLog } from "../../src/storage/partition_log.ts";
import { buildVotersBatch } from "../../src/storage/voters_batch.ts";
import { fetchOne, produce, valuesOf } from "../broker/broker_fixture.ts";
import { OperatorFixture } from "../cluster/operator_fixture.ts";
import type { TestProcess } from "../server/peers/peer_world.ts";
import { type CrashMode, FaultyDisk } from "../storage/faulty_disk.ts";

const SETTINGS = settingsWith({
  data: "/data",
  scrubBytesPerSecond: 0,
  offsetsTopicPartitions: 1,
  retentionCheckMs: 1_000,
  bucket: "s3://simulated",
  bucketUploadInterval: 1,
  bucketBlockBytes: 50,
  bucketCacheBytes: 400,
  bucketChunkBytes: 16_384,
  bucketHandoverMs: 3_000,
});

export class SingleNodeFixture extends OperatorFixture {
  readonly store = new SimulatedStore(this.scheduler);
  readonly lines: string[] = [];
  broker!: Broker;
  tier!: TieredStorage;
  /** The keys that the next broker derives from its secret file. */
  secrets: readonly Uint8Array[] = [new Uint8Array(32).fill(1)];
  #starts = 0;
  #ordersLog!: PartitionLog;
  #process: TestProcess | null = null;

  /** Starts a broker whose topic `orders` keeps no uploaded data locally. Each value is uploaded as one segment. */
  static async with(...values: string[]): Promise<SingleNodeFixture> {
    const fixture = new SingleNodeFixture();
    await fixture.restart();
    await fixture.done(fixture.broker.createTopic("orders", { config: { "local.retention.bytes": "0" } }));
    for (const value of values) await fixture.upload(value);
    return fixture;
  }

  get replica(): LocalReplica {
    return this.#ordersLog.owner as LocalReplica;
  }

  get disk(): FaultyDisk {
    return this.#process!.disk;
  }

  /** Kills the broker and starts a new one, on the same disk or on `other`. */
  async restart(overrides: Partial<Settings> = {}, other?: FaultyDisk): Promise<void> {
    await this.done(this.boot(overrides, other));
  }

  /** Like `restart`, without advancing time. With `overlaps`, the previous broker keeps running. */
  async boot(overrides: Partial<Settings> = {}, other?: FaultyDisk, { overlaps = false } = {}): Promise<void> {
    const own = this.#process === null || overlaps ? new FaultyDisk() : this.kill();
    const { platform, clock } = this.#process = this.process(`n${this.#starts += 1}`, other ?? own);
    const settings = { ...SETTINGS, ...overrides };
    const log = (_: string, line: string): void => void this.lines.push(line);
    const onRelinquished = (reason: string): void => {
      log("info", reason);
      tier!.shutDown(settings.shutdownTimeoutMs).catch((error: Error) => log("error", error.message));
    };
    const bucket = new SimulatedObjectStore(this.store, clock);
    const tier = settings.bucket
      ? new TieredStorage(platform, bucket, settings, log, { keys: this.secrets, onRelinquished })
      : undefined;
    const commitPolicyOf: CommitPolicyFactory = (topic, _partition, opened) => {
      if (topic === "orders") this.#ordersLog = opened;
      return null;
    };
    await tier?.acquire();
    const { broker } = await Broker.open(platform, settings, { tier, commitPolicyOf });
    [this.broker, this.tier] = [broker, tier!];
    await tier?.start(broker);
  }

  /** Returns the disk as the next process finds it. */
  kill(mode: CrashMode = "kill"): FaultyDisk {
    return this.crash(this.#process!, mode);
  }

  /** Shuts down as on SIGTERM. */
  shutDown(timeoutMs = 30_000): Promise<void> {
    return this.done(this.tier.shutDown(timeoutMs));
  }

  /** Shuts down, and starts a broker with an empty disk. */
  async resume(overrides: Partial<Settings> = {}): Promise<void> {
    await this.shutDown();
    await this.restart(overrides, new FaultyDisk());
  }

  write(value: string, timestamp?: number): Promise<number> {
    return this.done(produce(this.broker, "orders", value, 0, timestamp));
  }

  /** Appends a Raft control batch, as a replicated partition would. */
  async appendControlBatch(): Promise<void> {
    const log = this.#ordersLog;
    log.appendAsLeader(buildVotersBatch([{ node: 1, incarnation: 0 }], log.clock.nowMs()), 0);
    await this.done(log.flush());
  }

  async upload(value: string, timestamp?: number): Promise<void> {
    await this.write(value, timestamp);
    await this.until(() => this.broker.counters.bucketPendingBytes === 0, "an upload");
    await this.pass(100);
  }

  async alter(config: Record<string, string>): Promise<void> {
    await this.done(this.broker.alterTopic("orders", { config }));
  }

  async offset(spec: OffsetSpec): Promise<number | undefined> {
    return (await this.done(this.broker.listOffset("orders", 0, spec)))?.offset;
  }

  /** Returns the fetched values, concatenated. */
  async values(from: number | "earliest" = "earliest", topic = "orders"): Promise<string> {
    const fetched = await this.done(fetchOne(this.broker, topic, 0, from));
    const text = valuesOf(fetched).join("");
    return fetched.batches.length === 0 ? text : text + await this.values(fetched.batches.at(-1)!.endOffset, topic);
  }

  keys(suffix: string): string[] {
    return [...this.store.objects.keys()].filter((key) => key.endsWith(suffix)).sort();
  }

  waitForLog(pattern: RegExp): Promise<void> {
    return this.until(() => this.lines.some((line) => pattern.test(line)), `${pattern} in the log`);
  }
}
