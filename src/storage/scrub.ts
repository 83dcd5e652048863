/**
 * Types for scrubbing and offline verification, and the scrub checkpoint. Scrubbing rereads cold data in the
 * background, so that bit rot is found while a backup or replica can still repair it. A storage engine lists its cold
 * files and checks them, and the broker throttles the reads.
 */
import type { TimestampMs } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import { decodeUtf8 } from "../bytes/utf8.ts";
import type { Disk, DiskFile } from "../platform/disk.ts";
import { readSmallFile, replaceFile } from "./file_io.ts";

/** A corrupt location in a file. */
export interface CorruptRange {
  readonly path: string;
  readonly position: number;
  readonly detail: string;
  /** True if the file holds derived data, such as an index, and was rebuilt from intact data. */
  readonly isRepaired: boolean;
}

/** Limits the scrubber's read rate. */
export interface ScrubThrottle {
  /** Resolves when `bytes` may be read. Rejects with `shutting_down` if scrubbing has been stopped. */
  acquire(bytes: number): Promise<void>;
}

/** One file to scrub. */
export interface ScrubUnit {
  readonly path: string;
  readonly sizeBytes: number;
  /**
   * Reads the entire file from disk, regardless of earlier checks, and returns the corruption found. Returns null if
   * the file was deleted, compacted or truncated during the read, which invalidates the result.
   */
  scrub(throttle: ScrubThrottle): Promise<readonly CorruptRange[] | null>;
}

/** The scrubbing interface of one partition log or one LSM store. */
export interface Scrubbing {
  /** The total size of the cold files. */
  readonly coldBytes: number;
  /** The findings of the last scrub of each existing file, without the repaired ones. */
  readonly corruption: readonly CorruptRange[];
  /** Returns the current cold files, sorted by path. */
  units(): ScrubUnit[];
}

/** Wraps a file so that its reads are throttled. */
export function throttledFile(file: Pick<DiskFile, "readAt">, throttle: ScrubThrottle): Pick<DiskFile, "readAt"> {
  return {
    async readAt(position, into) {
      // Split large reads, so that the device is never busy for long.
      for (let at = 0; at < into.length;) {
        const slice = into.subarray(at, at + LIMITS.scrubSliceBytes);
        await throttle.acquire(slice.length);
        const count = await file.readAt(position + at, slice);
        at += count;
        if (count < slice.length) return at;
      }
      return into.length;
    },
  };
}

export const SCRUB_CHECKPOINT_FILE = "scrub-checkpoint";
const FILE_BYTES_MAX = 64 * 1024;
const VERSION = 1;

/**
 * Scrub progress. It lets a broker that restarts daily still finish a pass, and keeps one that restarts hourly from
 * starting a new pass every hour. The file is only a hint: if it is missing or invalid, a new pass starts.
 *
 * Stored as `scrub-checkpoint` in the data directory: one JSON object, `{"version": 1, "startedMs": …, "coveredMs": …,
 * "isFinished": …, "source": "orders-0", "file": "00000000000000000000.log"}`.
 */
export interface ScrubCheckpoint {
  /** The wall-clock start time of the latest pass. */
  readonly startedMs: TimestampMs;
  /** The start time of the last completed pass, or of the first pass if none has completed. */
  readonly coveredMs: TimestampMs;
  /** Whether the latest pass has completed. */
  readonly isFinished: boolean;
  /** The partition or store and the name of the last scrubbed file. Both are empty at the start of a pass. */
  readonly source: string;
  readonly file: string;
}

export function encodeScrubCheckpoint(checkpoint: ScrubCheckpoint): Uint8Array {
  return new TextEncoder().encode(`${JSON.stringify({ version: VERSION, ...checkpoint })}\n`);
}

/** Returns null if the bytes are not a valid checkpoint. */
export function decodeScrubCheckpoint(bytes: Uint8Array): ScrubCheckpoint | null {
  const text = decodeUtf8(bytes);
  if (text === null) return null;
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    return null;
  }
  if (typeof value !== "object" || value === null) return null;
  const { version, startedMs, coveredMs, isFinished, source, file } = value as Record<string, unknown>;
  if (version !== VERSION || !isTime(startedMs) || !isTime(coveredMs)) return null;
  if (typeof isFinished !== "boolean" || typeof source !== "string" || typeof file !== "string") return null;
  return { startedMs, coveredMs, isFinished, source, file };
}

function isTime(value: unknown): value is TimestampMs {
  return typeof value === "number" && Number.isSafeInteger(value) && value >= 0;
}

export async function loadScrubCheckpoint(disk: Disk, dataPath: string): Promise<ScrubCheckpoint | null> {
  const bytes = await readSmallFile(disk, `${dataPath}/${SCRUB_CHECKPOINT_FILE}`, FILE_BYTES_MAX);
  return bytes === null ? null : decodeScrubCheckpoint(bytes);
}

export async function storeScrubCheckpoint(disk: Disk, dataPath: string, checkpoint: ScrubCheckpoint): Promise<void> {
  await replaceFile(disk, dataPath, SCRUB_CHECKPOINT_FILE, encodeScrubCheckpoint(checkpoint));
}

/**
 * A result of offline verification. Corruption fails the check. A note describes something that the next startup
 * repairs.
 */
export interface Finding {
  readonly severity: "corruption" | "note";
  readonly path: string;
  readonly position: number;
  readonly detail: string;
}

export interface VerifyOptions {
  readonly onFinding: (finding: Finding) => void;
  /** Reports the bytes read so far. */
  readonly onProgress?: (bytes: number) => void;
}
