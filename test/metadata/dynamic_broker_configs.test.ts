import { deepEqual, equal } from "node:assert/strict";
import { test } from "node:test";
import { SecurityTable } from "../../src/security/security_table.ts";
import { DynamicBrokerConfigs } from "../../src/metadata/dynamic_broker_configs.ts";
import { ReplicaReconciler } from "../../src/partitions/replica_reconciler.ts";
import { IN_DIRECTORIES, openBroker, produce } from "../broker/broker_fixture.ts";

const DEFAULTS = { durability: "fsync", engine: "log", segmentBytesMin: 1 } as const;
const CHANGE = { node: null, config: { "log.roll.ms": "007" }, replacesConfig: false };

test("DynamicBrokerConfigs is restored from its snapshot, which replaces earlier state", () => {
  const [source, copy] = [new DynamicBrokerConfigs(1), new DynamicBrokerConfigs(1)];
  source.apply(source.recordFor(CHANGE, DEFAULTS));
  copy.apply(copy.recordFor({ node: 1, config: { "log.retention.ms": "1" }, replacesConfig: false }, DEFAULTS));
  for (const record of [{ type: "snapshot" }, ...source.snapshot()]) copy.apply(record);
  deepEqual(copy.inheritedBy("orders"), { "segment.ms": "7" });
});

test("a broker config record is a no-op token removal for a node that does not know broker configs", () => {
  const configs = new DynamicBrokerConfigs(1);
  const table = new SecurityTable();
  equal(table.apply(configs.recordFor(CHANGE, DEFAULTS)), true);
  deepEqual(table.snapshot(), []);
  equal(configs.apply({ type: "token", id: "broker-config", removed: true }), false);
});

test("alterBrokerConfig() during a topic expansion does not open a log twice", async () => {
  const { broker, disk } = await openBroker(IN_DIRECTORIES);
  await broker.createTopic("orders", { partitions: 1 });
  const isPrepared = Promise.withResolvers<void>();
  const [prepare, open] = [ReplicaReconciler.prototype.prepare, disk.open.bind(disk)];
  let openFiles = 0;
  disk.open = async (path, mode) => {
    const file = await open(path, mode);
    if (!path.includes("/orders-1/")) return file;
    const close = file.close.bind(file);
    openFiles += 1;
    return Object.assign(file, { close: () => (openFiles -= 1, close()) });
  };
  // Holds the broker config record back until the new partition is open and waits for its own record.
  disk.before = ({ path }) => path.includes("__cluster_metadata") ? isPrepared.promise : undefined;
  ReplicaReconciler.prototype.prepare = function (entry, from, commit) {
    return prepare.call(this, entry, from, () => (isPrepared.resolve(), commit()));
  };
  try {
    await Promise.all([broker.alterBrokerConfig(CHANGE), broker.alterTopic("orders", { partitions: 2 })]);
  } finally {
    ReplicaReconciler.prototype.prepare = prepare;
  }
  equal(await produce(broker, "orders", "a", 1), 0);
  await broker.close();
  equal(openFiles, 0);
});
