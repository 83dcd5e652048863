/** Real brokers and a real SeaweedFS, with a proxy between them that fails. An argument chooses checks by their names. */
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
import { PASS, type ProxyRule, refusal, StoreProxy } from "../tiered_storage/store_proxy.ts";
import { freeClusterPorts } from "../cluster/free_ports.ts";
import { HANG_MS_MAX } from "../test_timeout.ts";
import { type BrokerOptions, BrokerProcess } from "../processes/broker_process.ts";
import { ClusterProcesses } from "../processes/cluster_processes.ts";
import { type ProgramKind, shell, shellWord } from "../processes/sentinel_command.ts";
import { cacheDirectory, CannotRun } from "./suite.mjs";

const IS_NAMED = process.env["SENTINEL_INTEROP_NAMED"] === "1";
const KIND = (process.env["SENTINEL_INTEROP_RUNTIME"] ?? "bun") as ProgramKind;
const GONE_MS = 1_000 * Number(process.env["SENTINEL_BUCKET_GONE_SECONDS"] ?? 0);
/** The checks that run when the suite is not asked for by name. */
const ALWAYS_REGEXP = /ignores|in parts|is gone|tiered-storage\.md/;
const MOMENTS = IS_NAMED ? ["before", "after"] as const : ["after"] as const;
const ORDERS = "/v1/topics/orders";
const CONFIG = { "local.retention.bytes": "0", "max.message.bytes": "10000000" };
const readers = { ...READERS };
const { network, random } = currentPlatform();

async function until(what: string, condition: () => unknown): Promise<void> {
  for (const endMs = Date.now() + HANG_MS_MAX; !await condition(); await pause(50)) assert.ok(Date.now() < endMs, what);
}

/** What is refused for now, and has not happened, is asked again. */
async function ask({ http }: BrokerProcess, path: string, method = "GET", body?: unknown) {
  const headers = {
    "content-type": "application/json",
    ...(method === "POST" ? { "idempotency-key": crypto.randomUUID() } : {}),
  };
  const text = typeof body === "string" ? body : JSON.stringify(body) ?? null;
  for (const endMs = Date.now() + HANG_MS_MAX;; await pause(50)) {
    const response = await fetch(http + path, { method, headers, body: text });
    const answer = await response.json();
    if (response.ok) return answer;
    assert.ok(response.status >= 503 && Date.now() < endMs, JSON.stringify(answer));
  }
}

async function metric({ http }: BrokerProcess, name: string): Promise<number> {
  const text = await (await fetch(`${http}/metrics?collect=node`)).text();
  return Number(new RegExp(`^sentinel_bucket_${name} (\\d+)`, "m").exec(text)![1]);
}

/** One check's prefix, proxy and directory, and what was acknowledged in partition 0 of `orders`. */
class Site {
  readonly values: string[] = [];
  readonly ends = new AsyncDisposableStack();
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
  /** The one that is asked. */
  broker!: BrokerProcess;

  constructor(store: Seaweed, root: string) {
    this.store = store;
    this.proxy = this.ends.use(new StoreProxy(store.environment.AWS_ENDPOINT_URL));
    mkdirSync(this.directory = join(root, this.prefix));
  }

  spawn(data = "data", options: BrokerOptions = {}): BrokerProcess {
    const { args, environment } = this;
    const dataPath = join(this.directory, data);
    return this.broker = this.ends.use(new BrokerProcess({ kind: KIND, dataPath, args, environment, ...options }));
  }

  async cluster(command: "serve" | "restore"): Promise<BrokerProcess[]> {
    const { args, environment } = this;
    const options = {
      dataPath: join(this.directory, command),
      args,
      nodes: Array(3).fill({ subcommand: command, environment }),
    };
    const { nodes } = this.ends.use(await ClusterProcesses.start({ kinds: [KIND, KIND, KIND], ...options }));
    this.broker = nodes[0]!.process;
    return nodes.map((node) => node.process);
  }

