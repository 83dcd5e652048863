/**
 * Broker configs under Kafka's names, with the values that are in effect. Configs that Sentinel implements differently
 * from Kafka, or not at all, are not listed.
 */
import type { LIMITS } from "../base/limits.ts";
import { nameOf, optionDetails } from "../base/option.ts";
import { SETTINGS, type Settings } from "../base/settings.ts";
import { type Address, formatAddress, type NamedAddress } from "../base/address.ts";
import type { ConfigType } from "./config_entry.ts";
import { REPLICAS_DEFAULT, safeReplicas } from "./replication_factor.ts";
import { OFFSETS_TOPIC_CONFIG } from "./internal_topics.ts";

/** The listen address and the advertised address. Both are null until the broker is listening. */
export interface BrokerAddresses {
  /** The number of nodes in the cluster, including those that are down. Default: 1. */
  readonly nodeCount?: number;
  readonly listens: Address | null;
  readonly advertised: (Address & { readonly listeners?: readonly NamedAddress[] }) | null;
}

export interface BrokerConfigDefinition {
  readonly name: string;
  readonly type: ConfigType;
  readonly value: string | null;
  /**
   * Kafka's default. Null if the config is unset by default; undefined if Kafka has no such config or requires a value.
   */
  readonly kafkaDefault: string | null | undefined;
  readonly documentation: string;
}

/** Administration tools offer ACL management only if the broker reports an authorizer. */
const STANDARD_AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const INT32_MAX = "2147483647";
const INT64_MAX = "9223372036854775807";

type ConfigTuple = readonly [
  name: string,
  type: ConfigType,
  value: string | null,
  kafkaDefault: string | null | undefined,
  documentation: string,
];

/** Returns all broker configs, sorted by name. */
export function brokerConfigDefinitions(
  settings: Settings,
  addresses: BrokerAddresses,
  limits: typeof LIMITS,
): BrokerConfigDefinition[] {
  // Debezium, among others, reads the default replication factor to create its own topics.
  const replicas = String(Math.min(REPLICAS_DEFAULT, safeReplicas(addresses.nodeCount ?? 1)));
  const configs: readonly ConfigTuple[] = [
    ...optionConfigs(settings),
    ...processConfigs(settings, addresses, limits),
    ...topicConfigs(limits, replicas),
    ...throttleConfigs(),
    ...logConfigs(),
    ...compactionConfigs(settings),
    ...coordinatorConfigs(settings, limits, replicas),
  ];
  return configs.map(([name, type, value, kafkaDefault, documentation]) => ({
    name,
    type,
    value,
    kafkaDefault,
    documentation,
  })).sort((left, right) => (left.name < right.name ? -1 : left.name > right.name ? 1 : 0));
}

/** Configs that are set by command-line options. */
function optionConfigs(settings: Settings): ConfigTuple[] {
  return Object.entries(SETTINGS.shape).flatMap(([key, schema]): ConfigTuple[] => {
    const { help = "", kafka } = optionDetails.get(schema) ?? {};
    if (kafka === undefined) return [];
    const value = settings[key as keyof Settings];
    const type = kafka.type ?? (typeof value === "number" ? "int" : typeof value === "boolean" ? "boolean" : "string");
    const documentation = `${help[0]!.toUpperCase()}${help.slice(1)} (--${nameOf(key)})`;
    return [[kafka.name, type, String(value), kafka.default, documentation]];
  });
}

function throttleConfigs(): ConfigTuple[] {
  return [["leader", "sends to"], ["follower", "receives for"]].map(([side, verb]) => [
    `${side}.replication.throttled.rate`,
    "long",
    INT64_MAX,
    INT64_MAX,
    `Bytes per second that the node ${verb} out-of-sync replicas, as selected by ${side}.replication.throttled.replicas`,
  ]);
}

