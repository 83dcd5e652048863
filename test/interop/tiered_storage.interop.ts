/**
 * Verifies tiered storage with broker processes and a real SeaweedFS, connected through a fault-injecting proxy. An
 * optional argument selects checks by name.
 */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { setTimeout as pause } from "node:timers/promises";
import { emptyManifest, MANIFEST, VersionedObject } from "../../src/tiered_storage/manifests.ts";
import { inParallel } from "../../src/base/async.ts";
import { ROOT } from "../../tools/paths.mjs";
import { currentPlatform } from "../adapters/current.ts";
import { checkBucket } from "../conformance/object_store.ts";
import { installReaders, kafkaOf, kcatProgram, readByKcat, READERS } from "../tiered_storage/readers.ts";
import { installSeaweed, Seaweed } from "../tiered_storage/seaweed.ts";
import { errorResponse, PASS, type ProxyRule, StoreProxy } from "../tiered_storage/store_proxy.ts";
import { freeClusterPorts } from "../cluster/free_ports.ts";
import { HANG_MS_MAX } from "../test_timeout.ts";
import { type BrokerOptions, BrokerProcess } from "../processes/broker_process.ts";
import { ClusterProcesses } from "../processes/cluster_processes.ts";
import { type ProgramKind, shell, shellWord } from "../processes/sentinel_command.ts";
import { cacheDirectory, CannotRun } from "./suite.mjs";

const IS_NAMED = process.env["SENTINEL_INTEROP_NAMED"] === "1";
const KIND = (process.env["SENTINEL_INTEROP_RUNTIME"] ?? "bun") as ProgramKind;
const OUTAGE_MS = 1_000 * Number(process.env["SENTINEL_BUCKET_GONE_SECONDS"] ?? 0);
/** Matches the checks that run when the suite is not selected by name. */
const ALWAYS_REGEXP = /ignores|multipart|is down|backup\.md/;
const KILL_POINTS = IS_NAMED ? ["before", "after"] as const : ["after"] as const;
const ORDERS = "/v1/topics/orders";
const CONFIG = { "local.retention.bytes": "0", "max.message.bytes": "10000000" };
const readers = { ...READERS };
const { network, random } = currentPlatform();

async function until(what: string, condition: () => unknown): Promise<void> {
  for (const endMs = Date.now() + HANG_MS_MAX; !await condition(); await pause(50)) assert.ok(Date.now() < endMs, what);
}

/**
 * Sends an HTTP request, retrying on status 503 and above. POST requests carry an idempotency key, so retries are safe.
 */
async function httpRequest({ http }: BrokerProcess, path: string, method = "GET", body?: unknown) {
  const headers = {
    "content-type": "application/json",
    ...(method === "POST" ? { "idempotency-key": crypto.randomUUID() } : {}),
  };
  const text = typeof body === "string" ? body : JSON.stringify(body) ?? null;
  for (const endMs = Date.now() + HANG_MS_MAX;; await pause(50)) {
    const response = await fetch(http + path, { method, headers, body: text });
    const result = await response.json();
    if (response.ok) return result;
    assert.ok(response.status >= 503 && Date.now() < endMs, JSON.stringify(result));
  }
}

async function metric({ http }: BrokerProcess, name: string): Promise<number> {
  const text = await (await fetch(`${http}/metrics?collect=node`)).text();
  return Number(new RegExp(`^sentinel_bucket_${name} (\\d+)`, "m").exec(text)![1]);
}

/**
 * The fixture of one check: its bucket prefix, proxy and directory, and the values acknowledged in partition 0 of
 * `orders`.
 */
class Fixture {
  readonly values: string[] = [];
  readonly cleanup = new AsyncDisposableStack();
  readonly prefix = crypto.randomUUID();
  readonly args = [
    "--bucket",
    `s3://logs/${this.prefix}`,
    "--bucket-upload-interval=1",
    "--group-initial-rebalance-delay-ms=0",
  ];
  readonly store: Seaweed;
  readonly proxy: StoreProxy;
  readonly directory: string;
  environment: Record<string, string> = {};
  /** The broker that receives requests. */
  broker!: BrokerProcess;

