/** Runs one-shot transactions on whole brokers, in virtual time. */
import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { test } from "node:test";
import { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import { LIMITS } from "../../../src/base/limits.ts";
import { TRANSACTION_LIMITS } from "../../../src/base/transaction_limits.ts";
import type { BrokerApi } from "../../../src/broker/broker_api.ts";
import { decodeUtf8, encodeUtf8 } from "../../../src/bytes/utf8.ts";
import { parseLeaseToken } from "../../../src/coordinator/group/lease/types.ts";
import type { OneShotRequest } from "../../../src/coordinator/transaction/one_shot.ts";
import { buildRecordBatch } from "../../../src/records/build_batch.ts";
import { OperatorFixture } from "../../cluster/operator_fixture.ts";
import { bySize, deepTest } from "../../test_size.ts";
import { withLimits } from "./limits_fixture.ts";

const LIST = "a:9092,b:9092,c:9092";
const SETTINGS = { transactionStateLogNumPartitions: 2 };
const OUTPUTS = ["left", "right"];

const recordOf = (value: string) => ({ record: { key: null, value: encodeUtf8(value), headers: [] } });

function requestOf(value: string, more: Partial<OneShotRequest> = {}): OneShotRequest {
  const writes = OUTPUTS.map((topic) => ({ topic, records: [recordOf(value)] }));
  return { writes, groupId: null, acks: [], key: null, ...more };
}

test("executeTransaction reuses one producer id, and remembers a retry key across a restart until its window ends", async () => {
  const world = new OperatorFixture();
  let node = await world.serve("a", null, undefined, SETTINGS);
  const execute = (request: OneShotRequest) => world.done(node.broker.executeTransaction(request));
  const keyed = requestOf("keyed", { key: { key: "k", isRetryKey: true, fingerprint: "1" } });
  for (const value of ["a", "b"]) await execute(requestOf(value));
  const { ranges } = await execute(keyed);
  equal((await node.broker.describeProducers("left", 0)).length, 1);
  deepEqual(await node.broker.transactions.list({}), []);

  node = await world.serve("a", null, world.crash(node), SETTINGS);
  for (let minute = 1; minute < LIMITS.dedupRetryWindowMs / 60_000; minute++) await world.pass(60_000);
  deepEqual(await execute(keyed), { isReplay: true, ranges });
  await world.pass(60_000);
  await world.pass(TRANSACTION_LIMITS.oneShotKeyCheckMs);
  equal((await execute(keyed)).isReplay, false);
  deepEqual(await world.read(node, "right"), ["a", "b", "keyed", "keyed"]);
});

test("executeTransaction's producer id cannot be used by a writer of the topic to suppress the next transaction", async () => {
  const world = new OperatorFixture();
  const node = await world.serve("a", null, undefined, SETTINGS);
  await world.done(node.broker.executeTransaction(requestOf("a")));
  const { producerId } = (await node.broker.describeProducers("left", 0))[0]!;
  const batch = buildRecordBatch([recordOf("forged").record], {
    nowMs: 0,
    producerId,
    producerEpoch: 1,
    baseSequence: 0,
  });
  await rejects(world.done(node.broker.produceBatch("left", 0, batch, { acks: "all" })), { code: "invalid_txn_state" });
  await world.done(node.broker.executeTransaction(requestOf("b")));
  deepEqual(await world.read(node, "left"), ["a", "b"]);
});

test("executeTransaction limits the idempotency keys that it remembers, but not the transactions without one", async (t) => {
  withLimits(t, { oneShotKeysMax: 1 });
  const world = new OperatorFixture();
  const { broker } = await world.serve("a", null, undefined, { transactionStateLogNumPartitions: 1 });
  const execute = (key: string | null) =>
    world.done(
      broker.executeTransaction(
        requestOf("a", { key: key === null ? null : { key, isRetryKey: false, fingerprint: "" } }),
      ),
    );
  await execute("first");
  await rejects(execute("second"), { code: "overloaded" });
  deepEqual([(await execute("first")).isReplay, (await execute(null)).isReplay], [true, false]);
});

test("executeTransaction lets one principal occupy only half of the transactional ids", async (t) => {
  withLimits(t, { oneShotIdsMax: 4 });
  const world = new OperatorFixture();
  const { broker } = await world.serve("a", null, undefined, SETTINGS);
  const burst = Array.from({ length: 16 }, () => broker.executeTransaction(requestOf("b", { owner: "mallory" })));
  const results = (await world.done(Promise.allSettled(burst))).map((each) =>
    "reason" in each ? each.reason.code : "ok"
  );
  deepEqual([new Set(results), broker.transactions.stats.ids], [new Set(["ok", "overloaded"]), 2]);
});

deepTest("executeTransaction does not wait for the markers of a transaction whose id it drew", async (t) => {
  withLimits(t, { oneShotIdsMax: 1 });
  const world = new OperatorFixture();
  const nodes = Object.values(await world.bootstrap(LIST, SETTINGS)).slice(1);
  const api = nodes[0]!.broker.routed;
  await world.done(api.createTopic("right", { assignment: [[3]] }));
  await world.done(api.executeTransaction(requestOf("a")));
  world.crash(nodes[2]!);
  await world.pass(5_000);
  await rejects(world.done(api.executeTransaction(requestOf("b"))), /was aborted/);
  let code = "pending";
  api.executeTransaction(requestOf("c")).catch((error) => code = error.code);
  await world.pass(1_000);
  equal(code, "overloaded");
});

deepTest("executeTransaction aborts if one partition is unavailable, and hides the records of the others", async () => {
  const world = new OperatorFixture();
  const nodes = Object.values(await world.bootstrap(LIST, SETTINGS)).slice(1);
  const api = nodes[0]!.broker.routed;
  await world.done(api.createTopic("right", { assignment: [[3]] }));
  await world.done(api.executeTransaction(requestOf("a")));
  const disk = world.crash(nodes[2]!);
  await world.pass(5_000);
  await rejects(world.done(api.executeTransaction(requestOf("b"))), /was aborted and had no effect/);
  await world.serve("c", LIST, disk, SETTINGS);
  await world.done(api.executeTransaction(requestOf("c")));
  await world.pass(5_000);
  for (const topic of OUTPUTS) deepEqual(await world.read(nodes[0]!, topic), ["a", "c"]);
});

/** Workers copy each job to two topics while nodes crash. Some outlive their lease, and every attempt is sent twice. */
async function copyThroughCrashes(seed: number): Promise<void> {
  const world = new OperatorFixture(seed);
  const random = new SimulatedRandom(seed).stream("workers");
  const nodes = Object.values(await world.bootstrap(LIST, SETTINGS)).slice(1);
  const api = (): BrokerApi => nodes[random.below(nodes.length)]!.broker.routed;
  for (const topic of ["jobs", ...OUTPUTS]) await world.done(api().createTopic(topic, { partitions: 1 }));
  const sleep = (ms: number) =>
    new Promise<void>((resolve) => void world.scheduler.after(ms * 1_000, "worker", resolve));
  const jobs: string[] = [];
  const committed = new Set<string>();
  const violations: string[] = [];
  let [isRunning, end] = [true, 0];

  async function step(): Promise<void> {
    const terms = { leaseMs: 1_000, attemptsMax: null, recordsMax: 2, bytesMax: 1_000, waitMs: 500 };
    for (const { token, records } of await api().groups.leases.acquire("g", { topics: ["jobs"], ...terms }).result) {
      if (random.chance(1, 8)) await sleep(1_500);
      await Promise.allSettled([...records, ...records].map(async ({ offset, value }) => {
        const job = decodeUtf8(value!)!;
        const acks = [{ kind: "ack" as const, claim: parseLeaseToken(token), offsets: [offset] }];
        await api().executeTransaction(requestOf(job, { groupId: "g", acks }));
        if (committed.has(job)) violations.push(`${job} committed twice`);
        committed.add(job);
      }));
    }
  }
  // A call to a node that crashes never returns.
  const work = async (): Promise<void> => {
    while (isRunning) await Promise.race([step().catch(() => sleep(200)), sleep(5_000)]);
  };
  const workers = [work(), work(), work()];
  for (let round = 0; round < 3; round++) {
    const values = [0, 1, 2, 3, 4, 5].map((at) => `${round}.${at}`);
    jobs.push(...values);
    const [outcome] = await world.done(api().produceRecords("jobs", values.map(recordOf), { acks: "all" }));
    ok(outcome?.ok);
    end = outcome.ack.first + values.length;
    const open = () => nodes.reduce((sum, { broker }) => sum + broker.transactions.stats.open, 0);
    await world.until(() => open() > 0, "an open transaction");
    await world.pass(random.below(60));
    const at = random.below(nodes.length);
    const disk = world.crash(nodes[at]!, "lost");
    await world.pass(random.below(2_000));
    nodes[at] = await world.serve(nodes[at]!.name, LIST, disk, SETTINGS);
  }
  const finished = async () =>
    (await world.done(api().groups.fetchOffsets("g", null))).offsets[0]?.committed?.offset ?? 0;
  for (let waits = 0; await finished() < end; waits++) {
    ok(waits < 60, `seed ${seed}: the jobs were not finished`);
    await world.pass(1_000);
  }
  isRunning = false;
  await world.done(Promise.all(workers));
  await world.until(() => nodes.every(({ broker }) => broker.transactions.stats.open === 0), "the last markers");
  deepEqual(violations, [], `seed ${seed}`);
  for (const topic of OUTPUTS) deepEqual((await world.read(nodes[0]!, topic)).sort(), jobs, `seed ${seed}`);
}

deepTest("executeTransaction writes each job's output exactly once while nodes lose power", async () => {
  for (let seed = 1; seed <= bySize(1, 3, 200); seed++) await copyThroughCrashes(seed);
});
