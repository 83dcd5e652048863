/**
 * Definitions of every topic config of Kafka 4.3 and three Sentinel-specific ones: the type, the default, the broker
 * config that provides the default, and the documentation. All protocols accept, store and describe exactly these
 * configs.
 *
 * - MirrorMaker, Terraform and Kafka Streams copy configs between topics. A config that has no effect in Sentinel is
 *   therefore still accepted, stored and described, and its definition is marked `isIgnored`. A config is rejected only
 *   if it would be a false promise: tiered storage without a bucket, `min.insync.replicas` above 2, or
 *   `flush.messages` with a durability that does not fsync before acknowledging.
 * - Broker configs are listed in `broker_config.ts`. Those that are defaults of topic configs can be altered at runtime
 *   (`dynamic_broker_configs.ts`); the others are read-only.
 * - A config that is explicitly set to its default value is stored and reported as a topic override, as in Kafka.
 *   Values are stored in canonical form.
 * - An admin request whose timeout has already expired is not started. One that times out while running returns an
 *   error, and its work continues.
 * - Without a secret, the ACL, SCRAM and SASL APIs respond that the feature is disabled. Otherwise, clients that do not
 *   send ApiVersions first would be disconnected and retry forever. An API is not advertised if its response would be
 *   neither accurate nor useful to a tool.
 * - `npm run test:interop -- kafka_differential` sends identical requests to Kafka and Sentinel, at every version that
 *   both support, and decodes the responses with an independent codec and the definitions in Kafka's jar. Known
 *   differences and their reasons are listed in `test/interop/kafka/differences.ts`. The test also fails if a listed
 *   difference no longer occurs.
 */
import { LIMITS } from "../base/limits.ts";

/** The syntax and valid range of a config value. */
export type SettingType =
  | { readonly kind: "integer"; readonly min: number; readonly max: number }
  | { readonly kind: "ratio" }
  | { readonly kind: "boolean" }
  /** A comma-separated list of zero or more of `values`. */
  | { readonly kind: "list"; readonly values: readonly string[] }
  /** A comma-separated list of `PARTITION:BROKER`, `*` for all replicas, or empty. */
  | { readonly kind: "replicas" }
  | { readonly kind: "choice"; readonly values: readonly string[] };

export interface ConfigDefinition {
  readonly type: SettingType;
  readonly default: string;
  /** The Kafka name of the broker config that provides the default. */
  readonly brokerName?: string;
  readonly documentation: string;
  /** The config is accepted, stored and described for compatibility, but has no effect. */
  readonly isIgnored?: true;
}