  constructor(store: Seaweed, root: string) {
    this.store = store;
    this.proxy = this.cleanup.use(new StoreProxy(store.environment.AWS_ENDPOINT_URL));
    mkdirSync(this.directory = join(root, this.prefix));
  }

  spawn(data = "data", options: BrokerOptions = {}): BrokerProcess {
    const { args, environment } = this;
    const dataPath = join(this.directory, data);
    return this.broker = this.cleanup.use(new BrokerProcess({ kind: KIND, dataPath, args, environment, ...options }));
  }

  async cluster(command: "serve" | "restore"): Promise<BrokerProcess[]> {
    const { args, environment } = this;
    const options = {
      dataPath: join(this.directory, command),
      args,
      nodes: Array(3).fill({ subcommand: command, environment }),
    };
    const { nodes } = this.cleanup.use(await ClusterProcesses.start({ kinds: [KIND, KIND, KIND], ...options }));
    this.broker = nodes[0]!.process;
    return nodes.map((node) => node.process);
  }

  /** Starts a broker if none is running, and produces a record that ends up only in the object store. */
  async setUp(data = "data"): Promise<void> {
    await (this.broker ?? this.spawn()).ready();
    // The second PUT must match the existing topic, even though the broker has added a config to it.
    for (const _ of [1, 2]) await httpRequest(this.broker, ORDERS, "PUT", { partitions: 2, config: CONFIG });
    await this.produce();
    await this.waitUntilOffloaded(data);
  }

  async produce(sizeBytes = 100): Promise<void> {
    const value = `v${randomBytes(sizeBytes / 2).toString("hex")}`;
    await httpRequest(this.broker, `${ORDERS}/raw?partition=0`, "POST", value);
    this.values.push(value);
  }

  localStart(data = "data"): number {
    const names = readdirSync(join(this.directory, data, "orders-0")).filter((name) => name.endsWith(".log"));
    return parseInt(names.sort()[0]!);
  }

  async waitUntilOffloaded(data = "data"): Promise<void> {
    const { tail } = await httpRequest(this.broker, `${ORDERS}/partitions/0/records?from=latest`);
    await until("uploaded segments were not deleted from the local disk", () => this.localStart(data) >= tail);
  }

  async waitUntilSaved(brokers: readonly BrokerProcess[]): Promise<void> {
    const seconds = Date.now() / 1_000;
    const saved = () => Promise.all(brokers.map((broker) => metric(broker, "saved_timestamp_seconds")));
    await until(
      "committed offsets were not saved to the object store",
      async () => Math.max(...await saved()) > seconds,
    );
  }

  async checkRecords(): Promise<void> {
    const values: string[] = [];
    for (let page = { next: "earliest", tail: "", records: [] }; page.next !== page.tail;) {
      page = await httpRequest(this.broker, `${ORDERS}/partitions/0/records?from=${page.next}`);
      values.push(...page.records.map(({ value }) => value));
    }
    assert.ok(
      String(values) === String(this.values),
      `the ${values.length} records read differ from the ${this.values.length} produced`,
    );
  }

  /**
   * Kills the broker on a matching request: either before the store receives it, or after the store has executed it but
   * before the broker gets the response.
   */
  killAt(request: RegExp, killPoint: "before" | "after"): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.proxy.rule = async (line, pass) => {
      if (!request.test(line)) return await pass();
      this.proxy.rule = async () => null;
      if (killPoint === "after") await pass();
      await this.broker.kill();
      this.proxy.rule = PASS;
      resolve();
      return null;
    };
    return promise;
  }
}

