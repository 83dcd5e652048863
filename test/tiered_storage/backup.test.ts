/** Verifies the complete backup, the resume on an empty disk, the handover, and the fencing of displaced brokers. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { SimulatedClock } from "../../adapters/simulation/clock.ts";
import { NOT_SERVED, SERVED, SimulatedObjectStore } from "../../adapters/simulation/object_store.ts";
import { BUCKET_LIMITS } from "../../src/base/tiered_storage_limits.ts";
import { QUEUE_DEFAULTS } from "../../src/coordinator/group/lease/queue_settings.ts";
import { parseLeaseToken } from "../../src/coordinator/group/lease/types.ts";
import { buildRecordBatch } from "../../src/records/build_batch.ts";
import { buildMarkerBatch } from "../../src/records/transaction_marker.ts";
import { CATALOG, CATALOG_KEY, decodeDocument, encodeDocument } from "../../src/tiered_storage/manifests.ts";
import { verifyBucket } from "../../src/tiered_storage/verify_bucket.ts";
import { produce } from "../broker/broker_fixture.ts";
import { FaultyDisk } from "../storage/faulty_disk.ts";
import { bySize, deepTest } from "../test_size.ts";
import { SingleNodeFixture } from "./single_node_fixture.ts";

const RULE = { permission: "deny", operation: "read", resource: "topic", pattern: "literal", name: "orders" } as const;
const TOPICS = {
  table: { "cleanup.policy": "compact" },
  tree: { "storage.engine": "lsm" },
  both: { "cleanup.policy": "compact", "storage.engine": "lsm" },
};
/** Nothing is uploaded before a shutdown or a request. */
const LAZY = { bucketUploadInterval: 600 };
const bytesOf = (text: string): Uint8Array => new TextEncoder().encode(text);
const recordOf = (key: string, value: string | null) => (
  { key: bytesOf(key), value: value === null ? null : bytesOf(value), headers: [] }
);

class BackupFixture extends SingleNodeFixture {
  /** Starts a broker with one record in each kind of topic. */
  static async filled(settings = {}): Promise<BackupFixture> {
    const fixture = new BackupFixture();
    await fixture.restart({ ...LAZY, ...settings });
    for (const [name, config] of Object.entries({ orders: {}, ...TOPICS })) {
      await fixture.done(fixture.broker.createTopic(name, { config }));
      await fixture.put(name, "k", "a");
    }
    return fixture;
  }

  async put(topic: string, key: string, value: string | null): Promise<void> {
    const records = [{ record: recordOf(key, value) }];
    const [outcome] = await this.done(this.broker.produceRecords(topic, records, { acks: "all" }));
    if (!outcome!.ok) throw outcome!.error;
  }

  /** The values of each topic, concatenated. */
  async contents(): Promise<string[]> {
    const found: string[] = [];
    for (const topic of ["orders", ...Object.keys(TOPICS)]) found.push(await this.values("earliest", topic));
    return found;
  }

  async uploadAll(): Promise<void> {
    while ((await this.done(this.broker.backupStatus(true))).behindMs !== 0) await this.pass(100);
  }

  restore(settings = {}): Promise<void> {
    return this.restart({ restore: true, ...settings }, new FaultyDisk());
  }

  verify(keys = this.secrets) {
    const bucket = new SimulatedObjectStore(this.store, new SimulatedClock(this.scheduler));
    return this.done(verifyBucket(this.tier.platform, bucket, keys));
  }

  async lease() {
    const request = { topics: ["orders"], recordsMax: 10, bytesMax: 1_000, waitMs: 0 };
    await this.done(this.broker.groups.whenLoaded("jobs"));
    return await this.done(this.broker.groups.leases.acquire("jobs", request).result);
  }

  /** Adds one entry to every metadata table, a queue with a lease, and a delayed record. Returns the lease's token. */
  async addState(): Promise<string> {
    const { broker } = this;
    const password = { iterations: 4_096, salt: bytesOf("salt"), saltedPassword: new Uint8Array(32) };
    await this.done(broker.security.setPasswords("mallory", [{ mechanism: "SCRAM-SHA-256", ...password }]));
    await this.done(broker.security.createAcls([{ ...RULE, principal: "User:mallory", host: "*" }]));
    await this.done(broker.security.createToken({ name: "shop", rules: [RULE], expiresMs: null }));
    await this.done(broker.security.createSigningKey({ name: "edge", rules: [RULE], maxTtlSeconds: 60 }));
    await this.done(broker.security.alterQuotas([{ user: "mallory", limits: { producer_byte_rate: 1_000 } }]));
    await this.done(
      broker.alterBrokerConfig({ node: null, config: { "log.retention.ms": "-1" }, replacesConfig: false }),
    );
    const settings = { ...QUEUE_DEFAULTS, topics: ["orders"], maxAttempts: 7, visibilityTimeoutMs: 600_000 };
    await this.done(broker.groups.queues.configure("jobs", settings));
    const delayed = [{ record: recordOf("k", "later"), schedule: { delayMs: 20_000 } }];
    await this.done(broker.scheduled.produce("tree", null, delayed, { acks: "all" }));
    return (await this.lease())[0]!.token;
  }

