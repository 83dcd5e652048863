/** Runs the client commands against a real broker that `serve` started. */
import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { get } from "node:https";
import { fileURLToPath } from "node:url";
import { test } from "node:test";
import { memoryDisk } from "../../adapters/memory/disk.ts";
import { serverCommands } from "../../src/cli/server_commands.ts";
import { runCli } from "../../src/cli/main.ts";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { certificatePath, certificateText } from "../certificates/certificates.ts";
import { IS_CLUSTER, startAnyNode } from "../server/any_node.ts";
import { cli, platform } from "./cli_run.ts";
import { FakeTerminal, type FakeTerminalOptions } from "./fake_terminal.ts";
import { deepTest } from "../test_size.ts";

const SAMPLE_DATA = fileURLToPath(new URL("../../examples", import.meta.url));
const parts = serverCommands(memoryDisk, startAnyNode);
/** In a cluster, each leader elected after a restart appends a control batch, so offsets are not predictable. */
const LATER = IS_CLUSTER ? "\\d+" : null;

/** Starts a broker on free ports and returns a function that runs commands against it. */
async function start(args: readonly string[]) {
  await using directory = await createTemporaryDirectory();
  const readyFile = `${directory.path}/ready.json`;
  const terminal = new FakeTerminal(["serve", "-port", "0", "-http-port", "0", "-ready-file", readyFile, ...args]);
  const code = runCli(platform, terminal, parts);
  await Promise.race([terminal.untilOut("ready in"), code]);
  ok(terminal.out.includes("ready in"), terminal.errors);
  const { binary, http } = JSON.parse(await readFile(readyFile, "utf8"));
  return {
    http: http as string,
    run: (command: readonly string[], options?: FakeTerminalOptions) => cli([...command, "-broker", binary], options),
    stop: async () => {
      terminal.interrupt();
      equal(await code, 0);
      return terminal;
    },
  };
}

test("serve, produce, consume and topics run the quick start", async () => {
  const { run, stop } = await start(["-memory"]);
  equal(
    (await run(["produce", "-topic", "events", "-message", "Hello, World!"])).out,
    "✓ Produced 1 record(s) to events (offset: 0)\n",
  );
  equal(
    (await run(["produce", "-topic", "events", "-message", "m", "-count", "99"])).out,
    "✓ Produced 99 record(s) to events (offset: 1)\n",
  );
  const { out } = await run(["consume", "-topic", "events", "-from-beginning"]);
  match(
    out,
    /^Consuming from events \(partition 0, offset 0\)\.\.\.\n-{60}\noffset=0 \| key=\(null\) \| value=Hello, World!\n/,
  );
  match(out, /\noffset=99 \| key=\(null\) \| value=m-98\n-{60}\nConsumed 100 message\(s\)\n$/);
  equal((await run(["topics", "-list"])).out, "Topics:\n  events (1 partition)\n");
  match(
    (await run(["topics"])).out,
    IS_CLUSTER ? /^Brokers:\n( {2}[123]: localhost:\d+\n){3}$/ : /^Brokers:\n {2}1: localhost:\d+\n$/,
  );
  await stop();
});

