/** Verifies that a crash at any point loses nothing that was acknowledged. `npm run crash` runs a single scenario. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { bySize } from "../test_size.ts";
import { RUNS } from "./runs.ts";

/** The quick suite covers the rollback of a failed write and LSM recovery. */
const QUICK = ["idempotent_rollback", "lsm_recovery"];
const CHOSEN = bySize(RUNS.filter(({ name }) => QUICK.includes(name)), RUNS);
/** Slow scenarios: each recovery of `metadata_snapshot` reads 10,000 records, and the others include LSM stores or are long. */
const LONG = /^broker_lsm_|^metadata_snapshot|^key_lookup|^engines|^journal|^lsm_log|^transaction_log/;

/** With an even seed, every broker scenario uses the journal. */
const SEEDS = bySize([1], [1], [1, 2]);
const ONE = { imagesMax: 1, secondCrashOneIn: 600 };
const FEW = { imagesMax: 2, secondCrashOneIn: 300 };
const ALL = { imagesMax: Infinity, secondCrashOneIn: 20 };
const CORRUPTION = bySize({ points: 1, trials: 40 }, { points: 2, trials: 100 }, { points: 4, trials: 1_000 });

for (const { name, crash, corrupt } of CHOSEN) {
  test(`${name}: a crash at any point loses nothing that was acknowledged`, async () => {
    const sample = bySize(ONE, LONG.test(name) ? ONE : FEW, ALL);
    for (const seed of SEEDS) {
      const { texts, violations, points, distinct } = await crash({ seed, ...sample });
      assert.deepEqual(texts, []);
      assert.equal(violations, 0);
      assert.ok(points > 15 && distinct > 12, `${points} points, ${distinct} images`);
    }
  });

  if (corrupt === null) continue;
  test(`${name}: corruption of synced files is reported, and never served or truncated`, async () => {
    const { texts, violations, trials, reported } = await corrupt({ seed: 1, ...CORRUPTION });
    assert.deepEqual(texts, []);
    assert.equal(violations, 0);
    // Some corruption hits bytes that are never used.
    const wanted = CORRUPTION.points * CORRUPTION.trials;
    assert.ok(trials > wanted / 3 && reported > wanted / 10, `${trials} trials, ${reported} reported`);
  });
}
