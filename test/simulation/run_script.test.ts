/** Verifies that the simulation is deterministic and detects injected bugs. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { immediateMacrotask } from "../../adapters/simulation/macrotask.ts";
import { SimulatedRandom } from "../../adapters/simulation/random.ts";
import { Scheduler } from "../../adapters/simulation/scheduler.ts";
import { Volume } from "../../adapters/simulation/volume.ts";
import { ProducerStates } from "../../src/storage/producer_states.ts";
import { LogScrubber } from "../../src/storage/segments/log_scrubber.ts";
import type { CorruptRange } from "../../src/storage/scrub.ts";
import { deepTest } from "../test_size.ts";
import { runScript, StrayFailures } from "./run_script.ts";
import { parseScript, type Script, scriptOf } from "./script.ts";
import { shrink } from "./shrink.ts";

const run = (script: Script) => runScript(script, immediateMacrotask, new StrayFailures());

deepTest(
  "runScript produces the same trace for the same seed, and a different trace for another seed (I51)",
  async () => {
    const first = await run(scriptOf(2, "mixed"));
    const again = await run(scriptOf(2, "mixed"));
    const other = await run(scriptOf(1, "mixed"));
    assert.equal(first.violation, null);
    assert.equal(again.traceHash, first.traceHash);
    assert.equal(again.events, first.events);
    assert.notEqual(other.traceHash, first.traceHash);
  },
);

deepTest("runScript leaves earlier decisions unchanged when a decision is skipped", async () => {
  const complete = await run(scriptOf(1, "mixed"));
  const decisions = [...complete.decisions.keys()];
  const skipped = decisions[decisions.length >> 1]!;
  const without = await run({ ...scriptOf(1, "mixed"), skipped: [skipped] });
  assert.ok(!without.decisions.has(skipped));
  const upTo = decisions.indexOf(skipped);
  assert.deepEqual([...without.decisions].slice(0, upTo), [...complete.decisions].slice(0, upTo));
});

deepTest(
  "simulation detects a mutant disk that ignores syncs, and shrinks the script to one that still fails",
  async () => {
    const { sync } = Volume.prototype;
    Volume.prototype.sync = function (): void {};
    try {
      let found = null;
      for (let seed = 1; seed <= 30 && found === null; seed++) {
        const outcome = await run(scriptOf(seed, "power"));
        if (outcome.violation !== null) found = { script: scriptOf(seed, "power"), outcome };
      }
      assert.ok(found !== null, "30 seeds did not detect a disk that ignores syncs");
      const small = await shrink(found.script, found.outcome, run, 40);
      assert.ok(small.outcome.violation !== null);
      assert.ok(small.outcome.events < found.outcome.events);
      assert.deepEqual(parseScript(JSON.stringify(small.script)), small.script);
    } finally {
      Volume.prototype.sync = sync;
    }
  },
);

deepTest("simulation detects a mutant broker that appends every retry as a new batch", async () => {
  const { check } = ProducerStates.prototype;
  ProducerStates.prototype.check = () => ({ kind: "append" });
  try {
    let found: Error | null = null;
    for (let seed = 2; seed <= 10 && found === null; seed++) found = (await run(scriptOf(seed, "power"))).violation;
    assert.match(String(found), /I21/, "no seed detected a duplicate");
  } finally {
    ProducerStates.prototype.check = check;
  }
});

deepTest("simulation detects mutant scrubbers that miss corruption or report intact data as corrupt", async () => {
  const { units } = LogScrubber.prototype;
  const falseReport = (path: string): CorruptRange => ({
    path,
    position: 0,
    detail: "false report",
    isRepaired: false,
  });
  const mutants: readonly [RegExp, (corruption: CorruptRange) => readonly CorruptRange[]][] = [
    [/I44: the scrubber completed a pass without reporting/, () => []],
    [/I42: the scrubber reported corruption that was not injected/, (corruption) => [corruption]],
  ];
  try {
    for (const [expected, found] of mutants) {
      LogScrubber.prototype.units = function (this: LogScrubber) {
        return units.call(this).map((unit) => ({
          ...unit,
          scrub: async (throttle) => {
            await throttle.acquire(unit.sizeBytes);
            return found(falseReport(unit.path));
          },
        }));
      };
      let violation: Error | null = null;
      for (let seed = 1; seed <= 40 && violation === null; seed++) {
        violation = (await run(scriptOf(seed, "cold-rot"))).violation;
      }
      assert.match(String(violation), expected);
    }
  } finally {
    LogScrubber.prototype.units = units;
  }
});

test("Scheduler runs events in time order, and simultaneous events in scheduling order", async () => {
  const scheduler = new Scheduler();
  const order: string[] = [];
  const random = new SimulatedRandom(9);
  for (let index = 0; index < 500; index++) {
    const delayUs = random.below(20);
    scheduler.after(
      delayUs,
      "test",
      () => order.push(`${String(delayUs).padStart(2, "0")} ${String(index).padStart(3, "0")}`),
    );
  }
  scheduler.after(5, "test", () => order.push("cancelled"))();
  await scheduler.run(immediateMacrotask, () => false);
  assert.deepEqual(order, [...order].sort());
  assert.equal(order.length, 500);
  assert.equal(scheduler.nowUs, 19);
});

test("SimulatedRandom is reproducible across platforms, and its streams are independent", () => {
  const random = new SimulatedRandom(1);
  const before = random.stream("disk").uint32();
  random.uint32();
  assert.equal(random.stream("disk").uint32(), before);
  assert.notEqual(random.stream("network").uint32(), before);
  const drawn = new SimulatedRandom(42);
  assert.deepEqual([drawn.uint32(), drawn.uint32(), drawn.uint32()], GOLDEN);
});

/** The expected output for seed 42. If these values change, every seed produces a different run. */
const GOLDEN = [660444221, 3652823732, 77678286];
