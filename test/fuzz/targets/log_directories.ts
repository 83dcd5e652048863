/**
 * Verifies that a log directory with one corrupt file either serves only batches that were stored, or reports
 * corruption.
 */
import assert from "node:assert/strict";
import { scanSegment } from "../../../src/storage/segments/scan_segment.ts";
import { RecordBatch } from "../../../src/records/record_batch.ts";
import { FaultyDisk } from "../../storage/faulty_disk.ts";
import { batchOf, DIRECTORY, newLog, openLog, readAll } from "../../storage/log_fixture.ts";
import type { FuzzTarget } from "../fuzz_target.ts";
import { mutate } from "../mutation.ts";
import { allowRejection } from "./documented_errors.ts";

const SETTINGS = { segmentBytes: 600, indexIntervalBytes: 150 };
const BATCHES = 12;

interface IntactLog {
  readonly files: readonly (readonly [string, Uint8Array])[];
  /** Every stored batch, encoded as a string. */
  readonly batches: ReadonlySet<string>;
}

function textOf(bytes: Uint8Array): string {
  return String.fromCharCode(...bytes);
}

/**
 * Zeroes a batch's leader epoch. The CRC does not cover that field and no checkpoint records epochs above the recovery
 * point, so a corrupt epoch there is indistinguishable from a new one.
 */
function withoutEpoch(bytes: Uint8Array): Uint8Array {
  const copy = bytes.slice();
  copy.fill(0, 12, 16);
  return copy;
}

/** Creates a log with several segments, after either a clean shutdown or a kill. */
async function createTestLog(isClean: boolean): Promise<IntactLog> {
  const disk = new FaultyDisk();
  await disk.createDirectory("/data");
  const log = await newLog(disk, SETTINGS);
  for (let seed = 0; seed < BATCHES; seed++) {
    log.appendAsLeader(batchOf(seed, { records: 2 }), seed < 6 ? 0 : 1);
    await log.flush();
  }
  if (isClean) await log.close();
  const names = await disk.list(DIRECTORY);
  const files = names.map((name): [string, Uint8Array] => [name, disk.bytesOf(`${DIRECTORY}/${name}`).slice()]);
  const batches = new Set<string>();
  for (const [name, bytes] of files) {
    if (!name.endsWith(".log")) continue;
    for (let at = 0; at < bytes.length;) {
      const sizeBytes = new DataView(bytes.buffer, bytes.byteOffset).getInt32(at + 8) + 12;
      const batch = bytes.subarray(at, at + sizeBytes);
      batches.add(textOf(isClean ? batch : withoutEpoch(batch)));
      at += sizeBytes;
    }
  }
  return { files, batches };
}

/**
 * The first byte of the input selects the log, the second selects the file, and the rest replaces the file's content.
 */
export const logDirectories: FuzzTarget = {
  name: "log_directories",
  weight: 4,
  inputsPerSubject: 5_000,
  async open() {
    const logs = [await createTestLog(true), await createTestLog(false)];
    return {
      generate(random) {
        const log = random.below(2);
        const { files } = logs[log]!;
        const file = random.below(files.length);
        return Uint8Array.from([log, file, ...mutate(random, files[file]![1])]);
      },
      async check(input) {
        const which = (input[0] ?? 0) % 2;
        const { files, batches } = logs[which]!;
        const corruptFile = (input[1] ?? 0) % files.length;
        const disk = new FaultyDisk();
        await disk.createDirectory(DIRECTORY);
        files.forEach(([name, bytes], at) =>
          disk.put(`${DIRECTORY}/${name}`, at === corruptFile ? input.slice(2) : bytes)
        );
        const openAndRead = async (): Promise<void> => {
          const { log } = await openLog(disk, SETTINGS);
          try {
            for (const batch of await readAll(log)) {
              const bytes = which === 0 ? batch.bytes : withoutEpoch(batch.bytes);
              assert.ok(
                batches.has(textOf(bytes)),
                `The log served a batch that was never stored, at offset ${batch.baseOffset}`,
              );
            }
          } finally {
            await log.close();
          }
        };
        await allowRejection(openAndRead(), ["storage_error"]);
      },
    };
  },
};

/** Scans one segment file in chunks that do not align with batch boundaries. */
export const segments: FuzzTarget = {
  name: "segments",
  weight: 24,
  inputsPerSubject: 100_000,
  async open() {
    const batches = [0, 1, 2, 3].map((seed) => batchOf(seed, { records: 2 }));
    for (const [at, batch] of batches.entries()) batch.stamp(at * 2, 0);
    const original = Uint8Array.from(batches.flatMap((batch) => [...batch.bytes]));
    const disk = new FaultyDisk();
    disk.put("/segment", original);
    const file = await disk.open("/segment", "read");
    return {
      generate: (random) => mutate(random, original),
      async check(input) {
        disk.put("/segment", input);
        const opened = await disk.open("/segment", "read");
        let next = 0;
        const end = await scanSegment(
          opened,
          { from: 0, to: input.length, expectedOffset: 0, epochMin: -1, contiguous: true, chunkBytes: 100 },
          (batch, position) => {
            assert.ok(batch instanceof RecordBatch && batch.hasValidCrc() && batch.baseOffset === next);
            assert.ok(position + batch.sizeBytes <= input.length);
            next = batch.endOffset;
            return null;
          },
        );
        await opened.close();
        assert.ok(end.position <= input.length && (end.error !== null || end.position === input.length));
      },
      close: () => file.close(),
    };
  },
};
