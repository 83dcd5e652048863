import { deepEqual, equal, match } from "node:assert/strict";
import { test } from "node:test";
import { openBroker as openRealBroker } from "../broker/broker_fixture.ts";
import { FakeBroker } from "../protocols/fake_broker.ts";
import { openBroker } from "./cli_run.ts";

test("transactions lists, describes and aborts a transaction", async () => {
  await using real = await openRealBroker({ transactionStateLogNumPartitions: 1, offsetsTopicPartitions: 1 });
  const { transactions } = real.broker;
  await real.broker.createTopic("t", { partitions: 1 });
  const producer = await transactions.init("a\x1b", { timeoutMs: 1_000, producer: null });
  await transactions.addPartitions("a\x1b", {
    ...producer,
    verifyOnly: false,
    partitions: [{ topic: "t", partition: 0 }],
  });
  const { run, close } = await openBroker(Object.assign(new FakeBroker(), { transactions }));
  try {
    match((await run(["transactions"])).out, /^TRANSACTIONAL ID .*\na\\x1b +Ongoing +\d+ +0 +1000 +2023-.*Z\n$/);
    match((await run(["transactions", "describe", "a\x1b"])).out, /\nPartitions: t-0\n$/);
    equal((await run(["transactions", "abort", "a\x1b"])).out, "✓ Aborted the transaction of a\\x1b\n");
    equal((await run(["transactions", "list"])).out, "No open transactions\n");
    match((await run(["transactions", "list", "--all"])).out, /CompleteAbort +\d+ +1 +1000 +-\n$/);
    const failures = await Promise.all(["a\x1b", "b"].map((id) => run(["transactions", "abort", id])));
    deepEqual(failures.map(({ code }) => code), [1, 1]);
    match(failures[1]!.errors, /unknown_transactional_id/);
  } finally {
    await close();
  }
});
