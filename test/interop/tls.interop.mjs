/**
 * Verifies that third-party clients can produce and consume over TLS, with and without a client certificate. The broker
 * uses the certificates in `test/certificates`.
 */
import { spawn } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { BUN, DENO, ROOT } from "../../tools/paths.mjs";
import { startBroker } from "../clients/broker_process.mjs";
import { equal, freshName, numbered } from "../clients/checks.mjs";
import { ClientRun } from "../clients/client_run.mjs";
import { JAVA_FLAGS, kafkaClassPath } from "./kafka_libraries.mjs";
import { pythonEnvironment } from "./python_program.mjs";
import { cacheDirectory, CannotRun, debianProgram, install } from "./suite.mjs";

const COUNT = 200;
const RUN_MS_MAX = 60_000;
const certificates = join(ROOT, "test", "certificates");
const file = (name) => join(certificates, name);
const directory = mkdtempSync(join(tmpdir(), "sentinel-tls-"));
/** Java requires the key and its certificate in one file. */
const keystore = join(directory, "client.pem");
writeFileSync(keystore, readFileSync(file("client.key"), "utf8") + readFileSync(file("client.pem"), "utf8"));

/** Runs a program and resolves to its stdout. Rejects if it fails. */
function run(command, args, { input = "", env = process.env } = {}) {
  return new Promise((resolve, reject) => {
    const child = spawn(command, args, { env, cwd: ROOT, stdio: "pipe" });
    const timer = setTimeout(() => child.kill("SIGKILL"), RUN_MS_MAX);
    let out = "";
    let errors = "";
    child.stdout.on("data", (chunk) => out += chunk);
    child.stderr.on("data", (chunk) => errors = (errors + chunk).slice(-2_000));
    child.on("error", reject);
    child.on("close", (code, signal) => {
      clearTimeout(timer);
      if (code === 0) resolve(out);
      else reject(new Error(`${command} exited with ${code ?? signal}: ${errors.trim().replace(/\s*\n\s*/g, " | ")}`));
    });
    child.stdin.on("error", () => {});
    child.stdin.end(input);
  });
}

const linesOf = (text) => text.split("\n").filter((line) => line !== "");
const lines = (values) => values.map((value) => `${value}\n`).join("");

/** The TLS configuration for librdkafka. */
const librdkafka = (isMutual) => ({
  "security.protocol": "ssl",
  "ssl.ca.location": file("ca.pem"),
  ...(isMutual ? { "ssl.certificate.location": file("client.pem"), "ssl.key.location": file("client.key") } : {}),
});

const PYTHON = `
import json, sys, confluent_kafka as k
given = json.load(sys.stdin)
base = {"bootstrap.servers": given["address"], **given["settings"]}
producer = k.Producer(base)
for value in given["values"]: producer.produce(given["topic"], value, partition=0)
assert producer.flush(30) == 0
consumer = k.Consumer({**base, "group.id": given["topic"], "auto.offset.reset": "earliest"})
consumer.assign([k.TopicPartition(given["topic"], 0, 0)])
left = len(given["values"])
while left > 0:
    message = consumer.poll(30)
    assert message is not None and message.error() is None, message and message.error()
    print(message.value().decode())
    left -= 1
consumer.close()
`;

/** The source of a round trip using `fetch`. `options` is a runtime-specific expression for its second argument. */
const fetching = (options) => `
const [url, ca, cert, key] = process.argv.slice(-4);
const options = ${options};
const { readFileSync } = await import("node:fs");
const values = readFileSync(0, "utf8").split("\\n").filter((line) => line !== "");
const body = JSON.stringify({ records: values.map((value) => ({ value })) });
const sent = await fetch(url, { method: "POST", headers: { "content-type": "application/json" }, body, ...options });
if (sent.status !== 200) throw new Error(await sent.text());
const read = await fetch(url + "?limit=1000", options);
for (const { value } of (await read.json()).records) console.log(value);
process.exit(0);
`;

const httpArguments = (http, topic, isMutual) => [
  `${http.replace("127.0.0.1", "localhost")}/v1/topics/${topic}/records`,
  file("ca.pem"),
  isMutual ? file("client.pem") : "-",
  isMutual ? file("client.key") : "-",
];

