import { deepEqual, equal, rejects } from "node:assert/strict";
import { test } from "node:test";
import { SentinelError } from "../../../src/base/errors.ts";
import { ReconnectingTransport } from "../../../src/client/native/reconnecting_transport.ts";
import type { Transport } from "../../../src/client/native/transport.ts";
import { MESSAGE_TYPES } from "../../../src/protocols/native/wire/message_types.ts";
import { ManualClock } from "../../manual_clock.ts";

const turn = () => new Promise((resolve) => setTimeout(resolve, 0));

test("a request that a quota refuses is sent again when the broker said, unless its caller must decide", async () => {
  const clock = new ManualClock();
  const asked: number[] = [];
  const answer = new Uint8Array(1);
  let refusals = 2;
  const pipe: Transport = {
    isConnected: true,
    request: (type) => {
      asked.push(type);
      const refusal = new SentinelError("overloaded", "a quota", { facts: { retryAfterMs: 5_000 } });
      return refusals-- > 0 ? Promise.reject(refusal) : Promise.resolve(answer);
    },
    close: () => {},
  };
  const opened = { transport: pipe, clusterId: "a" };
  const lasting = new ReconnectingTransport(opened, () => Promise.resolve(opened), clock, {});
  const { fetch, produce } = MESSAGE_TYPES;
  await rejects(lasting.request(produce, answer, 1_000), { code: "overloaded" });
  const fetched = lasting.request(fetch, answer, 1_000);
  await turn();
  clock.advance(4_999);
  await turn();
  deepEqual(asked, [produce, fetch]);
  clock.advance(1);
  equal(await fetched, answer);
  deepEqual(asked, [produce, fetch, fetch]);
});
