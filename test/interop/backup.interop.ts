/**
 * Verifies disposable disks with broker processes and a real SeaweedFS. Selected by name, the suite runs fifty cycles
 * instead of two, kills the broker at each request of a shutdown and a resume, and compares the resume of 10 MB with
 * that of 5 GB. An optional argument selects checks by name.
 */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdirSync, mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { setTimeout as pause } from "node:timers/promises";
import { Kafka, logLevel, Partitioners, type Producer, type Transaction } from "kafkajs";
import { EXIT_REMOVED } from "../../src/cli/exit_codes.ts";
import { generateSecret } from "../../src/sasl/secret_file.ts";
import { currentPlatform } from "../adapters/current.ts";
import { freeClusterPorts } from "../cluster/free_ports.ts";
import { BrokerProcess } from "../processes/broker_process.ts";
import { type ProgramKind, sentinel } from "../processes/sentinel_command.ts";
import { HANG_MS_MAX } from "../test_timeout.ts";
import { installSeaweed, Seaweed } from "../tiered_storage/seaweed.ts";
import { PASS, StoreProxy } from "../tiered_storage/store_proxy.ts";
import { cacheDirectory, CannotRun } from "./suite.mjs";

const IS_NAMED = process.env["SENTINEL_INTEROP_NAMED"] === "1";
const KIND = (process.env["SENTINEL_INTEROP_RUNTIME"] ?? "bun") as ProgramKind;
const CYCLES = IS_NAMED ? 50 : 2;
const TOPICS: Readonly<Record<string, Record<string, string>>> = {
  "plain": {},
  "table": { "cleanup.policy": "compact" },
  "tree": { "storage.engine": "lsm" },
  "tree-table": { "storage.engine": "lsm", "cleanup.policy": "compact" },
};
const { network, random } = currentPlatform();

/** A succession of brokers with one bucket, one secret and the same ports. Each gets an empty disk. */
class Deployment implements AsyncDisposable {
  readonly cleanup = new AsyncDisposableStack();
  readonly bucket = `s3://logs/${crypto.randomUUID()}`;
  readonly directory: string;
  readonly environment: Record<string, string>;
  ports: readonly number[] = [];
  broker!: BrokerProcess;
  token = "";
  #starts = 0;

  constructor(store: Seaweed, root: string) {
    mkdirSync(this.directory = join(root, this.bucket.slice(-36)));
    const secretFile = join(this.directory, "secret");
    writeFileSync(secretFile, generateSecret(random), { mode: 0o600 });
    this.environment = { ...store.environment, SENTINEL_SECRET_FILE: secretFile };
  }

  async start(): Promise<void> {
    this.ports = await freeClusterPorts(network, 2);
    await this.spawn().ready();
    this.token = await this.cli(["tokens", "create", "--name", "admin", "--admin"]);
  }

  /** The previous disk is deleted unless its broker still runs. */
  spawn(subcommand: "serve" | "restore" = "serve"): BrokerProcess {
    if (this.broker?.hasExited) rmSync(join(this.directory, `${this.#starts}`), { recursive: true, force: true });
    const args = [
      ...["--bucket", this.bucket, "--port", `${this.ports[0]}`, "--http-port", `${this.ports[1]}`],
      ...["--group-initial-rebalance-delay-ms=0", `--shutdown-timeout-ms=${HANG_MS_MAX}`],
    ];
    const dataPath = join(this.directory, `${this.#starts += 1}`);
    const { environment } = this;
    return this.broker = this.cleanup.use(new BrokerProcess({ kind: KIND, subcommand, dataPath, args, environment }));
  }

  /** The size of the segment files on the current disk. */
  diskBytes(): number {
    const data = join(this.directory, `${this.#starts}`);
    const names = readdirSync(data, { recursive: true, encoding: "utf8" }).filter((name) => name.endsWith(".log"));
    return names.reduce((sum, name) => sum + statSync(join(data, name)).size, 0);
  }

  async stop(): Promise<void> {
    assert.equal((await this.broker.stop()).code, 0, this.broker.errors);
  }

  async cli(args: readonly string[], stdin = ""): Promise<string> {
    const environment = { ...this.environment, SENTINEL_BROKER: `127.0.0.1:${this.ports[0]}` };
    const { code, out, errors } = await sentinel(args, { kind: KIND, environment, stdin });
    assert.equal(code, 0, out + errors);
    return out.trim();
  }

