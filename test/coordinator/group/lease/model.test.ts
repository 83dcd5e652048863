import assert from "node:assert/strict";
import { test } from "node:test";
import type { LeaseMode } from "../../../../src/coordinator/group/lease/types.ts";
import { bySize } from "../../../test_size.ts";
import { RandomWorkers } from "./random_workers.ts";

const RUNS = bySize(5, 100, 500);
const STEPS = 400;

for (const mode of ["ordered", "share"] satisfies LeaseMode[]) {
  test(`leases in ${mode} mode under random workers: no record is lost, shared, or redelivered after its ack`, () => {
    const seen = {
      acquired: 0,
      redelivered: 0,
      acknowledged: 0,
      fenced: 0,
      late: 0,
      failedAppends: 0,
      restarts: 0,
      dead: 0,
    };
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