  /** A broker, unless there is one, with a record that is only in the bucket. */
  async begin(data = "data"): Promise<void> {
    await (this.broker ?? this.spawn()).ready();
    // The second one finds the topic that it asks for, though the broker has added a setting.
    for (const _ of [1, 2]) await ask(this.broker, ORDERS, "PUT", { partitions: 2, config: CONFIG });
    await this.produce();
    await this.whenOffDisk(data);
  }

  async produce(sizeBytes = 100): Promise<void> {
    const value = `v${randomBytes(sizeBytes / 2).toString("hex")}`;
    await ask(this.broker, `${ORDERS}/raw?partition=0`, "POST", value);
    this.values.push(value);
  }

  localStart(data = "data"): number {
    const names = readdirSync(join(this.directory, data, "orders-0")).filter((name) => name.endsWith(".log"));
    return parseInt(names.sort()[0]!);
  }

  async whenOffDisk(data = "data"): Promise<void> {
    const { tail } = await ask(this.broker, `${ORDERS}/partitions/0/records?from=latest`);
    await until("the disk keeps what it should not", () => this.localStart(data) >= tail);
  }

  async whenSaved(brokers: readonly BrokerProcess[]): Promise<void> {
    const seconds = Date.now() / 1_000;
    const saved = () => Promise.all(brokers.map((broker) => metric(broker, "saved_timestamp_seconds")));
    await until("offsets are not saved", async () => Math.max(...await saved()) > seconds);
  }

  async checkRecords(): Promise<void> {
    const values: string[] = [];
    for (let page = { next: "earliest", tail: "", records: [] }; page.next !== page.tail;) {
      page = await ask(this.broker, `${ORDERS}/partitions/0/records?from=${page.next}`);
      values.push(...page.records.map(({ value }) => value));
    }
    assert.ok(
      String(values) === String(this.values),
      `${values.length} records are not the ${this.values.length} sent`,
    );
  }

  /** kill -9 when such a request comes: before the store has it, or when it has done it and the broker does not know. */
  killAt(request: RegExp, moment: "before" | "after"): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.proxy.rule = async (line, pass) => {
      if (!request.test(line)) return await pass();
      this.proxy.rule = async () => null;
      if (moment === "after") await pass();
      await this.broker.kill();
      this.proxy.rule = PASS;
      resolve();
      return null;
    };
    return promise;
  }
}

async function killUploads(site: Site, steps: readonly RegExp[], sizeBytes: number): Promise<void> {
  await site.begin();
  for (const moment of MOMENTS) {
    // The upload waits for the producer's answer. Then each start begins it anew, and gets one step further.
    const { promise: produced, resolve } = Promise.withResolvers<void>();
    site.proxy.rule = (line, pass) => produced.then(() => site.proxy.rule(line, pass));
    await site.produce(sizeBytes);
    for (const [at, step] of steps.entries()) {
      const killed = site.killAt(step, moment);
      if (at === 0) resolve();
      else site.spawn();
      await killed;
      assert.equal(site.localStart(), site.values.length - 1);
    }
    await site.spawn().ready();
    await site.whenOffDisk();
    await site.checkRecords();
  }
}

/** Records are taken and kept while the store follows `rule`, also after a restart; afterwards all is uploaded. */
async function outlast(site: Site, rule: ProxyRule, { forMs = 0, restarts = true } = {}): Promise<void> {
  await site.begin();
  let writes = 0;
  site.proxy.rule = (line, pass) => {
    if (/^PUT .*\.log/.test(line)) writes += 1;
    return rule(line, pass);
  };
  const endMs = Date.now() + forMs;
  do {
    await site.produce();
    await pause(forMs / 500);
  } while (Date.now() < endMs);
  await until("no upload is tried", () => writes > 0);
  if (restarts) {
    await until("the log says nothing", () => site.broker.errors.includes("s3://logs/"));
    await site.broker.kill();
    await site.spawn().ready();
  }
  await site.produce();
  assert.equal(site.localStart(), 1);
  assert.ok(await metric(site.broker, "pending_bytes") > 0);
  site.proxy.rule = PASS;
  await site.whenOffDisk();
  await site.checkRecords();
}

const MANIFEST_SWAP = /^PUT .*\/0\/manifest/;

