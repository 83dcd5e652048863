/**
 * Validates topic configs and resolves them into the typed form that the broker uses. Values are strings in every
 * protocol. A config is rejected only if accepting it would promise behavior that the broker does not provide. Error
 * messages use Kafka's wording, which users of its tools already know.
 */
import { SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import { utf8Bytes } from "../bytes/utf8.ts";
import type { Durability } from "../cluster/commit_policy.ts";
import type { StorageEngine } from "../cluster/partition_store.ts";
import type { ReplicaSettings } from "../cluster/replica.ts";
import type { Codec } from "../platform/compression.ts";
import type { LogSettings } from "../storage/partition_log.ts";
import type { ConfigType } from "./config_entry.ts";
import { isRestorable } from "./internal_topics.ts";
import {
  type ConfigDefinition,
  INT32_MAX,
  INT32_MIN,
  INT64_MAX,
  INT64_MIN,
  type SettingType,
  TOPIC_SETTINGS,
  topicConfigDefinition,
  type TopicSettingName,
} from "./topic_config_definitions.ts";

/** The configs that are set explicitly, even if to their default value. */
export type TopicConfig = Readonly<Record<string, string>>;

const MIN_ISR = "min.insync.replicas";
/**
 * The highest `min.insync.replicas` that a majority satisfies at every replication factor. As in Kafka, a partition with
 * fewer replicas than the value needs all of them.
 */
const MIN_ISR_MAX = 2;

/** Lowers a `min.insync.replicas` that an earlier version accepted to the value that is guaranteed. */
export function withGuaranteedMinIsr(config: TopicConfig): TopicConfig {
  return Number(config[MIN_ISR]) > MIN_ISR_MAX ? { ...config, [MIN_ISR]: String(MIN_ISR_MAX) } : config;
}

/** Broker-level defaults for configs that a topic does not set. */
export interface TopicConfigDefaults {
  readonly durability: Durability;
  readonly engine: StorageEngine;
  /** Only tests set this below Kafka's minimum of 1 MiB. */
  readonly segmentBytesMin: number;
  readonly hasBucket?: boolean;
}

/** A topic config definition as reported to clients. */
export interface DescribedSetting {
  readonly name: string;
  readonly type: ConfigType;
  readonly default: string;
  readonly documentation: string;
  /** The Kafka name of the broker config that provides the default. */
  readonly brokerName: string | undefined;
}

/** Returns the definitions of all topic configs, sorted by name. */
export function describedSettings(defaults: TopicConfigDefaults): DescribedSetting[] {
  return Object.entries<ConfigDefinition>(TOPIC_SETTINGS).map(([name, definition]): DescribedSetting => ({
    name,
    type: settingType(definition),
    default: defaultOf(name as TopicSettingName, defaults),
    documentation: definition.documentation,
    brokerName: definition.brokerName,
  })).sort((left, right) => (left.name < right.name ? -1 : left.name > right.name ? 1 : 0));
}

function settingType({ type }: ConfigDefinition): ConfigType {
  switch (type.kind) {
    case "boolean":
      return "boolean";
    case "choice":
      return "string";
    case "list":
    case "replicas":
      return "list";
    case "ratio":
      return "double";
    case "integer":
      return type.max > INT32_MAX ? "long" : "int";
  }
}

/** Whether a config is a list, and therefore supports APPEND and SUBTRACT. */
export function isListSetting(name: string): boolean {
  const kind = topicConfigDefinition(name)?.type.kind;
  return kind === "list" || kind === "replicas";
}

/** Returns an error message if the name or value is invalid, otherwise null. */
export function validateTopicSetting(name: string, value: string, defaults: TopicConfigDefaults): string | null {
  const type = topicConfigDefinition(name)?.type;
  if (type === undefined) return `Unknown topic config name: ${name}`;
  const sizeBytes = utf8Bytes(value);
  if (sizeBytes > LIMITS.configValueBytesMax) {
    return `The value of ${name} has ${sizeBytes} bytes, which exceeds the maximum value size of ` +
      `${LIMITS.configValueBytesMax} bytes`;
  }
  switch (type.kind) {
    case "boolean":
      return validateBoolean(name, value, defaults);
    case "choice":
      return validateChoice(name, value, type);
    case "list": {
      if (value.trim() === "") return null;
      const invalid = listOf(value).find((item) => !type.values.includes(item));
      return invalid === undefined
        ? null
        : `${invalidValue(name, invalid)}: String must be one of: ${type.values.join(", ")}`;
    }
    case "replicas":
      return validateReplicaList(name, value);
    case "ratio":
      return validateRatio(name, value);
    case "integer":
      return validateInteger(name, value, type, defaults);
  }
}

function validateBoolean(name: string, value: string, { hasBucket }: TopicConfigDefaults): string | null {
  const lowercase = value.trim().toLowerCase();
  if (lowercase !== "true" && lowercase !== "false") {
    return `${invalidValue(name, value)}: Expected value to be either true or false`;
  }
  if (name !== REMOTE_STORAGE || lowercase === "false" || hasBucket) return null;
  return "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log storage.";
}

function validateReplicaList(name: string, value: string): string | null {
  const items = listOf(value);
  if (value.trim() === "" || value.trim() === "*" || items.every((item) => /^\d{1,10}:\d{1,10}$/.test(item))) {
    return null;
  }
  return `${
    invalidValue(name, `[${items.join(", ")}]`)
  }: ${name} must be the literal '*' or a list of replicas in the following format: ` +
    "[partitionId]:[brokerId],[partitionId]:[brokerId],...";
}

function validateChoice(name: string, value: string, type: SettingType & { kind: "choice" }): string | null {
  if (type.values.includes(value)) return null;
  return `${invalidValue(name, value)}: String must be one of: ${type.values.join(", ")}`;
}

function validateRatio(name: string, value: string): string | null {
  const number = ratioOf(value);
  if (number === null) return `${invalidValue(name, value)}: Not a number of type DOUBLE`;
  if (number < 0) return `${invalidValue(name, value)}: Value must be at least 0`;
  return number > 1 ? `${invalidValue(name, value)}: Value must be no more than 1` : null;
}

function validateInteger(
  name: string,
  value: string,
  type: SettingType & { kind: "integer" },
  defaults: TopicConfigDefaults,
): string | null {
  const { max } = type;
  const isLong = max > INT32_MAX;
  const number = integerOf(value);
  if (number === null || number < (isLong ? INT64_MIN : INT32_MIN) || number > (isLong ? INT64_MAX : INT32_MAX)) {
    return `${invalidValue(name, value)}: Not a number of type ${isLong ? "LONG" : "INT"}`;
  }
  const min = name === "segment.bytes" ? Math.min(type.min, defaults.segmentBytesMin) : type.min;
  if (number < min) return `${invalidValue(name, value)}: Value must be at least ${min}`;
  if (!isLong && number > max) return `${invalidValue(name, value)}: Value must be no more than ${max}`;
  if (name === MIN_ISR && number > MIN_ISR_MAX) {
    return `${invalidValue(name, value)}: Value must be no more than ${MIN_ISR_MAX}. A write is acknowledged when a ` +
      `majority of the replicas has it, so use ${2n * number - 1n} replicas to store it on at least ${number}`;
  }
  if (name === "compression.gzip.level" && number === 0n) {
    return `${invalidValue(name, value)}: Value must be between 1 and 9 or equal to -1`;
  }
  return null;
}

function invalidValue(name: string, value: string): string {
  return `Invalid value ${value} for configuration ${name}`;
}

/** Parses an integer as Kafka's Java code does, allowing surrounding whitespace and a plus sign. */
function integerOf(value: string): bigint | null {
  const digits = value.trim();
  return /^[+-]?\d{1,40}$/.test(digits) ? BigInt(digits.startsWith("+") ? digits.slice(1) : digits) : null;
}

function ratioOf(value: string): number | null {
  const text = value.trim();
  return /^[+-]?(\d{1,40}(\.\d{0,40})?|\.\d{1,40})(e[+-]?\d{1,3})?$/i.test(text) ? Number(text) : null;
}

/** A list's items. An empty string yields one empty item, which matches no allowed value. */
function listOf(value: string): string[] {
  return value.split(",").map((item) => item.trim());
}

/**
 * Validates configs and converts their values to canonical form. Throws `invalid_config` with one error per invalid
 * config.
 */
export function normalizeTopicConfig(
  config: Readonly<Record<string, string>>,
  defaults: TopicConfigDefaults,
): TopicConfig {
  const errors: { pointer: string; detail: string }[] = [];
  const normalized: Record<string, string> = {};
  for (const [name, value] of unknownFirst(config)) {
    const error = validateTopicSetting(name, value, defaults);
    if (error !== null) {
      errors.push({ pointer: `/config/${name.replaceAll("~", "~0").replaceAll("/", "~1")}`, detail: error });
    } else {
      normalized[name] = canonical(name as TopicSettingName, value);
    }
  }
  if (errors.length === 0) errors.push(...compactionLagErrors(normalized), ...flushErrors(normalized, defaults));
  if (errors.length > 0) {
    throw new SentinelError("invalid_config", errors.map((error) => error.detail).join("; "), { errors });
  }
  return normalized;
}

/** Kafka validates all names before it validates any value. */
function unknownFirst(config: Readonly<Record<string, string>>): (readonly [name: string, value: string])[] {
  const isKnown = ([name]: readonly [name: string, value: string]): boolean =>
    topicConfigDefinition(name) !== undefined;
  const settings = Object.entries(config);
  return [...settings.filter((setting) => !isKnown(setting)), ...settings.filter(isKnown)];
}

/** Checks that the minimum compaction lag does not exceed the maximum. The message is Kafka's. */
export function compactionLagErrors(config: TopicConfig): { pointer: string; detail: string }[] {
  const min = config["min.compaction.lag.ms"] ?? TOPIC_SETTINGS["min.compaction.lag.ms"].default;
  const max = config["max.compaction.lag.ms"] ?? TOPIC_SETTINGS["max.compaction.lag.ms"].default;
  if (BigInt(min) <= BigInt(max)) return [];
  const detail = `conflict topic config setting min.compaction.lag.ms (${min}) > max.compaction.lag.ms (${max})`;
  return [{ pointer: "/config/min.compaction.lag.ms", detail }];
}

/** Rejects `flush.messages` and `flush.ms` unless durability is fsync, the only mode that satisfies them. */
function flushErrors(config: TopicConfig, defaults: TopicConfigDefaults): { pointer: string; detail: string }[] {
  const durability = config["durability"] ?? defaults.durability;
  if (durability === "fsync") return [];
  const requestsSync = (name: TopicSettingName): boolean =>
    name in config && config[name] !== defaultOf(name, defaults);
  return (["flush.messages", "flush.ms"] as const).filter(requestsSync).map((name) => ({
    pointer: `/config/${name}`,
    detail: `${invalidValue(name, config[name]!)}: The topic's durability is ${durability}, which ignores ` +
      `${name}. Set durability=fsync or remove ${name}`,
  }));
}

/** The resolved config of a topic. */
export interface TopicSettings {
  readonly replica: ReplicaSettings;
  readonly batchBytesMax: number;
  /** If true, every record must have a key, and supersedes older records with that key. */
  readonly isCompacted: boolean;
  /** The codec of stored batches, or null to keep the producer's codec. */
  readonly codec: Codec | "none" | null;
  /** The compression level, for codecs that have levels. */
  readonly codecLevel: number | undefined;
  readonly timestampType: "CreateTime" | "LogAppendTime";
  readonly timestampAfterMsMax: number;
  readonly timestampBeforeMsMax: number;
  readonly dedupWindowMs: number;
}

export function topicSettings(config: TopicConfig, defaults: TopicConfigDefaults): TopicSettings {
  const text = (name: TopicSettingName): string => config[name] ?? defaultOf(name, defaults);
  const number = (name: TopicSettingName): number => Number(text(name));
  const policies = listOf(text("cleanup.policy"));
  const isCompacted = policies.includes("compact");
  const compressionType = text("compression.type");
  const codec = compressionType === "producer" ? null : compressionType === "uncompressed" ? "none" : compressionType;
  const log = logSettings(number, isCompacted, policies.includes("delete"));
  const hasLevel = codec === "gzip" || codec === "zstd";
  return {
    batchBytesMax: log.batchBytesMax,
    isCompacted,
    codec: codec as TopicSettings["codec"],
    codecLevel: hasLevel ? number(`compression.${codec}.level`) : undefined,
    timestampType: text("message.timestamp.type") as TopicSettings["timestampType"],
    timestampAfterMsMax: number("message.timestamp.after.max.ms"),
    timestampBeforeMsMax: number("message.timestamp.before.max.ms"),
    dedupWindowMs: number("dedup.window.ms"),
    replica: {
      durability: text("durability") as Durability,
      ...(text("retention.unfinished.enable").toLowerCase() === "true" ? { retainsUnfinished: true } : {}),
      ...(isTiered({ config }) ? tieredLogSettings(log, number) : { log }),
    },
  };
}

/** Returns the settings with `CompactionSettings.keepsHistory`, which no topic config selects. */
export function keepingHistory(settings: TopicSettings): TopicSettings {
  const { replica, replica: { log } } = settings;
  if (log.compaction === undefined) return settings;
  const compaction = { ...log.compaction, keepsHistory: true };
  return { ...settings, replica: { ...replica, log: { ...log, compaction } } };
}

/**
 * `retention.*` applies to the entire log and `local.retention.*` to the local log. A local value of -2 means the same
 * as `retention.*`.
 */
function tieredLogSettings(
  log: LogSettings,
  number: (name: TopicSettingName) => number,
): Omit<ReplicaSettings, "durability"> {
  const local = (unit: "ms" | "bytes"): number =>
    number(number(`local.retention.${unit}`) === -2 ? `retention.${unit}` : `local.retention.${unit}`);
  return { bucket: log, log: { ...log, retentionMs: local("ms"), retentionBytes: local("bytes") } };
}

function logSettings(
  number: (name: TopicSettingName) => number,
  isCompacted: boolean,
  isDeleted: boolean,
): LogSettings {
  const lagMsMax = number("max.compaction.lag.ms");
  const settings: LogSettings = {
    segmentBytes: number("segment.bytes"),
    // Only sealed segments are compacted.
    segmentMs: isCompacted ? Math.min(number("segment.ms"), lagMsMax) : number("segment.ms"),
    indexIntervalBytes: number("index.interval.bytes"),
    retentionMs: isDeleted ? number("retention.ms") : -1,
    retentionBytes: isDeleted ? number("retention.bytes") : -1,
    // As with Kafka's socket.request.max.bytes, a topic may allow more than the broker can accept.
    batchBytesMax: Math.min(number("max.message.bytes"), LIMITS.batchBytesMax),
  };
  if (!isCompacted) return settings;
  const compaction = {
    deleteRetentionMs: number("delete.retention.ms"),
    dirtyRatioMin: number("min.cleanable.dirty.ratio"),
    lagMsMin: number("min.compaction.lag.ms"),
    lagMsMax,
    dedupWindowMs: number("dedup.window.ms"),
  };
  return { ...settings, compaction };
}

/** Returns the canonical form of a value, so that `007` and `7` compare as equal. */
export function canonical(name: TopicSettingName, value: string): string {
  switch (TOPIC_SETTINGS[name].type.kind) {
    case "integer":
      return String(integerOf(value));
    case "ratio":
      return String(ratioOf(value));
    case "list":
    case "replicas":
      return [...new Set(listOf(value))].join(",");
    case "boolean":
      return value.trim().toLowerCase();
    case "choice":
      return value;
  }
}

function defaultOf(name: TopicSettingName, defaults: TopicConfigDefaults): string {
  if (name === "storage.engine") return defaults.engine;
  return name === "durability" ? defaults.durability : TOPIC_SETTINGS[name].default;
}

/** Config changes, as in Kafka's IncrementalAlterConfigs and AlterConfigs. */

/** A string sets the value, and null resets it to the default. List configs also support append and subtract. */
export type ConfigChange = string | null | { readonly append: string } | { readonly subtract: string };

export interface ConfigChanges {
  readonly changes: Readonly<Record<string, ConfigChange>>;
  /** If true, configs that are not listed are reset to their defaults. Otherwise they keep their values. */
  readonly replacesAll: boolean;
}

/**
 * Applies the changes without validating the result. Throws `invalid_config` for an append or subtract on a non-list
 * config.
 */
export function changedConfig(
  current: TopicConfig,
  { changes, replacesAll }: ConfigChanges,
  defaults: TopicConfigDefaults,
): Readonly<Record<string, string>> {
  const merged = new Map(replacesAll ? [] : Object.entries(current));
  for (const [name, change] of Object.entries(changes)) {
    if (change === null) merged.delete(name);
    else if (typeof change === "string") merged.set(name, change);
    else merged.set(name, changedList(name, merged.get(name), change, defaults));
  }
  return Object.fromEntries(merged);
}

/** As in Kafka, appending an existing value or subtracting a missing one has no effect. */
function changedList(
  name: string,
  current: string | undefined,
  change: { readonly append: string } | { readonly subtract: string },
  defaults: TopicConfigDefaults,
): string {
  const isAppend = "append" in change;
  if (!isListSetting(name)) {
    const detail = `Can't ${isAppend ? "APPEND" : "SUBTRACT"} to key ${name} because its type is not LIST.`;
    throw new SentinelError("invalid_config", detail, { errors: [{ pointer: `/config/${name}`, detail }] });
  }
  const before = current ?? describedSettings(defaults).find((definition) => definition.name === name)?.default ?? "";
  const values = nonEmptyItems(before);
  const named = nonEmptyItems(isAppend ? change.append : change.subtract);
  const after = isAppend ? [...new Set([...values, ...named])] : values.filter((value) => !named.includes(value));
  return after.join(",");
}

function nonEmptyItems(value: string): string[] {
  return value.split(",").map((item) => item.trim()).filter((item) => item !== "");
}

/**
 * A broker with tiered storage sets `remote.storage.enable` on every eligible topic that does not opt out. The value is
 * stored in the metadata, so that a broker started without `--bucket` knows which topics have remote data.
 */

export const REMOTE_STORAGE = "remote.storage.enable";
const DELETE_ON_DISABLE = "remote.log.delete.on.disable";

export function isTiered({ config }: Pick<StoredSettings, "config">): boolean {
  return config[REMOTE_STORAGE] === "true";
}

/** Whether a broker with a bucket backs the topic up, because it cannot be tiered and has not been excluded. */
export function hasBackup(topic: StoredSettings & { readonly name: string }): boolean {
  return topic.config[REMOTE_STORAGE] === undefined && tieredStorageConflict(topic) !== null &&
    isRestorable(topic.name);
}

/** Returns the config that makes a topic ineligible for tiered storage, or null. */
export function tieredStorageConflict({ engine, config }: StoredSettings): string | null {
  if (engine !== "log") return `storage.engine=${engine}`;
  return config["cleanup.policy"]?.includes("compact") ? "cleanup.policy=compact" : null;
}

/** Resolves and validates `remote.storage.enable`. `before` is empty for a new topic. Throws `invalid_config`. */
export function withRemoteStorage(
  name: string,
  before: TopicConfig,
  after: StoredSettings,
  { hasBucket = false }: TopicConfigDefaults,
): StoredSettings {
  const reject = (reason: string): never => {
    const detail = `Invalid value for configuration ${REMOTE_STORAGE}: The topic ${name} ${reason}`;
    throw new SentinelError("invalid_config", detail, { errors: [{ pointer: `/config/${REMOTE_STORAGE}`, detail }] });
  };
  const conflict = tieredStorageConflict(after);
  // Without tiered storage, "false" is an ordinary override that can be removed again.
  const isSticky = hasBucket || isTiered({ config: before }) || before[DELETE_ON_DISABLE] === "true";
  const previous = isSticky ? before[REMOTE_STORAGE] : undefined;
  const value = after.config[REMOTE_STORAGE] ?? previous ?? (hasBucket && !conflict ? "true" : null);
  if (value === null) return after;
  const config: Record<string, string> = { ...after.config, [REMOTE_STORAGE]: value };
  if (value === "true" && conflict !== null) reject(`cannot use tiered storage with ${conflict}`);
  if (value === "false" && isTiered({ config: before }) && config[DELETE_ON_DISABLE] !== "true") {
    reject(`would lose the records that exist only in the object store. Also set ${DELETE_ON_DISABLE}=true to confirm`);
  }
  // Tiered storage cannot be re-enabled, because the old objects may still exist or be partly deleted.
  if (before[REMOTE_STORAGE] === "false" && before[DELETE_ON_DISABLE] === "true") {
    if (value === "true") reject("had tiered storage disabled, and it cannot be enabled again");
    config[DELETE_ON_DISABLE] = "true";
  }
  return { ...after, config };
}

/**
 * `storage.engine` is chosen at topic creation and cannot change. The metadata stores it separately from the other
 * configs, so that restarting a broker with a different default does not affect existing topics.
 */

const STORAGE_ENGINE = "storage.engine";

/** A topic's configs as stored in the metadata log. */
export interface StoredSettings {
  readonly engine: StorageEngine;
  /** Excludes `storage.engine`. */
  readonly config: TopicConfig;
}

/** Separates the storage engine from the other normalized configs. */
export function storedSettings(normalized: TopicConfig, { engine }: TopicConfigDefaults): StoredSettings {
  const { [STORAGE_ENGINE]: named = engine, ...config } = normalized;
  return { engine: named as StorageEngine, config };
}

/** A topic's explicit configs, plus its engine if that is not this broker's default. */
export function reportedConfig({ engine, config }: StoredSettings, defaults: TopicConfigDefaults): TopicConfig {
  return withGuaranteedMinIsr(engine === defaults.engine ? config : { ...config, [STORAGE_ENGINE]: engine });
}

/**
 * Preserves the storage engine across a config change, even one that replaces all configs without naming the engine.
 * Throws `invalid_config` if the change specifies a different engine.
 */
export function withUnchangedEngine(
  name: string,
  before: StoredSettings,
  after: StoredSettings,
  changes: Readonly<Record<string, unknown>>,
): StoredSettings {
  const { engine } = before;
  if (after.engine === engine || !Object.hasOwn(changes, STORAGE_ENGINE)) return { engine, config: after.config };
  const detail = `Invalid value ${after.engine} for configuration ${STORAGE_ENGINE}: ` +
    `The topic ${name} uses the ${engine} engine, which cannot be changed after creation`;
  throw new SentinelError("invalid_config", detail, { errors: [{ pointer: `/config/${STORAGE_ENGINE}`, detail }] });
}
