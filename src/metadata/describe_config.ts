/** The settings of a topic and of this broker, each with its value, where it comes from, and what it does. */
import { LIMITS } from "../base/limits.ts";
import type { Settings } from "../base/settings.ts";
import { type BrokerAddresses, brokerSettingRows } from "./broker_config.ts";
import type { ConfigEntry, ConfigSynonym } from "./config_entry.ts";
import { DYNAMIC_BROKER_CONFIGS, type DynamicBrokerConfigs } from "./dynamic_broker_configs.ts";
import { describedSettings, type TopicConfig, type TopicConfigDefaults } from "./topic_config.ts";

/** Settings of ours whose default is how this broker was started, and the values that it is not told of then. */
const STARTED_WITH: Readonly<Record<string, string>> = { "durability": "fsync", "storage.engine": "log" };

const DYNAMIC_NAMES = new Map<string, string>(
  [...DYNAMIC_BROKER_CONFIGS].map(([name, topicName]) => [topicName, name]),
);

/** Every setting that a topic has, sorted by name. Omit `dynamic` for a topic that inherits no broker configs. */
export function describeTopicConfig(
  config: TopicConfig,
  defaults: TopicConfigDefaults,
  dynamic?: DynamicBrokerConfigs,
): ConfigEntry[] {
  return describedSettings(defaults).map((row): ConfigEntry => {
    // Kafka's tools show what is no default as if the topic had set it: the usual would only be noise.
    const usual = STARTED_WITH[row.name];
    const isStarted = usual !== undefined && row.default !== usual;
    const defaultSource = isStarted ? "static-broker" : "default";
    const dynamicName = DYNAMIC_NAMES.get(row.name);
    const synonyms = dynamic === undefined || dynamicName === undefined ? [] : dynamic.synonymsOf(dynamicName);
    const value = config[row.name];
    if (value !== undefined) synonyms.unshift({ name: row.name, value, source: "topic" });
    if (row.brokerName !== undefined) {
      synonyms.push({ name: row.brokerName, value: row.default, source: defaultSource });
    }
    return {
      name: row.name,
      value: synonyms[0]?.value ?? row.default,
      type: row.type,
      source: synonyms[0]?.source ?? defaultSource,
      isReadOnly: false,
      synonyms,
      documentation: row.documentation,
    };
  });
}

/** Every setting of this broker that is true, sorted by name. */
export function describeBrokerConfig(
  settings: Settings,
  addresses: BrokerAddresses,
  dynamic?: DynamicBrokerConfigs,
): ConfigEntry[] {
  return brokerSettingRows(settings, addresses, LIMITS).map((row): ConfigEntry => {
    const isDefault = row.value === row.kafkaDefault;
    const synonyms: ConfigSynonym[] = dynamic?.synonymsOf(row.name) ?? [];
    const [override] = synonyms;
    if (!isDefault && row.value !== null) {
      synonyms.push({ name: row.name, value: row.value, source: "static-broker" });
    }
    if (typeof row.kafkaDefault === "string") {
      synonyms.push({ name: row.name, value: row.kafkaDefault, source: "default" });
    }
    return {
      name: row.name,
      value: override?.value ?? row.value,
      type: row.type,
      source: override?.source ?? (isDefault ? "default" : "static-broker"),
      isReadOnly: !DYNAMIC_BROKER_CONFIGS.has(row.name),
      synonyms,
      documentation: row.documentation,
    };
  });
}

/** The configs among a broker's `entries` that are set for the whole cluster, with their cluster-wide values. */
export function clusterWideConfigs(entries: readonly ConfigEntry[]): ConfigEntry[] {
  return entries.flatMap((entry) =>
    entry.synonyms.filter(({ source }) => source === "dynamic-cluster")
      .map((synonym) => ({ ...entry, ...synonym, synonyms: [synonym] }))
  );
}
