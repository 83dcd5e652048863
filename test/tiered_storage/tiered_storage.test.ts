/** Fear: a record is on no disk and not in the bucket, or a reader passes over it without a word. */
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
import { LoneWorld } from "./single_node_fixture.ts";

const STORAGE_ERROR = { code: "storage_error" };
/** Longer than any rest after a failure. */
const A_WHILE_MS = 20_000;

test("the simulated store keeps what a bucket promises", async () => {
  const world = new LoneWorld();
  await world.done(checkBucket(new SimulatedObjectStore(world.store, new SimulatedClock(world.scheduler)), 21));
});

test("a stale swap fails though the content is the same again", async () => {
  const world = new LoneWorld();
  const { clock, random } = world.process("n1", new FaultyDisk()).platform;
  const open = () =>
    new VersionedObject({ bucket: new SimulatedObjectStore(world.store, clock), random }, "key", MANIFEST);
  const [old, other, manifest] = [open(), open(), emptyManifest("c", 0)];
  await world.done(old.store(manifest));
  await world.done(other.load().then(() => other.store(manifest)));
  assert.equal(await world.done(old.swap(manifest)), false);
});

test("a document that is cut or has a wrong bit is refused, or says the same", () => {
  const manifest = emptyManifest("c", 7);
  const bytes = encodeDocument(manifest, "nonce");
  assert.deepEqual(decodeDocument(MANIFEST, bytes), manifest);
  for (const [at, byte] of bytes.entries()) {
    assert.equal(typeof decodeDocument(MANIFEST, bytes.subarray(0, at)), "string");
    const read = decodeDocument(MANIFEST, bytes.with(at, byte ^ 1));
    if (typeof read !== "string") assert.deepEqual(read, manifest);
  }
});

test("reads, lookups by time and DeleteRecords see one log", async () => {
  const world = await LoneWorld.with();
  await world.alter({ "retention.ms": "-1" });
  for (const [value, timestamp] of Object.entries({ a: 10, b: 30, c: 20 })) await world.upload(value, timestamp);
  await world.restart({ bucketUploadInterval: 600 });
  await world.write("d", 40);
  assert.equal(await world.values(), "abcd");
  const found = [];
  for (const spec of ["earliest", "latest-uploaded", "earliest-local", 10, 11, 31, 41] as const) {
    found.push(await world.offset(spec));
  }
  assert.deepEqual(found, [0, 2, 3, 0, 1, 3, undefined]);
  assert.equal(await world.done(world.broker.deleteRecordsBefore("orders", 0, 2)), 2);
  await world.restart();
  assert.equal(await world.values(), "cd");
  await assert.rejects(world.values(1), { code: "offset_out_of_range" });
});

test("without the store records are taken and kept, and the past is an error that is tried again", async () => {
  const world = await LoneWorld.with("a");
  world.store.outcomeOf = () => NOT_SERVED;
  await world.write("b");
  for (let minute = 0; minute < bySize(1, 60, 60); minute += 1) await world.pass(bySize(5_000, 60_000, 60_000));
  await world.restart();
  await world.write("c");
  assert.equal(await world.values(1), "bc");
  await assert.rejects(world.values(0), STORAGE_ERROR);
  await assert.rejects(world.offset("earliest"), STORAGE_ERROR);
  world.store.outcomeOf = () => SERVED;
  await world.upload("d");
  assert.deepEqual([await world.values(), await world.offset("earliest-local")], ["abcd", 4]);
});

