import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { SentinelError } from "../../src/base/errors.ts";
import { LIMITS } from "../../src/base/limits.ts";
import {
  changedConfig,
  type ConfigChange,
  describedSettings,
  normalizeTopicConfig,
  reportedConfig,
  validateTopicSetting,
} from "../../src/metadata/topic_config.ts";
import { type ConfigDefinition, TOPIC_SETTINGS } from "../../src/metadata/topic_config_definitions.ts";

const DEFAULTS = { durability: "fsync", engine: "log", segmentBytesMin: LIMITS.segmentBytesMin } as const;
const validate = (name: string, value: string) => validateTopicSetting(name, value, DEFAULTS);
const LONG_MAX = "9223372036854775807";

test("validateTopicSetting() accepts integers at their limits and rejects those beyond, with Kafka's messages", () => {
  const bounds: readonly (readonly [string, string, string, string, string])[] = [
    ["index.interval.bytes", "0", "2147483647", "Value must be at least 0", "Not a number of type INT"],
    ["max.message.bytes", "0", "2147483647", "Value must be at least 0", "Not a number of type INT"],
    ["message.timestamp.after.max.ms", "0", LONG_MAX, "Value must be at least 0", "Not a number of type LONG"],
    ["message.timestamp.before.max.ms", "0", LONG_MAX, "Value must be at least 0", "Not a number of type LONG"],
    ["retention.bytes", "-9223372036854775808", LONG_MAX, "Not a number of type LONG", "Not a number of type LONG"],
    ["retention.ms", "-1", LONG_MAX, "Value must be at least -1", "Not a number of type LONG"],
    ["segment.bytes", "1048576", "2147483647", "Value must be at least 1048576", "Not a number of type INT"],
    ["segment.ms", "1", LONG_MAX, "Value must be at least 1", "Not a number of type LONG"],
  ];
  for (const [name, min, max, below, above] of bounds) {
    assert.equal(validate(name, min), null, name);
    assert.equal(validate(name, max), null, name);
    const [tooSmall, tooLarge] = [String(BigInt(min) - 1n), String(BigInt(max) + 1n)];
    assert.equal(validate(name, tooSmall), `Invalid value ${tooSmall} for configuration ${name}: ${below}`);
    assert.equal(validate(name, tooLarge), `Invalid value ${tooLarge} for configuration ${name}: ${above}`);
  }
});

test("normalizeTopicConfig() parses numbers as Java does and stores them in canonical form", () => {
  for (const value of ["5", " 5 ", "+5", "005", "\t5\n"]) {
    assert.deepEqual(normalizeTopicConfig({ "retention.ms": value }, DEFAULTS), { "retention.ms": "5" }, value);
  }
  assert.deepEqual(normalizeTopicConfig({ "retention.ms": "-0" }, DEFAULTS), { "retention.ms": "0" });
  for (const value of ["", " ", "five", "1.5", "1e3", "0x5", "5 5", "--5", "+-5", "9".repeat(41), "\u0665"]) {
    const message = `Invalid value ${value} for configuration retention.ms: Not a number of type LONG`;
    assert.equal(validate("retention.ms", value), message);
  }
});

test("validateTopicSetting() rejects unknown names and invalid choices", () => {
  for (const name of ["no.such", "", "__proto__", "constructor", "message.format.version"]) {
    assert.equal(validate(name, "1"), `Unknown topic config name: ${name}`);
  }
  assert.equal(
    validate("message.timestamp.type", "x"),
    "Invalid value x for configuration message.timestamp.type: String must be one of: CreateTime, LogAppendTime",
  );
  assert.equal(validate("message.timestamp.type", "LogAppendTime"), null);
});

test("normalizeTopicConfig() accepts the no-effect configs that MirrorMaker, Terraform and Kafka Streams copy", () => {
  const copied = {
    "compression.lz4.level": "12",
    "file.delete.delay.ms": "1000",
    "flush.messages": "1",
    "flush.ms": "1000",
    "preallocate": "true",
    "remote.log.copy.disable": "true",
    "segment.index.bytes": "1024",
    "segment.jitter.ms": "1000",
    "unclean.leader.election.enable": "true",
  };
  assert.deepEqual(normalizeTopicConfig(copied, DEFAULTS), copied);
  const ignored = Object.entries<ConfigDefinition>(TOPIC_SETTINGS).filter(([, definition]) => definition.isIgnored);
  assert.deepEqual(Object.keys(copied), ignored.map(([name]) => name));
  const documented = readFileSync(new URL("../../docs/kafka.md", import.meta.url), "utf8");
  for (const name of Object.keys(copied)) {
    assert.ok(documented.includes(`\`${name}\``), `docs/kafka.md must explain why ${name} has no effect`);
  }
});

test("min.insync.replicas is accepted only if a majority satisfies it, and a stored higher value is lowered", () => {
  assert.deepEqual(["1", "2"].map((value) => validate("min.insync.replicas", value)), [null, null]);
  assert.match(validate("min.insync.replicas", "0")!, /Value must be at least 1/);
  assert.match(validate("min.insync.replicas", "3")!, /no more than 2.*use 5 replicas to store it on at least 3/);
  const reported = reportedConfig({ engine: DEFAULTS.engine, config: { "min.insync.replicas": "3" } }, DEFAULTS);
  assert.deepEqual(normalizeTopicConfig(reported, DEFAULTS), { "min.insync.replicas": "2" });
});