  /** Retries while no broker is up. A POST is retried with the same idempotency key. */
  async http(method: string, path: string, body?: unknown, retryMs = 200) {
    const isRaw = body instanceof Uint8Array;
    const headers = {
      "authorization": `Bearer ${this.token}`,
      "content-type": isRaw ? "application/octet-stream" : "application/json",
      ...path.endsWith("/records") && method === "POST" && { "idempotency-key": crypto.randomUUID() },
    };
    const init = { method, headers, body: isRaw ? body as Uint8Array<ArrayBuffer> : JSON.stringify(body) ?? null };
    for (const endMs = Date.now() + HANG_MS_MAX;; await pause(retryMs)) {
      const { status, text } = await fetch(`http://127.0.0.1:${this.ports[1]}/v1/${path}`, init)
        .then(async (response) => ({ status: response.status, text: await response.text() }))
        .catch((error: Error) => ({ status: 503, text: error.message }));
      if (status < 300) return JSON.parse(text || "null");
      assert.ok((status >= 503 || status === 429) && Date.now() < endMs, `${method} ${path}: ${text}`);
    }
  }

  async values(topic: string): Promise<string[]> {
    const values: string[] = [];
    for (let page = { next: "earliest", tail: "", records: [] }; page.next !== page.tail;) {
      page = await this.http("GET", `topics/${topic}/partitions/0/records?from=${page.next}`);
      values.push(...page.records.map(({ value }) => value));
    }
    return values;
  }

  kafka(username: string): Kafka {
    const sasl = { mechanism: "scram-sha-256", username, password: `password of ${username}` } as const;
    const retry = { retries: 1_000, initialRetryTime: 100, maxRetryTime: 300 };
    const timeouts = { connectionTimeout: HANG_MS_MAX, authenticationTimeout: HANG_MS_MAX };
    return new Kafka({ brokers: [`127.0.0.1:${this.ports[0]}`], sasl, retry, ...timeouts, logLevel: logLevel.NOTHING });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.cleanup.disposeAsync();
  }
}

/** The clients of the cycles. They outlive the brokers, and remember what was acknowledged. */
class Workload {
  /** By topic, in order. */
  readonly acknowledged = new Map([...Object.keys(TOPICS), "ledger", "jobs"].map((name) => [name, [] as string[]]));
  readonly consumed: string[] = [];
  readonly finishedJobs: string[] = [];
  readonly #deployment: Deployment;
  readonly #transactional: Producer;
  #open: { transaction: Transaction; value: string } | null = null;
  #leases: { lease: string; records: { value: string }[] }[] = [];

  constructor(deployment: Deployment) {
    this.#deployment = deployment;
    this.#transactional = deployment.kafka("app").producer({
      transactionalId: "ledger",
      transactionTimeout: 900_000,
      maxInFlightRequests: 1,
      createPartitioner: Partitioners.DefaultPartitioner,
    });
  }

  async setUp(): Promise<void> {
    const deployment = this.#deployment;
    for (const name of this.acknowledged.keys()) {
      await deployment.http("PUT", `topics/${name}`, { partitions: 1, config: TOPICS[name] ?? {} });
    }
    await deployment.http("PUT", "groups/workers", { topics: ["jobs"], visibilityTimeoutMs: 900_000 });
    for (const user of ["app", "mallory"]) await deployment.cli(["users", "add", user], `password of ${user}`);
    const rules = ["--read", "*", "--write", "*", "--group", "*"];
    await deployment.cli(["acls", "add", "app", ...rules, "--rule", "allow write transactional_id ledger"]);
    await deployment.cli(["acls", "add", "mallory", ...rules, "--rule", "deny write topic plain"]);
    await this.#transactional.connect();
  }

  /** Writes to every kind of topic until `isOver`, so requests are in flight during each shutdown. */
  async produce(isOver: () => boolean): Promise<void> {
    await Promise.all([...Object.keys(TOPICS), "jobs"].map(async (topic) => {
      const values = this.acknowledged.get(topic)!;
      while (!isOver()) {
        const value = `${topic} ${values.length}`;
        const record = topic === "jobs" ? { value, delayMs: 100 * (values.length % 30) } : { key: value, value };
        await this.#deployment.http("POST", `topics/${topic}/records`, [record]);
        values.push(value);
        await pause(400);
      }
    }));
  }

  /** Finishes the transaction and the leases that the previous broker left open. */
  async finishPending(commits: boolean): Promise<void> {
    if (this.#open !== null) {
      await this.#open.transaction[commits ? "commit" : "abort"]();
      if (commits) this.acknowledged.get("ledger")!.push(this.#open.value);
      this.#open = null;
    }
    for (const { lease, records } of this.#leases.splice(0)) {
      assert.deepEqual((await this.#deployment.http("POST", "groups/workers/ack", { acks: [{ lease }] })).results, [{
        ok: true,
      }]);
      this.finishedJobs.push(...records.map(({ value }) => value));
    }
  }

  async beginTransaction(value: string): Promise<void> {
    this.#open = { transaction: await this.#transactional.transaction(), value };
    await this.#open.transaction.send({ topic: "ledger", messages: [{ value }] });
  }

  async lease(): Promise<void> {
    ({ leases: this.#leases } = await this.#deployment.http("POST", "groups/workers/leases", {
      topics: ["jobs"],
      max: 1_000,
      wait: 1,
    }));
  }

  /** Joins the group, continues from its committed offset, and leaves again. */
  async consume(): Promise<void> {
    const target = this.acknowledged.get("plain")!.length;
    if (target <= this.consumed.length) return;
    const consumer = this.#deployment.kafka("app").consumer({ groupId: "readers", maxWaitTimeInMs: 50 });
    const { promise, resolve } = Promise.withResolvers<void>();
    await consumer.subscribe({ topic: "plain", fromBeginning: true });
    await consumer.run({
      eachMessage: async ({ message }) => void (this.consumed.push(String(message.value)) >= target && resolve()),
    });
    await promise;
    await consumer.disconnect();
  }

  async checkDenial(): Promise<void> {
    const producer = this.#deployment.kafka("mallory").producer({ createPartitioner: Partitioners.DefaultPartitioner });
    await producer.connect();
    await assert.rejects(producer.send({ topic: "plain", messages: [{ value: "denied" }] }), /Not authorized/);
    await producer.disconnect();
  }

  async checkTopics(): Promise<void> {
    for (const topic of [...Object.keys(TOPICS), "ledger"]) {
      assert.deepEqual(await this.#deployment.values(topic), this.acknowledged.get(topic), topic);
    }
  }

  async close(): Promise<void> {
    await this.#transactional.disconnect();
  }
}

