/** On both runtimes, whichever runs the test: each has its own way to accept connections. */
import { deepTest } from "../test_size.ts";
import { descriptorLimit } from "./descriptor_limit.ts";

for (const kind of ["bun", "deno"] as const) {
  deepTest(`a broker on ${kind} that has run out of descriptors goes on, and loses nothing`, async () => {
    await descriptorLimit.run({ kind, cycles: 1, seed: 2, onProgress: () => {} });
  });
}
