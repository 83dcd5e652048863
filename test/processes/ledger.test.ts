/** Verifies that the ledger detects each kind of violation, since other tests depend on it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { currentPlatform } from "../adapters/current.ts";
import { connectNative } from "../../src/client/native/native_client.ts";
import { startTestBroker } from "../server/standalone_broker.ts";
import { addressOf } from "./broker_process.ts";
import { Ledger } from "./ledger.ts";

const STORED = ["a", "b", "c"];

/** A ledger that agrees with what is stored. */
function agreeing(): Ledger {
  const ledger = new Ledger();
  ledger.sending([...STORED, "d"]);
  STORED.forEach((value, offset) => ledger.acknowledged("t", 0, offset, value));
  return ledger;
}

test("Ledger.compare() detects lost, changed, reordered, rejected, phantom and duplicate records", async () => {
  const platform = currentPlatform({ memory: true });
  await using broker = await startTestBroker(platform, { memory: true });
  const client = await connectNative(platform.network, platform.clock, addressOf(broker.kafka));
  const store = (topic: string, values: readonly string[]) =>
    client.produce(
      { topic, partition: 0 },
      values.map((value) => ({ key: null, value: new TextEncoder().encode(value), headers: [] })),
    );
  await store("t", STORED);
  assert.equal(await agreeing().compare(client, "t"), 3);

  const lost = agreeing();
  lost.acknowledged("t", 0, 3, "d");
  await assert.rejects(
    lost.compare(client, "t"),
    /^AssertionError.*: lost: .* offset 3: acknowledged was d .* there is nothing/,
  );
  const rejected = agreeing();
  rejected.rejected(["b"]);
  await assert.rejects(rejected.compare(client, "t"), /rejected: .*a record that was rejected: b/);
  const changed = new Ledger();
  changed.sending([...STORED, "x"]);
  changed.acknowledged("t", 0, 1, "x");
  await assert.rejects(changed.compare(client, "t"), /changed: .* offset 1: acknowledged was x .* there is b/);
  await assert.rejects(new Ledger().compare(client, "t"), /phantom: .*a record that was never sent: a/);
  const moved = new Ledger();
  moved.sending(STORED);
  moved.acknowledged("t", 0, 0, "b");
  await assert.rejects(moved.compare(client, "t"), /reordered: .* offset 0: acknowledged was b .* there is a/);
  // Order within a request must hold even if it was never acknowledged, as after a kill.
  const turned = new Ledger();
  turned.sending(["c", "b", "a"]);
  await assert.rejects(turned.compare(client, "t"), /reordered: t-0 has b .* behind what was sent after it/);
  await store("t", ["a"]);
  await assert.rejects(agreeing().compare(client, "t"), /duplicate: .*has twice: a/);
  assert.throws(() => agreeing().acknowledged("t", 0, 1, "d"), /acknowledged twice/);
  client.close();
});