const CHECKS: Readonly<Record<string, (site: Site) => Promise<void>>> = {
  "the store is what the simulated one is": ({ store, prefix }) =>
    checkBucket(store.bucket(prefix), IS_NAMED ? 1_001 : 3),

  async "two leaders race for a manifest, and one wins"({ store, prefix }) {
    await inParallel(100, async (key) => {
      const leaders = [1, 2].map(() =>
        new VersionedObject({ bucket: store.bucket(prefix), random }, `${key}`, MANIFEST)
      );
      for (const round of ["made", "replaced"]) {
        for (const leader of leaders) await leader.load();
        // A busy SeaweedFS answers 500 now and then.
        const won: boolean[] = [];
        await Promise.all(
          leaders.map((leader, epoch) =>
            until(
              "the store fails",
              () => leader.swap(emptyManifest("", epoch)).then((isWon) => (won[epoch] = isWon, true), () => false),
            )
          ),
        );
        assert.deepEqual(won.toSorted(), [false, true], round);
        assert.equal((await leaders[0]!.load())!.epoch, won.indexOf(true));
      }
    });
  },

  async "a store that ignores conditions is refused, and wrong keys are named"(site) {
    const environment = { ...site.environment, AWS_SECRET_ACCESS_KEY: "wrong" };
    await assert.rejects(site.spawn("data", { environment }).ready(), /403 SignatureDoesNotMatch/);
    site.proxy.rule = async () => ({ status: 200, headers: { etag: '"1"' }, body: new Uint8Array() });
    await assert.rejects(site.spawn().ready(), /2 of 2 writes with the same If-None-Match passed/);
  },

  "kill -9 at each step of an upload": (site) =>
    killUploads(site, [/^PUT .*\.log/, /^PUT .*\.index/, /^PUT .*\.timeindex/, MANIFEST_SWAP], 100),

  "kill -9 at each step of an upload in parts": (site) =>
    killUploads(site, [/^POST .*uploads/, /partNumber=2/, /^POST .*uploadId/], 9_000_000),

  async "kill -9 at each step of a trim"(site) {
    await site.begin();
    await site.produce();
    await site.whenOffDisk();
    for (const [at, moment] of (["before", "after"] as const).entries()) {
      const killed = site.killAt(MANIFEST_SWAP, moment);
      // Room for one record. The second time the setting is there, and the start trims.
      const config = { "retention.bytes": "100" };
      if (at === 0) void ask(site.broker, ORDERS, "PATCH", { config }).catch(() => {});
      else site.spawn();
      await killed;
    }
    await site.spawn().ready();
    site.values.shift();
    await site.checkRecords();
  },

  async "kill -9 at each step of a restore"(site) {
    await site.begin();
    await ask(site.broker, "/v1/groups/g/offsets", "PUT", { offsets: [{ topic: "orders", partition: 0, offset: 1 }] });
    await site.whenSaved([site.broker]);
    await site.broker.kill();
    for (const step of [/^PUT .*cluster.json/, MANIFEST_SWAP, /^PUT .*cluster.json/]) {
      for (const moment of MOMENTS) {
        const killed = site.killAt(step, moment);
        site.spawn("new", { subcommand: "restore" });
        await killed;
      }
    }
    await site.spawn("new").ready();
    await site.produce();
    await site.checkRecords();
    assert.equal((await ask(site.broker, "/v1/groups/g/offsets")).offsets[0].offset, 1);
    await assert.rejects(site.spawn().ready(), /belongs to the cluster/);
  },

  "the store is slow": (site) =>
    outlast(site, (_, pass) => until("it stays slow", () => site.proxy.rule === PASS).then(pass), { restarts: false }),
  "the store is full": (site) =>
    outlast(site, async (line, pass) => line.startsWith("PUT") ? refusal(507, "InsufficientStorage") : await pass()),
  "the store refuses": (site) =>
    outlast(site, async (line, pass) => line.startsWith("PUT") ? refusal(403, "AccessDenied") : await pass()),
  "the store is gone": (site) => outlast(site, async () => null, { forMs: GONE_MS }),

  async "a cluster loses a leader, then all disks: every client reads the same from the restored one"(site) {
    const nodes = await site.cluster("serve");
    await site.begin("serve/node-1");
    const { leader } = (await ask(site.broker, ORDERS)).partitions[0];
    await site.produce();
    await nodes.splice(leader - 1, 1)[0]!.kill();
    site.broker = nodes[0]!;
    const middleMs = Date.now();
    for (let count = 0; count < 20; count += 1) await site.produce(1_000);
    await ask(site.broker, "/v1/groups/g/offsets", "PUT", { offsets: [{ topic: "orders", partition: 0, offset: 2 }] });
    await site.whenOffDisk(`serve/node-${leader === 1 ? 2 : 1}`);
    await site.whenSaved(nodes);
    assert.deepEqual(await readByKcat(site.broker, site.values.length), site.values);
    const described = async () => {
      const { config, partitions } = await ask(site.broker, ORDERS);
      return [config, partitions.map(({ replicas }: { replicas: number[] }) => replicas.length)];
    };
    const [before, { clusterId }] = [await described(), await ask(site.broker, "/v1/cluster")];
    for (const node of nodes) await node.kill();

    await site.cluster("restore");
    assert.deepEqual(await described(), before);
    assert.notEqual((await ask(site.broker, "/v1/cluster")).clusterId, clusterId);
    await site.produce();
    await site.whenOffDisk("restore/node-1");
    await site.checkRecords();
    for (const [name, read] of Object.entries(readers)) {
      assert.deepEqual(await read(site.broker, site.values.length), site.values, name);
    }
    assert.deepEqual(await readByKcat(site.broker, 1, `s@${middleMs}`), [site.values[2]]);
    const admin = kafkaOf(site.broker).admin();
    assert.equal((await admin.fetchOffsets({ groupId: "g" }))[0]!.partitions[0]!.offset, "2");
    await admin.disconnect();
  },

  async "docs/tiered-storage.md, typed as it stands there"({ directory, store }) {
    const page = readFileSync(join(ROOT, "docs/tiered-storage.md"), "utf8");
    const [port, http] = await freeClusterPorts(network, 2);
    // The first block has the reader's own keys. Ports are free ones.
    const typed = [...page.matchAll(/```sh\n(.*?)```/gs)].slice(1).map(([, block]) => block).join("").replaceAll(
      "8080",
      `${http}`,
    ).replace(/^ +/gm, "");
    const variables = {
      ...store.environment,
      ...{
        SENTINEL_PORT: port,
        SENTINEL_HTTP_PORT: http,
        SENTINEL_BROKER: `127.0.0.1:${port}`,
        SENTINEL_HTTP: `127.0.0.1:${http}`,
      },
      PATH: `${directory}:$PATH`,
    };
    writeFileSync(join(directory, "sentinel"), `#!/bin/sh\nexec ${shellWord(KIND)} "$@"\n`, { mode: 0o700 });
    const exports = Object.entries(variables).map(([name, value]) => `export ${name}="${value}"\n`).join("");
    const { code, out, errors } = await shell(`set -e; trap 'kill $!' EXIT; cd "${directory}"\n${exports}${typed}`);
    assert.equal(code, 0, errors);
    assert.deepEqual(out.match(/^(one|two|three)$/gm), typed.match(/(?<=^# > ).*/gm));
  },
};

/** They run beside each other: most of their time is waiting. */
async function runChecks(root: string): Promise<boolean[]> {
  await using store = await Seaweed.start(installSeaweed(cacheDirectory()), join(root, "store"));
  const chosen = Object.entries(CHECKS).filter(([name]) =>
    name.match(process.argv[2] ?? (IS_NAMED ? "" : ALWAYS_REGEXP))
  );
  return await Promise.all(chosen.map(async ([name, check]) => {
    const site = new Site(store, root);
    await using _ = site.ends;
    site.environment = { ...store.environment, AWS_ENDPOINT_URL: await site.proxy.listen() };
    try {
      await Promise.race([check(site), pause(GONE_MS + 2 * HANG_MS_MAX).then(() => assert.fail("it does not end"))]);
      console.log(`ok      ${name}`);
      return true;
    } catch (thrown) {
      console.log(`FAILED  ${name}`, thrown, site.broker?.errors);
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
