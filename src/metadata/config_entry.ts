/** A topic or broker config as reported by Kafka's DescribeConfigs. */

/** The subset of Kafka's `ConfigDef.Type` that Sentinel uses. */
export type ConfigType = "boolean" | "string" | "int" | "short" | "long" | "double" | "list";

/**
 * The source of a config value:
 *
 * - `topic`: set on the topic.
 * - `dynamic-broker`, `dynamic-cluster`: set at runtime for this node or for all nodes.
 * - `static-broker`: set by a startup option, or fixed in Sentinel.
 * - `default`: Kafka's default, which Sentinel shares.
 */
export type ConfigSource = "topic" | "dynamic-broker" | "dynamic-cluster" | "static-broker" | "default";

/** The value that one source provides for a config. */
export interface ConfigSynonym {
  readonly name: string;
  readonly value: string;
  readonly source: ConfigSource;
}

export interface ConfigEntry {
  readonly name: string;
  /** Null if the config is not set and has no default. */
  readonly value: string | null;
  readonly type: ConfigType;
  readonly source: ConfigSource;
  /** True if the config cannot be altered at runtime. */
  readonly isReadOnly: boolean;
  /** In order of precedence: the first synonym provides the effective value. */
  readonly synonyms: readonly ConfigSynonym[];
  readonly documentation: string;
}
