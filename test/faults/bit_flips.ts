/**
 * Flips bits on disk while the broker is stopped. `log verify` must report the file and position, and no consumer may
 * receive corrupt data.
 */
import assert from "node:assert/strict";
import { cp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { SentinelError } from "../../src/base/errors.ts";
import { LIMITS } from "../../src/base/limits.ts";
import { isBatchParseError, parseRecordBatch } from "../../src/records/record_batch.ts";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { BrokerProcess, startBroker } from "../processes/broker_process.ts";
import { Ledger } from "../processes/ledger.ts";
import { LOAD_TOPICS, makeLoadTopics, startLoad } from "../processes/load.ts";
import { type ProgramKind, sentinel } from "../processes/sentinel_command.ts";
import { SeededRandom } from "../seeded_random.ts";
import type { Fault, FaultRun, FaultStats } from "./fault.ts";

/** Enough records for the topic with small segments to roll several times. */
const RECORDS = 6_000;
/**
 * One in this many flips targets a file other than a segment. That may take the partition offline, but must never cause
 * a wrong response.
 */
const OTHER_FILE_ONE_IN = 10;
const PARTITIONS: readonly (readonly [topic: string, partition: number])[] = [
  ["spread", 0],
  ["spread", 1],
  ["spread", 2],
  ["rolling", 0],
];

interface FlipLocation {
  /** Relative to the data directory. */
  readonly path: string;
  readonly byte: number;
  /** Start position of the batch that contains the byte, or null if the file is not a segment. */
  readonly batchPosition: number | null;
}

/** Creates a data directory and shuts the broker down cleanly, so that all data is below the recovery point. */
async function createDataDirectory(kind: ProgramKind, path: string, ledger: Ledger): Promise<void> {
  await using broker = await startBroker({ kind, dataPath: path });
  await makeLoadTopics(broker);
  const load = startLoad(broker, ledger, 1);
  await load.acknowledged(RECORDS);
  load.stop();
  await load.ended;
  assert.deepEqual(await broker.stop(), { code: 0, signal: null }, broker.errors);
}

/** Lists the files that are candidates for a bit flip, by kind. */
async function listFiles(path: string): Promise<{ readonly segments: string[]; readonly others: string[] }> {
  const names = (await readdir(path, { recursive: true, withFileTypes: true }))
    .filter((entry) => entry.isFile() && entry.name !== ".lock")
    .map((entry) => join(entry.parentPath, entry.name).slice(path.length + 1));
  return {
    segments: names.filter((name) => name.endsWith(".log")).sort(),
    others: names.filter((name) => !name.endsWith(".log")).sort(),
  };
}

function batchPositionOf(bytes: Uint8Array, byte: number): number {
  for (let at = 0; at < bytes.length;) {
    const batch = parseRecordBatch(bytes, at, { verifyCrc: true, batchBytesMax: LIMITS.batchBytesMax });
    assert.ok(!isBatchParseError(batch), "The data directory is corrupt before the first flip");
    if (byte < at + batch.sizeBytes) return at;
    at += batch.sizeBytes;
  }
  return assert.fail("The byte is past the end of the last batch");
}

/** Flips one random bit and returns its location. */
async function flip(random: SeededRandom, path: string, files: readonly string[]): Promise<FlipLocation> {
  while (true) {
    const name = random.pick(files);
    const file = join(path, name);
    const bytes = new Uint8Array(await readFile(file));
    if (bytes.length === 0) continue;
    // Choose the file uniformly, regardless of its size, and then a byte within it.
    const byte = random.below(bytes.length);
    const batchPosition = name.endsWith(".log") ? batchPositionOf(bytes, byte) : null;
    bytes[byte]! ^= 1 << random.below(8);
    await writeFile(file, bytes);
    return { path: name, byte, batchPosition };
  }
}

interface ReadCounts {
  records: number;
  rejections: number;
}

/**
 * Reads every partition to its end or first error. Each returned record must be the one acknowledged at that offset.
 */
async function readAll(broker: BrokerProcess, ledger: Ledger, context: string): Promise<ReadCounts> {
  const served: ReadCounts = { records: 0, rejections: 0 };
  const client = await broker.connect();
  const decoder = new TextDecoder("utf-8", { fatal: true });
  for (const [topic, partition] of PARTITIONS) {
    for (let offset = 0;;) {
      let page;
      try {
        page = await client.fetch({ topic, partition, offset, maxRecords: 10_000, maxBytes: 8 * 1024 * 1024 });
      } catch (thrown) {
        assert.ok(thrown instanceof SentinelError, String(thrown));
        assert.ok(
          ["storage_error", "unknown_topic"].includes(thrown.code),
          `${context}: ${thrown.code} ${thrown.message}`,
        );
        served.rejections += 1;
        break;
      }
      for (const record of page.records) {
        const value = record.value === null ? null : decoder.decode(record.value);
        const expected = ledger.acknowledgedAt(topic, partition, record.offset);
        assert.equal(
          value,
          expected,
          `${context}: ${topic}-${partition} returned a modified record at offset ${record.offset}`,
        );
        offset = record.offset + 1;
        served.records += 1;
      }
      if (page.records.length > 0) continue;
      const isComplete = ledger.acknowledgedAt(topic, partition, offset) === undefined;
      assert.ok(isComplete, `${context}: ${topic}-${partition} ends at ${offset} without reporting the lost records`);
      break;
    }
  }
  client.close();
  return served;
}

async function assertVerifyReports(kind: ProgramKind, path: string, location: FlipLocation): Promise<void> {
  const verified = await sentinel(["log", "verify", path], { kind });
  const line = `${join(path, location.path)} at ${location.batchPosition}:`;
  const context = `a bit in byte ${location.byte} of ${location.path}: ${verified.out}${verified.errors}`;
  assert.equal(verified.code, 1, `log verify did not detect ${context}`);
  assert.ok(verified.out.includes(line), `log verify did not print "${line}" for ${context}`);
}

/**
 * Each trial flips one bit in a copy of the data directory, runs `log verify`, starts the broker and reads everything.
 */
export const bitFlips: Fault = {
  name: "bit-flips",
  summary: "flip single bits on disk while stopped: `log verify` reports file and batch, no corrupt data is served",
  cycles: 500,
  async run({ kind, cycles, seed, onProgress }: FaultRun): Promise<FaultStats> {
    const random = new SeededRandom(seed);
    await using directory = await createTemporaryDirectory();
    const pristine = join(directory.path, "whole");
    const path = join(directory.path, "data");
    const ledger = new Ledger();
    await createDataDirectory(kind, pristine, ledger);
    const files = await listFiles(pristine);
    assert.ok(
      files.segments.length > PARTITIONS.length + 1,
      "No segment was rolled, so the test cannot corrupt a sealed segment",
    );
    let inSegments = 0;
    let failedStarts = 0;
    const total: ReadCounts = { records: 0, rejections: 0 };
    for (let done = 0; done < cycles; done++) {
      await rm(path, { recursive: true, force: true });
      await cp(pristine, path, { recursive: true });
      const isOther = (done + 1) % OTHER_FILE_ONE_IN === 0;
      const location = await flip(random, path, isOther ? files.others : files.segments);
      const context = `a bit in byte ${location.byte} of ${location.path}`;
      if (!isOther) {
        inSegments += 1;
        await assertVerifyReports(kind, path, location);
      }
      const isTopic = LOAD_TOPICS.some((topic) => location.path.startsWith(`${topic}-`));
      await using broker = new BrokerProcess({ kind, dataPath: path });
      const isReady = await broker.ready().then(() => true, () => false);
      if (isReady) {
        const served = await readAll(broker, ledger, context);
        total.records += served.records;
        total.rejections += served.rejections;
        if (!isOther && isTopic) {
          assert.ok(served.rejections > 0, `${context}: every fetch succeeded despite the corruption`);
        }
      } else {
        // The flip hit the broker's metadata log or identity file. The broker reports the file and fails to start.
        assert.equal((await broker.exited).code, 1, `${context}: ${broker.errors}`);
        assert.match(broker.errors, /storage_error: /);
        assert.ok(
          !isTopic,
          `${context}: corruption in one partition prevents the broker from starting: ${broker.errors}`,
        );
        failedStarts += 1;
      }
      await broker.kill();
      onProgress(done + 1, `${total.records} records read`);
    }
    return {
      trials: cycles,
      inSegments,
      reported: inSegments,
      failedStarts,
      rejectedReads: total.rejections,
      recordsRead: total.records,
      served: 0,
    };
  },
};
