/**
 * Broker configs that can be altered at runtime (KIP-226), for one node or for the whole cluster. Except for the
 * replication throttles, each one is the default of a topic config.
 * The order of precedence is Kafka's: topic, node, cluster, built-in default.
 */
import { SentinelError } from "../base/errors.ts";
import type { NodeId } from "../base/ids.ts";
import type { MetadataRecord } from "./metadata_log.ts";
import { isInternalTopic } from "./internal_topics.ts";
import type { ConfigSynonym } from "./config_entry.ts";
import {
  canonical,
  compactionLagErrors,
  type TopicConfig,
  type TopicConfigDefaults,
  validateTopicSetting,
  withGuaranteedMinIsr,
} from "./topic_config.ts";
import { TOPIC_SETTINGS, type TopicSettingName } from "./topic_config_definitions.ts";

/** Each dynamic broker config, with the topic config that it is the default of. */
export const DYNAMIC_BROKER_CONFIGS: ReadonlyMap<string, TopicSettingName> = new Map([
  ["compression.gzip.level", "compression.gzip.level"],
  ["compression.lz4.level", "compression.lz4.level"],
  ["compression.type", "compression.type"],
  ["compression.zstd.level", "compression.zstd.level"],
  ["log.cleaner.delete.retention.ms", "delete.retention.ms"],
  ["log.cleaner.max.compaction.lag.ms", "max.compaction.lag.ms"],
  ["log.cleaner.min.cleanable.ratio", "min.cleanable.dirty.ratio"],
  ["log.cleaner.min.compaction.lag.ms", "min.compaction.lag.ms"],
  ["log.index.interval.bytes", "index.interval.bytes"],
  ["log.index.size.max.bytes", "segment.index.bytes"],
  ["log.local.retention.bytes", "local.retention.bytes"],
  ["log.local.retention.ms", "local.retention.ms"],
  ["log.message.timestamp.after.max.ms", "message.timestamp.after.max.ms"],
  ["log.message.timestamp.before.max.ms", "message.timestamp.before.max.ms"],
  ["log.message.timestamp.type", "message.timestamp.type"],
  ["log.preallocate", "preallocate"],
  ["log.retention.bytes", "retention.bytes"],
  ["log.retention.ms", "retention.ms"],
  ["log.roll.jitter.ms", "segment.jitter.ms"],
  ["log.roll.ms", "segment.ms"],
  ["log.segment.bytes", "segment.bytes"],
  ["message.max.bytes", "max.message.bytes"],
  ["min.insync.replicas", "min.insync.replicas"],
  ["unclean.leader.election.enable", "unclean.leader.election.enable"],
]);

/** The dynamic broker configs that limit replication, in bytes per second. */
export const THROTTLED_RATES = ["follower.replication.throttled.rate", "leader.replication.throttled.rate"] as const;

const RATE_UNLIMITED = 2n ** 63n - 1n;

export function isDynamicBrokerConfig(name: string): boolean {
  return DYNAMIC_BROKER_CONFIGS.has(name) || THROTTLED_RATES.some((rate) => rate === name);
}

export interface BrokerConfigChange {
  /** The node to configure, or null for the cluster-wide defaults. */
  readonly node: NodeId | null;
  /** A null value removes the config. */
  readonly config: Readonly<Record<string, string | null>>;
  /** Also removes the configs that are not listed. */
  readonly replacesConfig: boolean;
}

/**
 * Nodes of version 0.2.0 stop at a metadata record of an unknown type, but they ignore unknown fields and the removal
 * of a token that does not exist. So the configs are stored as extra fields of such a removal.
 */
const ENVELOPE = { type: "token", id: "broker-config", removed: true } as const;

export class DynamicBrokerConfigs {
  readonly #nodeId: NodeId;
  /** By node; the key null holds the cluster-wide defaults. */
  readonly #configs = new Map<NodeId | null, Readonly<Record<string, string>>>();
  #topicDefaults: TopicConfig = {};

  constructor(nodeId: NodeId) {
    this.#nodeId = nodeId;
  }

  /**
   * The configs that a topic inherits on this node. Internal topics inherit none, because coordinators
   * depend on their fixed configs.
   */
  inheritedBy(topic: string): TopicConfig {
    return isInternalTopic(topic) ? {} : this.#topicDefaults;
  }

  /** Whether no config is set, for any node or for the cluster. */
  get isEmpty(): boolean {
    return this.#configs.size === 0;
  }

  /**
   * The configs for restoring a topic into a cluster that has no dynamic broker configs: its own, over the cluster-wide
   * defaults. The result is the same on every node. Per-node configs can only lengthen the retention, so that a restore
   * deletes no record that some node would have kept.
   */
  configForRestore(topic: string, own: TopicConfig): TopicConfig {
    if (isInternalTopic(topic)) return own;
    const inherited: Record<string, string> = {};
    for (const [name, topicName] of DYNAMIC_BROKER_CONFIGS) {
      const isRetention = topicName === "retention.ms" || topicName === "retention.bytes";
      const value = isRetention ? this.#longestRetention(name, topicName) : this.#configs.get(null)?.[name];
      if (value !== undefined) inherited[topicName] = value;
    }
    // Topic creation would reject a conflicting pair, and with it the whole restore.
    if (compactionLagErrors({ ...inherited, ...own }).length > 0) {
      delete inherited["min.compaction.lag.ms"];
      delete inherited["max.compaction.lag.ms"];
    }
    return { ...inherited, ...own };
  }

