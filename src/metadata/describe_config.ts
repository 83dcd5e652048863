/** Describes topic and broker configs, each with its value, source and documentation. */
import { LIMITS } from "../base/limits.ts";
import type { Settings } from "../base/settings.ts";
import { type BrokerAddresses, brokerConfigDefinitions } from "./broker_config.ts";
import type { ConfigEntry, ConfigSynonym } from "./config_entry.ts";
import { DYNAMIC_BROKER_CONFIGS, type DynamicBrokerConfigs, isDynamicBrokerConfig } from "./dynamic_broker_configs.ts";
import { describedSettings, type TopicConfig, type TopicConfigDefaults } from "./topic_config.ts";

/**
 * Sentinel-specific topic configs whose default comes from a startup option, with the value used if the option is
 * absent.
 */
const STARTUP_DEFAULTS: Readonly<Record<string, string>> = { "durability": "fsync", "storage.engine": "log" };

const DYNAMIC_NAMES = new Map<string, string>(
  [...DYNAMIC_BROKER_CONFIGS].map(([name, topicName]) => [topicName, name]),
);

/** Describes every config of a topic, sorted by name. Omit `dynamic` for a topic that inherits no broker configs. */
export function describeTopicConfig(
  config: TopicConfig,
  defaults: TopicConfigDefaults,
  dynamic?: DynamicBrokerConfigs,
): ConfigEntry[] {
  return describedSettings(defaults).map((definition): ConfigEntry => {
    // Kafka's tools display any non-default source as a topic override, so report the built-in value as a default.
    const builtIn = STARTUP_DEFAULTS[definition.name];
    const isSetAtStartup = builtIn !== undefined && definition.default !== builtIn;
    const defaultSource = isSetAtStartup ? "static-broker" : "default";
    const dynamicName = DYNAMIC_NAMES.get(definition.name);
    const synonyms = dynamic === undefined || dynamicName === undefined ? [] : dynamic.synonymsOf(dynamicName);
    const value = config[definition.name];
    if (value !== undefined) synonyms.unshift({ name: definition.name, value, source: "topic" });
    if (definition.brokerName !== undefined) {
      synonyms.push({ name: definition.brokerName, value: definition.default, source: defaultSource });
    }
    return {
      name: definition.name,
      value: synonyms[0]?.value ?? definition.default,
      type: definition.type,
      source: synonyms[0]?.source ?? defaultSource,
      isReadOnly: false,
      synonyms,
      documentation: definition.documentation,
    };
  });
}

/** Describes every broker config that applies to Sentinel, sorted by name. */
export function describeBrokerConfig(
  settings: Settings,
  addresses: BrokerAddresses,
  dynamic?: DynamicBrokerConfigs,
): ConfigEntry[] {
  return brokerConfigDefinitions(settings, addresses, LIMITS).map((definition): ConfigEntry => {
    const isDefault = definition.value === definition.kafkaDefault;
    const synonyms: ConfigSynonym[] = dynamic?.synonymsOf(definition.name) ?? [];
    const [override] = synonyms;
    if (!isDefault && definition.value !== null) {
      synonyms.push({ name: definition.name, value: definition.value, source: "static-broker" });
    }
    if (typeof definition.kafkaDefault === "string") {
      synonyms.push({ name: definition.name, value: definition.kafkaDefault, source: "default" });
    }
    return {
      name: definition.name,
      value: override?.value ?? definition.value,
      type: definition.type,
      source: override?.source ?? (isDefault ? "default" : "static-broker"),
      isReadOnly: !isDynamicBrokerConfig(definition.name),
      synonyms,
      documentation: definition.documentation,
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
