/**
 * Implements `sentinel log dump`: lists the batches of one segment file and reports the first invalid one. Modifies
 * nothing.
 */
import { SentinelError } from "../../base/errors.ts";
import type { Disk } from "../../platform/disk.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import { scanSegment } from "./scan_segment.ts";
import { parseSegmentFileName } from "./segment_file_name.ts";

export interface DumpOptions {
  readonly onBatch: (batch: RecordBatch, position: number) => void;
}

/** Where the dump stopped. If that is before the end of the file, `error` gives the reason. */
export interface DumpEnd {
  readonly position: number;
  readonly sizeBytes: number;
  readonly error: string | null;
}

/** Rejects with `storage_error` if the path is not a segment's `.log` file. */
export async function dumpSegment(disk: Disk, path: string, options: DumpOptions): Promise<DumpEnd> {
  const parsed = parseSegmentFileName(path.slice(path.lastIndexOf("/") + 1));
  if (parsed?.kind !== "log") {
    throw new SentinelError(
      "storage_error",
      `${path} is not a segment file: expected a name of 20 digits followed by .log`,
    );
  }
  const status = await disk.status(path);
  if (status?.kind !== "file") throw new SentinelError("storage_error", `File not found: ${path}`);
  const file = await disk.open(path, "read");
  try {
    const end = await scanSegment(
      file,
      { from: 0, to: status.sizeBytes, expectedOffset: parsed.baseOffset, epochMin: -1, contiguous: false },
      (batch, position) => {
        options.onBatch(batch, position);
        return null;
      },
    );
    return { position: end.position, sizeBytes: status.sizeBytes, error: end.error };
  } finally {
    await file.close();
  }
}
