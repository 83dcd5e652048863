/** Runs a few cycles of `npm run faults` on the current runtime. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ownKind } from "../processes/sentinel_command.ts";
import { bySize } from "../test_size.ts";
import { runTool } from "./external_command.ts";
import { CannotRun } from "./fault.ts";
import { FAULTS } from "./faults.ts";

/** The faults that need neither root nor system tools. `npm run faults` runs the others too. */
const CYCLES = bySize<Readonly<Record<string, number>>>({}, {
  kill: 3,
  idempotent: 3,
  "bit-flips": 6,
  cluster: 3,
  "cluster-cut": 3,
  "cluster-restart": 3,
});

for (const [name, cycles] of Object.entries(CYCLES)) {
  test(`fault ${name}: every acknowledged record is intact after ${cycles} cycles`, async () => {
    const fault = FAULTS.find((known) => known.name === name)!;
    const stats = await fault.run({ kind: ownKind, cycles, seed: 2, onProgress: () => {} });
    assert.ok(Object.values(stats).some((value) => value >= cycles), JSON.stringify(stats));
  });
}

test("runTool throws CannotRun if the command is missing or fails", () => {
  assert.throws(() => runTool("sentinel-no-such-tool", []), CannotRun);
  assert.throws(() => runTool("false", []), CannotRun);
  runTool("true", []);
});