  /** Appends a record of a transaction, and its marker unless `outcome` is null. */
  async transact(topic: string, value: string, outcome: "commit" | "abort" | null): Promise<void> {
    const replica = this.tier.topics.get(topic)!.replicas[0]!;
    const [nowMs, producer] = [this.tier.clock.nowMs(), { producerId: BigInt(value.charCodeAt(0)), producerEpoch: 0 }];
    const batch = buildRecordBatch([recordOf(value, value)], {
      nowMs,
      ...producer,
      baseSequence: 0,
      isTransactional: true,
    });
    await this.done(replica.append([batch]).acknowledged);
    if (outcome !== null) {
      await this.done(replica.append([buildMarkerBatch({ ...producer, outcome }, nowMs)]).acknowledged);
    }
  }

  get clusterId(): string {
    return this.broker.describeCluster().clusterId;
  }
}

const ALL_A = ["a", "a", "a", "a"];

test("restore recovers every kind of topic, security metadata, queue settings and delayed records", async () => {
  const fixture = await BackupFixture.filled({ secretFile: "secret" });
  await fixture.addState();
  const metadata = fixture.broker.portableMetadata();
  assert.equal(metadata.length, 6);
  const records = [{ record: recordOf("k", ""), dedupId: "once" }];
  const send = () => fixture.done(fixture.broker.produceIdempotent("both", null, records, { acks: "all" }));
  await send();
  await fixture.uploadAll();
  await fixture.restore({ secretFile: "secret" });
  assert.equal((await send()).replayed, true);
  assert.deepEqual([await fixture.contents(), fixture.broker.portableMetadata()], [ALL_A, metadata]);
  assert.equal((await fixture.lease())[0]!.leaseMs, 600_000, "the lease is dropped, and the settings are kept");
  await fixture.pass(21_000);
  assert.equal(await fixture.values("earliest", "tree"), "alater");
});

test("resume keeps the cluster id, leases and deduplication ids, without downloading tiered segments", async () => {
  const fixture = await BackupFixture.filled({ secretFile: "secret" });
  const token = await fixture.addState();
  const [clusterId, metadata] = [fixture.clusterId, fixture.broker.portableMetadata()];
  const records = [{ record: recordOf("k", "b"), dedupId: "once" }];
  const send = () => fixture.done(fixture.broker.produceIdempotent("orders", null, records, { acks: "all" }));
  await send();
  await fixture.resume({ ...LAZY, secretFile: "secret" });
  assert.deepEqual([fixture.clusterId, fixture.broker.portableMetadata()], [clusterId, metadata]);
  assert.deepEqual([(await send()).replayed, await fixture.offset("earliest-local")], [true, 2]);
  assert.deepEqual(await fixture.contents(), ["ab", "a", "a", "a"]);
  assert.deepEqual((await fixture.lease()).flatMap(({ records }) => records.map(({ offset }) => offset)), [1]);
  const acked = await fixture.done(
    fixture.broker.groups.leases.change("jobs", [{ kind: "ack", claim: parseLeaseToken(token) }]),
  );
  assert.deepEqual(acked, [{ error: null }]);
});

test("a resume keeps open transactions, and a restore has neither open nor aborted ones", async () => {
  const fixture = await BackupFixture.filled();
  const topics = ["orders", "table", "tree"];
  const openCounts = () => topics.map((name) => fixture.tier.topics.get(name)!.replicas[0]!.openTransactions().length);
  for (const topic of topics) {
    await fixture.transact(topic, "c", "commit");
    await fixture.transact(topic, "x", "abort");
  }
  await fixture.uploadAll();
  for (const topic of topics) await fixture.transact(topic, "o", null);
  await fixture.resume(LAZY);
  assert.deepEqual(openCounts(), [1, 1, 1]);
  await fixture.restore();
  assert.deepEqual([openCounts(), await fixture.contents()], [[0, 0, 0], ["ac", "ac", "ac", "a"]]);
});

