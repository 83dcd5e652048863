import assert from "node:assert/strict";
import { test } from "node:test";
import type { LeaseMode } from "../../../../src/coordinator/group/lease/types.ts";
import { bySize } from "../../../test_size.ts";
import { RandomWorkers } from "./random_workers.ts";

const RUNS = bySize(5, 100, 500);
const STEPS = 400;

for (const mode of ["ordered", "share"] satisfies LeaseMode[]) {
  test(`random workers in mode ${mode}: every record is done, none comes again, nobody shares a lease`, () => {
    const seen = { taken: 0, again: 0, acknowledged: 0, fenced: 0, refused: 0, restarts: 0, dead: 0 };
    for (let seed = 1; seed <= RUNS; seed++) {
      const workers = new RandomWorkers(seed, mode);
      try {
        workers.run(STEPS);
      } catch (thrown) {
        throw new Error(`seed ${seed}`, { cause: thrown });
      }
      for (const name of Object.keys(seen) as (keyof typeof seen)[]) seen[name] += workers.seen[name];
    }
    for (const [name, count] of Object.entries(seen)) assert.ok(count > RUNS / 5, `${name} happened ${count} times`);
  });
}