test("acls adds, lists and removes ACLs and rejects invalid input", async () => {
  await using directory = await createTemporaryDirectory();
  const secretFile = `${directory.path}/secret`;
  await writeFile(secretFile, (await cli(["secret"])).out, { mode: 0o600 });
  const { run, stop } = await start(["-memory", "-secret-file", secretFile]);
  const acls = (...args: readonly string[]) => run(["acls", ...args, "-secret-file", secretFile]);
  match((await acls("list")).out, /^ACLs:\n {2}none \(ACLs are not enforced/);
  const first = await acls("add", "app", "-read", "orders*", "-group", "report");
  equal(first.out, "✓ app: read topic orders*\n✓ app: read group report\n");
  match(first.errors, /ACLs are now enforced: users can do only what an ACL allows/);
  const denied = ["-rule", "deny read topic orders-eu", "-rule", "describe cluster", "-from", "10.0.0.1"];
  equal((await acls("add", "*", ...denied)).errors, "");
  const all = "ACLs:\n  app: read topic orders*\n  app: read group report\n" +
    "  *: deny read topic orders-eu from 10.0.0.1\n  *: describe cluster from 10.0.0.1\n";
  equal((await acls()).out, all);
  equal((await acls("list", "app")).out.split("\n").length, 4);
  equal((await acls("remove", "app", "-group", "report")).out, "✓ Removed: app: read group report\n");
  equal((await acls("remove", "app", "-group", "report")).out, "No matching ACLs found\n");
  equal((await acls("remove", "*")).out.split("\n").length, 3);
  equal((await acls("remove", "app")).out, "✓ Removed: app: read topic orders*\n");
  equal((await acls("list")).out, "ACLs:\n");
  for (const wrong of [["add"], ["add", "app"], ["fly"], ["add", "app", "-rule", "fly topic a"], ["list", "a", "b"]]) {
    equal((await acls(...wrong)).code, 2, wrong.join(" "));
  }
  equal((await acls("add", "app", "-read", "a", "-from", "localhost")).code, 1);
  await stop();
});

test("quotas sets, lists and removes quotas and rejects invalid input", async () => {
  const { run, stop } = await start(["-memory"]);
  const quotas = async (...args: readonly string[]) => {
    const { code, out, errors } = await run(["quotas", ...args]);
    return code === 0 ? out : `${code} ${errors.split("\n")[0]}`;
  };
  equal(await quotas(), "Quotas:\n");
  const rates = ["-producer-byte-rate", "1000", "-consumer-byte-rate", "2000"];
  equal(await quotas("set", "app", ...rates), "✓ user app: producer_byte_rate=1000, consumer_byte_rate=2000\n");
  equal(
    await quotas("set", "*", "-client-id", "web", "-request-percentage", "12.5"),
    "✓ each user, client id web: request_percentage=12.5\n",
  );
  equal(await quotas("set", "-client-id", "*", ...rates.slice(0, 2)), "✓ each client id: producer_byte_rate=1000\n");
  equal(await quotas("set", "app", "-producer-byte-rate", "5"), "✓ user app: producer_byte_rate=5\n");
  equal(await quotas("remove", "-client-id", "*"), "✓ Removed the quota for each client id\n");
  const left = "Quotas:\n  user app: producer_byte_rate=5, consumer_byte_rate=2000\n" +
    "  each user, client id web: request_percentage=12.5\n";
  equal(await quotas("list"), left);
  equal(await quotas("remove", "app"), "✓ Removed the quota for user app\n");
  equal(
    await quotas("set", "app"),
    "2 Error: quotas set requires a limit: --producer-byte-rate, --consumer-byte-rate or --request-percentage",
  );
  equal(await quotas("set", ...rates), "2 Error: quotas set requires a user or --client-id");
  equal(await quotas("fly"), '2 Error: unknown command "quotas fly"');
  equal(await quotas("list", "app"), "2 Error: unexpected argument app");
  match(await quotas("set", "app", "-producer-byte-rate", "0"), /^2 .*0 is below the minimum of 1/);
  match(await quotas("set", "app", "-request-percentage", "x"), /^2 /);
  await stop();
});

test("serve --tls-cert enables TLS on both ports for clients that trust the certificate", async () => {
  const files = ["-tls-cert", certificatePath("server.pem"), "-tls-key", certificatePath("server.key")];
  const { http, run, stop } = await start(["-memory", ...files]);
  const trusting = ["-tls-ca", certificatePath("ca.pem")];
  match((await run(["produce", "-topic", "t", "-message", "secret", ...trusting])).out, /^✓ Produced 1 record/);
  match((await run(["consume", "-topic", "t", ...trusting])).out, /value=secret/);
  const plain = await run(["topics"]);
  equal(plain.code, 1);
  match(plain.errors, /closed the connection on the first request\. If the broker uses TLS, add --tls or --tls-ca/);
  const strange = await run(["topics", "-tls-ca", certificatePath("second-ca.pem")]);
  match(strange.errors, /^Failed to fetch metadata: tls_failed: /);
  match(http, /^https:/);
  // The URL scheme enables TLS, and the Kafka port is looked up at the HTTPS port.
  equal((await cli(["topics", "list", "--broker", http, ...trusting])).code, 0);
  match((await cli(["topics", "list", "--broker", `tls://${new URL(http).host}`])).errors, /tls_failed/);
  const health = ["health", "-http", new URL(http).host];
  equal((await cli([...health, ...trusting])).out, "ready\n");
  equal((await cli(health)).code, 1);
  const { status, body } = await getEncrypted(`${http}/v1/cluster`);
  equal(status, 200);
  equal(JSON.parse(body).nodes[0].http, http.replace("127.0.0.1", "localhost"));
  await stop();
});

test("serve --tls-client-ca accepts only clients with a certificate", async () => {
  const server = ["-tls-cert", certificatePath("server.pem"), "-tls-key", certificatePath("server.key")];
  const { http, run, stop } = await start(["-memory", ...server, "-tls-client-ca", certificatePath("ca.pem")]);
  const trusting = ["-tls-ca", certificatePath("ca.pem")];
  const own = ["-tls-cert", certificatePath("client.pem"), "-tls-key", certificatePath("client.key")];
  equal((await run(["topics", "-list", ...trusting, ...own])).code, 0);
  equal((await run(["topics", "-list", ...trusting])).code, 1);
  match(
    (await run(["topics", ...trusting, ...own.slice(0, 2)])).errors,
    /--tls-cert and --tls-key must be used together/,
  );
  await rejects(getEncrypted(`${http}/livez`));
  const client = { cert: certificateText("client.pem"), key: certificateText("client.key") };
  equal((await getEncrypted(`${http}/livez`, client)).status, 200);
  await stop();
});

/** Uses `node:https` because `fetch` does not accept custom CAs on every runtime. */
function getEncrypted(url: string, client: { cert?: string; key?: string } = {}) {
  return new Promise<{ status: number | undefined; body: string }>((resolve, reject) => {
    get(url, { ca: certificateText("ca.pem"), agent: false, ...client }, (response) => {
      let body = "";
      response.on("data", (chunk) => body += chunk);
      response.on("end", () => resolve({ status: response.statusCode, body }));
    }).on("error", reject);
  });
}

test("topics create and the HTTP API accept common Kafka topic configs", async () => {
  const { http, run, stop } = await start(["-memory"]);
  const config = { "flush.messages": "1", "min.insync.replicas": "2", "unclean.leader.election.enable": "true" };
  const flags = Object.entries(config).flatMap(([name, value]) => ["--config", `${name}=${value}`]);
  equal((await run(["topics", "create", "orders", ...flags])).code, 0);
  const put = (topic: string) =>
    fetch(`${http}/v1/topics/${topic}`, {
      method: "PUT",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ config }),
    });
  for (const [topic, status] of [["orders", 200], ["payments", 201]] as const) {
    const response = await put(topic);
    equal(response.status, status);
    deepEqual((await response.json()).config, config);
  }
  await stop();
});