export const INT32_MIN = -2_147_483_648;
export const INT32_MAX = 2_147_483_647;
export const INT64_MIN = -9_223_372_036_854_775_808n;
/** Kafka uses Long.MAX_VALUE for "unlimited". Converting it to a number rounds it, which is harmless for a limit. */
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
      "Cleanup policy for old segments: delete removes them when they exceed the retention limits, and compact " +
      "retains the latest record of each key",
  },
  "compression.gzip.level": {
    type: int(-1, 9),
    default: "-1",
    brokerName: "compression.gzip.level",
    documentation: "gzip level for batches that the broker compresses. -1 selects zlib's default",
  },
  "compression.lz4.level": {
    type: int(1, 17),
    default: "9",
    brokerName: "compression.lz4.level",
    documentation: "LZ4 compression level. No effect: the broker's LZ4 encoder has only one level",
    isIgnored: true,
  },
  "compression.type": {
    type: choice("uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"),
    default: "producer",
    brokerName: "compression.type",
    documentation: "Compression codec of stored batches. producer retains the codec that the producer used",
  },
  "compression.zstd.level": {
    type: int(-131_072, 22),
    default: "3",
    brokerName: "compression.zstd.level",
    documentation: "zstd level for batches that the broker compresses",
  },
  "dedup.window.ms": {
    type: int(1_000, LIMITS.dedupWindowMsMax),
    default: String(LIMITS.dedupWindowMsDefault),
    documentation: "How long a dedupId or an Idempotency-Key of the HTTP API suppresses duplicates",
  },
  "delete.retention.ms": {
    type: long(0),
    default: "86400000",
    brokerName: "log.cleaner.delete.retention.ms",
    documentation: "Retention time of tombstones in a compacted topic, counted from their first compaction",
  },
  "durability": {
    type: choice("fsync", "interval", "os"),
    default: "",
    brokerName: "durability",
    documentation:
      "When records are synced to disk: fsync before the acknowledgement (survives power loss), interval within " +
      "the flush interval, os when the operating system decides (survives a process crash). Replicated topics " +
      "require fsync",
  },
  "file.delete.delay.ms": {
    type: long(0),
    default: "60000",
    brokerName: "log.segment.delete.delay.ms",
    documentation: "Delay before a removed segment's file is deleted. No effect: it is deleted immediately",
    isIgnored: true,
  },
  "flush.messages": {
    type: long(1),
    default: UNBOUNDED,
    brokerName: "log.flush.interval.messages",
    documentation:
      "Number of records between fsyncs. No effect: with durability=fsync, every record is synced before it is " +
      "acknowledged",
    isIgnored: true,
  },
  "flush.ms": {
    type: long(0),
    default: UNBOUNDED,
    documentation:
      "Time between fsyncs. No effect: with durability=fsync, every record is synced before it is acknowledged",
    isIgnored: true,
  },
  "follower.replication.throttled.replicas": {
    type: REPLICAS,
    default: "",
    documentation: "Replicas that catch up no faster than the broker config follower.replication.throttled.rate allows",
  },
  "index.interval.bytes": {
    type: int(0),
    default: "4096",
    brokerName: "log.index.interval.bytes",
    documentation: "Bytes of log between offset index entries",
  },
  "leader.replication.throttled.replicas": {
    type: REPLICAS,
    default: "",
    documentation:
      "Replicas that as leaders send to out-of-sync replicas no faster than the broker config leader.replication.throttled.rate allows",
  },
  "local.retention.bytes": {
    type: long(-2),
    default: "-2",
    brokerName: "log.local.retention.bytes",
    documentation:
      "With tiered storage, the bytes per partition to retain on local disk after upload. -2 uses retention.bytes",
  },
  "local.retention.ms": {
    type: long(-2),
    default: "-2",
    brokerName: "log.local.retention.ms",
    documentation: "With tiered storage, the retention time of uploaded records on local disk. -2 uses retention.ms",
  },
  "max.compaction.lag.ms": {
    type: long(1),
    default: UNBOUNDED,
    brokerName: "log.cleaner.max.compaction.lag.ms",
    documentation: "Maximum time that a record in a compacted topic remains ineligible for compaction",
  },
  "max.message.bytes": {
    type: int(0),
    default: String(LIMITS.batchBytesDefaultMax),
    brokerName: "message.max.bytes",
    documentation: "Maximum size of a record batch. Values above 64 MiB are treated as 64 MiB",
  },
  "message.timestamp.after.max.ms": {
    type: long(0),
    default: "3600000",
    brokerName: "log.message.timestamp.after.max.ms",
    documentation: "Maximum time by which a record timestamp may be ahead of the broker's clock",
  },
  "message.timestamp.before.max.ms": {
    type: long(0),
    default: UNBOUNDED,
    brokerName: "log.message.timestamp.before.max.ms",
    documentation: "Maximum time by which a record timestamp may be behind the broker's clock",
  },
  "message.timestamp.type": {
    type: choice("CreateTime", "LogAppendTime"),
    default: "CreateTime",
    brokerName: "log.message.timestamp.type",
    documentation: "Source of record timestamps: the producer (CreateTime) or the broker (LogAppendTime)",
  },
  "min.cleanable.dirty.ratio": {
    type: { kind: "ratio" },
    default: "0.5",
    brokerName: "log.cleaner.min.cleanable.ratio",
    documentation: "Minimum uncompacted fraction of a partition's log for it to be compacted",
  },
  "min.compaction.lag.ms": {
    type: long(0),
    default: "0",
    brokerName: "log.cleaner.min.compaction.lag.ms",
    documentation: "Minimum time that a record in a compacted topic remains uncompacted",
  },
  "min.insync.replicas": {
    type: int(1),
    default: "1",
    brokerName: "min.insync.replicas",
    documentation:
      "Minimum number of replicas that store a write with acks=all, or all replicas if there are fewer. A write " +
      "always needs a majority of the replicas, which satisfies 1 and 2. Higher values are rejected",
  },
  "preallocate": {
    type: BOOLEAN,
    default: "false",
    brokerName: "log.preallocate",
    documentation: "Whether to preallocate segment files. No effect: segment files grow as they are written",
    isIgnored: true,
  },
  "remote.log.copy.disable": {
    type: BOOLEAN,
    default: "false",
    documentation:
      "Whether to stop uploading segments to the object store. No effect: with tiered storage, segments are " +
      "always uploaded",
    isIgnored: true,
  },
  "remote.log.delete.on.disable": {
    type: BOOLEAN,
    default: "false",
    documentation:
      "Allows remote.storage.enable to be set to false, permanently. Records that exist only in the object store " +
      "are lost",
  },
  "remote.storage.enable": {
    type: BOOLEAN,
    default: "false",
    documentation:
      "Enables tiered storage. A broker with --bucket sets it on eligible topics, and a broker without --bucket " +
      "rejects true",
  },
  "retention.bytes": {
    type: long(Number(INT64_MIN)),
    default: "-1",
    brokerName: "log.retention.bytes",
    documentation: "Maximum size of a partition before old segments are deleted. A negative value means no limit",
  },
  "retention.ms": {
    type: long(-1),
    default: "604800000",
    documentation: "Retention time of records. -1 means no limit",
  },
  "retention.unfinished.enable": {
    type: BOOLEAN,
    default: "false",
    documentation:
      "Whether retention.ms keeps the records that a queue with retainUnfinished has not finished. Storing such " +
      "queue settings enables it",
  },
  "segment.bytes": {
    type: int(LIMITS.segmentBytesMin, LIMITS.segmentBytesMax),
    default: "1073741824",
    brokerName: "log.segment.bytes",
    documentation: "Size at which a segment is rolled",
  },
  "segment.index.bytes": {
    type: int(4),
    default: "10485760",
    brokerName: "log.index.size.max.bytes",
    documentation: "Index size at which a segment is rolled. No effect: the limit is always 10485760",
    isIgnored: true,
  },
  "segment.jitter.ms": {
    type: long(0),
    default: "0",
    documentation: "Maximum random jitter subtracted from segment.ms. No effect: segments roll without jitter",
    isIgnored: true,
  },
  "segment.ms": {
    type: long(1),
    default: "604800000",
    documentation: "Time after which a segment is rolled",
  },
  "storage.engine": {
    type: choice("log", "lsm"),
    default: "",
    brokerName: "storage.engine",
    documentation:
      "Storage engine: log (segment files per partition) or lsm (the node's shared LSM store). Cannot be changed " +
      "after the topic is created",
  },
  "unclean.leader.election.enable": {
    type: BOOLEAN,
    default: "false",
    brokerName: "unclean.leader.election.enable",
    documentation:
      "Whether an out-of-sync replica can become leader. No effect: Raft elects only a replica that has every " +
      "committed record",
    isIgnored: true,
  },
} as const satisfies Readonly<Record<string, ConfigDefinition>>;

export type TopicSettingName = keyof typeof TOPIC_SETTINGS;

/** Returns the definition of a topic config, or undefined if the name is unknown. */
export function topicConfigDefinition(name: string): ConfigDefinition | undefined {
  return Object.hasOwn(TOPIC_SETTINGS, name) ? TOPIC_SETTINGS[name as TopicSettingName] : undefined;
}
