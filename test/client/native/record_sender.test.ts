import { deepEqual } from "node:assert/strict";
import { test } from "node:test";
import { SentinelError } from "../../../src/base/errors.ts";
import type { NativeClient } from "../../../src/client/native/native_client.ts";
import { RecordSender } from "../../../src/client/native/record_sender.ts";
import { currentPlatform } from "../../adapters/current.ts";

test("RecordSender reports the lowest offset even if responses arrive out of order", async () => {
  const responders: (() => void)[] = [];
  const client: Pick<NativeClient, "describeTopic" | "produceBatch" | "reconnects"> = {
    reconnects: false,
    describeTopic: () => Promise.reject(new SentinelError("unknown_topic", "Topic t does not exist")),
    produceBatch: (_, { recordCount: count }) =>
      new Promise((resolve) => {
        const first = responders.length * 10;
        responders.push(() => resolve({ acks: [{ partition: 0, first, count }] }));
      }),
  };
  const options = { topic: "t", isStream: false };
  const sender = await RecordSender.open(client as NativeClient, currentPlatform().clock, options);
  const record = { key: null, value: new Uint8Array(500_000), headers: [] };
  for (let count = 0; count < 3; count++) sender.add({ record });
  const finished = sender.finish();
  deepEqual(responders.length, 3);
  for (const respond of responders.reverse()) respond();
  await finished;
  deepEqual([sender.acknowledged, sender.lowestOffset], [3, 0]);
});