test("no object reveals credentials, and only the secret file or an explicit flag restores the bucket", async () => {
  const fixture = await BackupFixture.filled({ secretFile: "secret" });
  await fixture.addState();
  await fixture.shutDown();
  const catalog = decodeDocument(CATALOG, fixture.store.objects.get(CATALOG_KEY)!.bytes);
  const objects = [...fixture.store.objects.values()].map(({ bytes }) => Buffer.from(bytes));
  objects.push(Buffer.from(typeof catalog === "string" ? assert.fail(catalog) : catalog.metadata!, "base64"));
  assert.deepEqual(objects.filter((bytes) => bytes.includes("mallory") || bytes.includes("storedKey")), []);
  const [old] = fixture.secrets;
  fixture.secrets = [new Uint8Array(32).fill(2)];
  await assert.rejects(fixture.restart({}, new FaultyDisk()), /encrypted with another secret file/);
  await assert.rejects(fixture.restore(), /--bucket-discard-credentials/);
  // A rotation: one cycle with both secrets, after which the old one is not needed.
  fixture.secrets = [...fixture.secrets, old!];
  await fixture.restart({}, new FaultyDisk());
  fixture.secrets = fixture.secrets.slice(0, 1);
  await fixture.resume();
  await fixture.restore();
  assert.equal(fixture.broker.securityStore.users().length, 1);
});

test("a bucket that was not cleanly closed reports the possible loss, and needs --bucket-takeover", async () => {
  const fixture = await BackupFixture.filled();
  await fixture.resume(LAZY);
  const [clusterId, nowMs] = [fixture.clusterId, fixture.tier.clock.nowMs()];
  await fixture.put("tree", "k", "lost");
  const error = await fixture.restart({}, new FaultyDisk()).then(() => assert.fail(), (thrown: Error) => thrown);
  const [, time] = /not cleanly closed\. Writes that were acknowledged after (\S+) may be missing/.exec(error.message)!;
  assert.ok(Date.parse(time!) <= nowMs && Date.parse(time!) > nowMs - 1_000, time!);
  await fixture.restart({ bucketTakeover: true });
  assert.notEqual(fixture.clusterId, clusterId);
  assert.deepEqual(await fixture.contents(), ALL_A);
});

test("a restart waits until it has cleared the clean mark, and a stale disk is rejected", async () => {
  const fixture = await BackupFixture.filled();
  await fixture.shutDown();
  const copy = fixture.disk.crash("kill");
  fixture.store.outcomeOf = () => NOT_SERVED;
  let isStarted = false;
  const started = fixture.boot().then(() => isStarted = true);
  await fixture.pass(20_000);
  assert.equal(isStarted, false);
  fixture.store.outcomeOf = () => SERVED;
  await fixture.done(started);
  await fixture.put("tree", "k", "b");
  await fixture.resume();
  const disk = fixture.disk;
  await assert.rejects(fixture.restart({ bucketTakeover: true }, copy.crash("kill")), /data directory \/data is stale/);
  await assert.rejects(fixture.restart({ restore: true }, copy), /is stale/);
  await fixture.restart({}, disk.crash("kill"));
  assert.equal(await fixture.values("earliest", "tree"), "ab");
});

test("a handover loses nothing, and requires the same secret", async () => {
  const fixture = await BackupFixture.filled();
  const [old, secrets, clusterId] = [fixture.broker, fixture.secrets, fixture.clusterId];
  fixture.secrets = [new Uint8Array(32).fill(2)];
  await assert.rejects(fixture.done(fixture.boot({}, undefined, { overlaps: true })), /not cleanly closed/);
  await fixture.done(produce(old, "tree", "b"));
  fixture.secrets = secrets;
  await fixture.done(fixture.boot({}, undefined, { overlaps: true }));
  assert.deepEqual([fixture.clusterId, await fixture.contents()], [clusterId, ["a", "a", "ab", "a"]]);
  await assert.rejects(fixture.done(produce(old, "tree", "c")), { code: "shutting_down" });
});

test("a displaced broker stops within one poll, says why, and does not take the bucket back", async () => {
  const fixture = new BackupFixture();
  await fixture.restart();
  const [old, disk] = [fixture.broker, fixture.disk];
  await fixture.done(fixture.boot({ restore: true }, undefined, { overlaps: true }));
  await fixture.pass(2_100);
  await assert.rejects(fixture.done(produce(old, "orders", "a")));
  assert.match(fixture.lines.join("\n"), new RegExp(`belongs to cluster ${fixture.clusterId}`));
  await assert.rejects(fixture.restart({ restore: true }, disk.crash("kill")), /belongs to cluster/);
});

