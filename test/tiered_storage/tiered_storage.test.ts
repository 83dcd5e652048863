/** Verifies that every record is on a local disk or in the object store, and that consumers never silently skip one. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { NOT_SERVED, SERVED, SimulatedObjectStore } from "../../adapters/simulation/object_store.ts";
import { SimulatedClock } from "../../adapters/simulation/clock.ts";
import { BUCKET_LIMITS } from "../../src/base/tiered_storage_limits.ts";
import {
  decodeDocument,
  emptyManifest,
  encodeDocument,
  MANIFEST,
  VersionedObject,
} from "../../src/tiered_storage/manifests.ts";
import { fetchOne } from "../broker/broker_fixture.ts";
import { checkBucket } from "../conformance/object_store.ts";
import { SeededRandom } from "../seeded_random.ts";
import { FaultyDisk } from "../storage/faulty_disk.ts";
import { bySize, deepTest } from "../test_size.ts";
import { SingleNodeFixture } from "./single_node_fixture.ts";

const STORAGE_ERROR = { code: "storage_error" };
/** Longer than the maximum retry backoff. */
const PAST_BACKOFF_MS = 20_000;

test("SimulatedObjectStore satisfies the object store contract", async () => {
  const fixture = new SingleNodeFixture();
  await fixture.done(checkBucket(new SimulatedObjectStore(fixture.store, new SimulatedClock(fixture.scheduler)), 21));
});

test("VersionedObject rejects a stale swap even if the content is identical", async () => {
  const fixture = new SingleNodeFixture();
  const { clock, random } = fixture.process("n1", new FaultyDisk()).platform;
  const open = () =>
    new VersionedObject({ bucket: new SimulatedObjectStore(fixture.store, clock), random }, "key", MANIFEST);
  const [old, other, manifest] = [open(), open(), emptyManifest("c", 0)];
  await fixture.done(old.store(manifest));
  await fixture.done(other.load().then(() => other.store(manifest)));
  assert.equal(await fixture.done(old.swap(manifest)), false);
});

test("decodeDocument rejects truncated input, and never returns changed content after a bit flip", () => {
  const manifest = emptyManifest("c", 7);
  const bytes = encodeDocument(manifest, "nonce");
  assert.deepEqual(decodeDocument(MANIFEST, bytes), manifest);
  for (const [at, byte] of bytes.entries()) {
    assert.equal(typeof decodeDocument(MANIFEST, bytes.subarray(0, at)), "string");
    const read = decodeDocument(MANIFEST, bytes.with(at, byte ^ 1));
    if (typeof read !== "string") assert.deepEqual(read, manifest);
  }
});

test("tiered storage: fetches, timestamp lookups and DeleteRecords span the local and remote log", async () => {
  const fixture = await SingleNodeFixture.with();
  await fixture.alter({ "retention.ms": "-1" });
  for (const [value, timestamp] of Object.entries({ a: 10, b: 30, c: 20 })) await fixture.upload(value, timestamp);
  await fixture.restart({ bucketUploadInterval: 600 });
  await fixture.write("d", 40);
  assert.equal(await fixture.values(), "abcd");
  const found = [];
  for (const spec of ["earliest", "latest-uploaded", "earliest-local", 10, 11, 31, 41] as const) {
    found.push(await fixture.offset(spec));
  }
  assert.deepEqual(found, [0, 2, 3, 0, 1, 3, undefined]);
  assert.equal(await fixture.done(fixture.broker.deleteRecordsBefore("orders", 0, 2)), 2);
  await fixture.restart();
  assert.equal(await fixture.values(), "cd");
  await assert.rejects(fixture.values(1), { code: "offset_out_of_range" });
});

test("tiered storage: during an outage, produce succeeds and remote reads fail with a retriable error", async () => {
  const fixture = await SingleNodeFixture.with("a");
  fixture.store.outcomeOf = () => NOT_SERVED;
  await fixture.write("b");
  for (let minute = 0; minute < bySize(1, 60, 60); minute += 1) await fixture.pass(bySize(5_000, 60_000, 60_000));
  await fixture.restart();
  await fixture.write("c");
  assert.equal(await fixture.values(1), "bc");
  await assert.rejects(fixture.values(0), STORAGE_ERROR);
  await assert.rejects(fixture.offset("earliest"), STORAGE_ERROR);
  fixture.store.outcomeOf = () => SERVED;
  await fixture.upload("d");
  assert.deepEqual([await fixture.values(), await fixture.offset("earliest-local")], ["abcd", 4]);
});

