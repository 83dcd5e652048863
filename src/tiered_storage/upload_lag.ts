import type { Offset } from "../base/ids.ts";
import { BUCKET_LIMITS } from "../base/tiered_storage_limits.ts";

/** Converts the upload progress of a log from offsets to time, by sampling its end offset. */
export class UploadLag {
  /** Everything that was committed before this monotonic time is uploaded. Null if no such time is known. */
  uploadedMs: number | null = null;
  #samples: { readonly endOffset: Offset; readonly atMs: number }[] = [];

  /** Takes a sample unless the last one is younger than `spacingMs`. */
  observe(uploadedOffset: Offset, endOffset: Offset, nowMs: number, spacingMs: number): void {
    if (uploadedOffset >= endOffset) {
      this.uploadedMs = nowMs;
      this.#samples.length = 0;
      return;
    }
    const samples = this.#samples;
    while (samples.length > 0 && samples[0]!.endOffset <= uploadedOffset) this.uploadedMs = samples.shift()!.atMs;
    if (nowMs - (samples.at(-1)?.atMs ?? -Infinity) < spacingMs) return;
    if (samples.length >= BUCKET_LIMITS.lagSamplesMax) samples.pop();
    samples.push({ endOffset, atMs: nowMs });
  }
}
