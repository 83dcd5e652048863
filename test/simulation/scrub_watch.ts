/**
 * Checks the scrubber. It may report only corruption that was injected. At the end of a run, it must already have
 * reported all corruption that `log verify` finds in sealed segments.
 */
import type { SentinelError } from "../../src/base/errors.ts";
import type { Broker } from "../../src/broker/broker.ts";
import { LSM_DIRECTORY } from "../../src/cluster/shared_lsm_store.ts";
import { OFFSETS_TOPIC } from "../../src/metadata/internal_topics.ts";
import type { World } from "./world.ts";

/** Passes needed to read every segment that is sealed now. The first may already be in progress. */
const PASSES = 2;
const PASSES_MS_MAX = 60_000;
/**
 * An upper bound on the reads per byte: partial chunks are read twice, and indexes are read in addition to the batches.
 */
const READS_OF_BYTE_MAX = 3;

export class ScrubWatch {
  readonly #world: World;
  /** Files that the scrubber of the current process has reported. */
  readonly reported = new Set<string>();
  /** Partitions, as `topic-partition`, that were offline when the final pass completed. The scrubber skips them. */
  readonly #offline = new Set<string>();
  /** The segments that were sealed when the final pass completed. */
  readonly #sealed = new Set<string>();

  constructor(world: World) {
    this.#world = world;
  }

  /** Call when a new broker process starts. */
  reset(): void {
    this.reported.clear();
    this.#offline.clear();
    this.#sealed.clear();
  }

  onError({ message, details }: SentinelError): void {
    const { file } = details;
    if (!message.startsWith("The scrubber detected corruption.") || typeof file !== "string") return;
    const { model, probes } = this.#world;
    this.reported.add(file);
    if (file.endsWith("index")) {
      probes.sometimes("the scrubber repaired an index");
      if (!model.corruptIndexes.has(file)) this.#falseAlarm(message);
      return;
    }
    // Both of these faults can make an open fail.
    const isDiskFailing = this.#world.hasFault("failed read") || this.#world.hasFault("failed write");
    if (message.includes("read failed") && isDiskFailing) return;
    probes.sometimes("the scrubber found corruption");
    if (!model.corruptDirectories.has(directoryOf(file))) this.#falseAlarm(message);
  }

  #falseAlarm(message: string): void {
    this.#world.violate("I42", `the scrubber reported corruption that was not injected: ${message}`);
  }

  /** Waits until the scrubber has read all sealed segments. */
  async waitForFullPass(broker: Broker): Promise<void> {
    const world = this.#world;
    const { counters } = broker;
    const targetPasses = counters.scrubPasses + PASSES;
    const startUs = world.scheduler.nowUs;
    const names = [...broker.topicNames(), OFFSETS_TOPIC];
    const partitions = (name: string) => broker.ownPartitions(name);
    const logBytes = names.flatMap(partitions).reduce((sum, partition) => sum + partition.bytes, 0);
    const bytes = logBytes + lsmBytes(world);
    const readMs = PASSES * READS_OF_BYTE_MAX * bytes / world.configuration.scrubBytesPerSecond * 1_000;
    while (counters.scrubPasses < targetPasses && world.violation === null) {
      if (world.scheduler.nowUs - startUs > (PASSES_MS_MAX + readMs) * 1_000) {
        return world.violate("I52", "the scrubber did not complete a pass after all faults were healed");
      }
      await world.sleep(500);
    }
    for (const name of names) {
      for (const { partition, offline } of partitions(name)) {
        if (offline !== undefined) this.#offline.add(`${name}-${partition}`);
      }
    }
    const logs = world.volume.filePaths().filter((path) => path.endsWith(".log")).sort();
    for (const [at, path] of logs.entries()) {
      if (logs[at + 1] !== undefined && directoryOf(logs[at + 1]!) === directoryOf(path)) this.#sealed.add(path);
    }
  }

  /** Checks that the scrubber had reported corruption that `log verify` found after the subsequent shutdown. */
  compare(path: string, detail: string): void {
    if (!this.#sealed.has(path) || this.#offline.has(directoryOf(path)) || this.reported.has(path)) return;
    this.#world.violate("I44", `the scrubber completed a pass without reporting ${path}: ${detail}`);
  }
}

/**
 * Returns the size of the LSM store. It exceeds the size of its partitions, because superseded data stays until it is
 * compacted.
 */
function lsmBytes({ volume }: World): number {
  return volume.filePaths().filter((path) => path.includes(`/${LSM_DIRECTORY}/`)).reduce((sum, path) => {
    const node = volume.find(path);
    return sum + (node?.kind === "file" ? node.visible.sizeBytes : 0);
  }, 0);
}

function directoryOf(path: string): string {
  return path.split("/").at(-2)!;
}
