/** Runs inputs against a target, and reports a failure with everything needed to reproduce it. */
import process from "node:process";
import { SeededRandom } from "../seeded_random.ts";
import { addCoverage, type Coverage } from "./coverage.ts";
import type { FuzzTarget } from "./fuzz_target.ts";

/** The CPU time limit per input. A parser that exceeds it is considered to hang. */
export const INPUT_MS_MAX = 5_000;
/** The limit on a run's resident memory, including the runtime's own. It detects memory that inputs leak. */
export const RSS_BYTES_MAX = 1_024 * 1024 * 1024;
/** The interval for sampling memory and CPU usage, because a sample costs more than most inputs. */
const USAGE_EVERY_INPUTS = 512;

export interface FuzzOptions {
  readonly seed: number;
  readonly count: number;
  /** The index of the first input. */
  readonly from?: number;
  /** Overrides of `INPUT_MS_MAX` and `RSS_BYTES_MAX`, for testing the harness. */
  readonly inputMsMax?: number;
  readonly rssBytesMax?: number;
  /** Returns the CPU time used so far. Defaults to that of the process, including its JIT and GC threads. */
  readonly cpuTimeMs?: () => number;
  /** Called periodically with the number of completed inputs. */
  readonly onProgress?: (done: number) => void;
}

export interface FuzzFailure {
  readonly target: string;
  readonly seed: number;
  /** The index of the input within this seed's run. */
  readonly index: number;
  readonly input: Uint8Array;
  readonly reason: string;
}

export interface FuzzReport {
  readonly target: string;
  readonly inputs: number;
  readonly elapsedMs: number;
  readonly slowestMs: number;
  readonly rssBytesMax: number;
  /** Empty if the target does not track coverage. */
  readonly coverage: Coverage;
  readonly failure: FuzzFailure | null;
}

/** Returns the RNG for one input, so that any input can be generated without the preceding ones. */
export function randomOf(target: string, seed: number, index: number): SeededRandom {
  let mixed = seed;
  for (let at = 0; at < target.length; at++) mixed = Math.imul(mixed ^ target.charCodeAt(at), 0x01000193);
  return new SeededRandom(mixed ^ Math.imul(index + 1, 0x85ebca6b));
}

/**
 * Stops at the first failure. `from` is rounded down to the start of a subject, because inputs may depend on earlier
 * ones.
 */
export async function runTarget(target: FuzzTarget, options: FuzzOptions): Promise<FuzzReport> {
  const { from = 0, inputMsMax = INPUT_MS_MAX, rssBytesMax: rssLimit = RSS_BYTES_MAX } = options;
  const { cpuTimeMs = processCpuTimeMs } = options;
  const end = from + options.count;
  const startMs = performance.now();
  let index = from - from % target.inputsPerSubject;
  const first = index;
  const coverage: Coverage = new Map();
  let slowestMs = 0;
  let usedMs = cpuTimeMs();
  let rssBytesMax = process.memoryUsage().rss;
  const report = (failure: FuzzFailure | null): FuzzReport => {
    rssBytesMax = Math.max(rssBytesMax, process.memoryUsage().rss);
    const elapsedMs = performance.now() - startMs;
    return { target: target.name, inputs: index - first, elapsedMs, slowestMs, rssBytesMax, coverage, failure };
  };
  while (index < end) {
    const subject = await target.open();
    const subjectEnd = Math.min(end, index + target.inputsPerSubject);
    while (index < subjectEnd) {
      const input = subject.generate(randomOf(target.name, options.seed, index));
      const inputMs = performance.now();
      let reason: string | null = null;
      try {
        const checked = subject.check(input);
        if (checked !== undefined) await checked;
      } catch (thrown) {
        reason = thrown instanceof Error ? thrown.stack ?? thrown.message : String(thrown);
      }
      const tookMs = performance.now() - inputMs;
      slowestMs = Math.max(slowestMs, tookMs);
      if (tookMs > inputMsMax) {
        // On a busy machine the process may have been descheduled, so check the CPU time.
        const workedMs = Math.min(tookMs, cpuTimeMs() - usedMs);
        if (workedMs > inputMsMax) {
          reason ??= `The input took ${Math.round(workedMs)} ms, the limit is ${inputMsMax} ms`;
        }
      }
      if (index % USAGE_EVERY_INPUTS === 0) {
        usedMs = cpuTimeMs();
        rssBytesMax = Math.max(rssBytesMax, process.memoryUsage().rss);
        if (rssBytesMax > rssLimit) reason ??= `Resident memory is ${rssBytesMax} bytes, the limit is ${rssLimit}`;
        options.onProgress?.(index - first);
      }
      index += 1;
      if (reason !== null) {
        return report({ target: target.name, seed: options.seed, index: index - 1, input, reason });
      }
    }
    if (subject.coverage !== undefined) addCoverage(coverage, subject.coverage);
    await subject.close?.();
  }
  return report(null);
}

function processCpuTimeMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000;
}

/** Formats the first kilobyte of an input, as text if it is printable and otherwise as hexadecimal. */
export function formatInput(input: Uint8Array): string {
  const isText = input.every((byte) => byte >= 0x20 && byte < 0x7f || byte === 0x0a);
  if (isText) return JSON.stringify(new TextDecoder().decode(input.subarray(0, 1024)));
  return Array.from(input.subarray(0, 1024), (byte) => byte.toString(16).padStart(2, "0")).join("");
}
