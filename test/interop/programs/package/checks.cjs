/** The checks that each test runner runs against the installed package. CommonJS, because Jest requires it. */
const assert = require("node:assert/strict");

const JSON_BODY = { "content-type": "application/json" };

const { createClient } = require("@sentinel-log/broker");
const { mintToken } = require("@sentinel-log/broker/tokens");

/** Checks that records produced with fetch and with the client can be read back. */
exports.roundTrip = async function roundTrip(startBroker) {
  const broker = await startBroker();
  const records = `${broker.http}/v1/topics/orders/records`;
  const body = JSON.stringify({ records: [{ key: "u1", value: "hello" }] });
  const produced = await fetch(records, { method: "POST", headers: JSON_BODY, body });
  assert.equal(produced.status, 200);
  const page = await (await fetch(`${records}?from=earliest`)).json();
  // Not deepEqual: under jest, fetch's objects and the test's have different prototypes.
  assert.equal(JSON.stringify(page.records.map(({ key, value }) => [key, value])), `[["u1","hello"]]`);
  const log = createClient(broker.http);
  await log.produce("orders", { key: "u2", value: { total: 9 } });
  const keys = [];
  for await (const record of log.consume("orders", { follow: false })) keys.push(record.key);
  assert.equal(keys.join(), "u1,u2");
  await assert.rejects(mintToken("not a key", { subject: "u", ttlSeconds: 9, allow: [] }), /allow must have/);
  assert.match(broker.kafka, /^127\.0\.0\.1:\d+$/);
  await broker.stop();
  await assert.rejects(fetch(records));
};

/**
 * Checks that the broker stops with fake timers installed, either before it starts or while it is streaming.
 * `fakeTime` installs fake timers and dates, and `realTime` removes them.
 */
exports.stopsUnderFakedTimers = async function stopsUnderFakedTimers(startBroker, fakeTime, realTime) {
  for (const isFakedFromStart of [false, true]) {
    if (isFakedFromStart) fakeTime();
    const broker = await startBroker();
    const records = `${broker.http}/v1/topics/orders/records`;
    const produced = await fetch(records, {
      method: "POST",
      headers: JSON_BODY,
      body: `{"records":[{"value":"one"}]}`,
    });
    assert.equal(produced.status, 200);
    const stream = await fetch(`${records}?from=earliest`, { headers: { accept: "text/event-stream" } });
    const reader = stream.body.getReader();
    await reader.read();
    if (!isFakedFromStart) fakeTime();
    await broker.stop();
    realTime();
    await reader.cancel().catch(() => {});
  }
};