test("get returns the latest value of a key after a restart, and exits with 1 for a missing key", async () => {
  await using directory = await createTemporaryDirectory();
  const data = `${directory.path}/data`;
  const first = await start(["-data", data]);
  await first.run(["topics", "create", "users", "--partitions", "3", "--config", "cleanup.policy=compact"]);
  await first.run(["produce", "-topic", "users", "-key", "u1", "-message", "Ada"]);
  await first.run(["produce", "-topic", "users", "-key", "u1", "-message", "Grace"]);
  deepEqual(await first.run(["get", "users", "u1", "-raw"]), { code: 0, out: "Grace\n", errors: "" });
  await first.stop();
  const second = await start(["-data", data]);
  const { code, out } = await second.run(["get", "-topic", "users", "-key", "u1", "-json"]);
  const { partition, offset, key, value } = JSON.parse(out);
  deepEqual([code, offset, key, value], [0, 1, "u1", "Grace"]);
  const none = await second.run(["get", "users", "u2", "-partition", String(partition)]);
  deepEqual([none.code, none.out], [1, ""]);
  match(
    none.errors,
    new RegExp(`^key_not_found: no record with this key in users-\\d up to offset ${LATER ?? 2}\n$`),
  );
  await second.run(["topics", "create", "events"]);
  match(
    (await second.run(["get", "events", "u1"])).errors,
    /^Failed to get: topic_not_compacted: The topic events is not compacted/,
  );
  await second.stop();
});

test("serve keeps records and continues offsets after a restart", async () => {
  await using directory = await createTemporaryDirectory();
  const data = `${directory.path}/data`;
  const first = await start(["-data", data]);
  await first.run(["topics", "create", "orders", "-partitions", "2"]);
  await first.run(["produce", "-topic", "orders", "-partition", "1"], { stdin: ["a\nb\nc\n"] });
  const stopped = await first.stop();
  ok(stopped.out.endsWith("\n\nShutting down...\n"), stopped.out);
  deepEqual((await cli(["log", "verify", data], {}, parts)).code, 0);
  const second = await start(["-data", data]);
  equal((await second.run(["topics", "-list"])).out, "Topics:\n  orders (2 partitions)\n");
  match(
    (await second.run(["produce", "-topic", "orders", "-partition", "1", "-message", "d"])).out,
    new RegExp(`^✓ Produced 1 record\\(s\\) to orders \\(offset: ${LATER ?? 3}\\)\n$`),
  );
  equal((await second.run(["consume", "-topic", "orders", "-raw"])).out, "a\nb\nc\nd\n");
  const restarted = await second.stop();
  const recovered = new RegExp(
    `\\n\\[INFO\\] Loaded \\d+ log segments from disk\n\\[INFO\\] Recovered offsets up to ${LATER ?? 3}\n`,
  );
  match(restarted.out, recovered);
});