test("restore recovers configs, records and committed offsets, clamping the offsets to the log end", async () => {
  const fixture = await SingleNodeFixture.with("a", "b");
  const old = fixture.broker;
  fixture.store.outcomeOf = (operation, key) => operation === "put" && key.startsWith("topics/") ? NOT_SERVED : SERVED;
  await fixture.write("lost");
  const base = { topic: "orders", partition: 0, leaderEpoch: -1, metadata: "" };
  for (const offset of [1, 3]) {
    const noMember = { generation: -1, memberId: "", instanceId: null };
    await fixture.done(old.routed.groups.commitOffsets(`at ${offset}`, noMember, [{ ...base, offset }]));
  }
  await fixture.pass(3_000);
  await assert.rejects(fixture.restart({}, new FaultyDisk()), /was not cleanly closed/);
  await fixture.restart({ restore: true });
  const { broker } = fixture;
  assert.notEqual(broker.describeCluster().clusterId, old.describeCluster().clusterId);
  assert.deepEqual(broker.describeTopic("orders")!.config, old.describeTopic("orders")!.config);
  assert.deepEqual([await fixture.write("c"), await fixture.values()], [2, "abc"]);
  for (const [group, offset] of Object.entries({ "at 1": 1, "at 3": 2 })) {
    assert.equal((await fixture.done(broker.groups.fetchOffsets(group, null))).offsets[0]!.committed!.offset, offset);
  }
});

test("restore without the credentials denies all access to users until ACLs are created", async () => {
  const fixture = await SingleNodeFixture.with("a");
  await fixture.pass(3_000);
  await fixture.restart({ restore: true, bucketDiscardCredentials: true }, new FaultyDisk());
  assert.deepEqual(fixture.broker.securityStore.rulesOf("CN=intern", "10.0.0.1"), []);
});

test("restore keeps the retention that a topic inherited from a dynamic broker config", async () => {
  const fixture = await SingleNodeFixture.with("a");
  const config = { "log.retention.ms": "-1" };
  await fixture.done(fixture.broker.alterBrokerConfig({ node: null, config, replacesConfig: false }));
  await fixture.pass(3_000);
  await fixture.restart({ restore: true }, new FaultyDisk());
  assert.equal(fixture.broker.describeTopic("orders")!.config["retention.ms"], "-1");
});

test("restore succeeds when an inherited compaction lag conflicts with the topic's own", async () => {
  const fixture = await SingleNodeFixture.with("a");
  await fixture.alter({ "max.compaction.lag.ms": "1000" });
  const config = { "log.cleaner.min.compaction.lag.ms": "2000" };
  await fixture.done(fixture.broker.alterBrokerConfig({ node: null, config, replacesConfig: false }));
  await fixture.pass(3_000);
  await fixture.restart({ restore: true }, new FaultyDisk());
  assert.equal(await fixture.values(), "a");
  assert.equal(fixture.broker.describeTopic("orders")!.config["max.compaction.lag.ms"], "1000");
});

test("restore keeps the longest retention of any node, not that of the controller", async () => {
  const fixture = await SingleNodeFixture.with("a");
  const configs = [
    [null, { "log.retention.ms": "900000000", "log.retention.bytes": "5000" }],
    [1, { "log.retention.ms": "60000", "log.retention.bytes": "1000", "message.max.bytes": "500" }],
    [2, { "log.retention.bytes": "-1" }],
  ] as const;
  for (const [node, config] of configs) {
    await fixture.done(fixture.broker.alterBrokerConfig({ node, config, replacesConfig: false }));
  }
  await fixture.pass(3_000);
  await fixture.restart({ restore: true }, new FaultyDisk());
  const { config } = fixture.broker.describeTopic("orders")!;
  assert.deepEqual(
    [config["retention.ms"], config["retention.bytes"], config["max.message.bytes"]],
    ["900000000", "-1", undefined],
  );
});

deepTest("tiered storage: retention covers the remote log, and orphaned objects are deleted after a day", async () => {
  const fixture = await SingleNodeFixture.with("a", "b", "c");
  const segmentsAfterGc = async (durationMs: number): Promise<number> => {
    await fixture.pass(3_000);
    fixture.store.clockOffsetMs += durationMs;
    await fixture.restart();
    await fixture.pass(3_000);
    return fixture.keys(".log").length;
  };
  fixture.store.write("topics/notes.txt", new Uint8Array());
  await fixture.alter({ "retention.bytes": "100" });
  assert.equal(await segmentsAfterGc(BUCKET_LIMITS.orphanMs - 60_000), 3);
  assert.deepEqual([await segmentsAfterGc(60_000), await fixture.values()], [2, "bc"]);
  await fixture.alter({ "retention.ms": "60000" });
  await fixture.pass(30_000);
  await fixture.upload("d");
  await fixture.pass(30_000);
  assert.equal(await fixture.values(), "d");
  await fixture.done(fixture.broker.deleteTopic("orders"));
  await segmentsAfterGc(BUCKET_LIMITS.orphanMs);
  const keys = fixture.keys("").filter((key) => !key.startsWith("images/"));
  assert.deepEqual(keys, ["cluster.json", "owner.json", "topics/notes.txt"]);
});

