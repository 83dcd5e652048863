/**
 * Every topic setting of Kafka 4.3, and two of our own: its type, its default, where Kafka's tools say that the default
 * comes from, and what it does here. All faces take, keep and describe what stands here, and nothing else.
 *
 * A setting that has no effect is accepted when this broker already does more than it asks for, or when no client can
 * tell the difference. Its row says so with `isKept`.
 *
 * - `broker/topics/topic_settings.ts` is the table of every topic setting that Kafka has. MirrorMaker, Terraform and
 *   Kafka Streams copy settings from topic to topic, so that a setting without effect here is accepted, kept and
 *   described when the broker already does more than it asks for. A setting is refused only when it would be a false
 *   promise: a bucket that is not there, or `flush.messages` where nothing is synced before an acknowledgement.
 * - Broker configs are listed in `broker/topics/broker_config.ts`. Those that are defaults of topic configs can be
 *   altered at runtime (`broker/topics/dynamic_broker_configs.ts`); the others are read-only.
 * - A config that is explicitly set to its default value is stored and reported as a topic override, as in Kafka.
 *   Values are stored in canonical form.
 * - An administrative request without time is not begun; one whose time is over is answered, and its work goes on.
 * - Without a secret, ACLs, SCRAM users and SASL are answered as what is disabled: clients that do not ask for
 *   ApiVersions first would lose their connection and try again for ever. What would be neither true nor useful to a
 *   tool is not advertised.
 * - `npm run test:interop -- kafka_differential` sends the same bytes to Kafka and to us, at every version that both
 *   serve, and reads the answers with the definitions in Kafka's jar, by a codec that is not ours. What differs is in
 *   `test/interop/kafka/differences.ts` with its reason; a row that no longer differs fails too.
 */
import { LIMITS } from "../base/limits.ts";

/** How a value is written and what it may be. */
export type SettingType =
  | { readonly kind: "integer"; readonly min: number; readonly max: number }
  | { readonly kind: "ratio" }
  | { readonly kind: "boolean" }
  /** Zero or more of the values, with commas. */
  | { readonly kind: "list"; readonly values: readonly string[] }
  /** `PARTITION:BROKER` with commas, `*` for all, or nothing. */
  | { readonly kind: "replicas" }
  | { readonly kind: "choice"; readonly values: readonly string[] };

export interface ConfigDefinition {
  readonly type: SettingType;
  readonly default: string;
  /** The broker's setting that gives the default, by Kafka's name. */
  readonly brokerName?: string;
  readonly documentation: string;
  /** Accepted, kept and described, and without effect. */
  readonly isKept?: true;
}

export const INT32_MIN = -2_147_483_648;
export const INT32_MAX = 2_147_483_647;
export const INT64_MIN = -9_223_372_036_854_775_808n;
/** Kafka's Long.MAX_VALUE stands for "without bound"; as a number it is the nearest double, which is fine for a bound. */
export const INT64_MAX = 9_223_372_036_854_775_807n;

const int = (min: number, max = INT32_MAX): SettingType => ({ kind: "integer", min, max });
const long = (min: number): SettingType => ({ kind: "integer", min, max: Number(INT64_MAX) });
const choice = (...values: readonly string[]): SettingType => ({ kind: "choice", values });
const BOOLEAN: SettingType = { kind: "boolean" };
const REPLICAS: SettingType = { kind: "replicas" };
const UNBOUNDED = String(INT64_MAX);

