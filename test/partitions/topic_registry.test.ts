import assert from "node:assert/strict";
import { test } from "node:test";
import { type ErrorCode, SentinelError } from "../../src/base/errors.ts";
import { LIMITS } from "../../src/base/limits.ts";
import type { Broker } from "../../src/broker/broker.ts";
import { FaultyDisk } from "../storage/faulty_disk.ts";
import { bySize, deepTest } from "../test_size.ts";
import { fetchOne, IN_DIRECTORIES, openBroker, produce, values } from "../broker/broker_fixture.ts";

/** Only every nth crash is checked. The two crash modes alternate, so an odd step covers both. */
const CRASH_ONE_IN = bySize(7, 1);

async function failsWith(code: ErrorCode, work: Promise<unknown>): Promise<SentinelError> {
  let error: unknown = null;
  await assert.rejects(work, (thrown) => {
    error = thrown;
    return thrown instanceof SentinelError && thrown.code === code;
  }, code);
  return error as SentinelError;
}

function endsOf(broker: Broker): number[] {
  return broker.ownPartitions("orders").map(({ end }) => end);
}

test("topics, partitions, configs, records and end offsets are restored after a restart and after a power loss", async () => {
  const { broker, disk } = await openBroker();
  await broker.createTopic("orders", { partitions: 3, config: { "retention.ms": "5000" } });
  for (let count = 0; count < 3; count++) await produce(broker, "orders", `value ${count}`, 2);
  const before = broker.describeTopic("orders");
  const endsBefore = endsOf(broker);
  const killed = disk.crash("lost");
  await broker.close();
  for (const found of [disk, killed]) {
    await using reopened = await openBroker({}, found);
    assert.deepEqual(reopened.report.offline, []);
    assert.deepEqual(reopened.broker.describeTopic("orders"), before);
    assert.deepEqual(endsOf(reopened.broker), endsBefore);
    assert.equal(reopened.report.offsetMax, 3);
    assert.deepEqual(await values(reopened.broker, "orders", 2), ["value 0", "value 1", "value 2"]);
    assert.equal(await produce(reopened.broker, "orders", "next", 2), 3);
  }
});

test("a recreated topic starts empty, and the old records do not reappear after restarts", async () => {
  const disk = new FaultyDisk();
  let opened = await openBroker({}, disk);
  await produce(opened.broker, "orders", "old");
  await opened.broker.deleteTopic("orders");
  assert.equal(opened.broker.describeTopic("orders"), null);
  await opened.broker.createTopic("orders");
  assert.deepEqual(await values(opened.broker, "orders"), []);
  assert.equal(await produce(opened.broker, "orders", "new"), 0);
  for (let restart = 0; restart < 2; restart++) {
    await opened.broker.close();
    opened = await openBroker({}, disk);
    assert.deepEqual(opened.report.strayDirectories, []);
    assert.deepEqual(await values(opened.broker, "orders"), ["new"]);
  }
  await opened.broker.close();
  assert.equal(disk.openFiles, 0);
});

test("concurrent auto-creation of a topic yields one topic", async () => {
  await using opened = await openBroker();
  const offsets = await Promise.all(
    Array.from({ length: 50 }, (_, count) => produce(opened.broker, "orders", `${count}`)),
  );
  assert.deepEqual(offsets.sort((left, right) => left - right), Array.from({ length: 50 }, (_, count) => count));
  await failsWith("topic_exists", opened.broker.createTopic("orders"));
});

test("createTopic() validates topic names, including at the length limit", async () => {
  await using opened = await openBroker();
  const { broker } = opened;
  for (
    const name of [
      "",
      ".",
      "..",
      "__cluster_metadata",
      "a b",
      "ä",
      "a/b",
      "a\0",
      "x".repeat(LIMITS.topicNameCharsMax + 1),
    ]
  ) {
    await failsWith("invalid_topic", broker.createTopic(name));
    await failsWith("invalid_topic", produce(broker, name, "value"));
  }
  for (
    const name of [
      "a",
      "x".repeat(LIMITS.topicNameCharsMax - 1),
      "y".repeat(LIMITS.topicNameCharsMax),
      "__proto__",
      "constructor",
    ]
  ) {
    await broker.createTopic(name);
    assert.equal(await produce(broker, name, "value"), 0);
  }
  await broker.createTopic("a.b");
  await failsWith("invalid_topic", broker.createTopic("a_b"));
});

