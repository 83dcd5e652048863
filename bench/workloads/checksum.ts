/** `crc32c`: checksums batches of the size that `native-produce` uses. The baseline copies the same bytes. */
import { crc32c } from "../../src/bytes/crc32c.ts";
import { createBatch } from "../payloads.ts";
import { compareInRounds } from "../rounds.ts";
import { type BenchContext, withBaseline, type Workload } from "../workload.ts";

/** Together the buffers exceed a core's caches, to resemble data that arrives from a socket or a file. */
const BUFFERS = 256;

export const checksum: Workload = {
  name: "crc32c",
  summary: "CRC32C of 107 kB batches, compared with copying the same bytes",
  async run(context) {
    const template = createBatch(1_000, 100);
    const buffers = Array.from({ length: context.isSmoke ? 4 : BUFFERS }, () => template.bytes.slice());
    const copy = new Uint8Array(template.sizeBytes);
    const passes = context.isSmoke ? 1 : 20;
    const comparison = await compareInRounds(
      context.isSmoke ? 1 : 7,
      () => gbPerSecond(context, buffers, passes, (bytes) => copy.set(bytes)),
      () =>
        gbPerSecond(context, buffers, passes, (bytes) => {
          if (crc32c(bytes, 21) !== template.crc) throw new Error("Checksum mismatch");
        }),
    );
    return [withBaseline({ workload: "crc32c", figure: "gb_per_s", unit: "GB/s", beside: "copy" }, comparison)];
  },
};

function gbPerSecond(
  { platform }: BenchContext,
  buffers: readonly Uint8Array[],
  passes: number,
  work: (bytes: Uint8Array) => void,
): Promise<number> {
  const startMs = platform.clock.monotonicMs();
  for (let pass = 0; pass < passes; pass++) for (const bytes of buffers) work(bytes);
  const elapsedMs = platform.clock.monotonicMs() - startMs;
  return Promise.resolve(passes * buffers.length * buffers[0]!.length / elapsedMs / 1_000_000);
}
