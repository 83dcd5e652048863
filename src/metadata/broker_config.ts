/**
 * The settings of the broker under Kafka's names: those that are true here, with the value that is true. What we decide
 * otherwise than Kafka, or have no such thing for, is not listed.
 */
import type { LIMITS } from "../base/limits.ts";
import { nameOf, optionDetails } from "../base/option.ts";
import { SETTINGS, type Settings } from "../base/settings.ts";
import { type Address, formatAddress, type NamedAddress } from "../base/address.ts";
import type { ConfigType } from "./config_entry.ts";
import { REPLICAS_DEFAULT, safeReplicas } from "./replication_factor.ts";
import { OFFSETS_TOPIC_CONFIG } from "./internal_topics.ts";

/** Where a broker listens, and what clients are told; null before it listens. */
export interface BrokerAddresses {
  /** Nodes of the cluster, up or down. Default 1. */
  readonly nodeCount?: number;
  readonly listens: Address | null;
  readonly advertised: (Address & { readonly listeners?: readonly NamedAddress[] }) | null;
}

export interface BrokerSettingRow {
  readonly name: string;
  readonly type: ConfigType;
  readonly value: string | null;
  /** Kafka's default; null: none by default; undefined: there is nothing like it in Kafka, or it must be given. */
  readonly kafkaDefault: string | null | undefined;
  readonly documentation: string;
}

const INT32_MAX = "2147483647";
const INT64_MAX = "9223372036854775807";

type Row = readonly [
  name: string,
  type: ConfigType,
  value: string | null,
  kafkaDefault: string | null | undefined,
  documentation: string,
];

/** Sorted by name. */
export function brokerSettingRows(
  settings: Settings,
  addresses: BrokerAddresses,
  limits: typeof LIMITS,
): BrokerSettingRow[] {
  // Debezium, among others, reads the default replication factor to create its own topics.
  const replicas = String(Math.min(REPLICAS_DEFAULT, safeReplicas(addresses.nodeCount ?? 1)));
  const rows: readonly Row[] = [
    ...optionRows(settings),
    ...processRows(settings, addresses, limits),
    ...topicRows(limits, replicas),
    ...logRows(),
    ...compactionRows(settings),
    ...coordinatorRows(settings, limits, replicas),
  ];
  return rows.map(([name, type, value, kafkaDefault, documentation]) => ({
    name,
    type,
    value,
    kafkaDefault,
    documentation,
  })).sort((left, right) => (left.name < right.name ? -1 : left.name > right.name ? 1 : 0));
}

/** What an option of the command line decides. */
function optionRows(settings: Settings): Row[] {
  return Object.entries(SETTINGS.shape).flatMap(([key, schema]): Row[] => {
    const { help = "", kafka } = optionDetails.get(schema) ?? {};
    if (kafka === undefined) return [];
    const value = settings[key as keyof Settings];
    const type = kafka.type ?? (typeof value === "number" ? "int" : typeof value === "boolean" ? "boolean" : "string");
    const documentation = `${help[0]!.toUpperCase()}${help.slice(1)} (--${nameOf(key)})`;
    return [[kafka.name, type, String(value), kafka.default, documentation]];
  });
}

function processRows(settings: Settings, addresses: BrokerAddresses, limits: typeof LIMITS): Row[] {
  const named = [...settings.listeners ?? []].map(([name, address]) => ({ name, ...address }));
  return [
    ["broker.id", "int", String(settings.nodeId), "-1", "The same as node.id"],
    ["broker.rack", "string", null, null, "Where this broker stands; not used"],
    ["process.roles", "list", "broker,controller", undefined, "What this process does: both, always"],
    [
      "listeners",
      "list",
      listenersOf(addresses.listens, named),
      "PLAINTEXT://:9092",
      "The binary port (--host, --port)",
    ],
    [
      "advertised.listeners",
      "list",
      listenersOf(addresses.advertised, addresses.advertised?.listeners ?? []),
      null,
      "The address that clients are told (--advertise)",
    ],
    ["authorizer.class.name", "string", "", "", "Who may do what: no one decides"],
    [
      "connections.max.idle.ms",
      "long",
      String(limits.connectionIdleMsMax),
      "600000",
      "A connection that is silent for this long is closed",
    ],
    ["max.connections", "int", String(limits.connectionsMax), INT32_MAX, "Connections on the binary port"],
    ["max.connections.per.ip", "int", INT32_MAX, INT32_MAX, "Connections from one address: no bound of their own"],
    ["socket.request.max.bytes", "int", String(limits.frameBytesMax), "104857600", "The largest request"],
    ["fetch.max.bytes", "int", String(limits.fetchBytesMax), "57671680", "The largest answer to a fetch"],
    ["remote.log.storage.system.enable", "boolean", "false", "false", "Tiers: there is one"],
  ];
}