test("createTopic() and alterTopic() validate the partition count and replication factor", async () => {
  await using opened = await openBroker();
  const { broker } = opened;
  for (const partitions of [0, -1, 1.5, LIMITS.topicPartitionsMax + 1, NaN]) {
    await failsWith("invalid_partitions", broker.createTopic("orders", { partitions }));
  }
  for (const replicas of [0, 2, -2]) {
    await failsWith("invalid_replication_factor", broker.createTopic("orders", { replicas }));
  }
  assert.equal((await broker.createTopic("orders", { partitions: 1, replicas: 1 })).partitions.length, 1);
  await failsWith("invalid_partitions", broker.alterTopic("orders", { partitions: 0 }));
  assert.equal((await broker.alterTopic("orders", { partitions: 4 })).partitions.length, 4);
  await failsWith("invalid_partitions", broker.alterTopic("orders", { partitions: 3 }));
});

test("topic configs are validated, stored and applied", async () => {
  await using opened = await openBroker();
  const { broker } = opened;
  const invalidCases: readonly (readonly [string, string])[] = [
    ["retention.ms", "-2"],
    ["retention.ms", "1.5"],
    ["retention.ms", "9223372036854775808"],
    ["cleanup.policy", "x"],
    ["cleanup.policy", "compact,x"],
    ["cleanup.policy", "compact,"],
    ["compression.type", "brotli"],
    ["compression.gzip.level", "0"],
    ["compression.zstd.level", "23"],
    ["min.cleanable.dirty.ratio", "1.1"],
    ["min.cleanable.dirty.ratio", "half"],
    ["no.such.setting", "1"],
    ["__proto__", "1"],
    ["max.message.bytes", "2147483648"],
    ["min.insync.replicas", "0"],
  ];
  for (const [name, value] of invalidCases) {
    const config = Object.fromEntries([[name, value]]);
    const error = await failsWith("invalid_config", broker.createTopic("orders", { config }));
    assert.equal(error.errors[0]!.pointer, `/config/${name}`);
  }
  const created = await broker.createTopic("orders", {
    config: { "retention.ms": "0604800000", "max.message.bytes": "0200", "durability": "fsync" },
  });
  const explicitDefaults = { "retention.ms": "604800000", "durability": "fsync" };
  assert.deepEqual(created.config, { ...explicitDefaults, "max.message.bytes": "200" });
  await failsWith("invalid_config", broker.alterTopic("orders", { config: Object.fromEntries([["__proto__", "1"]]) }));
  assert.deepEqual(
    (await broker.alterTopic("orders", { config: { "max.message.bytes": null, "retention.bytes": "7" } })).config,
    { ...explicitDefaults, "retention.bytes": "7" },
  );
  const compacted = { "cleanup.policy": " compact , delete", "min.cleanable.dirty.ratio": "0.10" };
  assert.deepEqual((await broker.createTopic("tables", { config: compacted })).config, {
    "cleanup.policy": "compact,delete",
    "min.cleanable.dirty.ratio": "0.1",
  });
  const lags = { "min.compaction.lag.ms": "20", "max.compaction.lag.ms": "10" };
  const conflict = await failsWith("invalid_config", broker.createTopic("lags", { config: lags }));
  assert.match(conflict.message, /^conflict topic config setting min\.compaction\.lag\.ms \(20\) > max/);
});

test("max.message.bytes is enforced exactly, and the error points to the record", async () => {
  await using opened = await openBroker();
  const { broker } = opened;
  await broker.createTopic("orders", { config: { "max.message.bytes": "200" } });
  // The batch header has 61 bytes, and a record whose value has at least 64 bytes adds 9 bytes of overhead.
  await produce(broker, "orders", "x".repeat(129));
  await produce(broker, "orders", "x".repeat(130));
  const error = await failsWith("too_large", produce(broker, "orders", "x".repeat(131)));
  assert.equal(error.errors[0]!.pointer, "/records/0");
  assert.equal((await fetchOne(broker, "orders")).highWatermark, 2);
});