async function killUploads(fixture: Fixture, steps: readonly RegExp[], sizeBytes: number): Promise<void> {
  await fixture.setUp();
  for (const killPoint of KILL_POINTS) {
    // Delay the upload until the produce is acknowledged. Each restart then repeats the upload and gets one step
    // further.
    const { promise: produced, resolve } = Promise.withResolvers<void>();
    fixture.proxy.rule = (line, pass) => produced.then(() => fixture.proxy.rule(line, pass));
    await fixture.produce(sizeBytes);
    for (const [at, step] of steps.entries()) {
      const killed = fixture.killAt(step, killPoint);
      if (at === 0) resolve();
      else fixture.spawn();
      await killed;
      assert.equal(fixture.localStart(), fixture.values.length - 1);
    }
    await fixture.spawn().ready();
    await fixture.waitUntilOffloaded();
    await fixture.checkRecords();
  }
}

/**
 * Checks that records are accepted and kept locally while the store follows `rule`, even across a restart, and are
 * uploaded once it recovers.
 */
async function checkOutage(fixture: Fixture, rule: ProxyRule, { forMs = 0, restarts = true } = {}): Promise<void> {
  await fixture.setUp();
  let writes = 0;
  fixture.proxy.rule = (line, pass) => {
    if (/^PUT .*\.log/.test(line)) writes += 1;
    return rule(line, pass);
  };
  const endMs = Date.now() + forMs;
  do {
    await fixture.produce();
    await pause(forMs / 500);
  } while (Date.now() < endMs);
  await until("no upload was attempted", () => writes > 0);
  if (restarts) {
    await until("the broker did not log the failure", () => fixture.broker.errors.includes("s3://logs/"));
    await fixture.broker.kill();
    await fixture.spawn().ready();
  }
  await fixture.produce();
  assert.equal(fixture.localStart(), 1);
  assert.ok(await metric(fixture.broker, "pending_bytes") > 0);
  fixture.proxy.rule = PASS;
  await fixture.waitUntilOffloaded();
  await fixture.checkRecords();
}

const MANIFEST_SWAP = /^PUT .*\/0\/manifest/;