test("a restore has settings, records and offsets; a group that was further goes on at the new end", async () => {
  const world = await LoneWorld.with("a", "b");
  const old = world.broker;
  world.store.outcomeOf = (operation) => operation === "put" ? NOT_SERVED : SERVED;
  await world.write("lost");
  const place = { topic: "orders", partition: 0, leaderEpoch: -1, metadata: "" };
  for (const offset of [1, 3]) {
    const nobody = { generation: -1, memberId: "", instanceId: null };
    await world.done(old.routed.groups.commitOffsets(`at ${offset}`, nobody, [{ ...place, offset }]));
  }
  await world.pass(3_000);
  await assert.rejects(world.restart({}, new FaultyDisk()), /belongs to the cluster/);
  await world.restart({ restore: true });
  const { broker } = world;
  assert.notEqual(broker.describeCluster().clusterId, old.describeCluster().clusterId);
  assert.deepEqual(broker.describeTopic("orders")!.config, old.describeTopic("orders")!.config);
  assert.deepEqual([await world.write("c"), await world.values()], [2, "abc"]);
  for (const [group, offset] of Object.entries({ "at 1": 1, "at 3": 2 })) {
    assert.equal((await world.done(broker.groups.fetchOffsets(group, null))).offsets[0]!.committed!.offset, offset);
  }
});

test("restore keeps the retention that a topic inherited from a dynamic broker config", async () => {
  const world = await LoneWorld.with("a");
  const config = { "log.retention.ms": "-1" };
  await world.done(world.broker.alterBrokerConfig({ node: null, config, replacesConfig: false }));
  await world.pass(3_000);
  await world.restart({ restore: true }, new FaultyDisk());
  assert.equal(world.broker.describeTopic("orders")!.config["retention.ms"], "-1");
});

test("restore succeeds when an inherited compaction lag conflicts with the topic's own", async () => {
  const world = await LoneWorld.with("a");
  await world.alter({ "max.compaction.lag.ms": "1000" });
  const config = { "log.cleaner.min.compaction.lag.ms": "2000" };
  await world.done(world.broker.alterBrokerConfig({ node: null, config, replacesConfig: false }));
  await world.pass(3_000);
  await world.restart({ restore: true }, new FaultyDisk());
  assert.equal(await world.values(), "a");
  assert.equal(world.broker.describeTopic("orders")!.config["max.compaction.lag.ms"], "1000");
});

test("restore keeps the longest retention of any node, not that of the controller", async () => {
  const world = await LoneWorld.with("a");
  const configs = [
    [null, { "log.retention.ms": "900000000", "log.retention.bytes": "5000" }],
    [1, { "log.retention.ms": "60000", "log.retention.bytes": "1000", "message.max.bytes": "500" }],
    [2, { "log.retention.bytes": "-1" }],
  ] as const;
  for (const [node, config] of configs) {
    await world.done(world.broker.alterBrokerConfig({ node, config, replacesConfig: false }));
  }
  await world.pass(3_000);
  await world.restart({ restore: true }, new FaultyDisk());
  const { config } = world.broker.describeTopic("orders")!;
  assert.deepEqual(
    [config["retention.ms"], config["retention.bytes"], config["max.message.bytes"]],
    ["900000000", "-1", undefined],
  );
});

deepTest("retention is about the whole log, and objects without a manifest go after a day", async () => {
  const world = await LoneWorld.with("a", "b", "c");
  const sweepAfter = async (durationMs: number): Promise<number> => {
    await world.pass(3_000);
    world.store.clockOffsetMs += durationMs;
    await world.restart();
    await world.pass(3_000);
    return world.keys(".log").length;
  };
  world.store.write("topics/notes.txt", new Uint8Array());
  await world.alter({ "retention.bytes": "100" });
  assert.equal(await sweepAfter(BUCKET_LIMITS.orphanMs - 60_000), 3);
  assert.deepEqual([await sweepAfter(60_000), await world.values()], [2, "bc"]);
  await world.alter({ "retention.ms": "60000" });
  await world.pass(30_000);
  await world.upload("d");
  await world.pass(30_000);
  assert.equal(await world.values(), "d");
  await world.done(world.broker.deleteTopic("orders"));
  await sweepAfter(BUCKET_LIMITS.orphanMs);
  assert.deepEqual(world.keys(""), ["cluster.json", "topics/notes.txt"]);
});

