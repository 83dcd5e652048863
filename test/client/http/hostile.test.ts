/** Verifies the HTTP client against lost requests, lost responses and broker restarts. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ClientError } from "../../../src/client/http/client_error.ts";
import { IS_CLUSTER, startTestBroker } from "../../server/any_node.ts";
import { currentPlatform } from "../../adapters/current.ts";
import { CODECS, collect, startBroker, testClient } from "./client_fixture.ts";
import { type Fault, startHostileProxy } from "./hostile_proxy.ts";
import { deepTest } from "../../test_size.ts";

const numbers = (count: number): number[] => Array.from({ length: count }, (_, at) => at);

deepTest("produce stores a record exactly once despite lost requests and responses", async () => {
  await using broker = await startBroker();
  await using proxy = await startHostileProxy(broker.http);
  const retriedCodes: string[] = [];
  const { log, assertNoTimers } = testClient(proxy.url, {
    onRetry: (error) => retriedCodes.push(error.code),
  });
  const faults: Fault[] = [
    "refused",
    "response lost",
    "response truncated",
    "response ends early",
    { status: 502, body: "<html>Bad gateway</html>" },
  ];
  for (const [at, fault] of faults.entries()) {
    proxy.faults.push(fault);
    assert.deepEqual(await log.produce("orders", { value: at }), { partition: 0, offset: at });
  }
  // Three consecutive faults for a single request.
  proxy.faults.push("response lost", "refused", "response lost");
  const producer = log.producer("orders");
  assert.deepEqual(await Promise.all([5, 6].map((value) => producer.send({ value }))), [
    { partition: 0, offset: 5 },
    { partition: 0, offset: 6 },
  ]);
  await producer.close();
  const direct = testClient(broker.http).log;
  const records = await collect(direct.consume("orders", { follow: false }));
  assert.deepEqual(records.map((record) => record.json()), numbers(7));
  assert.equal(retriedCodes.length, 8);
  assert.ok(
    retriedCodes.every((code) => code === "unreachable" || code === "unexpected_response"),
    retriedCodes.join(),
  );
  assertNoTimers();
});

for (const [name, codec] of Object.entries(CODECS)) {
  test(`${name}: consume yields each record once and in order despite repeated disconnects`, async () => {
    await using broker = await startBroker();
    await using proxy = await startHostileProxy(broker.http);
    await testClient(broker.http).log.produce("orders", numbers(300).map((value) => ({ value, key: "k".repeat(50) })));
    for (const stream of [false, true]) {
      const { log, assertNoTimers } = testClient(proxy.url, {}, codec);
      proxy.faults.length = 0;
      proxy.faults.push(
        ...(stream
          ? [{ bytes: 10 }, { bytes: 3_000 }, "refused" as const, { bytes: 0 }]
          : ["refused", "response truncated"] as const),
      );
      const records = await collect(log.consume("orders", { stream, limit: 70 }), 300);
      assert.deepEqual(records.map((record) => record.json()), numbers(300));
      assert.equal(proxy.faults.length, 0);
      assertNoTimers();
    }
  });
}

test("produce and consume resume after a broker restart", async () => {
  const platform = currentPlatform({ memory: true });
  const first = await startTestBroker(platform);
  await using proxy = await startHostileProxy(first.http);
  const { log } = testClient(proxy.url);
  await log.topics.create("orders");
  const reading = collect(log.consume("orders"), 4);
  await log.produce("orders", [{ value: 0 }, { value: 1 }]);
  await first.stop();
  const producing = log.produce("orders", [{ value: 2 }, { value: 3 }]);
  await using second = await startTestBroker(platform);
  proxy.target = second.http;
  // In a cluster, each new leader uses one offset for its control batch.
  const offset = IS_CLUSTER ? (await reading)[2]!.offset : 2;
  assert.deepEqual(await producing, [{ partition: 0, offset }, { partition: 0, offset: offset + 1 }]);
  assert.deepEqual((await reading).map((record) => record.json()), numbers(4));
});

test("HttpClient reports the first failure if retries are disabled", async () => {
  await using proxy = await startHostileProxy("http://127.0.0.1:1");
  const { log } = testClient(proxy.url, { retryForMs: 0 });
  const cases: [Fault, string, number, boolean][] = [
    ["refused", "unreachable", 0, true],
    [{ status: 503, body: "busy" }, "unexpected_response", 503, true],
    [{ status: 200, body: "<html>Welcome</html>" }, "unexpected_response", 0, true],
    [{ status: 404, body: "<html>Not found</html>" }, "invalid_request", 404, false],
    [{ status: 200, body: "{}" }, "unexpected_response", 0, true],
  ];
  for (const [fault, code, status, retryable] of cases) {
    for (const call of [() => log.produce("orders", { value: 1 }), () => log.read("orders")]) {
      proxy.faults.push(fault);
      const error = await call().then(() => null, (thrown) => thrown);
      assert.ok(error instanceof ClientError, String(error));
      assert.deepEqual([error.code, error.status, error.retryable], [code, status, retryable]);
    }
  }
});