async function checkCycles(deployment: Deployment): Promise<string> {
  const workload = new Workload(deployment);
  await workload.setUp();
  const { clusterId } = await deployment.http("GET", "cluster");
  let isOver = false;
  const cycles = async (): Promise<void> => {
    // The last cycle is a handover instead of a SIGTERM.
    for (let cycle = 0; cycle <= CYCLES; cycle += 1) {
      await workload.finishPending(cycle % 3 !== 2);
      await Promise.all([workload.beginTransaction(`cycle ${cycle}`), workload.consume(), workload.lease()]);
      const old = deployment.broker;
      if (cycle < CYCLES) await deployment.stop();
      await deployment.spawn().ready();
      assert.equal((await old.exited).code, cycle < CYCLES ? 0 : EXIT_REMOVED);
      assert.equal((await deployment.http("GET", "cluster")).clusterId, clusterId);
      await workload.checkDenial();
    }
  };
  await Promise.all([workload.produce(() => isOver), cycles().finally(() => isOver = true)]);
  const jobs = workload.acknowledged.get("jobs")!;
  for (const endMs = Date.now() + HANG_MS_MAX; workload.finishedJobs.length < jobs.length && Date.now() < endMs;) {
    await workload.finishPending(true);
    await workload.lease();
  }
  await workload.finishPending(true);
  await workload.consume();
  await workload.close();
  assert.deepEqual(workload.finishedJobs.toSorted(), jobs.toSorted());
  assert.deepEqual((await deployment.values("jobs")).toSorted(), jobs.toSorted());
  assert.deepEqual(workload.consumed, workload.acknowledged.get("plain"));
  await workload.checkTopics();

  await deployment.cli(["backup", "status", "--wait"]);
  assert.match(await deployment.cli(["backup", "verify", "--bucket", deployment.bucket]), /a restore would work/);
  await deployment.broker.kill();
  await deployment.spawn("restore").ready();
  await Promise.all([workload.checkTopics(), workload.checkDenial()]);
  return `${[...workload.acknowledged.values()].flat().length} records`;
}