test("produceRecords rejects a timestamp that cannot be read back, whatever the topic allows", async () => {
  await using opened = await openBroker();
  const { broker } = opened;
  await broker.createTopic("orders", { config: { "message.timestamp.after.max.ms": "9223372036854775807" } });
  await produce(broker, "orders", "x", 0, 8.64e15);
  const error = await failsWith("invalid_timestamp", produce(broker, "orders", "x", 0, 8.64e15 + 1));
  assert.match(error.message, /above the maximum of 8640000000000000/);
});

test("a rejected produce request does not auto-create a topic or directory", async () => {
  await using opened = await openBroker();
  const { broker, disk } = opened;
  await failsWith("unknown_partition", produce(broker, "orders", "value", 7));
  await failsWith("unknown_partition", produce(broker, "orders", "value", -1));
  await failsWith("too_large", produce(broker, "orders", "x".repeat(2_000_000)));
  await failsWith("invalid_timestamp", produce(broker, "orders", "x", 0, 9e15));
  await failsWith("invalid_timestamp", produce(broker, "orders", "x", 0, -2));
  assert.deepEqual(broker.topicNames(), []);
  assert.ok(!(await disk.list("/data")).some((name) => name.startsWith("orders")));
});

test("requests for a missing topic fail with unknown_topic if auto-creation is disabled", async () => {
  await using opened = await openBroker({ autoCreate: false });
  await failsWith("unknown_topic", produce(opened.broker, "orders", "value"));
  await failsWith("unknown_topic", opened.broker.deleteTopic("orders"));
  await failsWith("unknown_topic", opened.broker.alterTopic("orders", {}));
});

test("createTopic() leaves no files after a disk error, and can be retried", async () => {
  await using opened = await openBroker(IN_DIRECTORIES);
  const { broker, disk } = opened;
  disk.failNext("make directory", "no_space", { suffix: "orders-2" });
  await failsWith("storage_error", broker.createTopic("orders", { partitions: 5 }));
  assert.deepEqual((await disk.list("/data")).filter((name) => name.includes("orders")), []);
  disk.failNext("write", "no_space", { suffix: "__cluster_metadata-0/00000000000000000000.log" });
  await failsWith("storage_error", broker.createTopic("orders", { partitions: 2 }));
  assert.deepEqual((await disk.list("/data")).filter((name) => name.includes("orders")), []);
  await broker.createTopic("orders", { partitions: 2 });
  assert.deepEqual((await disk.list("/data")).filter((name) => name.includes("orders")), ["orders-0", "orders-1"]);
});

test("startup quarantines a directory with a different topic id and never reads or reuses it", async () => {
  const { broker, disk } = await openBroker(IN_DIRECTORIES);
  await produce(broker, "orders", "mine");
  await produce(broker, "other", "theirs");
  await broker.close();
  const metadata = "/data/orders-0/partition.metadata";
  const foreign = disk.bytesOf("/data/other-0/partition.metadata").slice();
  disk.put(metadata, foreign);
  await using reopened = await openBroker(IN_DIRECTORIES, disk);
  assert.deepEqual(reopened.report.strayDirectories, ["orders-0"]);
  assert.equal(reopened.report.offline.length, 1);
  assert.ok((await disk.list("/data")).includes("orders-0.0-stray"));
  assert.equal((await fetchOne(reopened.broker, "orders")).error?.code, "storage_error");
  assert.equal((await fetchOne(reopened.broker, "orders", 0, 5)).error?.code, "storage_error");
  await failsWith("storage_error", produce(reopened.broker, "orders", "value"));
  await failsWith("storage_error", reopened.broker.offsetFor("orders", 0, "latest"));
  assert.deepEqual(await values(reopened.broker, "other"), ["theirs"]);
});

