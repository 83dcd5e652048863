import { deepEqual, equal, notEqual, rejects } from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers";
import type { TxnOutcome, TxnProducer } from "../../../src/base/transaction.ts";
import { TRANSACTION_LIMITS } from "../../../src/base/transaction_limits.ts";
import type { Broker } from "../../../src/broker/broker.ts";
import {
  ended,
  EPOCH_MAX,
  initialized,
  withParticipants,
} from "../../../src/coordinator/transaction/transaction_state.ts";
import { buildRecordBatch } from "../../../src/records/build_batch.ts";
import { markerOutcome } from "../../../src/records/transaction_marker.ts";
import { allowAll } from "../../../src/security/authorizer.ts";
import { openBroker, values } from "../../broker/broker_fixture.ts";
import { ManualClock } from "../../manual_clock.ts";
import { FaultyDisk } from "../../storage/faulty_disk.ts";
import { appendToReplica, OrdersHook } from "../../storage/transaction_fixture.ts";
import { withLimits } from "./limits_fixture.ts";

const TIMEOUT_MS = 60_000;

async function open(disk = new FaultyDisk(), clock = new ManualClock()) {
  const opened = await openBroker(
    { transactionStateLogNumPartitions: 1, transactionalIdExpirationMs: 600_000 },
    disk,
    clock,
  );
  if (opened.broker.describeTopic("t") === null) await opened.broker.createTopic("t", { partitions: 2 });
  await until(() => opened.broker.transactions.list({}).then(() => true, () => false));
  return opened;
}

async function until(condition: () => Promise<boolean>): Promise<void> {
  while (!await condition()) await new Promise((resolve) => void setImmediate(resolve));
}

const init = (broker: Broker, producer: TxnProducer | null = null) =>
  broker.transactions.init("a", { timeoutMs: TIMEOUT_MS, producer });
const end = (broker: Broker, producer: TxnProducer, outcome: TxnOutcome, bumpsEpoch = true) =>
  broker.transactions.end("a", { ...producer, outcome, bumpsEpoch });
const whenIn = (broker: Broker, status: string) =>
  until(async () => (await broker.transactions.describe("a")).status === status);

function send(broker: Broker, { producerId, epoch }: TxnProducer, baseSequence = 0, adds = true, partition = 0) {
  const header = { nowMs: 0, producerId, producerEpoch: epoch, baseSequence, isTransactional: true };
  const batch = buildRecordBatch([{ key: null, value: null, headers: [] }], header);
  return broker.produceBatch("t", partition, batch, { acks: "all", transaction: { transactionalId: "a", adds } });
}

async function openOffsets(broker: Broker): Promise<number[]> {
  return (await broker.describeProducers("t", 0)).flatMap(({ transactionStart }) => transactionStart ?? []);
}

test("a version 2 commit bumps the epoch, can be repeated, and fences a late batch", async () => {
  await using opened = await open();
  const { broker } = opened;
  const first = await init(broker);
  equal(first.epoch, 0);
  await Promise.all([send(broker, first), send(broker, first, 1), send(broker, first, 0, true, 1)]);
  deepEqual(await openOffsets(broker), [0]);
  equal((await broker.transactions.describe("a")).partitions.length, 2);
  const second = await end(broker, first, "commit");
  deepEqual(second, { ...first, epoch: 1 });
  deepEqual(await end(broker, first, "commit"), second);
  await end(broker, first, "commit", false);
  await rejects(end(broker, first, "abort"), { code: "invalid_txn_state" });
  await whenIn(broker, "CompleteCommit");
  await rejects(send(broker, first, 2), { code: "invalid_producer_epoch" });
  equal((await send(broker, first, 1)).first, 1);
  deepEqual(await openOffsets(broker), []);
});

test("describe() keeps the start time of a completed transaction until the next producer", async () => {
  await using opened = await open();
  const { broker } = opened;
  const producer = await init(broker);
  await send(broker, producer);
  const { startMs } = await broker.transactions.describe("a");
  await end(broker, producer, "commit");
  await whenIn(broker, "CompleteCommit");
  const completed = await broker.transactions.describe("a");
  deepEqual([completed.startMs, completed.lastStartMs], [null, startMs]);
  await init(broker);
  equal((await broker.transactions.describe("a")).lastStartMs, -1);
});