function processConfigs(settings: Settings, addresses: BrokerAddresses, limits: typeof LIMITS): ConfigTuple[] {
  const named = [...settings.listeners ?? []].map(([name, address]) => ({ name, ...address }));
  const isAuthRequired = settings.secretFile !== undefined;
  // A client certificate authenticates the connection, which Kafka calls SSL.
  const usesSasl = isAuthRequired && settings.tlsClientCa === undefined;
  const protocol = `${usesSasl ? "SASL_" : ""}${settings.tlsCert === undefined ? "PLAINTEXT" : "SSL"}`;
  return [
    ["broker.id", "int", String(settings.nodeId), "-1", "Alias of node.id"],
    ["broker.rack", "string", settings.rack ?? null, null, "Rack or availability zone of this node (--rack)"],
    [
      "process.roles",
      "list",
      "broker,controller",
      undefined,
      "Roles of this process. Always both broker and controller",
    ],
    [
      "listeners",
      "list",
      listenersOf(protocol, addresses.listens, named),
      "PLAINTEXT://:9092",
      "Addresses on which the broker accepts binary connections (--host, --port)",
    ],
    [
      "advertised.listeners",
      "list",
      listenersOf(protocol, addresses.advertised, addresses.advertised?.listeners ?? []),
      null,
      "Addresses advertised to clients (--advertise)",
    ],
    [
      "authorizer.class.name",
      "string",
      isAuthRequired ? STANDARD_AUTHORIZER : "",
      "",
      "The Kafka authorizer that the built-in ACLs correspond to. Empty without --secret-file",
    ],
    [
      "connections.max.idle.ms",
      "long",
      String(limits.connectionIdleMsMax),
      "600000",
      "Idle time after which a connection is closed",
    ],
    [
      "max.connections",
      "int",
      String(limits.connectionsMax),
      INT32_MAX,
      "Maximum number of connections on the binary port",
    ],
    [
      "max.connections.per.ip",
      "int",
      INT32_MAX,
      INT32_MAX,
      "Maximum number of connections per IP address. There is no separate limit",
    ],
    ["socket.request.max.bytes", "int", String(limits.frameBytesMax), "104857600", "Maximum size of a request"],
    ["fetch.max.bytes", "int", String(limits.fetchBytesMax), "57671680", "Maximum size of a fetch response"],
    [
      "remote.log.storage.system.enable",
      "boolean",
      "false",
      "false",
      "Always false. Tiered storage is enabled with --bucket instead",
    ],
  ];
}

function listenersOf(protocol: string, first: Address | null, named: readonly NamedAddress[]): string | null {
  if (first === null) return null;
  return [{ ...first, name: protocol }, ...named].map((each) => `${each.name}://${formatAddress(each)}`).join(",");
}

function topicConfigs(limits: typeof LIMITS, replicas: string): ConfigTuple[] {
  return [
    ["delete.topic.enable", "boolean", "true", "true", "Whether topics can be deleted"],
    ["default.replication.factor", "int", replicas, "1", "Default replication factor of new topics"],
    ["min.insync.replicas", "int", "1", "1", "At most 2: acks=all always waits for a majority of the replicas"],
    ["message.max.bytes", "int", String(limits.batchBytesDefaultMax), "1048588", "Maximum size of a record batch"],
    ["compression.type", "string", "producer", "producer", "Compression codec of stored batches"],
    ["compression.gzip.level", "int", "-1", "-1", "gzip level for batches that the broker compresses"],
    ["compression.lz4.level", "int", "9", "9", "No effect: the broker's LZ4 encoder has only one level"],
    ["compression.zstd.level", "int", "3", "3", "zstd level for batches that the broker compresses"],
    [
      "unclean.leader.election.enable",
      "boolean",
      "false",
      "false",
      "No effect: only a replica with every committed record can be elected",
    ],
  ];
}