test("with --bucket-lease, writes are rejected during an outage and accepted after it", async () => {
  const fixture = await BackupFixture.filled({ bucketLease: 5 });
  fixture.store.outcomeOf = () => NOT_SERVED;
  await fixture.pass(5_000);
  await assert.rejects(fixture.put("tree", "k", "b"), /not confirmed within the 5 s of --bucket-lease/);
  fixture.store.outcomeOf = () => SERVED;
  await fixture.pass(2_100);
  await fixture.put("tree", "k", "b");
});

deepTest("a shutdown that cannot upload fails within its timeout, and the disk still has everything", async () => {
  const fixture = await BackupFixture.filled();
  fixture.store.outcomeOf = () => ({ doneMs: null, responseMs: 60_000 });
  const startedMs = fixture.store.nowMs;
  await assert.rejects(fixture.shutDown(2_000), /not cleanly closed within 2000 ms/);
  assert.ok(fixture.store.nowMs - startedMs < 2_100);
  fixture.store.outcomeOf = () => SERVED;
  await fixture.restart();
  assert.deepEqual(await fixture.contents(), ALL_A);
});

test("backupStatus reports the age of the oldest write that is not uploaded, and why uploads fail", async () => {
  const fixture = await BackupFixture.filled();
  await fixture.uploadAll();
  await fixture.pass(1_100);
  await fixture.put("table", "k", "b");
  fixture.store.outcomeOf = (operation) => operation === "put" ? NOT_SERVED : SERVED;
  await fixture.done(fixture.broker.backupStatus(true));
  await fixture.pass(4_500);
  const { behindMs, pendingBytes, errors } = await fixture.done(fixture.broker.backupStatus(false));
  assert.ok(behindMs! >= 4_500 && behindMs! <= 5_600 && pendingBytes > 0, `${behindMs} ms, ${pendingBytes} bytes`);
  assert.match(errors[0]!, /Cannot upload table-0/);
  // The next process has never seen the partition up to date.
  await fixture.restart(LAZY);
  await fixture.pass(1_000);
  assert.ok((await fixture.done(fixture.broker.backupStatus(false))).behindMs! > 5_500);
});

deepTest("verifyBucket writes nothing, and reports each missing or corrupt object", async () => {
  const fixture = await BackupFixture.filled();
  await fixture.shutDown();
  const { objects } = fixture.store;
  const before = new Map(objects);
  assert.deepEqual((await fixture.verify()).problems, []);
  assert.deepEqual(objects, before);
  assert.equal((await fixture.verify([])).problems.length, 2);
  for (const [key, { bytes }] of [...before].filter(([key]) => /^images|^(topics|backups).*(log|json)$/.test(key))) {
    fixture.store.write(key, bytes.with(-3, bytes.at(-3)! ^ 1));
    assert.match(String((await fixture.verify()).problems), new RegExp(key));
    objects.delete(key);
    assert.match(String((await fixture.verify()).problems), new RegExp(key));
    fixture.store.write(key, bytes);
  }
});

deepTest("restore recovers the committed offsets in a catalog of version 0.2", async () => {
  const fixture = await SingleNodeFixture.with("a", "b");
  fixture.kill();
  const { objects } = fixture.store;
  const catalog = decodeDocument(CATALOG, objects.get(CATALOG_KEY)!.bytes);
  if (typeof catalog === "string") assert.fail(catalog);
  const offsets = [{ topicId: catalog.topics[0]!.topicId, partition: 0, offset: 1, metadata: "" }];
  fixture.store.write(
    CATALOG_KEY,
    encodeDocument({ ...catalog, metadata: undefined, groups: [{ groupId: "g", offsets }] }, ""),
  );
  objects.delete("owner.json");
  await fixture.restart({ restore: true }, new FaultyDisk());
  assert.equal((await fixture.done(fixture.broker.groups.fetchOffsets("g", null))).offsets[0]!.committed!.offset, 1);
});

deepTest("a backup is rewritten when compaction has removed a tombstone that it lacks", async () => {
  const fixture = await BackupFixture.filled({ compactionCheckMs: 500, segmentBytesMin: 100 });
  const config = { "segment.bytes": "100", "delete.retention.ms": "0", "min.cleanable.dirty.ratio": "0" };
  await fixture.done(fixture.broker.alterTopic("table", { config }));
  await fixture.uploadAll();
  await fixture.put("table", "k", null);
  for (const key of "xyz") {
    await fixture.put("table", key, key);
    await fixture.pass(2_000);
  }
  assert.equal(await fixture.values("earliest", "table"), "xyz");
  await fixture.uploadAll();
  await fixture.restore({ segmentBytesMin: 100 });
  assert.equal(await fixture.values("earliest", "table"), "xyz");
});

