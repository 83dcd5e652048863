/**
 * Reading cold data again before anybody asks for it: rot that is found while there is a copy, a backup or a replica can
 * still be mended. A storage engine says which of its files are cold and how one is checked; the broker sets the pace.
 */
import type { TimestampMs } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import { decodeUtf8 } from "../bytes/utf8.ts";
import type { Disk, DiskFile } from "../platform/disk.ts";
import { readSmallFile, replaceFile } from "./file_io.ts";

/** A place that is not what was written. */
export interface CorruptRange {
  readonly path: string;
  readonly position: number;
  readonly detail: string;
  /** It was a cache, and it was made anew from what is sound. */
  readonly isMended: boolean;
}

/** Lets so many bytes a second through. */
export interface ScrubThrottle {
  /** Resolves when so many bytes may be read. Fails with `shutting_down` when nothing more is to be read. */
  take(bytes: number): Promise<void>;
}

/** One file to be read. */
export interface ScrubUnit {
  readonly path: string;
  readonly sizeBytes: number;
  /**
   * Reads all of it from the disk, whatever was checked before. What is wrong with it, nothing for most; null when it was
   * deleted, compacted or cut meanwhile, so that what was read means nothing.
   */
  scrub(pace: ScrubThrottle): Promise<readonly CorruptRange[] | null>;
}

/** What an engine offers of one partition, or of one tree. */
export interface Scrubbing {
  /** Bytes of cold files. */
  readonly coldBytes: number;
  /** The findings of the last scrub of each existing file, without the repaired ones. */
  readonly damage: readonly CorruptRange[];
  /** The cold files of now, in the order of their paths. */
  units(): ScrubUnit[];
}

/** A file whose reads wait for their turn. */
export function pacedFile(file: Pick<DiskFile, "readAt">, pace: ScrubThrottle): Pick<DiskFile, "readAt"> {
  return {
    async readAt(position, into) {
      // Large reads go in slices, so that the device is never kept busy for long.
      for (let at = 0; at < into.length;) {
        const slice = into.subarray(at, at + LIMITS.scrubSliceBytes);
        await pace.take(slice.length);
        const count = await file.readAt(position + at, slice);
        at += count;
        if (count < slice.length) return at;
      }
      return into.length;
    },
  };
}

/**
 * How far the scrub is, so that a broker which is restarted each day reads everything in time, and one that is restarted
 * each hour does not begin a pass each hour. The file is a hint: without it, or when it says what cannot be, a pass begins.
 *
 * `scrub-checkpoint` in the data directory: one JSON object, `{"version": 1, "startedMs": …, "coveredMs": …,
 * "isFinished": …, "source": "orders-0", "file": "00000000000000000000.log"}`.
 */

export const SCRUB_CHECKPOINT_FILE = "scrub-checkpoint";
const FILE_BYTES_MAX = 64 * 1024;
const VERSION = 1;

export interface ScrubCheckpoint {
  /** When the newest pass began, by the wall clock. */
  readonly startedMs: TimestampMs;
  /** Began the last pass that has come to its end; of a broker that never had one, when its first one began. */
  readonly coveredMs: TimestampMs;
  /** Whether the newest pass has come to its end. */
  readonly isFinished: boolean;
  /** The last file that it has read: what it is part of, and its name. Empty at the beginning. */
  readonly source: string;
  readonly file: string;
}

export function encodeScrubCheckpoint(checkpoint: ScrubCheckpoint): Uint8Array {
  return new TextEncoder().encode(`${JSON.stringify({ version: VERSION, ...checkpoint })}\n`);
}

/** Null when the bytes say nothing that can be used. */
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

/** The findings of the offline checks. */

/** Something that is not as it should be. `damage` fails the check; `note` mends itself at the next start. */
export interface Finding {
  readonly severity: "damage" | "note";
  readonly path: string;
  readonly position: number;
  readonly detail: string;
}

export interface VerifyOptions {
  readonly onFinding: (finding: Finding) => void;
  /** Bytes read so far, for a progress line. */
  readonly onProgress?: (bytes: number) => void;
}
