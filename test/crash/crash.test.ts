/** Fear: a crash at some moment loses what was acknowledged or promised. `npm run crash` runs one scenario by itself. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { bySize } from "../test_size.ts";
import { RUNS } from "./runs.ts";

/** A failed write that is cut back, and recoveries of the tree. */
const QUICK = ["idempotent_cut_back", "tree_recovery"];
const CHOSEN = bySize(RUNS.filter(({ name }) => QUICK.includes(name)), RUNS);
/** Every start of the metadata snapshot's scenario reads 10,000 records; others have trees in them. */
const LONG = /^lsm_|^metadata_snapshot|^key_lookup|^engines|^tree_log/;

const ONE = { imagesMax: 1, secondCrashOneIn: 600 };
const FEW = { imagesMax: 2, secondCrashOneIn: 300 };
const ALL = { imagesMax: Infinity, secondCrashOneIn: 20 };
const DAMAGE = bySize({ points: 1, trials: 40 }, { points: 2, trials: 100 }, { points: 4, trials: 1_000 });

for (const { name, crash, damage } of CHOSEN) {
  test(`a crash after every effect of ${name} keeps what was promised`, async () => {
    const sample = bySize(ONE, LONG.test(name) ? ONE : FEW, ALL);
    const { texts, violations, points, distinct } = await crash({ seed: 1, ...sample });
    assert.deepEqual(texts, []);
    assert.equal(violations, 0);
    assert.ok(points > 15 && distinct > 12, `${points} points, ${distinct} images`);
  });

  if (damage === null) continue;
  test(`damage to the synced files of ${name} is told, and neither served nor cut away`, async () => {
    const { texts, violations, trials, told } = await damage({ seed: 1, ...DAMAGE });
    assert.deepEqual(texts, []);
    assert.equal(violations, 0);
    // Some damage hits bytes that no file needs.
    const wanted = DAMAGE.points * DAMAGE.trials;
    assert.ok(trials > wanted / 3 && told > wanted / 10, `${trials} trials, ${told} told`);
  });
}