const CHECKS: Readonly<Record<string, (fixture: Fixture) => Promise<void>>> = {
  "the real object store behaves like the simulated one": ({ store, prefix }) =>
    checkBucket(store.bucket(prefix), IS_NAMED ? 1_001 : 3),

  async "exactly one of two leaders wins the race for a manifest"({ store, prefix }) {
    await inParallel(100, async (key) => {
      const leaders = [1, 2].map(() =>
        new VersionedObject({ bucket: store.bucket(prefix), random }, `${key}`, MANIFEST)
      );
      for (const round of ["created", "replaced"]) {
        for (const leader of leaders) await leader.load();
        // Retry, because SeaweedFS occasionally returns 500 under load.
        const won: boolean[] = [];
        await Promise.all(
          leaders.map((leader, epoch) =>
            until(
              "the store keeps failing",
              () => leader.swap(emptyManifest("", epoch)).then((hasWon) => (won[epoch] = hasWon, true), () => false),
            )
          ),
        );
        assert.deepEqual(won.toSorted(), [false, true], round);
        assert.equal((await leaders[0]!.load())!.epoch, won.indexOf(true));
      }
    });
  },

  async "startup rejects a store that ignores conditional writes, and reports wrong credentials"(fixture) {
    const environment = { ...fixture.environment, AWS_SECRET_ACCESS_KEY: "wrong" };
    await assert.rejects(fixture.spawn("data", { environment }).ready(), /403 SignatureDoesNotMatch/);
    fixture.proxy.rule = async (line, pass) =>
      line.startsWith("PUT") ? { status: 200, headers: { etag: '"1"' }, body: new Uint8Array() } : await pass();
    await assert.rejects(fixture.spawn().ready(), /2 of 2 writes with the same If-None-Match succeeded/);
  },

  "kill -9 at each step of an upload": (fixture) =>
    killUploads(fixture, [/^PUT .*\.log/, /^PUT .*\.index/, /^PUT .*\.timeindex/, MANIFEST_SWAP], 100),

  "kill -9 at each step of a multipart upload": (fixture) =>
    killUploads(fixture, [/^POST .*uploads/, /partNumber=2/, /^POST .*uploadId/], 9_000_000),

  async "kill -9 at each step of a trim"(fixture) {
    await fixture.setUp();
    await fixture.produce();
    await fixture.waitUntilOffloaded();
    for (const [at, killPoint] of (["before", "after"] as const).entries()) {
      const killed = fixture.killAt(MANIFEST_SWAP, killPoint);
      // Retain a single record. In the second round the config is already set, so the trim runs at startup.
      const config = { "retention.bytes": "100" };
      if (at === 0) void httpRequest(fixture.broker, ORDERS, "PATCH", { config }).catch(() => {});
      else fixture.spawn();
      await killed;
    }
    await fixture.spawn().ready();
    fixture.values.shift();
    await fixture.checkRecords();
  },

  async "kill -9 at each step of a restore"(fixture) {
    await fixture.setUp();
    await httpRequest(fixture.broker, "/v1/groups/g/offsets", "PUT", {
      offsets: [{ topic: "orders", partition: 0, offset: 1 }],
    });
    await fixture.waitUntilSaved([fixture.broker]);
    await fixture.broker.kill();
    for (const step of [/^PUT .*cluster.json/, MANIFEST_SWAP, /^PUT .*cluster.json/]) {
      for (const killPoint of KILL_POINTS) {
        const killed = fixture.killAt(step, killPoint);
        fixture.spawn("new", { subcommand: "restore" });
        await killed;
      }
    }
    await fixture.spawn("new").ready();
    await fixture.produce();
    await fixture.checkRecords();
    assert.equal((await httpRequest(fixture.broker, "/v1/groups/g/offsets")).offsets[0].offset, 1);
    await assert.rejects(fixture.spawn().ready(), /belongs to cluster/);
  },

  "the store is slow": (fixture) =>
    checkOutage(
      fixture,
      (_, pass) => until("the store never recovered", () => fixture.proxy.rule === PASS).then(pass),
      { restarts: false },
    ),
  "the store is full": (fixture) =>
    checkOutage(
      fixture,
      async (line, pass) => line.startsWith("PUT") ? errorResponse(507, "InsufficientStorage") : await pass(),
    ),
  "the store denies writes": (fixture) =>
    checkOutage(
      fixture,
      async (line, pass) => line.startsWith("PUT") ? errorResponse(403, "AccessDenied") : await pass(),
    ),
  "the store is down": (fixture) => checkOutage(fixture, async () => null, { forMs: OUTAGE_MS }),

  async "after losing a leader and then all disks, every client reads the same records from the restored cluster"(
    fixture,
  ) {
    const nodes = await fixture.cluster("serve");
    await fixture.setUp("serve/node-1");
    const { leader } = (await httpRequest(fixture.broker, ORDERS)).partitions[0];
    await fixture.produce();
    await nodes.splice(leader - 1, 1)[0]!.kill();
    fixture.broker = nodes[0]!;
    const middleMs = Date.now();
    for (let count = 0; count < 20; count += 1) await fixture.produce(1_000);
    await httpRequest(fixture.broker, "/v1/groups/g/offsets", "PUT", {
      offsets: [{ topic: "orders", partition: 0, offset: 2 }],
    });
    await fixture.waitUntilOffloaded(`serve/node-${leader === 1 ? 2 : 1}`);
    await fixture.waitUntilSaved(nodes);
    assert.deepEqual(await readByKcat(fixture.broker, fixture.values.length), fixture.values);
    const described = async () => {
      const { config, partitions } = await httpRequest(fixture.broker, ORDERS);
      return [config, partitions.map(({ replicas }: { replicas: number[] }) => replicas.length)];
    };
    const [before, { clusterId }] = [await described(), await httpRequest(fixture.broker, "/v1/cluster")];
    for (const node of nodes) await node.kill();

    await fixture.cluster("restore");
    assert.deepEqual(await described(), before);
    assert.notEqual((await httpRequest(fixture.broker, "/v1/cluster")).clusterId, clusterId);
    await fixture.produce();
    await fixture.waitUntilOffloaded("restore/node-1");
    await fixture.checkRecords();
    for (const [name, read] of Object.entries(readers)) {
      assert.deepEqual(await read(fixture.broker, fixture.values.length), fixture.values, name);
    }
    assert.deepEqual(await readByKcat(fixture.broker, 1, `s@${middleMs}`), [fixture.values[2]]);
    const admin = kafkaOf(fixture.broker).admin();
    assert.equal((await admin.fetchOffsets({ groupId: "g" }))[0]!.partitions[0]!.offset, "2");
    await admin.disconnect();
  },

  "the commands of docs/tiered-storage.md work as written": (fixture) => checkCommands(fixture, "tiered-storage", 1),
  "the commands of docs/backup.md work as written": (fixture) => checkCommands(fixture, "backup", 0),
};

