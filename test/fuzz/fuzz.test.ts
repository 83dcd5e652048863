/**
 * Runs a short version of `npm run fuzz`, replays the regression corpus, and verifies that the harness detects
 * failures.
 */
import assert from "node:assert/strict";
import process from "node:process";
import { test } from "node:test";
import { readCorpus } from "./corpus.ts";
import { addCoverage, countIn, type Coverage, formatCoverage } from "./coverage.ts";
import { bySize, deepTest } from "../test_size.ts";
import type { FuzzSubject, FuzzTarget } from "./fuzz_target.ts";
import { randomOf, runTarget } from "./run_target.ts";
import { shareOf, TARGETS } from "./targets.ts";
import { kafkaDecoding } from "./targets/kafka_decoding.ts";
import { SUPPORTED_VERSIONS } from "./targets/kafka_inputs.ts";

const INPUTS = bySize(2_500, 100_000, 5_000_000);
const SEED = 20;
const RSS_ADDED_BYTES_MAX = 512 * 1024 * 1024;

for (const target of TARGETS) {
  test(`${target.name}: no input causes a crash, a hang, an internal error or a memory leak`, async () => {
    // Other tests share this process, so limit only the memory that these inputs add.
    const rssBytesMax = process.memoryUsage().rss + RSS_ADDED_BYTES_MAX;
    const { failure } = await runTarget(target, { seed: SEED, count: shareOf(target, INPUTS, TARGETS), rssBytesMax });
    if (failure !== null) assert.fail(`input ${failure.index} of seed ${failure.seed}: ${failure.reason}`);
  });
}

test("fuzz corpus: all inputs that once failed now pass", async () => {
  const inputs = await readCorpus();
  assert.ok(inputs.length > 0, "The corpus is empty");
  for (const { target: name, name: fileName, bytes } of inputs) {
    const target = TARGETS.find((candidate) => candidate.name === name);
    assert.ok(target !== undefined, `The corpus directory ${name} matches no target`);
    const subject = await target.open();
    try {
      await subject.check(bytes);
    } catch (thrown) {
      assert.fail(`${name}/${fileName}: ${thrown instanceof Error ? thrown.stack : String(thrown)}`);
    }
    await subject.close?.();
  }
});

deepTest("kafka_decoding: some inputs decode successfully for every API and version", async () => {
  const { coverage } = await runTarget(kafkaDecoding, {
    seed: SEED,
    count: SUPPORTED_VERSIONS.length * 60,
    rssBytesMax: Infinity,
  });
  const never = SUPPORTED_VERSIONS.map(({ handler, version }) => `${handler.api.name} v${version}`)
    .filter((row) => !coverage.get(row)?.has("decoded"));
  assert.deepEqual(never, []);
});

test("formatCoverage() sums the counts of several runs", () => {
  const coverage: Coverage = new Map();
  countIn(coverage, "Fetch v10", "inputs");
  const more: Coverage = new Map();
  countIn(more, "Fetch v9", "inputs");
  countIn(more, "Fetch v9", "closed");
  countIn(more, "Fetch v10", "inputs");
  addCoverage(coverage, more);
  const lines = formatCoverage(coverage).map((line) => line.replace(/ +/g, " "));
  assert.deepEqual(lines, [
    "Fetch v9 inputs 1 closed 1",
    "Fetch v10 inputs 2 closed 0",
    "all inputs 3 closed 1",
  ]);
});

/** Creates a target with one-byte inputs and the given check. */
function stubTarget(check: FuzzSubject["check"], inputsPerSubject = 10): FuzzTarget {
  const subject: FuzzSubject = { generate: (random) => Uint8Array.of(random.below(256)), check };
  return { name: "injected", weight: 1, inputsPerSubject, open: async () => subject };
}

test("runTarget() reports the first input that throws, rejects, or exceeds the time or memory limit", async () => {
  // Disable the memory limit, because other tests share this process.
  const options = { seed: 1, count: 1_000, rssBytesMax: Infinity };
  const isBad = (input: Uint8Array): boolean => input[0] === 77;
  const failIfBad = (input: Uint8Array): void => assert.ok(!isBad(input), "injected");
  const thrown = await runTarget(stubTarget(failIfBad), options);
  assert.match(thrown.failure!.reason, /injected/);
  assert.deepEqual(thrown.failure!.input, Uint8Array.of(77));
  assert.equal(thrown.inputs, thrown.failure!.index + 1);
  const rejected = await runTarget(stubTarget(async (input) => failIfBad(input)), options);
  assert.equal(rejected.failure!.index, thrown.failure!.index);
  // Every input exceeds a negative time limit.
  const slow = await runTarget(stubTarget(() => {}), { ...options, inputMsMax: -1 });
  assert.match(slow.failure!.reason, /ms, the limit is -1 ms/);
  // Waiting without using CPU time, as on a busy machine, is not a failure.
  const waits = stubTarget(() => new Promise<void>((resolve) => setTimeout(resolve, 60)));
  assert.equal((await runTarget(waits, { ...options, count: 1, inputMsMax: 50, cpuTimeMs: () => 0 })).failure, null);
  const large = await runTarget(stubTarget(() => {}), { ...options, rssBytesMax: 1 });
  assert.match(large.failure!.reason, /Resident memory is \d+ bytes/);
});

test("runTarget() reproduces an input from its index, with the same subject state", async () => {
  let checked = 0;
  const target: FuzzTarget = {
    ...stubTarget(() => {}),
    open: async () => {
      let sinceOpened = 0;
      return {
        generate: (random) => Uint8Array.of(random.below(256), sinceOpened),
        check: (input) => {
          checked += 1;
          sinceOpened += 1;
          assert.ok(!(input[0] === 77 && sinceOpened > 1), "injected");
        },
      };
    },
  };
  const first = (await runTarget(target, { seed: 1, count: 10_000, rssBytesMax: Infinity })).failure!;
  checked = 0;
  const replayed = (await runTarget(target, { seed: 1, count: 1, from: first.index, rssBytesMax: Infinity })).failure!;
  assert.deepEqual([replayed.index, replayed.input], [first.index, first.input]);
  assert.ok(checked <= 10);
});

test("randomOf() is deterministic, and differs by target, seed and index", () => {
  const first = (target: string, seed: number, index: number): number => randomOf(target, seed, index).uint32();
  assert.equal(first("cbor", 1, 5), first("cbor", 1, 5));
  const others = [first("cbor", 1, 6), first("cbor", 2, 5), first("frames", 1, 5)];
  assert.ok(!others.includes(first("cbor", 1, 5)));
});

test("shareOf() gives every target at least one input, and the shares add up to the total", () => {
  assert.ok(TARGETS.every((target) => shareOf(target, 1, TARGETS) === 1));
  const sum = TARGETS.reduce((total, target) => total + shareOf(target, 1_000_000, TARGETS), 0);
  assert.ok(Math.abs(sum - 1_000_000) <= TARGETS.length, `${sum}`);
});