test("a version 1 batch is accepted only while its partition is in the transaction", async () => {
  await using opened = await open();
  const { broker } = opened;
  const producer = await init(broker);
  const add = (topic: string) =>
    broker.transactions.addPartitions("a", { ...producer, verifyOnly: false, partitions: [{ topic, partition: 0 }] });
  await rejects(send(broker, producer, 0, false), { code: "transaction_abortable" });
  deepEqual([await add("missing"), await add("t")], [["unknown_partition"], [null]]);
  await send(broker, producer, 0, false);
  await end(broker, producer, "abort", false);
  await whenIn(broker, "CompleteAbort");
  await rejects(send(broker, producer, 1, false), { code: "transaction_abortable" });
  await rejects(end(broker, producer, "commit", false), { code: "invalid_txn_state" });
});

test("InitProducerId aborts the ongoing transaction and fences its producer", async () => {
  await using opened = await open();
  const { broker } = opened;
  const zombie = await init(broker);
  await send(broker, zombie);
  await init(broker);
  deepEqual(await openOffsets(broker), []);
  await rejects(end(broker, zombie, "commit"), { code: "producer_fenced" });
  await rejects(init(broker, zombie), { code: "producer_fenced" });
  await rejects(broker.transactions.init("a", { timeoutMs: 900_001, producer: null }), {
    code: "invalid_transaction_timeout",
  });
});

test("a timeout aborts the transaction, its producer can recover, and an idle id expires", async () => {
  await using opened = await open();
  const { broker, clock } = opened;
  const producer = await init(broker);
  await send(broker, producer);
  clock.advance(TIMEOUT_MS);
  await whenIn(broker, "CompleteAbort");
  deepEqual([await openOffsets(broker), broker.transactions.stats.timedOut], [[], 1]);
  await rejects(end(broker, producer, "commit"), { code: "invalid_txn_state" });
  await rejects(end(broker, producer, "abort", false), { code: "producer_fenced" });
  equal((await end(broker, producer, "abort")).epoch, 1);
  equal((await init(broker, producer)).epoch, 1);
  clock.advance(1_200_000);
  await rejects(broker.transactions.describe("a"), { code: "unknown_transactional_id" });
});

test("a transaction survives a restart and is committed without InitProducerId, as Flink does", async () => {
  const before = await open();
  const producer = await init(before.broker);
  await send(before.broker, producer);
  await before.broker.close();
  await using opened = await open(before.disk);
  const { broker } = opened;
  await end(broker, producer, "commit", false);
  await whenIn(broker, "CompleteCommit");
  const partitions = [{ topic: "t", partition: 0, offset: 1, maxBytes: 1_000 }];
  const [fetched] = await broker.fetch({ partitions, minBytes: 0, waitMs: 0, maxBytes: 1_000 }).result;
  equal(markerOutcome(fetched!.batches.at(-1)!), "commit");
});

test("a transaction completes although its topic was deleted", async () => {
  await using opened = await open();
  const { broker } = opened;
  const producer = await init(broker);
  await send(broker, producer);
  await broker.deleteTopic("t");
  await end(broker, producer, "commit");
  await whenIn(broker, "CompleteCommit");
});

test("aborting in one partition aborts the whole transaction at its coordinator", async () => {
  await using opened = await open();
  const { broker } = opened;
  const producer = await init(broker);
  await Promise.all([send(broker, producer), send(broker, producer, 0, true, 1)]);
  await broker.transactions.abortInPartition("t", 1, producer);
  deepEqual(await openOffsets(broker), []);
  await rejects(end(broker, producer, "commit"), { code: "producer_fenced" });
});

