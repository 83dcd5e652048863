import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../src/base/limits.ts";
import { settingsWith } from "../../src/base/settings.ts";
import { describeBrokerConfig, describeTopicConfig } from "../../src/metadata/describe_config.ts";
import { DYNAMIC_BROKER_CONFIGS, THROTTLED_RATES } from "../../src/metadata/dynamic_broker_configs.ts";

const DEFAULTS = { durability: "interval", engine: "log", segmentBytesMin: LIMITS.segmentBytesMin } as const;

const SETTINGS = settingsWith({ nodeId: 7, data: "/data", partitions: 3 });
const ADDRESSES = {
  listens: { host: "::1", port: 9092 },
  advertised: { host: "broker.example", port: 19092 },
};

test("describeTopicConfig() reports each config's value, source and synonyms", () => {
  const entries = describeTopicConfig({ "retention.bytes": "5", "retention.ms": "7" }, DEFAULTS);
  const entry = (name: string) => entries.find((candidate) => candidate.name === name)!;
  assert.deepEqual(
    { ...entry("retention.bytes"), documentation: "" },
    {
      name: "retention.bytes",
      value: "5",
      type: "long",
      source: "topic",
      isReadOnly: false,
      synonyms: [{ name: "retention.bytes", value: "5", source: "topic" }, {
        name: "log.retention.bytes",
        value: "-1",
        source: "default",
      }],
      documentation: "",
    },
  );
  assert.deepEqual(entry("retention.ms").synonyms, [{ name: "retention.ms", value: "7", source: "topic" }]);
  assert.deepEqual([entry("segment.ms").source, entry("segment.ms").synonyms], ["default", []]);
  // A value from a startup option is not a Kafka default.
  assert.deepEqual([entry("durability").value, entry("durability").source], ["interval", "static-broker"]);
  const builtIn = describeTopicConfig({}, { ...DEFAULTS, durability: "fsync" }).find(({ name }) =>
    name === "durability"
  )!;
  assert.deepEqual([builtIn.value, builtIn.source], ["fsync", "default"]);
  assert.deepEqual([entry("preallocate").isReadOnly, entry("preallocate").source], [false, "default"]);
});

test("describeBrokerConfig() reports startup settings, and marks all but the dynamic configs read-only", () => {
  const entries = describeBrokerConfig(SETTINGS, ADDRESSES);
  const values = Object.fromEntries(entries.map(({ name, value, source }) => [name, [value, source]]));
  assert.deepEqual(values["node.id"], ["7", "static-broker"]);
  assert.deepEqual(values["listeners"], ["PLAINTEXT://[::1]:9092", "static-broker"]);
  assert.deepEqual(values["advertised.listeners"], ["PLAINTEXT://broker.example:19092", "static-broker"]);
  assert.deepEqual(values["num.partitions"], ["3", "static-broker"]);
  assert.deepEqual(values["auto.create.topics.enable"], ["true", "default"]);
  assert.deepEqual(values["message.max.bytes"], [String(LIMITS.batchBytesDefaultMax), "default"]);
  assert.deepEqual(values["log.retention.ms"], [null, "default"]);
  assert.deepEqual(entries.find(({ name }) => name === "num.partitions")!.synonyms, [
    { name: "num.partitions", value: "3", source: "static-broker" },
    { name: "num.partitions", value: "1", source: "default" },
  ]);
  const names = entries.map(({ name }) => name);
  assert.deepEqual(names, [...new Set(names)].sort());
  const writable = entries.filter(({ isReadOnly }) => !isReadOnly).map(({ name }) => name);
  assert.deepEqual(writable, [...DYNAMIC_BROKER_CONFIGS.keys(), ...THROTTLED_RATES].sort());
  for (const entry of entries) {
    assert.ok(entry.documentation.length > 10, entry.name);
    // The effective value is that of the first synonym.
    assert.equal(entry.synonyms[0]?.value ?? null, entry.value, entry.name);
  }
  const before = describeBrokerConfig(SETTINGS, { listens: null, advertised: null });
  assert.deepEqual(
    before.filter(({ name }) => name.endsWith("listeners")).map(({ value }) => value),
    [null, null],
  );
});

test("describeTopicConfig() reports the same defaults as the corresponding broker configs", () => {
  const broker = new Map(describeBrokerConfig(SETTINGS, ADDRESSES).map(({ name, value }) => [name, value]));
  for (const { name, value, synonyms } of describeTopicConfig({}, { ...DEFAULTS, durability: "fsync" })) {
    for (const synonym of synonyms) {
      assert.equal(synonym.value, value, name);
      if (broker.has(synonym.name)) assert.equal(broker.get(synonym.name), value, name);
    }
  }
});
