/**
 * Lists where Sentinel's responses intentionally differ from Kafka's, and why. The comparison fails on any difference
 * that is not listed here, and on any entry that no longer differs.
 */
import type { Difference } from "./compare.ts";

export interface ExpectedDifference {
  /** Matches the step's name. */
  readonly step: RegExp;
  readonly path: RegExp;
  /** Matches the value as JSON. If omitted, any value matches. */
  readonly kafka?: RegExp;
  readonly ours?: RegExp;
  readonly reason: string;
}

const ANY = /^/;
const ABSENT = /^absent$/;

/** Kafka APIs that Sentinel does not support, by API key. */
const UNSUPPORTED_APIS: Readonly<Record<number, string>> = {
  34: "a node has only one data directory",
  38: "delegation tokens are not implemented",
  39: "delegation tokens are not implemented",
  40: "delegation tokens are not implemented",
  41: "delegation tokens are not implemented",
  57: "feature levels cannot be changed",
  64: "UnregisterBroker is not implemented",
  76: "share groups are not implemented",
  77: "share groups are not implemented",
  78: "share groups are not implemented",
  79: "share groups are not implemented",
  80: "AddRaftVoter is not implemented",
  81: "RemoveRaftVoter is not implemented",
  83: "share groups are not implemented",
  84: "share groups are not implemented",
  85: "share groups are not implemented",
  86: "share groups are not implemented",
  87: "share groups are not implemented",
  88: "streams groups are not implemented",
  89: "streams groups are not implemented",
  90: "share groups are not implemented",
  91: "share groups are not implemented",
  92: "share groups are not implemented",
};

const VERSIONS: readonly ExpectedDifference[] = [
  ...Object.entries(UNSUPPORTED_APIS).map(([key, reason]): ExpectedDifference => ({
    step: /^api versions$/,
    path: new RegExp(`^ApiKeys\\[${key}\\]$`),
    ours: ABSENT,
    reason,
  })),
  {
    step: /^api versions$/,
    path: /^(?:SupportedFeatures|FinalizedFeatures)/,
    reason: "Sentinel lists only the features that clients act on, and their epoch never changes",
  },
];

/**
 * Broker configs that Kafka lists and Sentinel does not, grouped by reason. Each name is a prefix unless it ends with
 * "$".
 */
const UNLISTED_BROKER_SETTINGS: readonly (readonly [reason: string, ...names: string[]])[] = [
  [
    "Sentinel has a single listener, and security is not configured through broker configs",
    ...[
      "ssl.",
      "sasl.",
      "security.",
      "principal.",
      "delegation.",
      "early.start.",
      "connection.failed.",
      "connections.max.reauth.ms$",
    ],
    ...["listener.security.protocol.map$", "inter.broker.listener.name$", "controller.listener.names$"],
  ],
  ["tiered storage has its own flags, and only leaders read from it", "remote.", "follower.fetch."],
  [
    "KRaft and leader balancing configs do not apply",
    "controller.",
    "metadata.",
    "broker.",
    "initial.",
    "leader.",
    "auto.leader.",
    "controlled.",
  ],
  ["Kafka's replica fetcher configs do not apply", "replica.", "replication.", "num.replica.", "alter.log.dirs."],
  ["quotas always use Kafka's default measurement window", "quota.", "client.quota."],
  ["share groups and streams groups are not implemented", "share.", "group.share.", "group.streams."],
  [
    "groups run on a single thread, and have no per-group configs or periodic regex refresh",
    "group.consumer.",
    "group.coordinator.",
  ],
  ["transactions have only three settings, and are always verified", "transaction.", "add.partitions.to.txn."],
  ["metrics are exposed over HTTP", "telemetry.", "metric.", "metrics.", "kafka.metrics.", "auto.include.jmx."],
  ["Java plug-ins are not supported", "create.topic.policy.", "alter.config.policy.", "config.providers$"],
  [
    "these tune Kafka's threads and queues, and Sentinel divides its work differently",
    ...["background.", "queued.", "num.", "socket.", "request.", "fetch.", "delete.records.", "max."],
    ...["log.cleaner.", "cordoned.log.dirs$", "log.dir$"],
  ],
  [
    "Sentinel syncs before acknowledging and deletes immediately, so Kafka's values would be misleading",
    ...["log.flush.", "log.segment.delete.", "log.dir.failure."],
  ],
  ["the coordinator's limits are not configurable", "offsets.", "producer."],
];