/** Each round kills the broker one write later, after the store has executed it, until the operation completes. */
async function checkKills(deployment: Deployment): Promise<string> {
  const proxy = deployment.cleanup.use(new StoreProxy(deployment.environment["AWS_ENDPOINT_URL"]!));
  await deployment.stop();
  deployment.environment["AWS_ENDPOINT_URL"] = await proxy.listen();
  await deployment.spawn().ready();
  for (const [name, config] of Object.entries(TOPICS)) {
    await deployment.http("PUT", `topics/${name}`, { partitions: 1, config });
  }
  const write = (value: string) =>
    Promise.all(
      Object.keys(TOPICS).map((topic) => deployment.http("POST", `topics/${topic}/records`, [{ key: value, value }])),
    );
  const steps = { shutdown: 0, resume: 0 };
  for (const phase of ["shutdown", "resume"] as const) {
    for (let wasKilled = true; wasKilled; steps[phase] += Number(wasKilled)) {
      const value = `${phase} ${steps[phase]}`;
      await write(value);
      if (phase === "resume") await deployment.stop();
      else {
        await deployment.cli(["backup", "status", "--wait"]);
        await write(`after ${value}`);
      }
      let remaining = steps[phase];
      wasKilled = false;
      proxy.rule = async (line, pass) => {
        const response = await pass();
        if ((phase === "shutdown" && line.startsWith("GET")) || remaining-- > 0) return response;
        wasKilled = true;
        await deployment.broker.kill();
        return null;
      };
      await (phase === "shutdown" ? deployment.broker.stop() : deployment.spawn().ready().catch(() => {}));
      proxy.rule = PASS;
      await deployment.broker.kill();
      await deployment.spawn("restore").ready();
      for (const topic of Object.keys(TOPICS)) {
        assert.ok((await deployment.values(topic)).includes(value), `${topic} lost ${value}`);
      }
    }
  }
  return `${steps.shutdown} steps of a shutdown, ${steps.resume} of a resume`;
}

async function checkResumeTime(deployment: Deployment): Promise<string> {
  const config = {
    "max.message.bytes": "10000000",
    "segment.bytes": "268435456",
    "local.retention.bytes": "1000000000",
  };
  await deployment.http("PUT", "topics/large", { partitions: 1, config });
  const value = randomBytes(5_000_000);
  const medians: number[] = [];
  let written = 0;
  for (const sizeBytes of [10_000_000, 5_000_000_000]) {
    while (written < sizeBytes) {
      await deployment.http("POST", "topics/large/raw", value);
      written += value.length;
      // Producing is faster than uploading, and one wait for the entire backlog could time out.
      if (written === sizeBytes || written % 250_000_000 === 0) await deployment.cli(["backup", "status", "--wait"]);
    }
    const durations: number[] = [];
    for (let round = 0; round < 5; round += 1) {
      await deployment.stop();
      const broker = deployment.spawn();
      const startedMs = performance.now();
      await deployment.http("POST", "topics/large/records", [{ value: "first" }], 5);
      durations.push(Math.round(performance.now() - startedMs));
      await broker.ready();
    }
    medians.push(durations.sort((one, other) => one - other)[2]!);
    const metrics = await fetch(`${deployment.broker.http}/metrics`, {
      headers: { authorization: `Bearer ${deployment.token}` },
    });
    // The time depends on the machine's load. What a resume transfers does not.
    assert.match(await metrics.text(), /^sentinel_bucket_downloaded_bytes_total 0$/m);
    assert.ok(deployment.diskBytes() < 1_000_000, `the resumed logs have ${deployment.diskBytes()} bytes`);
  }
  return `first acknowledgement after ${medians[0]} ms with 10 MB, ${medians[1]} ms with 5 GB (medians of 5)`;
}

const CHECKS: Readonly<Record<string, (deployment: Deployment) => Promise<string>>> = {
  [`${CYCLES} cycles of load, SIGTERM and an empty disk, then a handover and a restore`]: checkCycles,
  ...IS_NAMED && {
    "kill -9 at each request of a shutdown and of a resume": checkKills,
    "the time of a resume does not depend on the size of a topic": checkResumeTime,
  },
};

const root = mkdtempSync(join(tmpdir(), "sentinel-backup-"));
try {
  await using store = await Seaweed.start(installSeaweed(cacheDirectory()), join(root, "store"));
  const chosen = Object.entries(CHECKS).filter(([name]) => name.match(process.argv[2] ?? ""));
  let failed = 0;
  for (const [name, check] of chosen) {
    await using deployment = new Deployment(store, root);
    try {
      await deployment.start();
      console.log(`ok      ${name}: ${await check(deployment)}`);
    } catch (thrown) {
      failed += 1;
      console.log(`FAILED  ${name}`, thrown, deployment.broker?.errors);
    }
  }
  console.log(`${chosen.length - failed} passed, ${failed} failed`);
  process.exitCode = Number(failed > 0);
} catch (thrown) {
  if (!(thrown instanceof CannotRun)) throw thrown;
  console.log(`cannot run: ${thrown.message}`);
} finally {
  rmSync(root, { recursive: true, force: true });
}
process.exit();