deepTest("tiered storage: corrupt objects are never served, and a corrupt manifest keeps its objects", async () => {
  const fixture = await SingleNodeFixture.with("a");
  const flip = (suffix: string): void => {
    const { bytes } = fixture.store.objects.get(fixture.keys(suffix)[0]!)!;
    bytes[bytes.length - 2]! ^= 1;
  };
  flip(".log");
  await assert.rejects(fixture.values(), /s3:\/\/simulated\/topics/);
  for (const suffix of [".log", ".timeindex"]) flip(suffix);
  assert.equal(await fixture.values(), "a");
  flip("manifest.json");
  fixture.store.clockOffsetMs += BUCKET_LIMITS.orphanMs;
  await fixture.restart();
  await fixture.pass(PAST_BACKOFF_MS);
  await assert.rejects(fixture.values(), STORAGE_ERROR);
  flip("manifest.json");
  assert.equal(await fixture.values(), "a");
});

deepTest("RangeCache is bounded, reads ahead, and serves cached blocks during an outage", async () => {
  const long = "x".repeat(2_000);
  const fixture = await SingleNodeFixture.with(long, "a", "b");
  assert.equal(await fixture.values(), `${long}ab`);
  const file = await fixture.disk.open("/data/bucket-cache", "read");
  assert.ok(await file.readAt(0, new Uint8Array(1_000)) <= 400);
  await fixture.restart();
  await fixture.done(fetchOne(fixture.broker, "orders", 0, 1));
  await fixture.pass(100);
  fixture.store.outcomeOf = (operation) => operation === "getRange" ? NOT_SERVED : SERVED;
  assert.equal(await fixture.values(1), "ab");
  await assert.rejects(fixture.values(0), STORAGE_ERROR);
});

deepTest("tiered storage: remote.storage.enable is rejected for compacted and LSM topics", async () => {
  const fixture = await SingleNodeFixture.with();
  for (
    const [name, config] of Object.entries({
      table: { "cleanup.policy": "compact" },
      tree: { "storage.engine": "lsm" },
    })
  ) {
    const created = fixture.broker.createTopic(name, { config: { ...config, "remote.storage.enable": "true" } });
    await assert.rejects(fixture.done(created), new RegExp(`${name} cannot use tiered storage`));
    await fixture.done(fixture.broker.createTopic(name, { config }));
  }
  await assert.rejects(
    fixture.alter({ "cleanup.policy": "compact" }),
    /orders cannot use tiered storage with cleanup.policy=compact/,
  );
});

deepTest(
  "tiered storage: existing topics are uploaded, and abandoning the bucket requires an explicit option",
  async () => {
    const fixture = new SingleNodeFixture();
    await fixture.restart({ bucket: undefined });
    for (const value of "ab") await fixture.write(value);
    await fixture.done(fixture.broker.deleteRecordsBefore("orders", 0, 1));
    await fixture.restart();
    await fixture.pass(PAST_BACKOFF_MS);
    await fixture.restart({ restore: true }, new FaultyDisk());
    assert.equal(await fixture.values(), "b");
    await assert.rejects(fixture.restart({ bucket: undefined }), /orders uses tiered storage/);
    fixture.store.objects.clear();
    await assert.rejects(fixture.restart(), /--bucket-reinitialize/);
    await fixture.restart({ bucketReinitialize: true });
    await fixture.upload("c");
    await assert.rejects(fixture.alter({ "remote.storage.enable": "false" }), /would lose/);
    await fixture.alter({ "remote.storage.enable": "false", "remote.log.delete.on.disable": "true" });
    await fixture.restart({ bucket: undefined });
    assert.equal(await fixture.values(), "c");
  },
);

deepTest("tiered storage: an outdated bucket is reported and keeps its records until DeleteRecords", async () => {
  const fixture = await SingleNodeFixture.with("a");
  const copy = [...fixture.store.objects];
  await fixture.upload("b");
  for (const [key, object] of copy) fixture.store.objects.set(key, object);
  await fixture.restart();
  await fixture.pass(PAST_BACKOFF_MS);
  assert.equal(await fixture.offset("earliest"), 0);
  await fixture.waitForLog(/the bucket is an outdated copy/);
  await fixture.done(fixture.broker.deleteRecordsBefore("orders", 0, 2));
  await fixture.upload("c");
  assert.equal(await fixture.values(), "c");
});