/** Runs the shell blocks of a page, except the first `skipped`, which set the reader's own credentials. */
async function checkCommands({ directory, store }: Fixture, name: string, skipped: number): Promise<void> {
  const page = readFileSync(join(ROOT, `docs/${name}.md`), "utf8");
  const [port, http] = await freeClusterPorts(network, 2);
  const commands = [...page.matchAll(/```sh\n(.*?)```/gs)].slice(skipped).map(([, block]) => block).join("").replaceAll(
    "8080",
    `${http}`,
  ).replace(/^ +/gm, "");
  const variables = {
    ...store.environment,
    SENTINEL_PORT: port,
    SENTINEL_HTTP_PORT: http,
    SENTINEL_BROKER: `127.0.0.1:${port}`,
    SENTINEL_HTTP: `127.0.0.1:${http}`,
    PATH: `${directory}:$PATH`,
  };
  writeFileSync(join(directory, "sentinel"), `#!/bin/sh\nexec ${shellWord(KIND)} "$@"\n`, { mode: 0o700 });
  const exports = Object.entries(variables).map(([name, value]) => `export ${name}="${value}"\n`).join("");
  const { code, out, errors } = await shell(`set -e; trap 'kill $!' EXIT; cd "${directory}"\n${exports}${commands}`);
  assert.equal(code, 0, errors);
  assert.deepEqual(out.match(/^(one|two|three)$/gm), commands.match(/(?<=^# > ).*/gm));
}

/** Runs the checks concurrently, because they spend most of their time waiting. */
async function runChecks(root: string): Promise<boolean[]> {
  await using store = await Seaweed.start(installSeaweed(cacheDirectory()), join(root, "store"));
  const chosen = Object.entries(CHECKS).filter(([name]) =>
    name.match(process.argv[2] ?? (IS_NAMED ? "" : ALWAYS_REGEXP))
  );
  return await Promise.all(chosen.map(async ([name, check]) => {
    const fixture = new Fixture(store, root);
    await using _ = fixture.cleanup;
    fixture.environment = { ...store.environment, AWS_ENDPOINT_URL: await fixture.proxy.listen() };
    try {
      await Promise.race([
        check(fixture),
        pause(OUTAGE_MS + 2 * HANG_MS_MAX).then(() => assert.fail("the check timed out")),
      ]);
      console.log(`ok      ${name}`);
      return true;
    } catch (thrown) {
      console.log(`FAILED  ${name}`, thrown, fixture.broker?.errors);
      return false;
    }
  }));
}

const root = mkdtempSync(join(tmpdir(), "sentinel-bucket-"));
try {
  if (IS_NAMED) {
    kcatProgram();
    Object.assign(readers, installReaders());
  }
  const results = await runChecks(root);
  const failed = results.filter((isOk) => !isOk).length;
  if (failed > 0) console.log(readFileSync(join(root, "store/log"), "utf8").slice(-5_000));
  console.log(`${results.length - failed} passed, ${failed} failed`);
  process.exitCode = Number(failed > 0);
} catch (thrown) {
  if (!(thrown instanceof CannotRun)) throw thrown;
  console.log(`cannot run: ${thrown.message}`);
} finally {
  rmSync(root, { recursive: true, force: true });
}
process.exit();
