/** Test fixture: an in-process broker, and an HTTP client on the real network that tracks its pending timers. */
import assert from "node:assert/strict";
import { cborCodec } from "../../../adapters/web/cbor_codec.ts";
import { webPlatform } from "../../../adapters/web/platform.ts";
import type { ClientOptions } from "../../../src/client/http/client_interface.ts";
import { HttpClient } from "../../../src/client/http/http_client.ts";
import { jsonCodec } from "../../../src/client/http/json_codec.ts";
import type { ClientPlatform } from "../../../src/client/http/transport.ts";
import { startTestBroker } from "../../server/any_node.ts";
import type { TestBroker, TestBrokerOptions } from "../../server/standalone_broker.ts";
import { currentPlatform } from "../../adapters/current.ts";

export const CODECS = { json: jsonCodec, cbor: cborCodec } as const;

export function startBroker(options: TestBrokerOptions = {}): Promise<TestBroker> {
  return startTestBroker(currentPlatform({ memory: true }), options);
}

export interface TestClient {
  readonly log: HttpClient;
  /** `METHOD path` of each request. */
  readonly requests: string[];
  /** Fails if a timer is still pending. */
  assertNoTimers(): void;
}

export function testClient(url: string, options: ClientOptions = {}, codec = jsonCodec): TestClient {
  let timers = 0;
  const requests: string[] = [];
  const platform: ClientPlatform = {
    ...webPlatform,
    fetch(target, init) {
      requests.push(`${init.method} ${new URL(target).pathname}`);
      return webPlatform.fetch(target, init);
    },
    clock: {
      ...webPlatform.clock,
      after(delayMs, run) {
        let isPending = true;
        const end = (): void => {
          if (isPending) timers -= 1;
          isPending = false;
        };
        timers += 1;
        const cancel = webPlatform.clock.after(delayMs, () => {
          end();
          run();
        });
        return () => {
          end();
          cancel();
        };
      },
    },
  };
  return {
    log: new HttpClient(url, options, codec, platform),
    requests,
    assertNoTimers: () => assert.equal(timers, 0, `${timers} timers are still pending`),
  };
}

export async function collect<Item>(items: AsyncIterable<Item>, count = Infinity): Promise<Item[]> {
  const found: Item[] = [];
  for await (const item of items) {
    found.push(item);
    if (found.length === count) break;
  }
  return found;
}
