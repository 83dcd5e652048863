import { BATCH_HEADER_BYTES } from "../../src/records/record_batch.ts";
import type { PartitionLog } from "../../src/storage/partition_log.ts";
import { overrideLimits } from "../override_limits.ts";
import { FaultyDisk } from "../storage/faulty_disk.ts";
import type { CrashMode } from "../storage/faulty_disk.ts";
import { batchOf, DIRECTORY, newLog, openLog, readAll } from "../storage/log_fixture.ts";
import { runScripts } from "./run_scripts.ts";

/** Every batch has this size, so that file positions in the scripts are easy to compute. */
const BATCH_BYTES = 100;
const RECORD_FRONT_BYTES = 7;
const SETTINGS = { segmentBytes: 300, indexIntervalBytes: 0 };

/**
 * Interprets the log recovery scripts. Durable batches are committed unless the log is created as `uncommitted`.
 *
 * Commands: `create [uncommitted]` ·
 * `append COUNT [epoch]` (synced) · `write COUNT [epoch]` (not synced) · `crash kill|lost` · `open` · `close` ·
 * `truncate OFFSET` · `trim OFFSET` · `read` · `files` · `epochs` · `flip|shorten|pad|remove FILE [NUMBER]`
 */
class LogInterpreter {
  #disk = new FaultyDisk();
  #log: PartitionLog | null = null;
  #seed = 0;

  async run(command: string, args: readonly string[]): Promise<string> {
    const [first = "", second = ""] = args;
    switch (command) {
      case "create":
        this.#log = await newLog(this.#disk, SETTINGS, undefined, first !== "uncommitted");
        return this.#ends();
      case "open":
        return await this.#open();
      case "append":
      case "write":
        return await this.#append(Number(first), Number(second), command === "append");
      case "close": {
        // These small logs stand for large ones, whose indexes a shutdown stores.
        using _limits = overrideLimits({ cleanStartupScanBytesMax: 0 });
        await this.#opened.close();
        return "";
      }
      case "crash":
        this.#disk = this.#disk.crash(first as CrashMode);
        return "";
      case "truncate":
        this.#opened.truncateFrom(Number(first));
        await this.#opened.flushToSystem();
        return this.#ends();
      case "trim":
        await this.#opened.trimBefore(Number(first));
        return this.#ends();
      case "read":
        return (await readAll(this.#opened)).map(({ baseOffset, leaderEpoch }) =>
          `${baseOffset} in epoch ${leaderEpoch}`
        ).join("\n");
      case "files":
        return await this.#files();
      case "epochs":
        return new TextDecoder().decode(this.#disk.bytesOf(`${DIRECTORY}/leader-epoch-checkpoint`)).trimEnd();
      default:
        return await this.#corrupt(command, `${DIRECTORY}/${first}`, Number(second));
    }
  }

  get #opened(): PartitionLog {
    if (this.#log === null) throw new Error("No log is open");
    return this.#log;
  }

  #ends(): string {
    const { startOffset, durableOffset, endOffset } = this.#opened;
    return `start ${startOffset} durable ${durableOffset} end ${endOffset}`;
  }

  async #open(): Promise<string> {
    const { log, report } = await openLog(this.#disk, SETTINGS);
    this.#log = log;
    return `${this.#ends()}\nsegments ${report.segments} truncated ${report.truncatedBytes} rewritten ${report.rewrittenBytes}`;
  }

  async #append(count: number, epoch: number, isSynced: boolean): Promise<string> {
    for (let appended = 0; appended < count; appended++) {
      const batch = batchOf(this.#seed++, { valueBytes: BATCH_BYTES - BATCH_HEADER_BYTES - RECORD_FRONT_BYTES });
      this.#opened.appendAsLeader(batch, epoch);
      await (isSynced ? this.#opened.flush() : this.#opened.flushToSystem());
    }
    return this.#ends();
  }

  async #files(): Promise<string> {
    const lines = [];
    for (const name of await this.#disk.list(DIRECTORY)) {
      if (/\.(log|index|timeindex)$/.test(name)) {
        lines.push(`${name} ${this.#disk.bytesOf(`${DIRECTORY}/${name}`).length}`);
      }
    }
    return lines.join("\n");
  }

  async #corrupt(command: string, path: string, number: number): Promise<string> {
    if (command === "remove") {
      await this.#disk.remove(path);
      return "";
    }
    const bytes = this.#disk.bytesOf(path);
    if (command === "flip") this.#disk.put(path, bytes.map((byte, at) => (at === number ? byte ^ 1 : byte)));
    else if (command === "shorten") this.#disk.put(path, bytes.slice(0, number));
    else if (command === "pad") this.#disk.put(path, Uint8Array.from([...bytes, ...new Uint8Array(number)]));
    else throw new Error(`Unknown command ${command}`);
    return `${this.#disk.bytesOf(path).length} bytes`;
  }
}

runScripts("log_recovery", () => {
  const interpreter = new LogInterpreter();
  return (command, args) => interpreter.run(command, args);
});