function logConfigs(): ConfigTuple[] {
  return [
    ["log.cleanup.policy", "list", "delete", "delete", "Default cleanup policy for old segments"],
    ["log.index.interval.bytes", "int", "4096", "4096", "Bytes of log between offset index entries"],
    ["log.index.size.max.bytes", "int", "10485760", "10485760", "No effect: the index size limit is fixed"],
    [
      "log.message.timestamp.after.max.ms",
      "long",
      "3600000",
      "3600000",
      "Maximum time by which a record timestamp may be ahead of the broker's clock",
    ],
    [
      "log.message.timestamp.before.max.ms",
      "long",
      INT64_MAX,
      INT64_MAX,
      "Maximum time by which a record timestamp may be behind the broker's clock",
    ],
    [
      "log.message.timestamp.type",
      "string",
      "CreateTime",
      "CreateTime",
      "Whether the producer or the broker sets record timestamps",
    ],
    ["log.preallocate", "boolean", "false", "false", "No effect: segment files grow as they are written"],
    ["log.retention.bytes", "long", "-1", "-1", "Maximum size of a partition before old segments are deleted"],
    ["log.retention.hours", "int", "168", "168", "Retention time in hours"],
    ["log.retention.minutes", "int", null, null, "Retention time in minutes. Not set"],
    ["log.retention.ms", "long", null, null, "Retention time in milliseconds. Overrides log.retention.hours"],
    ["log.roll.hours", "int", "168", "168", "Time after which a segment is rolled, in hours"],
    [
      "log.roll.ms",
      "long",
      null,
      null,
      "Time after which a segment is rolled, in milliseconds. Overrides log.roll.hours",
    ],
    ["log.roll.jitter.hours", "int", "0", "0", "No effect: segments roll without jitter"],
    ["log.roll.jitter.ms", "long", null, null, "No effect: segments roll without jitter"],
    ["log.segment.bytes", "int", String(1024 ** 3), "1073741824", "Size at which a segment is rolled"],
    ["log.local.retention.bytes", "long", "-2", "-2", "Bytes per partition retained on local disk with tiered storage"],
    ["log.local.retention.ms", "long", "-2", "-2", "Retention time on local disk with tiered storage"],
  ];
}

function compactionConfigs({ compactionCheckMs }: Settings): ConfigTuple[] {
  return [
    [
      "log.cleaner.backoff.ms",
      "long",
      String(compactionCheckMs),
      "15000",
      "Interval at which the log cleaner looks for the dirtiest log",
    ],
    ["log.cleaner.enable", "boolean", "true", "true", "Whether the log cleaner is enabled"],
    [
      "log.cleaner.delete.retention.ms",
      "long",
      "86400000",
      "86400000",
      "Retention time of tombstones in compacted topics",
    ],
    [
      "log.cleaner.max.compaction.lag.ms",
      "long",
      INT64_MAX,
      INT64_MAX,
      "Maximum time that a record remains ineligible for compaction",
    ],
    ["log.cleaner.min.compaction.lag.ms", "long", "0", "0", "Minimum time that a record remains uncompacted"],
    [
      "log.cleaner.min.cleanable.ratio",
      "double",
      "0.5",
      "0.5",
      "Minimum uncompacted fraction of a log for it to be compacted",
    ],
  ];
}

function coordinatorConfigs(
  { offsetsExpiryCheckMs }: Settings,
  limits: typeof LIMITS,
  replicas: string,
): ConfigTuple[] {
  const metadataBytesMax = String(limits.offsetMetadataBytesMax);
  const expirationMs = String(limits.producerIdExpirationMs);
  const segmentBytes = OFFSETS_TOPIC_CONFIG["segment.bytes"]!;
  return [
    [
      "group.consumer.assignors",
      "list",
      "uniform,range",
      "uniform,range",
      "Server-side assignors. The first is the default",
    ],
    [
      "offset.metadata.max.bytes",
      "int",
      metadataBytesMax,
      "4096",
      "Maximum size of the metadata of a committed offset",
    ],
    [
      "offsets.retention.check.interval.ms",
      "long",
      String(offsetsExpiryCheckMs),
      "600000",
      "Interval between checks for expired committed offsets",
    ],
    ["offsets.topic.replication.factor", "short", replicas, "3", "Replication factor of the offsets topic"],
    ["offsets.topic.segment.bytes", "int", segmentBytes, "104857600", "Segment size of the offsets topic"],
    ["producer.id.expiration.ms", "int", expirationMs, "86400000", "Idle time after which a producer's state expires"],
  ];
}