test("validateTopicSetting() rejects remote.storage.enable=true without a bucket, with Kafka's message", () => {
  assert.equal(validate("remote.storage.enable", "false"), null);
  assert.equal(
    validate("remote.storage.enable", "true"),
    "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log storage.",
  );
});

test("normalizeTopicConfig() rejects flush.messages and flush.ms unless durability is fsync", () => {
  const rejected = (config: Readonly<Record<string, string>>, durability: "fsync" | "interval" | "os"): string[] => {
    try {
      normalizeTopicConfig(config, { ...DEFAULTS, durability });
      return [];
    } catch (thrown) {
      assert.ok(thrown instanceof SentinelError && thrown.code === "invalid_config");
      return thrown.errors.map(({ pointer }) => pointer!);
    }
  };
  const both = { "flush.messages": "1", "flush.ms": "5" };
  assert.deepEqual(rejected(both, "fsync"), []);
  assert.deepEqual(rejected(both, "os"), ["/config/flush.messages", "/config/flush.ms"]);
  assert.deepEqual(rejected({ ...both, durability: "fsync" }, "interval"), []);
  assert.deepEqual(rejected({ "flush.ms": "5", "durability": "interval" }, "fsync"), ["/config/flush.ms"]);
  assert.deepEqual(rejected({ "flush.messages": LONG_MAX }, "os"), [], "the default value requests no fsync");
});

test("validateTopicSetting() parses booleans and throttled replica lists as Kafka does", () => {
  for (const value of ["true", "false", " TRUE ", "False"]) assert.equal(validate("preallocate", value), null, value);
  for (const value of ["", "1", "yes", "true,false"]) {
    const message = `Invalid value ${value} for configuration preallocate: Expected value to be either true or false`;
    assert.equal(validate("preallocate", value), message);
  }
  const throttled = "leader.replication.throttled.replicas";
  for (const value of ["", "*", "0:1", "0:1, 1:2"]) assert.equal(validate(throttled, value), null, value);
  for (const value of ["1", "0:1,", "0:1;1:1", "*,0:1", "a:b"]) {
    assert.match(
      validate(throttled, value)!,
      /^Invalid value \[.*\] for .* must be the literal '\*' or a list of replicas/,
      value,
    );
  }
});

test("describedSettings() lists every config once, sorted, with documentation and a valid default", () => {
  const definitions = describedSettings(DEFAULTS);
  const names = definitions.map(({ name }) => name);
  assert.deepEqual(names, [...new Set(names)].sort());
  for (const definition of definitions) {
    assert.ok(definition.documentation.length > 10, definition.name);
    assert.equal(validate(definition.name, definition.default), null, definition.name);
  }
  assert.equal(definitions.find(({ name }) => name === "durability")!.default, "fsync");
  assert.equal(definitions.find(({ name }) => name === "cleanup.policy")!.type, "list");
  assert.equal(definitions.find(({ name }) => name === "segment.bytes")!.type, "int");
  assert.equal(definitions.find(({ name }) => name === "segment.ms")!.type, "long");
});

const changed = (
  current: Record<string, string>,
  changes: Record<string, ConfigChange>,
  replacesAll = false,
): Readonly<Record<string, string>> => changedConfig(current, { changes, replacesAll }, DEFAULTS);

test("changedConfig() sets and deletes configs, and keeps or replaces the unlisted ones", () => {
  const current = { "retention.ms": "1", "segment.ms": "2" };
  assert.deepEqual(changed(current, { "retention.ms": "5" }), { "retention.ms": "5", "segment.ms": "2" });
  assert.deepEqual(changed(current, { "retention.ms": null, "no.such": null }), { "segment.ms": "2" });
  assert.deepEqual(changed(current, { "retention.bytes": "5" }, true), { "retention.bytes": "5" });
  assert.deepEqual(changed(current, {}, true), {});
  assert.deepEqual(changed(current, {}), current);
});

test("changedConfig() appends to and subtracts from list configs only", () => {
  const policy = (current: Record<string, string>, change: ConfigChange) =>
    changed(current, { "cleanup.policy": change })["cleanup.policy"];
  assert.equal(policy({}, { append: "compact" }), "delete,compact");
  assert.equal(policy({}, { append: "delete" }), "delete");
  assert.equal(policy({}, { append: " compact , delete ,, compact" }), "delete,compact");
  assert.equal(policy({}, { subtract: "compact" }), "delete");
  assert.equal(policy({ "cleanup.policy": "compact,delete" }, { subtract: "delete" }), "compact");
  assert.equal(policy({}, { subtract: "delete" }), "");
  for (const [verb, change] of [["APPEND", { append: "1" }], ["SUBTRACT", { subtract: "1" }]] as const) {
    for (const name of ["retention.ms", "no.such", "message.timestamp.type"]) {
      assert.throws(
        () => changed({}, { [name]: change }),
        (thrown) =>
          thrown instanceof SentinelError && thrown.code === "invalid_config" &&
          thrown.message === `Can't ${verb} to key ${name} because its type is not LIST.`,
      );
    }
  }
});