deepTest("damage in the bucket is never served, and a damaged manifest keeps its objects", async () => {
  const world = await LoneWorld.with("a");
  const flip = (ending: string): void => {
    const { bytes } = world.store.objects.get(world.keys(ending)[0]!)!;
    bytes[bytes.length - 2]! ^= 1;
  };
  flip(".log");
  await assert.rejects(world.values(), /s3:\/\/simulated\/topics/);
  for (const ending of [".log", ".timeindex"]) flip(ending);
  assert.equal(await world.values(), "a");
  flip("manifest.json");
  world.store.clockOffsetMs += BUCKET_LIMITS.orphanMs;
  await world.restart();
  await world.pass(A_WHILE_MS);
  await assert.rejects(world.values(), STORAGE_ERROR);
  flip("manifest.json");
  assert.equal(await world.values(), "a");
});

deepTest("the cache is bounded, reads ahead, and serves what it has", async () => {
  const long = "x".repeat(2_000);
  const world = await LoneWorld.with(long, "a", "b");
  assert.equal(await world.values(), `${long}ab`);
  const file = await world.disk.open("/data/bucket-cache", "read");
  assert.ok(await file.readAt(0, new Uint8Array(1_000)) <= 400);
  await world.restart();
  await world.done(fetchOne(world.broker, "orders", 0, 1));
  await world.pass(100);
  world.store.outcomeOf = (operation) => operation === "getRange" ? NOT_SERVED : SERVED;
  assert.equal(await world.values(1), "ab");
  await assert.rejects(world.values(0), STORAGE_ERROR);
});

deepTest("compacted topics and those in the tree are refused by name", async () => {
  const world = await LoneWorld.with();
  for (
    const [name, config] of Object.entries({
      table: { "cleanup.policy": "compact" },
      tree: { "storage.engine": "lsm" },
    })
  ) {
    const asked = world.broker.createTopic(name, { config: { ...config, "remote.storage.enable": "true" } });
    await assert.rejects(world.done(asked), new RegExp(`${name} cannot have`));
    await world.done(world.broker.createTopic(name, { config }));
    await world.said(new RegExp(`${name} are not in the bucket`));
  }
  await assert.rejects(world.alter({ "cleanup.policy": "compact" }), /orders cannot have cleanup.policy=compact/);
});

deepTest("an old topic comes into the bucket, and only a clear word gives the bucket up", async () => {
  const world = new LoneWorld();
  await world.restart({ bucket: undefined });
  for (const value of "ab") await world.write(value);
  await world.done(world.broker.deleteRecordsBefore("orders", 0, 1));
  await world.restart();
  await world.pass(A_WHILE_MS);
  await world.restart({ restore: true }, new FaultyDisk());
  assert.equal(await world.values(), "b");
  await assert.rejects(world.restart({ bucket: undefined }), /orders uses tiered storage/);
  world.store.objects.clear();
  await assert.rejects(world.restart(), /--bucket-reinitialize/);
  await world.restart({ bucketReinitialize: true });
  await world.upload("c");
  await assert.rejects(world.alter({ "remote.storage.enable": "false" }), /would lose/);
  await world.alter({ "remote.storage.enable": "false", "remote.log.delete.on.disable": "true" });
  await world.restart({ bucket: undefined });
  assert.equal(await world.values(), "c");
});

deepTest("an old copy of the bucket keeps what it has, until somebody deletes it", async () => {
  const world = await LoneWorld.with("a");
  const copy = [...world.store.objects];
  await world.upload("b");
  for (const [key, object] of copy) world.store.objects.set(key, object);
  await world.restart();
  await world.pass(A_WHILE_MS);
  assert.equal(await world.offset("earliest"), 0);
  await world.said(/the bucket is an old copy/);
  await world.done(world.broker.deleteRecordsBefore("orders", 0, 2));
  await world.upload("c");
  assert.equal(await world.values(), "c");
});

deepTest("an old copy of the disk never drops its records for others at the same offsets", async () => {
  const world = await LoneWorld.with("a");
  const copy = world.disk.crash("kill", new SeededRandom(1));
  await world.upload("b");
  await world.restart({}, copy);
  await world.said(/the data directory is an old copy/);
  await world.write("other");
  await world.restart();
  await world.pass(A_WHILE_MS);
  assert.equal(await world.values(1), "other");
});