deepTest(
  "tiered storage: an outdated data directory keeps local records that diverge from the remote log",
  async () => {
    const fixture = await SingleNodeFixture.with("a");
    const copy = fixture.disk.crash("kill", new SeededRandom(1));
    await fixture.upload("b");
    await fixture.restart({}, copy);
    await fixture.waitForLog(/the data directory is an outdated copy/);
    await fixture.write("other");
    await fixture.restart();
    await fixture.pass(PAST_BACKOFF_MS);
    assert.equal(await fixture.values(1), "other");
  },
);

deepTest("lagsMs reports lag in the remote log without an object store request", async () => {
  const fixture = await SingleNodeFixture.with("a");
  fixture.store.outcomeOf = () => ({ doneMs: null, responseMs: 60_000 });
  await fixture.pass(PAST_BACKOFF_MS);
  const lag = { groupId: "g", topic: "orders", partition: 0, offset: 0, end: 1, lag: 1, advancedMs: 0 };
  const [lagMs] = await fixture.done(fixture.broker.groups.lagsMs([lag]));
  assert.ok(lagMs! > PAST_BACKOFF_MS && lagMs! < PAST_BACKOFF_MS + 5_000, String(lagMs));
});

deepTest("tiered storage: uploads stop at segmentsMax, and the remaining segments stay local", async () => {
  const { segmentsMax } = BUCKET_LIMITS;
  Object.assign(BUCKET_LIMITS, { segmentsMax: 2 });
  try {
    const fixture = await SingleNodeFixture.with("a", "b");
    await fixture.write("c");
    await fixture.waitForLog(/limit of 2 remote segments/);
    assert.deepEqual([await fixture.values(), await fixture.offset("earliest-local")], ["abc", 2]);
  } finally {
    Object.assign(BUCKET_LIMITS, { segmentsMax });
  }
});

deepTest("tiered storage: the first startup tolerates a limited number of object store errors", async () => {
  const start = (errors: number): Promise<void> => {
    const fixture = new SingleNodeFixture();
    fixture.store.outcomeOf = (operation) => operation === "remove" && errors-- > 0 ? NOT_SERVED : SERVED;
    return fixture.restart();
  };
  await start(BUCKET_LIMITS.startupAttemptsMax - 1);
  await assert.rejects(start(BUCKET_LIMITS.startupAttemptsMax), /Cannot remove probes/);
});

/** Uploads the record `a` and a control batch in one segment, then appends another control batch. */
async function fixtureWithHiddenTail(): Promise<SingleNodeFixture> {
  const fixture = await SingleNodeFixture.with();
  await fixture.write("a");
  await fixture.appendControlBatch();
  await fixture.until(() => fixture.keys(".log").length === 1, "an upload");
  await fixture.appendControlBatch();
  await fixture.pass(5_000);
  return fixture;
}

test("tiered storage: local and remote retention do not move the visible end", async () => {
  const fixture = await fixtureWithHiddenTail();
  await fixture.restart();
  assert.deepEqual([await fixture.values(), fixture.keys(".log").length], ["a", 1]);
  const offsets = async () => [await fixture.offset("earliest"), await fixture.offset("latest")];
  assert.deepEqual([...await offsets(), await fixture.offset("latest-uploaded")], [0, 1, 0]);
  assert.equal(await fixture.offset("earliest-local"), 1);

  await fixture.alter({ "retention.ms": "1" });
  await fixture.pass(5_000);
  assert.deepEqual([...await offsets(), fixture.broker.counters.bucketPendingBytes], [1, 1, 0]);
  const manifest = decodeDocument(MANIFEST, fixture.store.objects.get(fixture.keys("manifest.json")[0]!)!.bytes);
  assert.deepEqual(typeof manifest === "string" ? manifest : manifest.segments, []);
  await fixture.alter({ "retention.ms": "-1" });
  await fixture.upload("b");
  assert.deepEqual([await fixture.values(1), ...await offsets()], ["b", 1, 4]);
});

test("tiered storage: retention keeps the offset after the last deleted record in range", async () => {
  const fixture = await fixtureWithHiddenTail();
  await fixture.pass(20_000);
  await fixture.upload("b");
  await fixture.alter({ "retention.ms": "15000" });
  await fixture.pass(5_000);
  assert.deepEqual([await fixture.offset("earliest"), await fixture.values(1)], [1, "b"]);
});

test("tiered storage: a restored log ends at its last record", async () => {
  const fixture = await fixtureWithHiddenTail();
  await fixture.restart({ restore: true }, new FaultyDisk());
  assert.deepEqual([await fixture.values(), await fixture.offset("latest")], ["a", 1]);
  await fixture.upload("b");
  assert.deepEqual([await fixture.values(), await fixture.offset("latest")], ["ab", 2]);
});
