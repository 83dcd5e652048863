/** Verifies `dedupId`, and that ids outlive whatever happens to the index, the log and the partition count. */
import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { test } from "node:test";
import { PlatformError } from "../../../src/base/errors.ts";
import { LIMITS } from "../../../src/base/limits.ts";
import type { BrokerApi } from "../../../src/broker/broker_api.ts";
import { dedupIdOf } from "../../../src/partitions/dedup/dedup_routing.ts";
import type { ProducerRecord } from "../../../src/partitions/types.ts";
import { buildRecordBatch } from "../../../src/records/build_batch.ts";
import { allowAll } from "../../../src/security/authorizer.ts";
import { currentPlatform } from "../../adapters/current.ts";
import { fetchOne, IN_DIRECTORIES, openBroker, produce, values } from "../../broker/broker_fixture.ts";
import { YieldingClock } from "../../storage/compaction/compaction_fixture.ts";
import { FaultyDisk } from "../../storage/faulty_disk.ts";
import { offsetsOf, withId } from "./dedup_fixture.ts";

const ALL = { acks: "all" } as const;

async function send(broker: BrokerApi, ...records: ProducerRecord[]): Promise<string[]> {
  return offsetsOf(await broker.produceIdempotent("orders", null, records, ALL), true);
}

const plain = (value: string, key: string | null = null): ProducerRecord => ({ record: withId("", value, key).record });

/** Lets background work on the in-memory disk proceed until `condition` holds. */
async function until(condition: () => boolean | Promise<boolean>): Promise<void> {
  while (!await condition()) await new Promise((resolve) => setTimeout(resolve, 0));
}

async function removeIndex(disk: FaultyDisk): Promise<void> {
  for (const name of await disk.list("/data/tree")) await disk.remove(`/data/tree/${name}`);
  await disk.remove("/data/tree");
}

test("dedupIdOf returns the ids that are stored in existing logs", () => {
  equal(dedupIdOf(currentPlatform().sha256, "d", "é", "evt_1", 3), "dcee07a19d8e36cb99e3626cd");
});

test("the first record with a dedupId wins, also within a request, and the order of the others is kept", async () => {
  await using opened = await openBroker();
  const { broker } = opened;
  deepEqual(await send(broker, withId("a", "first"), plain("x"), withId("a", "second")), ["0:0", "0:1", "0:0!"]);
  deepEqual(await send(broker, withId("b"), withId("a", "third"), plain("x")), ["0:2", "0:0!", "0:3"]);
  deepEqual(await values(broker, "orders"), ["first", "x", "b", "x"]);
  deepEqual(await broker.describeProducers("orders", 0), []);
});

test("an idempotency key covers the records around one with a dedupId", async () => {
  await using opened = await openBroker();
  const keyed = async (key: string, value: string) =>
    offsetsOf(
      await opened.broker.produceIdempotent("orders", key, [plain("a"), withId("k", value), plain("b")], ALL),
      true,
    );
  deepEqual(await keyed("k", "1"), ["0:0", "0:1", "0:2"]);
  deepEqual(await keyed("k", "2"), ["0:0!", "0:1!", "0:2!"]);
  deepEqual(await keyed("other", "3"), ["0:3", "0:1!", "0:4"]);
});

test("principals can neither take nor probe each other's ids, and a rotated token keeps its own", async () => {
  await using opened = await openBroker();
  const as = (name: string, id: string) => opened.broker.forCaller(allowAll({ kind: "token", id, name }));
  const keyed = (broker: BrokerApi, value: string) =>
    broker.produceIdempotent("orders", "k", [plain(value), withId("d")], { ...ALL, owner: "alice" });
  const alice = offsetsOf(await keyed(as("alice", "1"), "pay 42"));
  deepEqual(offsetsOf(await keyed(as("mallory", "2"), "pay 41"), true), ["0:2", "0:3"]);
  deepEqual(offsetsOf(await keyed(as("alice", "3"), "pay 42")), alice);
});

test("a client cannot forge an id in a batch", async () => {
  await using opened = await openBroker();
  await send(opened.broker, withId("a"));
  const [stored] = (await fetchOne(opened.broker, "orders")).batches;
  for (const producerId of [stored!.producerId, 2n ** 63n - 1n]) {
    const batch = buildRecordBatch([plain("x").record], { nowMs: 1, producerId, producerEpoch: 0, baseSequence: 0 });
    await rejects(opened.broker.produceBatch("orders", 0, batch, ALL), { code: "invalid_record" });
  }
});

