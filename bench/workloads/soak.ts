/**
 * `soak`: produces and consumes at full speed for ten minutes and tracks the broker's memory, which should not grow
 * after the first minute. Producers pause when the consumer falls behind, and consumed records are deleted so that the
 * disk does not fill.
 */
import { connectNative, type NativeClient } from "../../src/client/native/native_client.ts";
import { createBatch } from "../payloads.ts";
import { residentBytes, startServerProcess } from "../server_process.ts";
import { median } from "../statistics.ts";
import { RecordBatch } from "../../src/records/record_batch.ts";
import { type BenchContext, withoutBaseline, type Workload } from "../workload.ts";

const RECORDS = 1_000;
const VALUE_BYTES = 100;
const IN_FLIGHT = 8;
/** The consumer lag at which producers pause. */
const LAG_RECORDS_MAX = 200_000;
/** Memory use is reported as the median over this many preceding seconds. */
const MEDIAN_SECONDS = 15;
const TOPIC = "bench";

/** The state shared by the producers and the consumer. */
interface Progress {
  produced: number;
  consumed: number;
  isDone: boolean;
  /** Callbacks that resume the paused producers. */
  waiting: (() => void)[];
}

export const soak: Workload = {
  name: "soak",
  summary: "ten minutes of produce and consume at full speed; broker memory after one minute and at the end",
  async run(context) {
    const { clock, network } = context.platform;
    const seconds = context.isSmoke ? 2 : 600;
    const warmSeconds = context.isSmoke ? 1 : 60;
    const broker = await startServerProcess("broker", { dataPath: `${context.directory}/data`, trimEveryMs: 1_000 });
    const address = { host: "127.0.0.1", port: broker.addresses.binaryPort! };
    const producer = await connectNative(network, clock, address);
    const consumer = await connectNative(network, clock, address);
    const progress: Progress = { produced: 0, consumed: 0, isDone: false, waiting: [] };
    try {
      // The batches have old timestamps, so time-based retention would delete them before they are consumed.
      await producer.createTopic(TOPIC, {
        partitions: 1,
        config: { "segment.bytes": "67108864", "retention.ms": "-1" },
      });
      const work = [
        consume(consumer, progress),
        ...Array.from({ length: IN_FLIGHT }, () => produce(producer, progress)),
      ];
      const megabytes = await watch(context, broker.processId, progress, seconds);
      // Propagate any error from the producers or the consumer.
      await Promise.all(work);
      // Memory use fluctuates with garbage collection, so a single sample is not representative.
      const around = (second: number) => median(megabytes.slice(Math.max(0, second - MEDIAN_SECONDS), second));
      const named = { workload: "soak", unit: "MB" };
      return [
        withoutBaseline(
          { workload: "soak", figure: "consumed_records_per_s", unit: "1/s" },
          progress.consumed / seconds,
        ),
        withoutBaseline({ ...named, figure: "memory_after_first_minute_mb" }, around(warmSeconds)),
        withoutBaseline({ ...named, figure: "memory_at_end_mb" }, around(seconds)),
        withoutBaseline({ ...named, figure: "memory_peak_mb" }, Math.max(...megabytes)),
      ];
    } finally {
      producer.close();
      consumer.close();
      await broker.stop();
    }
  },
};

async function produce(client: NativeClient, progress: Progress): Promise<void> {
  const template = createBatch(RECORDS, VALUE_BYTES);
  while (!progress.isDone) {
    if (progress.produced - progress.consumed > LAG_RECORDS_MAX) {
      await new Promise<void>((resolve) => progress.waiting.push(resolve));
      continue;
    }
    progress.produced += RECORDS;
    await client.produceBatch({ topic: TOPIC, partition: 0 }, new RecordBatch(template.bytes));
  }
}

/** Consumes everything that is produced, and verifies that each fetch starts at the expected offset. */
async function consume(client: NativeClient, progress: Progress): Promise<void> {
  while (!progress.isDone || progress.consumed < progress.produced) {
    const parameters = { topic: TOPIC, partition: 0, offset: progress.consumed, maxRecords: 10_000, waitMs: 100 };
    const { records, next } = await client.fetch(parameters);
    if (records.length > 0 && records[0]!.offset !== progress.consumed) throw new Error("Records are missing");
    progress.consumed = next;
    for (const wake of progress.waiting.splice(0)) wake();
  }
}

/** Samples the broker's resident megabytes once per second, and then stops the load. */
async function watch(
  context: BenchContext,
  processId: number,
  progress: Progress,
  seconds: number,
): Promise<number[]> {
  const samples: number[] = [];
  for (let second = 1; second <= seconds; second++) {
    await new Promise<void>((resolve) => void setTimeout(resolve, 1_000));
    const megabytes = await residentBytes(processId) / 1e6;
    samples.push(megabytes);
    context.progress(
      `${second} of ${seconds} s, ${Math.round(progress.consumed / second)} records/s, ${Math.round(megabytes)} MB`,
    );
  }
  progress.isDone = true;
  for (const wake of progress.waiting.splice(0)) wake();
  return samples;
}