  /** The highest limit that applies on any node, where a negative one is unlimited. Undefined if none is set. */
  #longestRetention(name: string, topicName: "retention.ms" | "retention.bytes"): string | undefined {
    const values = [...this.#configs.values()].flatMap((config) => config[name] ?? []);
    if (values.length === 0) return undefined;
    if (this.#configs.get(null)?.[name] === undefined) values.push(TOPIC_SETTINGS[topicName].default);
    return values.find((value) => Number(value) < 0) ?? values.sort((left, right) => Number(right) - Number(left))[0];
  }

  /** The values that are set for a broker config, in order of precedence. */
  synonymsOf(name: string): ConfigSynonym[] {
    return ([[this.#nodeId, "dynamic-broker"], [null, "dynamic-cluster"]] as const).flatMap(([node, source]) => {
      const value = this.#configs.get(node)?.[name];
      return value === undefined ? [] : [{ name, value, source }];
    });
  }

  /** The replication throttle of any node, in bytes per second, or null if it has none. */
  throttledRate(name: typeof THROTTLED_RATES[number], node: NodeId): number | null {
    const value = this.#configs.get(node)?.[name] ?? this.#configs.get(null)?.[name];
    return value === undefined ? null : Number(value);
  }

  /** Returns the metadata record for a change. Throws `invalid_request`, with Kafka's messages, if it is invalid. */
  recordFor({ node, config, replacesConfig }: BrokerConfigChange, defaults: TopicConfigDefaults): MetadataRecord {
    const readOnly = Object.keys(config).filter((name) => config[name] !== null && !isDynamicBrokerConfig(name));
    if (readOnly.length > 0) {
      throw new SentinelError("invalid_request", `Cannot update these configs dynamically: [${readOnly.join(", ")}]`);
    }
    const updated = new Map(replacesConfig ? [] : Object.entries(this.#configs.get(node) ?? {}));
    for (const [name, value] of Object.entries(config)) {
      if (value === null) updated.delete(name);
      else updated.set(name, validated(name, value, defaults));
    }
    return { ...ENVELOPE, node, config: Object.fromEntries(updated) };
  }

  /** Throws what `apply` would throw, and changes nothing. Returns true if it is a broker config record. */
  validate(record: MetadataRecord): boolean {
    return parse(record) !== null;
  }

  /** Applies a metadata record. Returns true if it was a broker config record. */
  apply(record: MetadataRecord): boolean {
    if (record.type === "snapshot") {
      this.#configs.clear();
      this.#topicDefaults = {};
    }
    const parsed = parse(record);
    if (parsed === null) return false;
    const { node, config } = parsed;
    if (Object.keys(config).length === 0) this.#configs.delete(node);
    else this.#configs.set(node, withGuaranteedMinIsr(config));
    this.#topicDefaults = Object.fromEntries(
      [...DYNAMIC_BROKER_CONFIGS].flatMap(([name, topicName]) =>
        this.synonymsOf(name).slice(0, 1).map(({ value }) => [topicName, value])
      ),
    );
    return true;
  }

  snapshot(): MetadataRecord[] {
    return [...this.#configs].map(([node, config]) => ({ ...ENVELOPE, node, config }));
  }
}

/** Returns null for other records. Throws `storage_error` for an invalid one. */
function parse(
  { type, id, node, config }: MetadataRecord,
): { readonly node: NodeId | null; readonly config: Record<string, string> } | null {
  if (type !== ENVELOPE.type || id !== ENVELOPE.id || config === undefined) return null;
  if ((node === null || typeof node === "number") && isStringMap(config)) return { node, config };
  throw new SentinelError("storage_error", "A broker config record of the metadata log is corrupt");
}

function validated(name: string, value: string, defaults: TopicConfigDefaults): string {
  const topicName = DYNAMIC_BROKER_CONFIGS.get(name);
  if (topicName === undefined) return validatedRate(name, value);
  const error = validateTopicSetting(topicName, value, defaults);
  if (error === null) return canonical(topicName, value);
  throw new SentinelError("invalid_request", error.replace(`configuration ${topicName}`, `configuration ${name}`));
}

function validatedRate(name: string, value: string): string {
  const rate = /^[+-]?\d{1,19}$/.test(value.trim()) ? BigInt(value) : null;
  if (rate !== null && rate >= 0n && rate <= RATE_UNLIMITED) return String(rate);
  const reason = rate !== null && rate < 0n ? "Value must be at least 0" : "Not a number of type LONG";
  throw new SentinelError("invalid_request", `Invalid value ${value} for configuration ${name}: ${reason}`);
}

function isStringMap(value: unknown): value is Record<string, string> {
  return typeof value === "object" && value !== null && Object.values(value).every((each) => typeof each === "string");
}