test("the producer id is rotated at the last epoch, and a retry learns the new one", () => {
  const context = { transactionalId: "a", nowMs: 0, newProducerId: () => 9n };
  const producer = { producerId: 1n, epoch: EPOCH_MAX };
  const empty = { ...initialized(null, { timeoutMs: 1, producer: null }, context), producer };
  const commit = { ...producer, outcome: "commit", bumpsEpoch: true } as const;
  const state = ended(withParticipants(empty, producer, [{ groupId: "g" }], context), commit, context);
  deepEqual([state.producer, state.txn.producerId], [{ producerId: 9n, epoch: 0 }, 1n]);
  equal(ended(state, commit, context), state);
  notEqual(initialized(empty, { timeoutMs: 1, producer }, context).producer.producerId, 1n);
});

test("TxnOffsetCommit cannot use the transactional id of a one-shot transaction", async (t) => {
  withLimits(t, { oneShotIdsMax: 1 });
  await using opened = await open();
  const broker = opened.broker.forCaller(allowAll({ kind: "anonymous" }));
  const writes = [{ topic: "t", records: [{ record: { key: null, value: null, headers: [] }, partition: 0 }] }];
  await broker.executeTransaction({ writes, groupId: null, acks: [], key: null });
  const { producerId, epoch } = (await broker.describeProducers("t", 0))[0]!;
  const [outcome] = await broker.groups.commitTransactionalOffsets(
    "g",
    { memberId: "", instanceId: null, generation: -1 },
    [{ topic: "t", partition: 0, offset: 1, leaderEpoch: -1, metadata: "" }],
    { transactionalId: "\0one-shot-0", producerId, epoch, adds: true },
  );
  deepEqual([outcome!.error, await broker.transactions.list({})], ["invalid_request", []]);
});

test("at the limit, a new id evicts only an id of its owner that has been idle for an hour", async (t) => {
  withLimits(t, { idsMax: 5 });
  await using opened = await openBroker({ transactionStateLogNumPartitions: 1 });
  const { broker: { transactions }, clock } = opened;
  const create = (id: string) => transactions.init(id, { timeoutMs: TIMEOUT_MS, producer: null, owner: id[0]! });
  await transactions.findCoordinator("a1");
  await until(() => transactions.list({}).then(() => true, () => false));
  await create("b1");
  const [busy] = [await create("a1"), await create("a2")];
  await rejects(create("a3"), { code: "overloaded" });
  clock.advance(TRANSACTION_LIMITS.idIdleMsMin);
  await transactions.addGroup("a1", busy, "g");
  await create("a3");
  deepEqual((await transactions.list({})).map(({ transactionalId }) => transactionalId).sort(), ["a1", "a3", "b1"]);
  await rejects(create("a4"), { code: "overloaded" });
});

test("a transaction that no coordinator knows can be aborted in its partition", async () => {
  const hook = new OrdersHook();
  await using opened = await openBroker({ commitPolicyOf: hook.commitPolicyOf });
  const { broker } = opened;
  await broker.createTopic("orders", { partitions: 1 });
  await appendToReplica(hook.replica, "a 7:x b");
  deepEqual(await values(broker, "orders"), ["a"]);
  const abort = (epoch: number) => broker.transactions.abortInPartition("orders", 0, { producerId: 7n, epoch });
  await rejects(abort(-1), { code: "invalid_producer_epoch" });
  await abort(0);
  deepEqual(await values(broker, "orders"), ["a", "b"]);
});

test("a non-transactional batch cannot take a transactional producer's sequence number or epoch", async () => {
  await using opened = await open();
  const { broker } = opened;
  const forge = (producerId: bigint, producerEpoch: number, baseSequence: number, partition = 0) => {
    const header = { nowMs: 0, producerId, producerEpoch, baseSequence };
    const batch = buildRecordBatch([{ key: null, value: null, headers: [] }], header);
    return rejects(broker.produceBatch("t", partition, batch, { acks: "all" }), { code: "invalid_txn_state" });
  };
  const producer = await init(broker);
  await forge(producer.producerId, EPOCH_MAX, 0, 1);
  await send(broker, producer);
  await forge(producer.producerId, producer.epoch, 1);
  await end(broker, producer, "commit", false);
  await whenIn(broker, "CompleteCommit");
  await forge(producer.producerId, producer.epoch, 1);
  await send(broker, producer, 1);
  await send(broker, producer, 0, true, 1);
  deepEqual(await openOffsets(broker), [2]);
});
