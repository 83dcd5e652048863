/** Verifies that a broker accepts any number of requests from clients that exist for one request each. */
import { equal, ok } from "node:assert/strict";
import { createClient } from "../../adapters/web/client.ts";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { startBroker } from "../clients/broker_process.mjs";
import { bySize, deepTest, TEST_SIZE } from "../test_size.ts";

const REQUESTS = bySize(0, 1_000, 1_000_000);
const IN_FLIGHT = 50;
/** For the second half of the requests. By then, the memtables and caches have reached their limits. */
const GROWTH_BYTES_MAX = 48 * 1024 * 1024;

async function metricOf(http: string, name: string): Promise<number> {
  const text = await (await fetch(`${http}/metrics`)).text();
  return Number(new RegExp(`^${name} (.*)$`, "m").exec(text)![1]);
}

/** Sends requests without retries. Returns the broker's lowest resident size among samples of their last quarter. */
async function send(http: string, count: number): Promise<number> {
  let [sent, residentBytes] = [0, Infinity];
  await Promise.all(Array.from({ length: IN_FLIGHT }, async () => {
    while (sent < count) {
      const number = ++sent;
      await createClient(http, { retryForMs: 0 }).produce("clicks", { value: number });
      if (number < 0.75 * count || number % (count / 50) !== 0) continue;
      residentBytes = Math.min(residentBytes, await metricOf(http, "process_resident_memory_bytes"));
    }
  }));
  return residentBytes;
}

deepTest(
  `${REQUESTS} requests from per-request clients are all stored, and the broker's memory stays flat`,
  async () => {
    await using directory = await createTemporaryDirectory();
    const broker = await startBroker("Deno" in globalThis ? "deno" : "bun", { dataPath: `${directory.path}/data` });
    try {
      const halfwayBytes = await send(broker.http, REQUESTS / 2);
      const growthBytes = await send(broker.http, REQUESTS / 2) - halfwayBytes;
      equal(await metricOf(broker.http, "sentinel_messages_produced_total"), REQUESTS);
      if (TEST_SIZE !== "release") return;
      ok(growthBytes < GROWTH_BYTES_MAX, `the resident size grew by ${growthBytes} bytes from ${halfwayBytes}`);
    } finally {
      await broker.stop();
    }
  },
);