test("produce does not create the topic when it fails", async () => {
  const { run, stop } = await start(["-memory"]);
  const { code, errors } = await run(["produce", "-topic", "t", "-partition", "7", "-message", "m"]);
  equal(code, 1);
  match(errors, /^Failed to produce: unknown_partition: /);
  equal((await run(["topics", "-list"])).out, "Topics:\n");
  await stop();
});

test("produce reports an oversized line and the line to resume from, and stores no later line", async () => {
  const { run, stop } = await start(["-memory", "-partitions", "3"]);
  const long = "x".repeat(1_100_000);
  const lines = (count: number) => Array.from({ length: count }, (_, index) => `{"value":"${index}"}\n`).join("");
  for (const flags of [[], ["-json"], ["-partition", "0"], ["-key", "k"]]) {
    const topic = `t${flags.join("")}`;
    const input = `${lines(2_000)}{"value":"${long}"}\n${lines(2_000)}`;
    const { code, out, errors } = await run(["produce", "-topic", topic, ...flags], { stdin: [input] });
    deepEqual([code, out], [1, ""]);
    match(errors, /^Failed to produce: too_large: line 2001: .*1048588/);
    match(errors, / \(after 2000 acknowledged record\(s\); resume from line 2001\)\n$/);
    const stored = (await run(["consume", "-topic", topic, "-raw"])).out.split("\n").length - 1;
    equal(stored, 2_000, topic);
  }
  await stop();
});

test("produce --json reports the line with an unknown partition and stores the earlier lines", async () => {
  const { run, stop } = await start(["-memory", "-partitions", "3"]);
  const lines = [0, 2, 1, 2, 3, 0].map((partition, index) => `{"partition":${partition},"value":"${index}"}\n`);
  for (const before of [0, 4]) {
    const { errors } = await run(["produce", "-topic", "t", "-json"], { stdin: [lines.slice(4 - before).join("")] });
    match(errors, new RegExp(`^Failed to produce: unknown_partition: line ${before + 1}: Partition 3 does not exist `));
  }
  deepEqual((await run(["consume", "-topic", "t", "-raw"])).out.trimEnd().split("\n").sort(), ["0", "1", "2", "3"]);
  await stop();
});

test("serve applies --auto-create false and --partitions", async () => {
  const closed = await start(["-memory", "-auto-create", "false"]);
  match((await closed.run(["produce", "-topic", "t", "-message", "m"])).errors, /^Failed to produce: unknown_topic: /);
  await closed.stop();
  const wide = await start(["-memory", "-partitions", "3"]);
  await wide.run(["produce", "-topic", "t", "-key", "k", "-message", "m", "-count", "10"]);
  equal((await wide.run(["topics", "-list"])).out, "Topics:\n  t (3 partitions)\n");
  equal((await wide.run(["consume", "-topic", "t", "-raw"])).out.split("\n").length, 11);
  await wide.stop();
});

deepTest("demo produces to a real broker", async () => {
  const { run, stop } = await start(["-memory"]);
  equal((await run(["demo", "-data", SAMPLE_DATA, "-topic", "bus"])).code, 0);
  const { out } = await run(["consume", "-topic", "bus", "-raw"]);
  equal(out.trimEnd().split("\n").map((line) => JSON.parse(line)).length, 10);
  await stop();
});

test("serve reports a data directory or port that is in use", async () => {
  await using directory = await createTemporaryDirectory();
  const data = `${directory.path}/data`;
  await mkdir(data);
  const { stop, http } = await start(["-data", data]);
  const alone = serverCommands(memoryDisk);
  const second = await cli(["serve", "-data", data, "-port", "0", "-http-port", "0"], {}, alone);
  equal(second.code, 1);
  match(second.errors, /^Failed to create server: failed to open storage: /);
  const port = new URL(http).port;
  const third = await cli(["serve", "-memory", "-port", port, "-http-port", "0"], {}, alone);
  equal(third.code, 1);
  match(third.errors, /^Server error: failed to listen: address_in_use: /);
  await stop();
});
