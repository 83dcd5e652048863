import { deepEqual, equal, rejects } from "node:assert/strict";
import { test } from "node:test";
import { SentinelError } from "../../../src/base/errors.ts";
import { ReconnectingTransport } from "../../../src/client/native/reconnecting_transport.ts";
import type { Transport } from "../../../src/client/native/transport.ts";
import { MESSAGE_TYPES } from "../../../src/protocols/native/wire/message_types.ts";
import { ManualClock } from "../../manual_clock.ts";

const tick = () => new Promise((resolve) => setTimeout(resolve, 0));

test("ReconnectingTransport retries a throttled fetch after retryAfterMs, but not a throttled produce", async () => {
  const clock = new ManualClock();
  const requestTypes: number[] = [];
  const payload = new Uint8Array(1);
  let rejections = 2;
  const inner: Transport = {
    isConnected: true,
    request: (type) => {
      requestTypes.push(type);
      const rejection = new SentinelError("overloaded", "quota exceeded", { details: { retryAfterMs: 5_000 } });
      return rejections-- > 0 ? Promise.reject(rejection) : Promise.resolve(payload);
    },
    close: () => {},
  };
  const opened = { transport: inner, clusterId: "a" };
  const reconnecting = new ReconnectingTransport(opened, () => Promise.resolve(opened), clock, {});
  const { fetch, produce } = MESSAGE_TYPES;
  await rejects(reconnecting.request(produce, payload, 1_000), { code: "overloaded" });
  const fetched = reconnecting.request(fetch, payload, 1_000);
  await tick();
  clock.advance(4_999);
  await tick();
  deepEqual(requestTypes, [produce, fetch]);
  clock.advance(1);
  equal(await fetched, payload);
  deepEqual(requestTypes, [produce, fetch, fetch]);
});