test("a corrupt partition goes offline with its file and position reported; other partitions stay available", async () => {
  const { broker, disk } = await openBroker(IN_DIRECTORIES);
  await broker.createTopic("orders", { partitions: 2 });
  await produce(broker, "orders", "a", 0);
  await produce(broker, "orders", "b", 1);
  await broker.close();
  const path = "/data/orders-0/00000000000000000000.log";
  const bytes = disk.bytesOf(path).slice();
  bytes[66]! ^= 1;
  disk.put(path, bytes);
  await using reopened = await openBroker(IN_DIRECTORIES, disk);
  assert.match(reopened.report.offline[0]!.message, /orders-0\/00000000000000000000\.log at position 0/);
  assert.match(reopened.broker.ownPartitions("orders")[0]!.offline!, /Corrupt file/);
  assert.deepEqual(await values(reopened.broker, "orders", 1), ["b"]);
  assert.deepEqual(disk.bytesOf(path), bytes);
});

test("startup fails cleanly on corrupt metadata, a locked directory, a wrong node id or a newer format", async () => {
  const { broker, disk } = await openBroker();
  await failsWith("storage_error", openBroker({}, disk));
  await broker.createTopic("orders");
  await broker.close();
  await failsWith("storage_error", openBroker({ nodeId: 2 }, disk));
  const corrupt = disk.crash("kill");
  const path = "/data/__cluster_metadata-0/00000000000000000000.log";
  corrupt.put(path, corrupt.bytesOf(path).map((byte, at) => (at === 70 ? byte ^ 1 : byte)));
  await failsWith("storage_error", openBroker({}, corrupt));
  await failsWith("storage_error", openBroker({}, corrupt));
  assert.equal(corrupt.openFiles, 0);
  const newer = disk.crash("kill");
  const meta = new TextDecoder().decode(newer.bytesOf("/data/meta.properties"));
  newer.put("/data/meta.properties", new TextEncoder().encode(meta.replace("sentinel.format=2", "sentinel.format=4")));
  assert.match((await failsWith("storage_error", openBroker({}, newer))).message, /format 4/);
  await (await openBroker({}, disk)).broker.close();
});

deepTest("a metadata snapshot preserves topics and configs across restarts", async () => {
  const { broker, disk } = await openBroker();
  await broker.createTopic("orders");
  await broker.createTopic("gone");
  await broker.deleteTopic("gone");
  for (let change = 0; change < LIMITS.metadataRecordsBeforeSnapshot; change++) {
    await broker.alterTopic("orders", { config: { "retention.ms": String(change + 1) } });
  }
  await broker.close();
  for (let start = 0; start < 2; start++) {
    const reopened = await openBroker({}, disk);
    assert.deepEqual(reopened.broker.topicNames(), ["orders"]);
    assert.deepEqual(reopened.broker.describeTopic("orders")!.config, {
      "retention.ms": String(LIMITS.metadataRecordsBeforeSnapshot),
    });
    await reopened.broker.close();
  }
});

test("acknowledged creates, produces, alters and deletes survive a crash after any disk operation", async () => {
  const disk = new FaultyDisk();
  const done: string[] = [];
  const crashes: { disk: FaultyDisk; done: readonly string[]; effect: string }[] = [];
  disk.after = ({ operation, path }) => {
    for (const mode of ["kill", "lost"] as const) {
      crashes.push({ disk: disk.crash(mode), done: [...done], effect: `${operation} ${path} ${mode}` });
    }
  };
  const { broker } = await openBroker({}, disk);
  await broker.createTopic("orders", { partitions: 2 });
  done.push("created");
  await produce(broker, "orders", "first", 1);
  done.push("produced");
  await broker.alterTopic("orders", { partitions: 3, config: { "retention.ms": "-1" } });
  done.push("altered");
  await broker.deleteTopic("orders");
  done.push("deleted");
  await broker.createTopic("orders");
  await produce(broker, "orders", "second");
  done.push("recreated");
  await broker.close();
  disk.after = () => {};
  for (const [at, { disk: found, done: acknowledged, effect }] of crashes.entries()) {
    if (at % CRASH_ONE_IN !== 0) continue;
    await using reopened = await openBroker({}, found);
    const where = `after ${acknowledged.at(-1)}, ${effect}`;
    assert.deepEqual(reopened.report.offline, [], where);
    const topic = reopened.broker.describeTopic("orders");
    if (acknowledged.includes("recreated")) {
      assert.deepEqual(await values(reopened.broker, "orders"), ["second"], where);
    } else if (acknowledged.includes("deleted")) assert.ok(topic === null || topic.partitions.length === 1, where);
    else if (acknowledged.includes("produced") && topic !== null) {
      assert.deepEqual(await values(reopened.broker, "orders", 1), ["first"], where);
    }
    if (acknowledged.includes("created") && acknowledged.length < 3) assert.ok(topic !== null, where);
    if (acknowledged.includes("altered") && acknowledged.length === 3 && topic !== null) {
      assert.equal(topic.partitions.length, 3, where);
    }
  }
});

