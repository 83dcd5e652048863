import { deepEqual, equal } from "node:assert/strict";
import { test } from "node:test";
import { AccessTable } from "../../../src/broker/access/access_table.ts";
import { DynamicBrokerConfigs } from "../../../src/broker/topics/dynamic_broker_configs.ts";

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
  const table = new AccessTable();
  equal(table.apply(configs.recordFor(CHANGE, DEFAULTS)), true);
  deepEqual(table.snapshot(), []);
  equal(configs.apply({ type: "token", id: "broker-config", removed: true }), false);
});
