import { deepEqual, equal, rejects } from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers";
import { SentinelError } from "../../../src/base/errors.ts";
import type { TxnOutcome, TxnRef } from "../../../src/base/transaction.ts";
import type { Replica } from "../../../src/cluster/replica.ts";
import { TransactionVerifier } from "../../../src/partitions/produce/transaction_verifier.ts";
import { buildRecordBatch } from "../../../src/records/build_batch.ts";
import type { RecordBatch } from "../../../src/records/record_batch.ts";
import { markerOutcome } from "../../../src/records/transaction_marker.ts";
import { openBroker } from "../../broker/broker_fixture.ts";
import { ManualClock } from "../../manual_clock.ts";
import { appendToReplica, OrdersHook } from "../../storage/transaction_fixture.ts";

const txn = (number: number): TxnRef => ({ transactionalId: "a", producerId: 7n, epoch: 0, number });
const settle = () => new Promise((resolve) => void setImmediate(resolve));

/** A partition leader whose calls to the coordinator wait until the test responds to them. */
function openLeader() {
  const log: string[] = [];
  const replica = {
    ...{ topic: "t", partition: 0, epoch: 1, isLeader: true, failure: null },
    waitForCapacity: () => null,
    producer: () => null,
    openTransaction: () => log.at(-1) === "data" ? { epoch: 0, firstOffset: 0 } : null,
    append([batch]: readonly RecordBatch[]) {
      return { first: log.push(markerOutcome(batch!) ?? "data") - 1, acknowledged: Promise.resolve() };
    },
  };
  const calls: PromiseWithResolvers<unknown>[] = [];
  const call = <Result>() => calls[calls.push(Promise.withResolvers()) - 1]!.promise as Promise<Result>;
  const verifier = new TransactionVerifier({
    clock: new ManualClock(),
    verify: call<TxnRef>,
    isPrepared: call<boolean>,
  });
  const leader = replica as unknown as Replica;
  const header = { nowMs: 0, producerId: 7n, producerEpoch: 0, baseSequence: 0, isTransactional: true };
  const batch = buildRecordBatch([{ key: null, value: null, headers: [] }], header);
  const request = { transactionalId: "a", adds: false, topicId: "id", batch, owner: null };
  const send = () => verifier.append(leader, request, () => replica.append([batch]));
  const mark = (ref: TxnRef, outcome: TxnOutcome) =>
    verifier.writeMarker(leader, { topicId: "id", ref, outcome, markerEpoch: 0, coordinatorEpoch: 0 });
  /** Responds to the oldest call. */
  const respond = async (result: unknown): Promise<void> => {
    await settle();
    const { resolve, reject } = calls.shift()!;
    (result instanceof Error ? reject : resolve)(result);
  };
  return { log, replica, leader, verifier, calls, send, mark, respond };
}

test("TransactionVerifier does not let a repeated marker close the next transaction", async () => {
  const { log, send, mark, respond } = openLeader();
  await Promise.all([send(), send(), respond(txn(1))]);
  await mark(txn(1), "commit");
  await Promise.all([send(), respond(txn(2))]);
  await mark(txn(1), "commit");
  await mark(txn(2), "abort");
  deepEqual(log, ["data", "data", "commit", "data", "abort"]);
});

test("TransactionVerifier discards a verification that its transaction's marker has overtaken", async () => {
  const { log, send, mark, respond } = openLeader();
  const rejected = rejects(send(), { code: "invalid_producer_epoch" });
  await settle();
  await mark(txn(1), "abort");
  await respond(txn(1));
  await respond(new SentinelError("producer_fenced", "The producer is fenced"));
  await rejected;
  deepEqual(log, ["abort"]);
});

test("TransactionVerifier closes an earlier leader's transaction only if the coordinator has it prepared", async () => {
  const { log, replica, send, mark, respond } = openLeader();
  await Promise.all([send(), respond(txn(2))]);
  replica.epoch += 1;
  await Promise.all([mark(txn(1), "commit"), respond(false)]);
  deepEqual(log, ["data"]);
  await Promise.all([mark(txn(2), "abort"), respond(true)]);
  deepEqual(log, ["data", "abort"]);
});

test("TransactionVerifier does not let a repeated marker close a later transaction of a pooled producer id", async () => {
  const { log, replica, calls, send, mark, respond } = openLeader();
  await Promise.all([send(), respond(txn(1))]);
  replica.epoch += 1;
  replica.openTransaction = () => ({ epoch: 1, firstOffset: 0 });
  const marked = mark({ ...txn(1), transactionalId: "earlier" }, "commit");
  await settle();
  // A coordinator that has lost its record of the completion reports the earlier transaction as prepared.
  for (const { resolve } of calls) resolve(true);
  await marked;
  deepEqual(log, ["data"]);
});

test("TransactionVerifier does not carry a verification into the next leader epoch", async () => {
  const { log, replica, calls, send, respond } = openLeader();
  const rejected = rejects(send(), { code: "not_leader" });
  await settle();
  equal(calls.length, 1);
  replica.epoch += 1;
  await respond(txn(1));
  await rejected;
  const unavailable = new SentinelError("not_coordinator", "The coordinator has changed");
  await Promise.all([rejects(send(), { code: "not_enough_replicas" }), respond(unavailable)]);
  deepEqual(log, []);
});

test("TransactionVerifier aborts a hanging transaction only if it begins at the given offset", async () => {
  const { log, leader, verifier, send, respond } = openLeader();
  await Promise.all([send(), respond(txn(1))]);
  await verifier.abortHanging(leader, 7n, 5);
  deepEqual(log, ["data"]);
  await verifier.abortHanging(leader, 7n, 0);
  await Promise.all([send(), respond(txn(2))]);
  deepEqual(log, ["data", "abort", "data"]);
});

test("TransactionVerifier discards the response for a marker that its duplicate has overtaken", async () => {
  const { log, replica, calls, send, mark, respond } = openLeader();
  await Promise.all([send(), respond(txn(1))]);
  replica.epoch += 1;
  const delayed = mark(txn(1), "commit");
  const call = calls.shift()!;
  await Promise.all([mark(txn(1), "commit"), respond(true)]);
  await Promise.all([send(), respond(txn(2))]);
  call.resolve(true);
  await delayed;
  deepEqual(log, ["data", "commit", "data"]);
});

test("TransactionVerifier reports a marker as stale only while it is the leader", async () => {
  const { replica, send, mark, respond } = openLeader();
  await Promise.all([send(), respond(txn(1))]);
  // A newer leader may have completed transaction 1 and accepted the batches of transaction 2.
  Object.assign(replica, { confirmLeadership: () => Promise.reject(new SentinelError("not_leader", "Deposed")) });
  await rejects(mark(txn(2), "commit"), { code: "not_leader" });
});

test("a retried transactional append is rejected if only its first batches were stored", async () => {
  const hook = new OrdersHook();
  await using opened = await openBroker({ commitPolicyOf: hook.commitPolicyOf });
  const { broker } = opened;
  await broker.createTopic("orders", { partitions: 1, config: { "max.message.bytes": "1000" } });
  // An earlier leader replicated the first of two batches, and the transaction has been aborted since.
  await appendToReplica(hook.replica, "7:a 7:abort");
  const record = { key: null, value: new Uint8Array(600), headers: [] };
  const [outcome] = await broker.produceRecords("orders", [{ record }, { record }], {
    acks: "all",
    producer: { producerId: 7n, epoch: 0, sequences: new Map() },
    transaction: { transactionalId: "a", adds: false },
  });
  deepEqual([outcome!.ok, hook.replica.openTransactions().length], [false, 0]);
});