function unlisted([reason, ...names]: readonly [string, ...string[]]): ExpectedDifference {
  const patterns = names.map((name) => {
    const escaped = name.replaceAll(".", "\\.");
    return escaped.endsWith("$") ? escaped.slice(0, -1) : `${escaped}[\\w.]*`;
  });
  return {
    step: /^describe the broker$/,
    path: new RegExp(`^Results\\[4/1\\]\\.Configs\\[(?:${patterns.join("|")})\\]$`),
    ours: ABSENT,
    reason,
  };
}

/** Configs for which Sentinel has its own values. */
const DIFFERENT_VALUES =
  "max\\.connections|fetch\\.max\\.bytes|group\\.(?:consumer\\.)?max\\.size|group\\.consumer\\.migration\\.policy|" +
  "offsets\\.topic\\.(?:num\\.partitions|segment\\.bytes)|transaction\\.state\\.log\\.num\\.partitions";

const SETTINGS: readonly ExpectedDifference[] = [
  ...UNLISTED_BROKER_SETTINGS.map(unlisted),
  {
    step: /^describe the broker$/,
    path: /\.Configs\[(?:leader|follower)\.replication\.throttled\.rate\]$/,
    kafka: ABSENT,
    reason: "Kafka lists the replication throttles only while they are set",
  },
  {
    step: /^describe the broker$/,
    path: /^Results\[4\/1\]\.Configs\[[\w.]+\]\.ReadOnly$/,
    kafka: /^false$/,
    ours: /^true$/,
    reason: "only defaults of topic configs are dynamic; listeners, connection limits and log.cleanup.policy are not",
  },
  {
    step: ANY,
    path:
      /\.Configs\[(?:durability|storage\.engine|flush\.interval\.ms|dedup\.window\.ms|retention\.unfinished\.enable)\]$/,
    kafka: ABSENT,
    reason: "Sentinel-specific configs",
  },
  {
    step: ANY,
    path: /\.Configs\[min\.insync\.replicas\]\.(?:ConfigSource|Synonyms\[.\](?:\.Source)?)$/,
    reason: "Kafka sets it cluster-wide since eligible leader replicas were introduced; in Sentinel it is a default",
  },
  {
    step: /^describe the broker$/,
    path: new RegExp(
      `\\.Configs\\[(?:${DIFFERENT_VALUES})\\]\\.(?:Value|ConfigSource|Synonyms\\[.\\](?:\\.Value|\\.Source)?)$`,
    ),
    reason: "Sentinel has different values",
  },
  {
    step: /^describe the broker$/,
    path: /\.Configs\[(?:listeners|advertised\.listeners|log\.dirs)\]\.(?:Value|Synonyms\[0\]\.Value)$/,
    reason: "each broker has its own address and data directory",
  },
  {
    step: /^incremental alter: 2\/settings retention\.ms (?:4|-1) 5$/,
    path: /^Responses\[2\/settings\]\.Error(?:Code|Message)$/,
    kafka: /^(?:-1|null)$/,
    reason: "an unknown operation is INVALID_REQUEST; Kafka returns UNKNOWN_SERVER_ERROR",
  },
];

const TOPICS: readonly ExpectedDifference[] = [
  {
    step: /^reassign nothing$/,
    path: /^ErrorMessage$/,
    kafka: /^""$/,
    ours: /^null$/,
    reason: "the message is null on success, as in the responses to other reassignments",
  },
  {
    step: /^partitions: too many$/,
    path: /^Results\[plain-5\]\.Error(?:Code|Message)$/,
    kafka: /^(?:-1|null)$/,
    reason: "exceeding the partition limit is INVALID_PARTITIONS; Kafka creates them but returns UNKNOWN_SERVER_ERROR",
  },
];

