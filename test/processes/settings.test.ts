/** Tests how a broker process reads and validates its settings. */
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { RawClient } from "../conformance/raw_client.ts";
import { HANG_MS_MAX } from "../test_timeout.ts";
import { deepTest } from "../test_size.ts";
import { addressOf, startBroker } from "./broker_process.ts";
import { sentinel } from "./sentinel_command.ts";

const MEMORY = ["--port", "0", "--http-port", "0", "--memory"];

deepTest("serve prefers flags over the environment, the configuration file and defaults, in that order", async () => {
  await using directory = await createTemporaryDirectory();
  const config = join(directory.path, "sentinel.json");
  // Each source also sets the values of the sources that override it.
  await writeFile(config, JSON.stringify({ "partitions": 2, "node-id": 2, "durability": "os" }));
  const environment = { SENTINEL_PARTITIONS: "3", SENTINEL_NODE_ID: "3", SENTINEL_CONFIG: config };
  await using broker = await startBroker({
    dataPath: join(directory.path, "data"),
    args: ["--partitions", "4"],
    environment,
  });
  const client = await broker.connect();
  const reply = await client.produce({ topic: "t", partition: 3 }, [
    { key: null, value: new Uint8Array(1), headers: [] },
  ]);
  assert.equal(reply.durability, "os");
  const { brokers, topics } = await client.metadata();
  assert.equal(topics[0]?.partitions.length, 4);
  assert.equal(brokers[0]?.id, 3);
  client.close();
});

deepTest("serve rejects an invalid configuration file or an unknown setting", async () => {
  await using directory = await createTemporaryDirectory();
  const config = join(directory.path, "sentinel.json");
  const cases: readonly (readonly [string, RegExp])[] = [
    ["{", /is not valid JSON/],
    ["[]", /is not a JSON object/],
    ['{"colour":1}', /unknown setting in the configuration file: colour/],
    ['{"tls-cert":"x"}', /--tls-key is missing/],
    ['{"port":"high"}', /port in the configuration file: high is not an integer/],
  ];
  for (const [content, reason] of cases) {
    await writeFile(config, content);
    const result = await sentinel(["serve", "--memory", "--config", config]);
    assert.equal(result.code, 2, content);
    assert.match(result.errors, reason);
  }
  const missing = await sentinel(["serve", "--memory", "--config", `${config}.gone`]);
  assert.equal(missing.code, 2);
  assert.match(missing.errors, /-config: not_found/);
});

deepTest("serve rejects a public address without --insecure and accepts it with it", async () => {
  const rejected = await sentinel(["serve", ...MEMORY, "--host", "0.0.0.0"]);
  assert.equal(rejected.code, 2);
  assert.match(rejected.errors, /insecure/);
  const unreachable = await sentinel(["serve", ...MEMORY, "--host", "0.0.0.0", "--insecure"]);
  assert.equal(unreachable.code, 2);
  assert.match(unreachable.errors, /^Error: --host: .*wildcard address 0\.0\.0\.0.*--advertise broker\.example:9092$/m);
  const args = ["--host", "0.0.0.0", "--insecure", "--advertise", "localhost:9092"];
  await using broker = await startBroker({ args });
  assert.match(broker.binary, /^0\.0\.0\.0:\d+$/);
});

deepTest("serve reports a port that is in use and exits with 1", async () => {
  await using first = await startBroker();
  const { port } = addressOf(first.binary);
  const httpPort = addressOf(first.http.replace("http://", "")).port;
  const binary = await sentinel(["serve", "--port", String(port), "--http-port", "0", "--memory"]);
  assert.equal(binary.code, 1);
  assert.match(binary.errors, new RegExp(`^Server error: failed to listen: address_in_use: .*${port}`, "m"));
  const http = await sentinel(["serve", "--port", "0", "--http-port", String(httpPort), "--memory"]);
  assert.equal(http.code, 1);
  assert.match(http.errors, new RegExp(`^Server error: failed to listen: address_in_use: .*${httpPort}`, "m"));
});

test("serve reports an unusable data directory and exits with 1", async () => {
  await using directory = await createTemporaryDirectory();
  const file = join(directory.path, "file");
  await writeFile(file, "");
  const result = await sentinel(["serve", "--port", "0", "--http-port", "0", "--data", file]);
  assert.equal(result.code, 1);
  assert.match(result.errors, /^Failed to create server: failed to open storage: /m);
});

deepTest("serve rejects a locked data directory and opens it after the other broker exits", async () => {
  await using directory = await createTemporaryDirectory();
  const serve = ["serve", "--port", "0", "--http-port", "0", "--data", directory.path];
  {
    await using first = await startBroker({ dataPath: directory.path });
    const second = await sentinel(serve);
    assert.equal(second.code, 1);
    assert.match(second.errors, /^Failed to create server: failed to open storage: .*is in use by another broker/m);
    await first.kill();
  }
  await using after = await startBroker({ dataPath: directory.path });
  assert.deepEqual(await after.stop(), { code: 0, signal: null });
});

test("sentinel runs serve when given only flags", async () => {
  const wrong = await sentinel(["--port", "99999", "--memory"]);
  assert.equal(wrong.code, 2);
  assert.match(wrong.errors, /^Error: --port: 99999 is above the maximum of 65535\nRun "sentinel serve --help"/);
});

test("serve reads CORS origins, the HTTP name and the idle timeout from flags or the configuration file", {
  timeout: HANG_MS_MAX,
}, async () => {
  await using directory = await createTemporaryDirectory();
  const config = join(directory.path, "sentinel.json");
  const settings = {
    "cors-origin": ["https://app.example"],
    "http-name": "log.example",
    "http-idle-timeout-ms": 1_000,
  };
  await writeFile(config, JSON.stringify(settings));
  const flags = [
    "--cors-origin",
    "https://app.example",
    "--http-name",
    "log.example",
    "--http-idle-timeout-ms",
    "1000",
  ];
  const check = async (args: readonly string[]): Promise<void> => {
    await using broker = await startBroker({ args });
    const from = (origin: string) => fetch(`${broker.http}/livez`, { headers: { origin } });
    const listed = await from("https://app.example");
    assert.equal(listed.headers.get("access-control-allow-origin"), "https://app.example");
    assert.deepEqual([listed.status, (await from("https://log.example")).status], [200, 200]);
    assert.equal((await from("https://other.example")).status, 403);
    const { port } = addressOf(broker.http.replace("http://", ""));
    const client = new RawClient(port);
    client.send("GET /livez HTTP/1.1\r\nHost: log.example\r\n\r\n");
    await client.until('"ok"');
    // The idle timeout closes the connection. With the default of 75 s, the test would time out first.
    await client.closed;
  };
  await Promise.all([check(["--config", config]), check(flags)]);
});
