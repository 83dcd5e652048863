import { deepEqual, equal } from "node:assert/strict";
import { test } from "node:test";
import { writeSubscription } from "../../../src/coordinator/group/consumer_protocol.ts";
import { TransactionService } from "../../../src/coordinator/transaction/transaction_service.ts";
import { OperatorFixture } from "../../cluster/operator_fixture.ts";

test("commitTransactionalOffsets rejects a member that leaves while its transaction is verified", async (t) => {
  const world = new OperatorFixture();
  const settings = { transactionStateLogNumPartitions: 1, offsetsTopicPartitions: 1, groupInitialRebalanceDelayMs: 0 };
  const { broker, broker: { groups, transactions } } = await world.serve("a", null, undefined, settings);
  await world.done(broker.createTopic("t", { partitions: 1 }));
  await world.done(Promise.all([groups.prepare("g"), transactions.findCoordinator("a")]));
  await world.pass(100);
  const producer = await world.done(transactions.init("a", { timeoutMs: 60_000, producer: null }));
  const { memberId, generation, error } = await world.done(groups.join("g", {
    ...{ memberId: "", instanceId: null, clientId: "c", clientHost: "/127.0.0.1", protocolType: "consumer" },
    ...{ sessionTimeoutMs: 60_000, rebalanceTimeoutMs: 60_000 },
    ...{ requiresKnownMemberId: false, supportsSkippingAssignment: true },
    protocols: [{ name: "range", metadata: writeSubscription(["t"]) }],
  }));
  equal(error, null);
  const member = { memberId, instanceId: null, generation };

  const { verify } = TransactionService.prototype;
  t.after(() => void (TransactionService.prototype.verify = verify));
  TransactionService.prototype.verify = async function (...args) {
    await groups.leave("g", [member]);
    return await verify.apply(this, args);
  };
  const offset = { topic: "t", partition: 0, offset: 1, leaderEpoch: -1, metadata: "" };
  const claim = { ...producer, transactionalId: "a", adds: true };
  const outcomes = await world.done(groups.commitTransactionalOffsets("g", member, [offset], claim));
  deepEqual(outcomes, [{ topic: "t", partition: 0, error: "unknown_member" }]);
});
