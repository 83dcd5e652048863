/** Test fixture: a broker on a fault-injecting disk with a manual clock. */
import { Broker } from "../../src/broker/broker.ts";
import { type Settings, settingsWith } from "../../src/base/settings.ts";
import type { OpenReport } from "../../src/partitions/topic_registry.ts";
import type { BrokerHooks, FetchedPartition, FetchPartition } from "../../src/partitions/types.ts";
import type { StorageEngine } from "../../src/cluster/partition_store.ts";
import type { Platform } from "../../src/platform/platform.ts";
import { readRecords } from "../../src/records/read_records.ts";
import { currentPlatform } from "../adapters/current.ts";
import { ManualClock } from "../manual_clock.ts";
import { FaultyDisk } from "../storage/faulty_disk.ts";

/** The storage engine for test topics. `npm test` runs some suites on both engines. */
export const TEST_ENGINE: StorageEngine = process.env["SENTINEL_TEST_ENGINE"] === "lsm" ? "lsm" : "log";

export const BROKER_SETTINGS = settingsWith({
  data: "/data",
  segmentBytesMin: 100,
  storageEngine: TEST_ENGINE,
  scrubBytesPerSecond: 0,
});

/** Settings for tests that depend on the files in a partition's directory. */
export const IN_DIRECTORIES = { storageEngine: "log" } as const;

/** Returns whether appends to `partition` go to this file: its own segment, or the LSM store's shared WAL. */
export function isLogOf(path: string, partition: string): boolean {
  return path.endsWith(".log") && path.includes(TEST_ENGINE === "log" ? `/${partition}/` : "/tree/");
}

export interface OpenedBroker extends AsyncDisposable {
  readonly broker: Broker;
  readonly report: OpenReport;
  readonly disk: FaultyDisk;
  readonly clock: ManualClock;
}

export async function openBroker(
  overrides: Partial<Settings> & Omit<BrokerHooks, "cluster"> = {},
  disk: FaultyDisk = new FaultyDisk(),
  clock: ManualClock = new ManualClock(),
): Promise<OpenedBroker> {
  const platform: Platform = { ...currentPlatform({ memory: true }), disk, clock };
  const { cluster: _, ...hooks } = overrides;
  const { broker, report } = await Broker.open(platform, { ...BROKER_SETTINGS, ...overrides }, hooks);
  return { broker, report, disk, clock, [Symbol.asyncDispose]: () => broker.close() };
}

const encoder = new TextEncoder();
const decoder = new TextDecoder();

/** Produces one record and returns its offset. */
export async function produce(
  broker: Broker,
  topic: string,
  value: string,
  partition?: number,
  timestamp?: number,
): Promise<number> {
  const record = {
    key: null,
    value: encoder.encode(value),
    headers: [],
    ...(timestamp === undefined ? {} : { timestamp }),
  };
  const [outcome] = await broker.produceRecords(
    topic,
    [{ record, ...(partition === undefined ? {} : { partition }) }],
    { acks: "leader" },
  );
  if (!outcome!.ok) throw outcome!.error;
  return outcome!.ack.first;
}

/** Fetches from one partition at `offset`, without waiting. */
export async function fetchOne(
  broker: Broker,
  topic: string,
  partition = 0,
  offset: FetchPartition["offset"] = "earliest",
): Promise<FetchedPartition> {
  const partitions = [{ topic, partition, offset, maxBytes: 1_000_000 }];
  return (await broker.fetch({ partitions, minBytes: 0, waitMs: 0, maxBytes: 1_000_000 }).result)[0]!;
}

/** Returns the values of a fetched partition, starting at the requested offset. */
export function valuesOf(fetched: FetchedPartition): string[] {
  if (fetched.error !== undefined) throw fetched.error;
  return fetched.batches.flatMap((batch) => {
    const records = readRecords(batch, { from: fetched.offset });
    if (!Array.isArray(records)) throw new Error(records.error);
    return records.map((record) => (record.value === null ? "null" : decoder.decode(record.value)));
  });
}

/** Returns all values in a partition. */
export async function values(broker: Broker, topic: string, partition = 0): Promise<string[]> {
  return valuesOf(await fetchOne(broker, topic, partition));
}
