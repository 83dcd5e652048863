/** Verifies that `/metrics` on a complete server reports what its components record, and honors `collect`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connectNative } from "../../src/client/native/native_client.ts";
import { startServer } from "../../src/server/server.ts";
import { settingsWith } from "../../src/base/settings.ts";
import { currentPlatform } from "../adapters/current.ts";

async function open() {
  const platform = currentPlatform({ memory: true });
  const settings = settingsWith({ port: 0, httpPort: 0, data: "/memory", partitions: 2 });
  const server = await startServer(platform, settings, { log: () => {} });
  const http = `http://127.0.0.1:${server.http.port}`;
  const client = await connectNative(platform.network, platform.clock, server.binary, { clientName: "tester" });
  const send = async (method: string, path: string, body?: unknown): Promise<number> => {
    const headers = { "content-type": "application/json" };
    const init = body === undefined ? { method, headers } : { method, headers, body: JSON.stringify(body) };
    const response = await fetch(http + path, init);
    await response.arrayBuffer();
    return response.status;
  };
  const metrics = async (query = ""): Promise<string> => await (await fetch(`${http}/metrics${query}`)).text();
  const close = async () => {
    client.close();
    await server.stop(1_000);
  };
  return { client, send, metrics, [Symbol.asyncDispose]: close };
}

test("/metrics counts requests by protocol and type, and produce requests by stage", async () => {
  await using opened = await open();
  await opened.send("POST", "/v1/topics/orders/records", [{ value: 1 }]);
  await opened.client.describeTopic("orders");
  const text = await opened.metrics();
  const count = (labels: string) =>
    Number(new RegExp(`^sentinel_\\w+_count\\{${labels}\\} (\\d+)$`, "m").exec(text)?.[1]);
  assert.equal(count('protocol="http",request="produceRecords"'), 1);
  assert.equal(count('protocol="native",request="describeTopic"'), 1);
  assert.equal(count('step="queue"'), 1);
  assert.ok(count('step="write"') >= 1);
  assert.ok(count('step="sync"') >= 1);
  assert.equal(count('step="replicate"'), 0);
  assert.match(text, /^process_resident_memory_bytes [1-9]\d+$/m);
  assert.match(text, /^sentinel_build_info\{version="[^"]+",runtime="[^"]+"\} 1$/m);
});

test("/metrics reports consumer lag in records and seconds, by group, topic and partition", async () => {
  await using opened = await open();
  const records = [1, 2, 3].map((value) => ({ value, partition: 1 }));
  await opened.send("POST", "/v1/topics/orders/records", records);
  for (const [group, offset] of [["a", 1], ["b", 3]]) {
    await opened.send("PUT", `/v1/groups/${group}/offsets`, { offsets: [{ topic: "orders", partition: 1, offset }] });
  }
  const text = await opened.metrics();
  assert.match(text, /^sentinel_group_lag\{group="a",topic="orders",partition="1"\} 2$/m);
  assert.match(text, /^sentinel_group_lag_seconds\{group="a",topic="orders",partition="1"\} [\d.]+$/m);
  assert.match(text, /^sentinel_group_lag_seconds\{group="b",topic="orders",partition="1"\} 0$/m);
  assert.match(text, /^# HELP sentinel_partition_lag Highest lag .+\n# TYPE sentinel_partition_lag gauge\n/m);
  assert.match(text, /^sentinel_partition_lag\{partition="orders:1"\} 2$/m);
});

test("/metrics returns only the collectors selected by ?collect", async () => {
  await using opened = await open();
  await opened.send("PUT", "/v1/topics/orders");
  const [node, partitions] = [await opened.metrics("?collect=node"), await opened.metrics("?collect=partitions,keys")];
  assert.match(node, /^sentinel_uptime_seconds /m);
  assert.doesNotMatch(node, /orders/);
  assert.doesNotMatch(partitions, /^sentinel_uptime_seconds /m);
  assert.match(partitions, /^sentinel_partition_size_bytes\{topic="orders",partition="1"\} 0$/m);
  assert.equal(await opened.send("GET", "/metrics?collect=everything"), 422);
});