deepTest("metrics know how far a group is behind without asking the store", async () => {
  const world = await LoneWorld.with("a");
  world.store.outcomeOf = () => ({ doneMs: null, responseMs: 60_000 });
  await world.pass(A_WHILE_MS);
  const lag = { groupId: "g", topic: "orders", partition: 0, offset: 0, end: 1, lag: 1, advancedMs: 0 };
  const [lagMs] = await world.done(world.broker.groups.lagsMs([lag]));
  assert.ok(lagMs! > A_WHILE_MS && lagMs! < A_WHILE_MS + 5_000, String(lagMs));
});

deepTest("at the limit of segments uploads stop, and the disk keeps the rest", async () => {
  const { segmentsMax } = BUCKET_LIMITS;
  Object.assign(BUCKET_LIMITS, { segmentsMax: 2 });
  try {
    const world = await LoneWorld.with("a", "b");
    await world.write("c");
    await world.said(/2 segments there, which is the limit/);
    assert.deepEqual([await world.values(), await world.offset("earliest-local")], ["abc", 2]);
  } finally {
    Object.assign(BUCKET_LIMITS, { segmentsMax });
  }
});

deepTest("a first start outlasts a few errors of the store, and no more", async () => {
  const start = (errors: number): Promise<void> => {
    const world = new LoneWorld();
    world.store.outcomeOf = (operation) => operation === "remove" && errors-- > 0 ? NOT_SERVED : SERVED;
    return world.restart();
  };
  await start(BUCKET_LIMITS.startupAttemptsMax - 1);
  await assert.rejects(start(BUCKET_LIMITS.startupAttemptsMax), /Cannot remove probes/);
});

/** Uploads the record `a` and a control batch in one segment, then appends another control batch. */
async function worldWithHiddenTail(): Promise<LoneWorld> {
  const world = await LoneWorld.with();
  await world.write("a");
  await world.appendControlBatch();
  await world.until(() => world.keys(".log").length === 1, "an upload");
  await world.appendControlBatch();
  await world.pass(5_000);
  return world;
}

test("tiered storage: local and remote retention do not move the visible end", async () => {
  const world = await worldWithHiddenTail();
  await world.restart();
  assert.deepEqual([await world.values(), world.keys(".log").length], ["a", 1]);
  const offsets = async () => [await world.offset("earliest"), await world.offset("latest")];
  assert.deepEqual([...await offsets(), await world.offset("latest-uploaded")], [0, 1, 0]);
  assert.equal(await world.offset("earliest-local"), 1);

  await world.alter({ "retention.ms": "1" });
  await world.pass(5_000);
  assert.deepEqual([...await offsets(), world.broker.counters.bucketPendingBytes], [1, 1, 0]);
  const manifest = decodeDocument(MANIFEST, world.store.objects.get(world.keys("manifest.json")[0]!)!.bytes);
  assert.deepEqual(typeof manifest === "string" ? manifest : manifest.segments, []);
  await world.alter({ "retention.ms": "-1" });
  await world.upload("b");
  assert.deepEqual([await world.values(1), ...await offsets()], ["b", 1, 4]);
});

test("tiered storage: retention keeps the offset after the last deleted record in range", async () => {
  const world = await worldWithHiddenTail();
  await world.pass(20_000);
  await world.upload("b");
  await world.alter({ "retention.ms": "15000" });
  await world.pass(5_000);
  assert.deepEqual([await world.offset("earliest"), await world.values(1)], [1, "b"]);
});

test("tiered storage: a restored log ends at its last record", async () => {
  const world = await worldWithHiddenTail();
  await world.restart({ restore: true }, new FaultyDisk());
  assert.deepEqual([await world.values(), await world.offset("latest")], ["a", 1]);
  await world.upload("b");
  assert.deepEqual([await world.values(), await world.offset("latest")], ["ab", 2]);
});