deepTest("a restore starts at the log start offset, even inside a batch", async () => {
  const fixture = await BackupFixture.filled();
  const records = [..."bcd"].map((value) => ({ record: recordOf("k", value) }));
  await fixture.done(fixture.broker.produceRecords("tree", records, { acks: "all" }));
  for (const [offset, expected] of [[2, "cd"], [4, ""]] as const) {
    await fixture.uploadAll();
    await fixture.done(fixture.broker.deleteRecordsBefore("tree", 0, offset));
    await fixture.shutDown();
    await fixture.restore();
    assert.equal(await fixture.values("earliest", "tree"), expected);
  }
  assert.equal(await fixture.done(produce(fixture.broker, "tree", "e")), 4);
});

deepTest("a shutdown uploads only the changed blocks, and garbage collection keeps what is needed", async () => {
  const fixture = await BackupFixture.filled({ bucketUploadInterval: 1 });
  await fixture.put("table", "large", "x".repeat(500_000));
  await fixture.pass(3_000);
  const imageBytes = () =>
    fixture.keys("").filter((key) => key.startsWith("images/"))
      .reduce((sum, key) => sum + fixture.store.objects.get(key)!.bytes.length, 0);
  for (let cycle = 0; cycle < 3; cycle += 1) {
    const before = imageBytes();
    await fixture.put("table", "k", "b");
    await fixture.shutDown();
    assert.ok(imageBytes() - before < 100_000, `${imageBytes() - before} bytes`);
    fixture.store.clockOffsetMs += BUCKET_LIMITS.orphanMs;
    await fixture.restart({}, new FaultyDisk());
    await fixture.pass(2_000);
    assert.ok(imageBytes() < 600_000, `${imageBytes()} bytes`);
  }
  await fixture.shutDown();
  assert.deepEqual((await fixture.verify()).problems, []);
});

/**
 * Kills the broker at a step of `act`: when it sends a request to the store, which may or may not arrive, or before a disk
 * operation. Returns the disk, or null if `act` has fewer steps.
 */
async function killAt(fixture: BackupFixture, step: number, disk: FaultyDisk, act: () => Promise<void>) {
  let [steps, isOver, killed]: [number, boolean, FaultyDisk | null] = [0, false, null];
  const count = (): boolean => {
    if (!isOver && steps++ === step) [isOver, killed] = [true, fixture.kill(step % 3 === 0 ? "some" : "kill")];
    return killed !== null;
  };
  fixture.store.outcomeOf = () => count() ? NOT_SERVED : (count(), SERVED);
  disk.before = () => count() ? new Promise(() => {}) : undefined;
  void act().then(() => isOver = true);
  await fixture.until(() => isOver);
  fixture.store.outcomeOf = () => SERVED;
  await fixture.pass(10);
  return killed;
}

/** Checks that the bucket restores without the disk, and that nothing is lost with it. */
async function checkRecovery(fixture: BackupFixture, disk: FaultyDisk, isComplete: boolean): Promise<void> {
  const [objects, clusterId] = [new Map(fixture.store.objects), fixture.clusterId];
  await fixture.restart({ bucketTakeover: true, bucketHandoverMs: 1 }, new FaultyDisk());
  const pattern = isComplete || fixture.clusterId === clusterId ? /^ab$/ : /^ab?$/;
  for (const values of await fixture.contents()) assert.match(values, pattern);
  fixture.kill();
  fixture.store.objects.clear();
  for (const [key, object] of objects) fixture.store.objects.set(key, object);
  await fixture.restart({}, disk);
  assert.deepEqual([fixture.clusterId, await fixture.contents()], [clusterId, ["ab", "ab", "ab", "ab"]]);
}

for (const phase of ["shutdown", "resume"]) {
  deepTest(`kill -9 at each step of a ${phase} leaves a bucket that restores, and a disk that restarts`, async () => {
    const stride = bySize(29, 29, 1);
    for (let step = stride >> 1;; step += stride) {
      const fixture = await BackupFixture.filled();
      await fixture.uploadAll();
      for (const topic of ["orders", ...Object.keys(TOPICS)]) await fixture.put(topic, "k", "b");
      const empty = new FaultyDisk();
      if (phase === "resume") await fixture.shutDown();
      const disk = phase === "resume"
        ? await killAt(fixture, step, empty, () => fixture.boot(LAZY, empty))
        : await killAt(fixture, step, fixture.disk, () => fixture.tier.shutDown(30_000));
      if (disk === null) return assert.ok(step > 100, `only ${step} steps`);
      await checkRecovery(fixture, disk, phase === "resume");
    }
  });
}