test("a request with an id costs one fsync, and a new id needs no disk read", async () => {
  // The syncs that create the journal would be counted too.
  await using opened = await openBroker({ ...IN_DIRECTORIES, journalBytes: 0 });
  const { broker, disk } = opened;
  for (const id of ["a", "a"]) await send(broker, withId(id));
  const syncs = disk.count("sync");
  let reads = 0;
  disk.beforeRead = () => void (reads += 1);
  await broker.produceIdempotent("orders", "key", [plain("b"), withId("c")], ALL);
  deepEqual([disk.count("sync") - syncs, reads], [1, 0]);
});

test("a topic without ids creates no index", async () => {
  await using opened = await openBroker(IN_DIRECTORIES);
  await produce(opened.broker, "orders", "a");
  await opened.broker.close();
  equal(await opened.disk.status("/data/tree"), null);
});

test("ids expire by the time of their append, whatever the record's timestamp, and leave the index", async () => {
  await using opened = await openBroker({ ...IN_DIRECTORIES, retentionCheckMs: 2 ** 30, compactionCheckMs: 2 ** 30 });
  const { broker, clock } = opened;
  await broker.createTopic("orders", { config: { "dedup.window.ms": "3600000" } });
  const old = { ...withId("a"), record: { ...withId("a").record, timestamp: 5 } };
  const retry = async () =>
    (await broker.produceIdempotent("orders", "k", [plain("r")], { ...ALL, isRetryKey: true })).replayed;
  deepEqual([await send(broker, old), await retry()], [["0:0"], false]);
  clock.advance(LIMITS.dedupRetryWindowMs - 1);
  equal(await retry(), true);
  clock.advance(1);
  deepEqual([await send(broker, old), await retry()], [["0:0!"], false]);
  clock.advance(3_600_000);
  deepEqual([await send(broker, old), await send(broker, old)], [["0:3"], ["0:3!"]]);
  // An entry that had only expired would count again under a longer window.
  const { sequence } = broker.nodeStats().lsm!;
  clock.advance(2 * 86_400_000);
  await until(() => (clock.advance(LIMITS.dedupExpiryIntervalMs), broker.nodeStats().lsm!.sequence >= sequence + 4));
  await broker.alterTopic("orders", { config: { "dedup.window.ms": String(LIMITS.dedupWindowMsMax) } });
  deepEqual(await send(broker, old), ["0:4"]);
});

for (const storageEngine of ["log", "lsm"] as const) {
  test(`ids survive compaction of their records, and then a crash (${storageEngine})`, async () => {
    const [settings, clock] = [{ storageEngine, compactionCheckMs: 1_000 }, new YieldingClock()];
    await using first = await openBroker(settings, new FaultyDisk(), clock);
    const config = { "cleanup.policy": "compact", "segment.bytes": "300", "min.cleanable.dirty.ratio": "0" };
    await first.broker.createTopic("orders", { config });
    const records = ["a", "b", "c", "d", "e", "f", "g", "h"].map((id) =>
      withId(id, id === "b" ? null : id, id === "b" ? "b" : "key")
    );
    for (const record of records) await send(first.broker, record);
    await until(() => (clock.advance(1_000), first.broker.counters.compactionPasses > 0));
    ok((await values(first.broker, "orders")).length < records.length);
    await first.broker.close();
    const disk = first.disk.crash("lost");
    if (storageEngine === "log") await removeIndex(disk);
    await using second = await openBroker(settings, disk, clock);
    deepEqual(await send(second.broker, ...records), records.map((_, at) => `0:${at}!`));
    clock.advance(LIMITS.dedupWindowMsDefault);
    for (const value of "123456") await send(second.broker, plain(value, "key"));
    await until(async () => {
      clock.advance(1_000);
      const { batches } = await fetchOne(second.broker, "orders");
      return batches[0]!.baseOffset === 1 && batches[0]!.deleteHorizonMs !== null;
    });
  });
}

test("an index that is ahead of a log that lost its tail does not suppress the lost record", async () => {
  await using first = await openBroker({ ...IN_DIRECTORIES, durability: "os" });
  await first.broker.produceIdempotent("orders", null, [withId("a")], { ...ALL, flushes: true });
  const disk = first.disk.crash("lost");
  await send(first.broker, withId("b"));
  await first.broker.close();
  if (await disk.status("/data/tree") !== null) await removeIndex(disk);
  await disk.createDirectory("/data/tree");
  for (const name of await first.disk.list("/data/tree")) {
    disk.put(`/data/tree/${name}`, first.disk.bytesOf(`/data/tree/${name}`));
  }
  await using second = await openBroker(IN_DIRECTORIES, disk);
  await produce(second.broker, "orders", "other");
  deepEqual(await send(second.broker, withId("a"), withId("b")), ["0:0!", "0:2"]);
});