test("checkNewTopic() fails like createTopic() and creates nothing", async () => {
  await using opened = await openBroker({ partitions: 3 });
  const { broker, disk } = opened;
  await broker.createTopic("there");
  const plan = broker.checkNewTopic("orders", { config: { "retention.ms": "5" } });
  assert.deepEqual([plan.partitions, plan.config, plan.topicId.length], [3, { "retention.ms": "5" }, 22]);
  const invalidCases = [
    ["there", {}, "topic_exists"],
    ["a b", {}, "invalid_topic"],
    ["orders", { partitions: 0 }, "invalid_partitions"],
    ["orders", { replicas: 2 }, "invalid_replication_factor"],
    ["orders", { config: { "retention.ms": "x" } }, "invalid_config"],
  ] as const;
  for (const [name, options, code] of invalidCases) {
    await failsWith(code, (async () => broker.checkNewTopic(name, options))());
    await failsWith(code, broker.createTopic(name, options));
  }
  assert.deepEqual(broker.topicNames(), ["there"]);
  assert.ok(!(await disk.list("/data")).some((name) => name.startsWith("orders")));
});

test("checkTopicChange() fails like alterTopic() and changes nothing", async () => {
  await using opened = await openBroker();
  const { broker } = opened;
  await broker.createTopic("orders", { partitions: 2, config: { "retention.ms": "5" } });
  const before = broker.describeTopic("orders");
  broker.checkTopicChange("orders", { partitions: 3, config: { "retention.ms": null } });
  const invalidCases = [
    ["none", {}, "unknown_topic"],
    ["orders", { partitions: 1 }, "invalid_partitions"],
    ["orders", { partitions: LIMITS.topicPartitionsMax + 1 }, "invalid_partitions"],
    ["orders", { config: { "retention.ms": "x" } }, "invalid_config"],
    ["orders", { config: { "retention.ms": { append: "1" } } }, "invalid_config"],
  ] as const;
  for (const [name, change, code] of invalidCases) {
    await failsWith(code, (async () => broker.checkTopicChange(name, change))());
    await failsWith(code, broker.alterTopic(name, change));
  }
  assert.deepEqual(broker.describeTopic("orders"), before);
  const replaced = await broker.alterTopic("orders", { config: { "segment.ms": "7" }, replacesConfig: true });
  assert.deepEqual(replaced.config, { "segment.ms": "7" });
});

test("topicNameById() and deleteTopic() with a topic id match only that incarnation", async () => {
  await using opened = await openBroker();
  const { broker } = opened;
  const first = await broker.createTopic("orders");
  assert.equal(broker.topicNameById(first.topicId), "orders");
  await broker.deleteTopic("orders", first.topicId);
  assert.equal(broker.topicNameById(first.topicId), null);
  const second = await broker.createTopic("orders");
  await failsWith("unknown_topic", broker.deleteTopic("orders", first.topicId));
  assert.equal(broker.topicNameById(second.topicId), "orders");
});

test("describeLogDirectory() reports the usable space, and null for an unknown total size", async () => {
  await using opened = await openBroker();
  const described = await opened.broker.describeLogDirectory();
  assert.deepEqual(described, { path: "/data", totalBytes: null, usableBytes: Number.MAX_SAFE_INTEGER });
});
