/**
 * `many-partitions`: concurrently produces one record to each of 1,000 partitions with acks=all and fsync, and compares
 * the LSM engine with segments. With both, one fsync covers many partitions. Also measures the shutdown and the startup
 * that follow.
 */
import { rm } from "node:fs/promises";
import { settingsWith } from "../../src/base/settings.ts";
import { Broker } from "../../src/broker/broker.ts";
import type { StorageEngine } from "../../src/cluster/partition_store.ts";
import type { Measurement } from "../measurement.ts";
import { createBatchOfSize } from "../payloads.ts";
import { RecordBatch } from "../../src/records/record_batch.ts";
import { compareInRounds } from "../rounds.ts";
import { SyncCounter } from "../sync_counter.ts";
import { type BenchContext, withBaseline, withoutBaseline, type Workload } from "../workload.ts";

const NAME = "many-partitions";
const TOPIC = "devices";
const BATCH_BYTES = 200;

export const manyPartitions: Workload = {
  name: NAME,
  summary: "one record to each of 1,000 partitions with acks=all and fsync; storage.engine=lsm compared with log",
  async run(context) {
    const partitions = context.isSmoke ? 20 : 1_000;
    const [log, lsm] = [await open(context, "log", partitions), await open(context, "lsm", partitions)];
    const rounds = context.isSmoke ? 1 : 7;
    const comparison = await compareInRounds(rounds, () => log.round(), () => lsm.round());
    const syncs = [lsm, log].map(({ engine, syncsPerRound }) => [engine, syncsPerRound()] as const);
    const restarts = [[log.engine, await log.restart()], [lsm.engine, await lsm.restart()]] as const;
    const named = { workload: NAME, figure: `records_into_${partitions}_partitions_per_s`, unit: "1/s" };
    const measurements: Measurement[] = [
      withBaseline({ ...named, beside: "segments" }, comparison),
    ];
    for (const [engine, count] of syncs) {
      measurements.push(withoutBaseline({ workload: NAME, figure: `fsyncs_per_round_${engine}`, unit: "" }, count));
    }
    for (const [engine, { stopMs, startMs }] of restarts) {
      measurements.push(withoutBaseline({ workload: NAME, figure: `stop_ms_${engine}`, unit: "ms" }, stopMs));
      measurements.push(withoutBaseline({ workload: NAME, figure: `start_ms_${engine}`, unit: "ms" }, startMs));
    }
    return measurements;
  },
};

interface Contender {
  readonly engine: StorageEngine;
  /** Runs one round and returns records per second. */
  round(): Promise<number>;
  syncsPerRound(): number;
  /** Stops the broker, starts it again, and removes it. */
  restart(): Promise<{ readonly stopMs: number; readonly startMs: number }>;
}

async function open(context: BenchContext, engine: StorageEngine, partitions: number): Promise<Contender> {
  const { clock, disk } = context.platform;
  const syncs = new SyncCounter(disk);
  const dataPath = `${context.directory}/${engine}`;
  const settings = settingsWith({ data: dataPath, autoCreate: false, storageEngine: engine });
  const { broker } = await Broker.open({ ...context.platform, disk: syncs.disk }, settings);
  await broker.createTopic(TOPIC, { partitions });
  const template = createBatchOfSize(BATCH_BYTES);
  const produceAll = async (): Promise<void> => {
    await Promise.all(
      Array.from(
        { length: partitions },
        (_, partition) =>
          broker.produceBatch(TOPIC, partition, new RecordBatch(template.bytes.slice()), { acks: "all" }),
      ),
    );
  };
  // Exclude the one-time cost of the first append, which clears the clean shutdown marker and records the leader epoch.
  await produceAll();
  const before = syncs.count;
  let rounds = 0;
  return {
    engine,
    round: async () => {
      const startMs = clock.monotonicMs();
      await produceAll();
      rounds += 1;
      return partitions / (clock.monotonicMs() - startMs) * 1_000;
    },
    syncsPerRound: () => (syncs.count - before) / rounds,
    restart: async () => {
      const stoppingMs = clock.monotonicMs();
      await broker.close();
      const stoppedMs = clock.monotonicMs();
      const restarted = await Broker.open(context.platform, settings);
      const startMs = clock.monotonicMs() - stoppedMs;
      await restarted.broker.close();
      await rm(dataPath, { recursive: true });
      return { stopMs: stoppedMs - stoppingMs, startMs };
    },
  };
}