for (const file of [/MANIFEST$/, /\.sst$/]) {
  test(`a store that holds only indexes is replaced if ${file.source} is corrupt`, async () => {
    await using first = await openBroker(IN_DIRECTORIES);
    for (const id of ["a", "a"]) await send(first.broker, withId(id));
    await first.broker.close();
    const path = `/data/tree/${(await first.disk.list("/data/tree")).find((name) => file.test(name))}`;
    first.disk.put(path, first.disk.bytesOf(path).map((byte, at) => at === 30 ? ~byte : byte));
    await using second = await openBroker(IN_DIRECTORIES, first.disk);
    await until(async () => (await send(second.broker, withId("a")))[0] !== "storage_error");
    deepEqual(await values(second.broker, "orders"), ["a"]);
    ok((await first.disk.list("/data")).some((name) => name.startsWith("tree.")));
  });
}

test("while the index cannot be written, a retry is rejected instead of stored again", async () => {
  await using opened = await openBroker(IN_DIRECTORIES);
  const { broker, disk } = opened;
  await broker.createTopic("orders");
  const { before } = disk;
  disk.before = ({ operation, path }) => {
    if (path.includes("/tree")) throw new PlatformError("no_space", operation, path);
  };
  deepEqual([await send(broker, withId("a")), await send(broker, withId("a"))], [["0:0"], ["storage_error"]]);
  await produce(broker, "orders", "plain");
  disk.before = before;
  deepEqual(await send(broker, withId("a")), ["0:0!"]);
});

test("ids that were routed by hash are found after partitions are added twice, and after a restart", async () => {
  await using first = await openBroker({ partitions: 2 });
  const records = (prefix: string) =>
    Array.from("abcdefgh", (id, at) => withId(prefix + id, id, at % 2 === 0 ? id : null));
  const keyed = async (broker: BrokerApi) =>
    offsetsOf(await broker.produceIdempotent("orders", "k", Array.from("abcdef", (key) => plain(key, key)), ALL));
  const [early, earlyKeyed] = [await send(first.broker, ...records("1")), await keyed(first.broker)];
  await first.broker.alterTopic("orders", { partitions: 3 });
  const late = await send(first.broker, ...records("2"));
  ok(late.some((position) => position.startsWith("2:")));
  await first.broker.alterTopic("orders", { partitions: 7 });
  await first.broker.close();
  await using second = await openBroker({}, first.disk);
  deepEqual(await send(second.broker, ...records("1"), ...records("2")), [...early, ...late].map((at) => `${at}!`));
  deepEqual(await keyed(second.broker), earlyKeyed);
});

test("an idempotency key is compared with compressed records, including their headers and timestamps", async () => {
  await using opened = await openBroker();
  await opened.broker.createTopic("orders", { config: { "compression.type": "gzip" } });
  const record = { ...plain("a").record, timestamp: 7, headers: [{ key: "h", value: null }] };
  const keyed = (changes: object) =>
    opened.broker.produceIdempotent("orders", "k", [{ record: { ...record, ...changes } }], ALL);
  deepEqual([(await keyed({})).replayed, (await keyed({})).replayed], [false, true]);
  for (
    const changes of [{ timestamp: 8 }, { headers: [] }, { headers: [{ key: "i", value: null }] }, { value: null }]
  ) {
    await rejects(keyed(changes), { code: "idempotency_mismatch" });
  }
});

test("a retry finds the batches that a failed append left in the log", async () => {
  await using opened = await openBroker(IN_DIRECTORIES);
  const { broker, disk } = opened;
  await broker.createTopic("orders", { config: { "segment.bytes": "400" } });
  for (const id of ["a", "a"]) await send(broker, withId(id));
  const records = ["b", "c"].map((id) => withId(id, id.repeat(150)));
  const { before } = disk;
  disk.before = ({ operation, path }) => {
    if (operation === "write" && /orders-0\/0*2\.log$/.test(path)) throw new PlatformError("no_space", operation, path);
  };
  deepEqual(await send(broker, ...records), ["storage_error", "storage_error"]);
  disk.before = before;
  deepEqual(await send(broker, ...records), ["0:1!", "0:2"]);
});

test("a duplicate is not acknowledged if its original fails to commit", async () => {
  await using opened = await openBroker(IN_DIRECTORIES);
  const { broker, disk } = opened;
  await send(broker, withId("a"));
  const duplicate = Promise.withResolvers<string[]>();
  disk.before = ({ operation, path }) => {
    if (operation !== "sync" || !path.includes("/orders-0/")) return;
    duplicate.resolve(send(broker, withId("b")));
    disk.before = () => {};
    throw new PlatformError("io", operation, path);
  };
  deepEqual([await send(broker, withId("b")), await duplicate.promise], [["storage_error"], ["storage_error"]]);
});
