/** Verifies that altering the configs of an internal topic cannot lose coordinator state. */
import { doesNotThrow, rejects, throws } from "node:assert/strict";
import { test } from "node:test";
import { OFFSETS_TOPIC } from "../../../src/metadata/internal_topics.ts";
import { assertSafeInternalConfig } from "../../../src/metadata/internal_topics.ts";
import { openBroker } from "../../broker/broker_fixture.ts";

test("alterTopic rejects configs that lose the state in an internal topic, and accepts harmless ones", async () => {
  await using opened = await openBroker();
  const { broker } = opened;
  await broker.groups.prepare("g");
  const unsafe = [
    [OFFSETS_TOPIC, "cleanup.policy", "delete"],
    [OFFSETS_TOPIC, "cleanup.policy", { append: "delete" }],
    [OFFSETS_TOPIC, "cleanup.policy", null],
    [OFFSETS_TOPIC, "durability", "os"],
  ] as const;
  for (const [topic, name, value] of unsafe) {
    const expected = { code: "invalid_config", message: new RegExp(`${name} of internal topic ${topic}`) };
    await rejects(broker.alterTopic(topic, { config: { [name]: value } }), expected, `${topic} ${name}`);
  }
  await rejects(broker.alterTopic(OFFSETS_TOPIC, { config: {}, replacesConfig: true }), { code: "invalid_config" });
  await broker.alterTopic(OFFSETS_TOPIC, { config: { "segment.ms": "60000", "min.cleanable.dirty.ratio": "0.1" } });
  await broker.alterTopic(OFFSETS_TOPIC, { config: { "retention.ms": "1", "durability": "fsync" } });
});

test("assertSafeInternalConfig tolerates an unsafe value that is already stored, and allows its repair", () => {
  const stored = { "cleanup.policy": "delete" };
  const change = (config: Record<string, string>) => () =>
    assertSafeInternalConfig(OFFSETS_TOPIC, stored, { ...stored, ...config });
  doesNotThrow(change({ "segment.ms": "60000" }));
  doesNotThrow(change({ "cleanup.policy": "compact" }));
  throws(change({ "retention.ms": "1" }), { code: "invalid_config" });
});