function listenersOf(first: Address | null, named: readonly NamedAddress[]): string | null {
  if (first === null) return null;
  return [{ ...first, name: "PLAINTEXT" }, ...named].map((each) => `${each.name}://${formatAddress(each)}`).join(",");
}

function topicRows(limits: typeof LIMITS, replicas: string): Row[] {
  return [
    ["delete.topic.enable", "boolean", "true", "true", "Whether topics can be deleted"],
    ["default.replication.factor", "int", replicas, "1", "Replicas of a new topic"],
    ["min.insync.replicas", "int", "1", "1", "Replicas that must have a record before acks=all is answered"],
    ["message.max.bytes", "int", String(limits.batchBytesDefaultMax), "1048588", "The largest record batch"],
    ["compression.type", "string", "producer", "producer", "The codec of stored batches"],
    ["compression.gzip.level", "int", "-1", "-1", "Level of gzip where the broker compresses"],
    ["compression.lz4.level", "int", "9", "9", "Level of LZ4 where the broker compresses"],
    ["compression.zstd.level", "int", "3", "3", "Level of zstd where the broker compresses"],
    ["unclean.leader.election.enable", "boolean", "false", "false", "Whether a replica that lacks records may lead"],
  ];
}

function logRows(): Row[] {
  return [
    ["log.cleanup.policy", "list", "delete", "delete", "What happens to old segments"],
    ["log.index.interval.bytes", "int", "4096", "4096", "Bytes of log between two index entries"],
    ["log.index.size.max.bytes", "int", "10485760", "10485760", "Size at which an index is full"],
    ["log.message.timestamp.after.max.ms", "long", "3600000", "3600000", "How far ahead a timestamp may be"],
    ["log.message.timestamp.before.max.ms", "long", INT64_MAX, INT64_MAX, "How far behind a timestamp may be"],
    ["log.message.timestamp.type", "string", "CreateTime", "CreateTime", "Whose clock timestamps come from"],
    ["log.preallocate", "boolean", "false", "false", "Whether a segment's file gets its full size at once"],
    ["log.retention.bytes", "long", "-1", "-1", "Bytes of a partition that are kept"],
    ["log.retention.hours", "int", "168", "168", "How long records are kept"],
    ["log.retention.minutes", "int", null, null, "The same in minutes; not set"],
    ["log.retention.ms", "long", null, null, "The same in milliseconds; takes precedence"],
    ["log.roll.hours", "int", "168", "168", "Span of time after which a segment is sealed"],
    ["log.roll.ms", "long", null, null, "The same in milliseconds; takes precedence"],
    ["log.roll.jitter.hours", "int", "0", "0", "Random time by which segments are sealed earlier"],
    ["log.roll.jitter.ms", "long", null, null, "The same in milliseconds; takes precedence"],
    ["log.segment.bytes", "int", String(1024 ** 3), "1073741824", "Size at which a segment is sealed"],
    ["log.local.retention.bytes", "long", "-2", "-2", "Bytes kept here of a topic in tiers"],
    ["log.local.retention.ms", "long", "-2", "-2", "Time kept here of a topic in tiers"],
  ];
}

function compactionRows({ compactionCheckMs }: Settings): Row[] {
  return [
    [
      "log.cleaner.backoff.ms",
      "long",
      String(compactionCheckMs),
      "15000",
      "How often compaction looks for the dirtiest log",
    ],
    ["log.cleaner.enable", "boolean", "true", "true", "Whether compacted topics are compacted"],
    ["log.cleaner.delete.retention.ms", "long", "86400000", "86400000", "How long tombstones are kept"],
    ["log.cleaner.max.compaction.lag.ms", "long", INT64_MAX, INT64_MAX, "How long a record may stay uncompacted"],
    ["log.cleaner.min.compaction.lag.ms", "long", "0", "0", "How long a record stays uncompacted at least"],
    ["log.cleaner.min.cleanable.ratio", "double", "0.5", "0.5", "Uncompacted part of a log that is worth compacting"],
  ];
}

function coordinatorRows({ offsetsExpiryCheckMs }: Settings, limits: typeof LIMITS, replicas: string): Row[] {
  const metadataBytesMax = String(limits.offsetMetadataBytesMax);
  const expirationMs = String(limits.producerIdExpirationMs);
  const segmentBytes = OFFSETS_TOPIC_CONFIG["segment.bytes"]!;
  return [
    ["offset.metadata.max.bytes", "int", metadataBytesMax, "4096", "Text beside a committed offset"],
    [
      "offsets.retention.check.interval.ms",
      "long",
      String(offsetsExpiryCheckMs),
      "600000",
      "How often old offsets are looked for",
    ],
    ["offsets.topic.replication.factor", "short", replicas, "3", "Replicas of the offsets topic"],
    ["offsets.topic.segment.bytes", "int", segmentBytes, "104857600", "Segments of the offsets topic"],
    ["producer.id.expiration.ms", "int", expirationMs, "86400000", "A silent producer is forgotten"],
  ];
}
