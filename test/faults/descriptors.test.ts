/** Verifies file descriptor exhaustion on both runtimes, because each accepts connections differently. */
import { deepTest } from "../test_size.ts";
import { descriptorLimit } from "./descriptor_limit.ts";

for (const kind of ["bun", "deno"] as const) {
  deepTest(`broker on ${kind} survives file descriptor exhaustion without losing records`, async () => {
    await descriptorLimit.run({ kind, cycles: 1, seed: 2, onProgress: () => {} });
  });
}