export const TOPIC_SETTINGS = {
  "cleanup.policy": {
    type: { kind: "list", values: ["compact", "delete"] },
    default: "delete",
    brokerName: "log.cleanup.policy",
    documentation:
      "What happens to old segments: delete removes them when retention no longer keeps them, compact keeps the newest record of each key",
  },
  "compression.gzip.level": {
    type: int(-1, 9),
    default: "-1",
    brokerName: "compression.gzip.level",
    documentation: "Level of gzip where the broker compresses: -1 is zlib's own default",
  },
  "compression.lz4.level": {
    type: int(1, 17),
    default: "9",
    brokerName: "compression.lz4.level",
    documentation: "Level of LZ4 where the broker compresses: the broker has one level, whatever this says",
    isKept: true,
  },
  "compression.type": {
    type: choice("uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"),
    default: "producer",
    brokerName: "compression.type",
    documentation: "The codec of stored batches: producer keeps each batch as it came",
  },
  "compression.zstd.level": {
    type: int(-131_072, 22),
    default: "3",
    brokerName: "compression.zstd.level",
    documentation: "Level of zstd where the broker compresses",
  },
  "delete.retention.ms": {
    type: long(0),
    default: "86400000",
    brokerName: "log.cleaner.delete.retention.ms",
    documentation: "How long tombstones of a compacted topic are kept after their first compaction",
  },
  "durability": {
    type: choice("fsync", "interval", "os"),
    default: "",
    brokerName: "durability",
    documentation:
      "What an acknowledgement stands on: fsync survives power loss, interval is synced within the flush interval, os survives the process",
  },
  "file.delete.delay.ms": {
    type: long(0),
    default: "60000",
    brokerName: "log.segment.delete.delay.ms",
    documentation: "How long the file of a removed segment stays on the disk: it goes at once, whatever this says",
    isKept: true,
  },
  "flush.messages": {
    type: long(1),
    default: UNBOUNDED,
    brokerName: "log.flush.interval.messages",
    documentation: "Records after which the log is synced: with durability fsync it is before each acknowledgement",
    isKept: true,
  },
  "flush.ms": {
    type: long(0),
    default: UNBOUNDED,
    documentation: "Time after which the log is synced: with durability fsync it is before each acknowledgement",
    isKept: true,
  },
  "follower.replication.throttled.replicas": {
    type: REPLICAS,
    default: "",
    documentation: "Replicas whose copying is slowed down: a single replica copies nothing",
    isKept: true,
  },
  "index.interval.bytes": {
    type: int(0),
    default: "4096",
    brokerName: "log.index.interval.bytes",
    documentation: "Bytes of log between two index entries",
  },
  "leader.replication.throttled.replicas": {
    type: REPLICAS,
    default: "",
    documentation: "Replicas that are served slowly: a single replica serves no other",
    isKept: true,
  },
  "local.retention.bytes": {
    type: long(-2),
    default: "-2",
    brokerName: "log.local.retention.bytes",
    documentation: "Bytes of a partition that stay on the disk though they are in the bucket; -2 as retention.bytes",
  },
  "local.retention.ms": {
    type: long(-2),
    default: "-2",
    brokerName: "log.local.retention.ms",
    documentation: "How long records stay on the disk though they are in the bucket; -2 as retention.ms",
  },
  "max.compaction.lag.ms": {
    type: long(1),
    default: UNBOUNDED,
    brokerName: "log.cleaner.max.compaction.lag.ms",
    documentation: "How long a record of a compacted topic may stay uncompacted",
  },
  "max.message.bytes": {
    type: int(0),
    default: String(LIMITS.batchBytesDefaultMax),
    brokerName: "message.max.bytes",
    documentation: "The largest record batch that is accepted; values above 64 MiB count as 64 MiB",
  },
  "message.timestamp.after.max.ms": {
    type: long(0),
    default: "3600000",
    brokerName: "log.message.timestamp.after.max.ms",
    documentation: "How far ahead of the broker's clock a record's timestamp may be",
  },
  "message.timestamp.before.max.ms": {
    type: long(0),
    default: UNBOUNDED,
    brokerName: "log.message.timestamp.before.max.ms",
    documentation: "How far behind the broker's clock a record's timestamp may be",
  },
  "message.timestamp.type": {
    type: choice("CreateTime", "LogAppendTime"),
    default: "CreateTime",
    brokerName: "log.message.timestamp.type",
    documentation: "Whose clock a record's timestamp comes from: the producer's or the broker's",
  },
  "min.cleanable.dirty.ratio": {
    type: { kind: "ratio" },
    default: "0.5",
    brokerName: "log.cleaner.min.cleanable.ratio",
    documentation: "Uncompacted part of a compacted topic that is worth compacting",
  },
  "min.compaction.lag.ms": {
    type: long(0),
    default: "0",
    brokerName: "log.cleaner.min.compaction.lag.ms",
    documentation: "How long a record of a compacted topic stays uncompacted at least",
  },
  "min.insync.replicas": {
    type: int(1),
    default: "1",
    brokerName: "min.insync.replicas",
    documentation:
      "Replicas that must have a record before it is acknowledged with acks=all; more than the topic has count as all of them",
    isKept: true,
  },
  "preallocate": {
    type: BOOLEAN,
    default: "false",
    brokerName: "log.preallocate",
    documentation: "Whether a segment's file gets its full size when it is made: it grows, whatever this says",
    isKept: true,
  },
  "remote.log.copy.disable": {
    type: BOOLEAN,
    default: "false",
    documentation: "Stops copying segments to the bucket: they are copied, whatever this says",
    isKept: true,
  },
  "remote.log.delete.on.disable": {
    type: BOOLEAN,
    default: "false",
    documentation: "Lets remote.storage.enable become false, for good: what only the bucket has is lost",
  },
  "remote.storage.enable": {
    type: BOOLEAN,
    default: "false",
    documentation: "Keeps the log's past in the bucket; a broker with --bucket sets it, one without refuses it",
  },
  "retention.bytes": {
    type: long(Number(INT64_MIN)),
    default: "-1",
    brokerName: "log.retention.bytes",
    documentation: "Bytes of a partition that are kept; a negative value means no limit",
  },
  "retention.ms": {
    type: long(-1),
    default: "604800000",
    documentation: "How long records are kept; -1 for ever",
  },
  "segment.bytes": {
    type: int(LIMITS.segmentBytesMin, LIMITS.segmentBytesMax),
    default: "1073741824",
    brokerName: "log.segment.bytes",
    documentation: "Size at which a segment is sealed",
  },
  "segment.index.bytes": {
    type: int(4),
    default: "10485760",
    brokerName: "log.index.size.max.bytes",
    documentation: "Size at which an index is full and its segment is sealed: 10485760, whatever this says",
    isKept: true,
  },
  "segment.jitter.ms": {
    type: long(0),
    default: "0",
    documentation: "Random time by which segments are sealed earlier: none, whatever this says",
    isKept: true,
  },
  "segment.ms": {
    type: long(1),
    default: "604800000",
    documentation: "Span of time after which a segment is sealed",
  },
  "storage.engine": {
    type: choice("log", "lsm"),
    default: "",
    brokerName: "storage.engine",
    documentation:
      "How partitions are stored, fixed for a topic's life: log in segments of their own, lsm in the node's LSM tree",
  },
  "unclean.leader.election.enable": {
    type: BOOLEAN,
    default: "false",
    brokerName: "unclean.leader.election.enable",
    documentation: "Whether a replica that lacks acknowledged records may lead: none does, whatever this says",
    isKept: true,
  },
} as const satisfies Readonly<Record<string, ConfigDefinition>>;

export type TopicSettingName = keyof typeof TOPIC_SETTINGS;

/** What a setting is, or undefined. */
export function topicSettingRow(name: string): ConfigDefinition | undefined {
  return Object.hasOwn(TOPIC_SETTINGS, name) ? TOPIC_SETTINGS[name as TopicSettingName] : undefined;
}