/** Each `roundTrip` produces the values and returns those that it consumes. */
const CLIENTS = [
  {
    name: "kcat",
    prepare: (cache) => debianProgram(cache, "kcat", ["kcat", "librdkafka1", "libyajl2"]),
    async roundTrip({ address, topic, values, isMutual, prepared: { command, env } }) {
      const settings = Object.entries(librdkafka(isMutual)).flatMap((pair) => ["-X", pair.join("=")]);
      const base = ["-b", address, "-t", topic, "-p", "0", ...settings];
      await run(command, ["-P", ...base], { input: lines(values), env });
      return linesOf(await run(command, ["-C", ...base, "-o", "beginning", "-e", "-q"], { env }));
    },
  },
  {
    name: "confluent-kafka-python",
    prepare: (cache) => pythonEnvironment(cache, "confluent-kafka==2.16.1"),
    async roundTrip({ address, topic, values, isMutual, prepared: env }) {
      const input = JSON.stringify({ address, topic, values, settings: librdkafka(isMutual) });
      return linesOf(await run("python3", ["-c", PYTHON], { input, env }));
    },
  },
  {
    name: "Java kafka-clients",
    prepare: kafkaClassPath,
    async roundTrip({ address, topic, values, isMutual, prepared: classPath }) {
      const settings = join(directory, "client.properties");
      const own = isMutual ? `ssl.keystore.type=PEM\nssl.keystore.location=${keystore}\n` : "";
      const trust = `security.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.location=${file("ca.pem")}\n`;
      writeFileSync(settings, trust + own);
      const base = ["--bootstrap-server", address, "--topic", topic, "--command-config", settings];
      const tool = (name, args, options) => run("java", [...JAVA_FLAGS, "-cp", classPath, name, ...args], options);
      await tool("org.apache.kafka.tools.ConsoleProducer", base, { input: lines(values) });
      const count = ["--from-beginning", "--max-messages", String(values.length), "--timeout-ms", "30000"];
      return linesOf(await tool("org.apache.kafka.tools.consumer.ConsoleConsumer", [...base, ...count]));
    },
  },
  {
    name: "kafkajs on Node.js",
    prepare: () => null,
    roundTrip: (what) => runJavaScript(process.execPath, ["test/interop/programs/tls_kafkajs.mjs"], what),
  },
  {
    name: "kafkajs on Bun",
    prepare: () => null,
    roundTrip: (what) => runJavaScript(BUN, ["test/interop/programs/tls_kafkajs.mjs"], what),
  },
  {
    name: "@platformatic/kafka on Node.js",
    prepare: () => null,
    roundTrip: (what) => runJavaScript(process.execPath, ["test/interop/programs/tls_platformatic.mjs"], what),
  },
  {
    name: "curl",
    isOverHttp: true,
    prepare: () => install("curl", ["--version"]),
    async roundTrip({ http, topic, values, isMutual }) {
      const url = httpArguments(http, topic, isMutual)[0];
      const own = isMutual ? ["--cert", file("client.pem"), "--key", file("client.key")] : [];
      const base = [
        "-sS",
        "--fail-with-body",
        "--cacert",
        file("ca.pem"),
        ...own,
        "-H",
        "content-type: application/json",
      ];
      const body = JSON.stringify({ records: values.map((value) => ({ value })) });
      await run("curl", [...base, url, "--data-binary", "@-"], { input: body });
      return JSON.parse(await run("curl", [...base, `${url}?limit=1000`])).records.map(({ value }) => value);
    },
  },
  {
    name: "fetch in Bun",
    isOverHttp: true,
    prepare: () => null,
    async roundTrip({ http, topic, values, isMutual }) {
      const own = isMutual ? ", cert: Bun.file(cert), key: Bun.file(key)" : "";
      const program = fetching(`{ tls: { ca: Bun.file(ca)${own} } }`);
      return linesOf(
        await run(BUN, ["-e", program, ...httpArguments(http, topic, isMutual)], { input: lines(values) }),
      );
    },
  },
  {
    name: "fetch in Deno",
    isOverHttp: true,
    prepare: () => null,
    async roundTrip({ http, topic, values, isMutual }) {
      const own = isMutual ? ", cert: Deno.readTextFileSync(cert), key: Deno.readTextFileSync(key)" : "";
      const client = `Deno.createHttpClient({ caCerts: [Deno.readTextFileSync(ca)]${own} })`;
      const program = join(directory, "fetch.mjs");
      writeFileSync(program, `import process from "node:process";\n${fetching(`{ client: ${client} }`)}`);
      const args = ["run", "-A", "--no-config", program, ...httpArguments(http, topic, isMutual)];
      return linesOf(await run(DENO, args, { input: lines(values) }));
    },
  },
];

async function runJavaScript(command, args, { address, topic, values, isMutual }) {
  const own = isMutual ? ["client.pem", "client.key"].map(file) : [];
  return linesOf(await run(command, [...args, address, topic, file("ca.pem"), ...own], { input: lines(values) }));
}

const runs = CLIENTS.map((client) => ({ client, run: new ClientRun(client.name, "", `${client.name} tls`) }));
const server = ["--tls-cert", file("server.pem"), "--tls-key", file("server.key")];
try {
  const cache = cacheDirectory();
  for (const runtime of process.env.SENTINEL_INTEROP_RUNTIME?.split(",") ?? ["bun", "deno"]) {
    for (const isMutual of [false, true]) {
      const args = isMutual ? [...server, "--tls-client-ca", file("ca.pem")] : server;
      const broker = await startBroker(runtime, { args });
      for (const { client, run } of runs) {
        const capability = isMutual ? "mutual TLS" : "TLS";
        const what = `records round-trip through a broker on ${runtime}`;
        const topic = freshName("tls");
        const values = numbered(COUNT);
        try {
          const prepared = client.prepare(cache);
          const { address, http } = broker;
          equal(await client.roundTrip({ address, http, topic, values, isMutual, prepared }), values);
          run.add("ok", capability, what);
        } catch (error) {
          const isMissing = error instanceof CannotRun;
          run.add(isMissing ? "none" : "failed", capability, isMissing ? error.message : `${what}: ${error.message}`);
        }
      }
      await broker.stop();
    }
  }
  // The compatibility table lists only Kafka clients.
  for (const { client, run } of runs) if (client.isOverHttp !== true) run.save();
  const sum = (result) => runs.reduce((count, { run }) => count + run.count(result), 0);
  console.log(`${sum("ok")} passed, ${sum("failed")} failed`);
  process.exitCode = sum("failed") === 0 ? 0 : 1;
} catch (error) {
  if (!(error instanceof CannotRun)) throw error;
  console.log(`cannot run: ${error.message}`);
} finally {
  rmSync(directory, { recursive: true, force: true });
}