/** Matches the steps of `scripts/batches.ts`. */
const REJECTED_BATCHES = /^produce (?:none|gzip|snappy|lz4|zstd) records /;

const DATA: readonly ExpectedDifference[] = [
  {
    step: /^produce /,
    path: /^Responses\[.+\]\.PartitionResponses\[\d+\]\.ErrorMessage$/,
    kafka: /^null$/,
    reason: "Sentinel adds a message where Kafka returns only the error code",
  },
  {
    step: /^produce records: with (?:magic 253|a length of 13|a negative length)/,
    path: /^Responses\[.+\]\.PartitionResponses\[\d+\]\.ErrorMessage$/,
    reason: "Sentinel words the same error differently",
  },
  {
    step: REJECTED_BATCHES,
    path: /^Responses\[.+\]\.PartitionResponses\[\d+\]\.LogStartOffset$/,
    kafka: /^0$/,
    ours: /^-1$/,
    reason: "the log start offset is only returned with a successful append",
  },
  {
    step: /^produce \w+ records (?:that are truncated|filled with garbage)$/,
    path: /^Responses\[.+\]\.PartitionResponses\[\d+\]\.ErrorCode$/,
    kafka: /^-1$/,
    ours: /^87$/,
    reason: "a batch that cannot be decompressed is INVALID_RECORD; Kafka returns UNKNOWN_SERVER_ERROR",
  },
  {
    step: REJECTED_BATCHES,
    path: /^Responses\[.+\]\.PartitionResponses\[\d+\]\.ErrorMessage$/,
    kafka: /^"One or more records have been rejected due to /,
    reason: "Sentinel returns the first record's error message; RecordErrors lists all of them",
  },
  {
    step: /^produce \w+ records with.* invalid timestamps$/,
    path: /^Responses\[.+\]\.PartitionResponses\[\d+\]\.RecordErrors\[\d+\]\.BatchIndexErrorMessage$/,
    kafka: /^"Timestamp \d+ of message with offset \d is out of range\./,
    ours: /^"Timestamp \d+ of message with offset \d is out of range\./,
    reason: "the allowed range depends on each broker's clock",
  },
  {
    step: /^produce records: null$/,
    path: /^$/,
    kafka: /^"no response"$/,
    reason: "Kafka fails on a partition with null records and never responds",
  },
  {
    step: /^(?:fetch|fetch wait:) an unknown (?:partition|topic)/,
    path: /^Responses\[.+\]\.Partitions\[\d+\]\.AbortedTransactions$/,
    kafka: /^\[\]$/,
    ours: /^null$/,
    reason: "null indicates that aborted transactions were not requested, which is the case",
  },
  {
    step: /^metadata by the all-zero topic id$/,
    path: ANY,
    reason: "Sentinel treats the all-zero id as an unknown id; Kafka fails the request",
  },
];

const GROUPS: readonly ExpectedDifference[] = [
  {
    step: /^(?:transactions: )?find (?:a coordinator|coordinators|a coordinator with an unknown key type)$/,
    path: /ErrorMessage$/,
    ours: /^null$/,
    reason: "the error code is sufficient; Kafka's messages are NONE, empty, or about old brokers",
  },
  {
    step: /^describe a group with an empty id$/,
    path: /^Groups\[""\]\./,
    reason: "an empty group id is INVALID_GROUP_ID; Kafka looks it up",
  },
  {
    step: /^delete non-empty and unknown groups$/,
    path: /^Results\[""\]\.ErrorCode$/,
    kafka: /^69$/,
    ours: /^24$/,
    reason: "an empty group id is INVALID_GROUP_ID; Kafka looks it up",
  },
];

export const EXPECTED_DIFFERENCES: readonly ExpectedDifference[] = [
  ...VERSIONS,
  ...SETTINGS,
  ...TOPICS,
  ...DATA,
  ...GROUPS,
];

export function isExpected(entry: ExpectedDifference, step: string, difference: Difference): boolean {
  return entry.step.test(step) && entry.path.test(difference.path) &&
    (entry.kafka?.test(difference.kafka) ?? true) && (entry.ours?.test(difference.ours) ?? true);
}
