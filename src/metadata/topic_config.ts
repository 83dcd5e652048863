/**
 * The settings of a topic, checked and in the form that the broker works with. Values are strings on every face. A
 * setting is refused only when accepting it would promise what the broker does not do. Faults are in Kafka's words,
 * which its tools' users know.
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
import {
  type ConfigDefinition,
  INT32_MAX,
  INT32_MIN,
  INT64_MAX,
  INT64_MIN,
  type SettingType,
  TOPIC_SETTINGS,
  type TopicSettingName,
  topicSettingRow,
} from "./topic_config_definitions.ts";

/** The configs that are set explicitly, even if to their default value. */
export type TopicConfig = Readonly<Record<string, string>>;

/** What the broker itself decides where a topic says nothing. */
export interface TopicConfigDefaults {
  readonly durability: Durability;
  readonly engine: StorageEngine;
  /** Below Kafka's 1 MiB only for tests. */
  readonly segmentBytesMin: number;
  readonly hasBucket?: boolean;
}

/** A setting as it is described. */
export interface DescribedSetting {
  readonly name: string;
  readonly type: ConfigType;
  readonly default: string;
  readonly documentation: string;
  /** The broker's setting that gives the default, by Kafka's name. */
  readonly brokerName: string | undefined;
}

/** Every setting that a topic has, sorted by name. */
export function describedSettings(defaults: TopicConfigDefaults): DescribedSetting[] {
  return Object.entries<ConfigDefinition>(TOPIC_SETTINGS).map(([name, row]): DescribedSetting => ({
    name,
    type: settingType(row),
    default: defaultOf(name as TopicSettingName, defaults),
    documentation: row.documentation,
    brokerName: row.brokerName,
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

/** Whether a setting's value is a list, to which values can be added. */
export function isListSetting(name: string): boolean {
  const kind = topicSettingRow(name)?.type.kind;
  return kind === "list" || kind === "replicas";
}

/** What is wrong with a setting, or null. */
export function topicSettingFault(name: string, value: string, defaults: TopicConfigDefaults): string | null {
  const type = topicSettingRow(name)?.type;
  if (type === undefined) return `Unknown topic config name: ${name}`;
  const sizeBytes = utf8Bytes(value);
  if (sizeBytes > LIMITS.configValueBytesMax) {
    return `The value of ${name} has ${sizeBytes} bytes, which exceeds the maximum value size of ` +
      `${LIMITS.configValueBytesMax} bytes`;
  }
  switch (type.kind) {
    case "boolean":
      return booleanFault(name, value, defaults);
    case "choice":
      return choiceFault(name, value, type);
    case "list": {
      if (value.trim() === "") return null;
      const wrong = listOf(value).find((item) => !type.values.includes(item));
      return wrong === undefined ? null : `${badValue(name, wrong)}: String must be one of: ${type.values.join(", ")}`;
    }
    case "replicas":
      return validateReplicaList(name, value);
    case "ratio":
      return ratioFault(name, value);
    case "integer":
      return integerFault(name, value, type, defaults);
  }
}

function booleanFault(name: string, value: string, { hasBucket }: TopicConfigDefaults): string | null {
  const word = value.trim().toLowerCase();
  if (word !== "true" && word !== "false") {
    return `${badValue(name, value)}: Expected value to be either true or false`;
  }
  if (name !== REMOTE_STORAGE || word === "false" || hasBucket) return null;
  return "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log storage.";
}

function validateReplicaList(name: string, value: string): string | null {
  const items = listOf(value);
  if (value.trim() === "" || value.trim() === "*" || items.every((item) => /^\d{1,10}:\d{1,10}$/.test(item))) {
    return null;
  }
  return `${
    badValue(name, `[${items.join(", ")}]`)
  }: ${name} must be the literal '*' or a list of replicas in the following format: ` +
    "[partitionId]:[brokerId],[partitionId]:[brokerId],...";
}

function choiceFault(name: string, value: string, type: SettingType & { kind: "choice" }): string | null {
  if (type.values.includes(value)) return null;
  return `${badValue(name, value)}: String must be one of: ${type.values.join(", ")}`;
}

function ratioFault(name: string, value: string): string | null {
  const number = ratioOf(value);
  if (number === null) return `${badValue(name, value)}: Not a number of type DOUBLE`;
  if (number < 0) return `${badValue(name, value)}: Value must be at least 0`;
  return number > 1 ? `${badValue(name, value)}: Value must be no more than 1` : null;
}

function integerFault(
  name: string,
  value: string,
  type: SettingType & { kind: "integer" },
  defaults: TopicConfigDefaults,
): string | null {
  const { max } = type;
  const isLong = max > INT32_MAX;
  const number = integerOf(value);
  if (number === null || number < (isLong ? INT64_MIN : INT32_MIN) || number > (isLong ? INT64_MAX : INT32_MAX)) {
    return `${badValue(name, value)}: Not a number of type ${isLong ? "LONG" : "INT"}`;
  }
  const min = name === "segment.bytes" ? Math.min(type.min, defaults.segmentBytesMin) : type.min;
  if (number < min) return `${badValue(name, value)}: Value must be at least ${min}`;
  if (!isLong && number > max) return `${badValue(name, value)}: Value must be no more than ${max}`;
  if (name === "compression.gzip.level" && number === 0n) {
    return `${badValue(name, value)}: Value must be between 1 and 9 or equal to -1`;
  }
  return null;
}

function badValue(name: string, value: string): string {
  return `Invalid value ${value} for configuration ${name}`;
}

/** As Java reads numbers, which takes blanks around them and a plus sign. */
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

/** Validates configs and converts their values to canonical form. Fails with `invalid_config`, one fault for each bad setting. */
export function normalizeTopicConfig(
  config: Readonly<Record<string, string>>,
  defaults: TopicConfigDefaults,
): TopicConfig {
  const faults: { pointer: string; detail: string }[] = [];
  const kept: Record<string, string> = {};
  for (const [name, value] of unknownFirst(config)) {
    const fault = topicSettingFault(name, value, defaults);
    if (fault !== null) {
      faults.push({ pointer: `/config/${name.replaceAll("~", "~0").replaceAll("/", "~1")}`, detail: fault });
    } else {
      kept[name] = canonical(name as TopicSettingName, value);
    }
  }
  if (faults.length === 0) faults.push(...lagFaults(kept), ...flushFaults(kept, defaults));
  if (faults.length > 0) {
    throw new SentinelError("invalid_config", faults.map((fault) => fault.detail).join("; "), { errors: faults });
  }
  return kept;
}

/** Kafka looks at all names before it looks at values. */
function unknownFirst(config: Readonly<Record<string, string>>): (readonly [name: string, value: string])[] {
  const isKnown = ([name]: readonly [name: string, value: string]): boolean => topicSettingRow(name) !== undefined;
  const settings = Object.entries(config);
  return [...settings.filter((setting) => !isKnown(setting)), ...settings.filter(isKnown)];
}

/** In Kafka's words. */
export function lagFaults(config: TopicConfig): { pointer: string; detail: string }[] {
  const min = config["min.compaction.lag.ms"] ?? TOPIC_SETTINGS["min.compaction.lag.ms"].default;
  const max = config["max.compaction.lag.ms"] ?? TOPIC_SETTINGS["max.compaction.lag.ms"].default;
  if (BigInt(min) <= BigInt(max)) return [];
  const detail = `conflict topic config setting min.compaction.lag.ms (${min}) > max.compaction.lag.ms (${max})`;
  return [{ pointer: "/config/min.compaction.lag.ms", detail }];
}

/** Syncs that a topic asks for come before each acknowledgement with durability fsync alone. */
function flushFaults(config: TopicConfig, defaults: TopicConfigDefaults): { pointer: string; detail: string }[] {
  const durability = config["durability"] ?? defaults.durability;
  if (durability === "fsync") return [];
  const requestsSync = (name: TopicSettingName): boolean =>
    name in config && config[name] !== defaultOf(name, defaults);
  return (["flush.messages", "flush.ms"] as const).filter(requestsSync).map((name) => ({
    pointer: `/config/${name}`,
    detail: `${badValue(name, config[name]!)}: The topic's durability is ${durability}, with which nothing is synced ` +
      `for ${name}; set durability=fsync or leave ${name} out`,
  }));
}

/** A topic's settings in the form that the broker works with. */
export interface TopicSettings {
  readonly replica: ReplicaSettings;
  readonly batchBytesMax: number;
  /** Each record has a key, by which older ones are superseded. */
  readonly isCompacted: boolean;
  /** How batches are stored; null: as they came. */
  readonly codec: Codec | "none" | null;
  /** The compression level, for codecs that have levels. */
  readonly codecLevel: number | undefined;
  readonly timestampType: "CreateTime" | "LogAppendTime";
  readonly timestampAfterMsMax: number;
  readonly timestampBeforeMsMax: number;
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
    replica: {
      durability: text("durability") as Durability,
      ...(isInBucket({ config }) ? inTwoTiers(log, number) : { log }),
    },
  };
}

/** `retention.*` is about the whole log, and `local.retention.*` about the disk; −2: the same. */
function inTwoTiers(log: LogSettings, number: (name: TopicSettingName) => number): Omit<ReplicaSettings, "durability"> {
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
  };
  return { ...settings, compaction };
}

/** One way to write each value: `007` is 7, and must be found equal to it. */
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

/** What is to become of a topic's settings (Kafka's IncrementalAlterConfigs and AlterConfigs). Pure. */

/** Text sets, null returns to the default; a setting that is a list can get and lose values. */
export type ConfigChange = string | null | { readonly append: string } | { readonly subtract: string };

export interface ConfigChanges {
  readonly changes: Readonly<Record<string, ConfigChange>>;
  /** What is not named returns to its default; else it stays. */
  readonly replacesAll: boolean;
}

/** The settings afterwards, not yet checked. Fails with `invalid_config` when a list is asked for where there is none. */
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

/** Values that are there already are not added twice, those that are not there are not missed: as Kafka does. */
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
  const before = current ?? describedSettings(defaults).find((row) => row.name === name)?.default ?? "";
  const values = nonEmptyItems(before);
  const named = nonEmptyItems(isAppend ? change.append : change.subtract);
  const after = isAppend ? [...new Set([...values, ...named])] : values.filter((value) => !named.includes(value));
  return after.join(",");
}

function nonEmptyItems(value: string): string[] {
  return value.split(",").map((item) => item.trim()).filter((item) => item !== "");
}

/**
 * A topic's `remote.storage.enable`. A broker with a bucket sets it for each topic that can have it and does not say no.
 * It stands in the metadata, so that a broker which is started without its bucket knows what it lacks. Pure.
 */

export const REMOTE_STORAGE = "remote.storage.enable";
const DELETE_ON_DISABLE = "remote.log.delete.on.disable";

export function isInBucket({ config }: Pick<StoredSettings, "config">): boolean {
  return config[REMOTE_STORAGE] === "true";
}

/** Why a topic cannot be in a bucket, or null. */
export function bucketObstacle({ engine, config }: StoredSettings): string | null {
  if (engine !== "log") return `storage.engine=${engine}`;
  return config["cleanup.policy"]?.includes("compact") ? "cleanup.policy=compact" : null;
}

/** What a topic's settings become; `before` is empty for a new one. Fails with `invalid_config`. */
export function withRemoteStorage(
  name: string,
  before: TopicConfig,
  after: StoredSettings,
  { hasBucket = false }: TopicConfigDefaults,
): StoredSettings {
  const refuse = (reason: string): never => {
    const detail = `Invalid value for configuration ${REMOTE_STORAGE}: The topic ${name} ${reason}`;
    throw new SentinelError("invalid_config", detail, { errors: [{ pointer: `/config/${REMOTE_STORAGE}`, detail }] });
  };
  const obstacle = bucketObstacle(after);
  // Without tiered storage, "false" is an ordinary override that can be removed again.
  const isSticky = hasBucket || isInBucket({ config: before }) || before[DELETE_ON_DISABLE] === "true";
  const previous = isSticky ? before[REMOTE_STORAGE] : undefined;
  const value = after.config[REMOTE_STORAGE] ?? previous ?? (hasBucket && !obstacle ? "true" : null);
  if (value === null) return after;
  const config: Record<string, string> = { ...after.config, [REMOTE_STORAGE]: value };
  if (value === "true" && obstacle !== null) refuse(`cannot have ${obstacle} and be in a bucket`);
  if (value === "false" && isInBucket({ config: before }) && config[DELETE_ON_DISABLE] !== "true") {
    refuse(`would lose what only the bucket has; set ${DELETE_ON_DISABLE}=true with it, if it should`);
  }
  // Its old objects may be there still, or be half removed.
  if (before[REMOTE_STORAGE] === "false" && before[DELETE_ON_DISABLE] === "true") {
    if (value === "true") refuse("has left the bucket, and cannot come back");
    config[DELETE_ON_DISABLE] = "true";
  }
  return { ...after, config };
}

/**
 * A topic's `storage.engine`: chosen when the topic is made and fixed for its life. The metadata keep it beside the
 * settings, so that a broker that is started with another default changes no topic. Pure.
 */

const SETTING = "storage.engine";

/** What the metadata keep of a topic's settings. */
export interface StoredSettings {
  readonly engine: StorageEngine;
  /** Without the engine. */
  readonly config: TopicConfig;
}

/** Normalized settings, taken apart. */
export function storedSettings(normalized: TopicConfig, { engine }: TopicConfigDefaults): StoredSettings {
  const { [SETTING]: named = engine, ...config } = normalized;
  return { engine: named as StorageEngine, config };
}

/** A topic's explicit configs, plus its engine if that is not this broker's default. */
export function shownConfig({ engine, config }: StoredSettings, defaults: TopicConfigDefaults): TopicConfig {
  return engine === defaults.engine ? config : { ...config, [SETTING]: engine };
}

/**
 * What a change makes of a topic's settings. One that replaces all and does not name the engine leaves it; one that would
 * change it fails with `invalid_config`.
 */
export function withKeptEngine(
  name: string,
  before: StoredSettings,
  after: StoredSettings,
  changes: Readonly<Record<string, unknown>>,
): StoredSettings {
  const { engine } = before;
  if (after.engine === engine || !Object.hasOwn(changes, SETTING)) return { engine, config: after.config };
  const detail = `Invalid value ${after.engine} for configuration ${SETTING}: ` +
    `The topic ${name} is stored with ${engine}, which is fixed for its life`;
  throw new SentinelError("invalid_config", detail, { errors: [{ pointer: `/config/${SETTING}`, detail }] });
}
