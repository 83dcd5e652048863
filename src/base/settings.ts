/**
 * All broker settings: type, default, help text and the equivalent Kafka broker config. Flags, `SENTINEL_*` variables
 * and the configuration file are all parsed with this schema, and the resulting object is passed to every part of the
 * broker. Settings without `help` are internal or for tests, and users cannot set them.
 */
import { z } from "zod";
import { type Address, formatAddress, parseAddress, PEER_PORT_OFFSET } from "./address.ts";
import { BUCKET_LIMITS } from "./tiered_storage_limits.ts";
import { FEATURE_LEVEL_MAX } from "./feature_level.ts";
import { LIMITS } from "./limits.ts";
import { STREAM_LIMITS } from "./stream_limits.ts";
import { oidcIssuers } from "./oidc_settings.ts";
import { choice, flag, integer, text, trueOrFalse } from "./option.ts";
import { validatePushRule } from "./push_allow.ts";
import { validateCorsOrigin, validateHttpName, validatePushUrl } from "./web_origin.ts";

const port = integer(0, 65_535);
const INT32_MAX = 2_147_483_647;
const NOT_EMPTY = { error: "must not be empty" };
const RACK_NAME = /^[!-~]{1,255}$/;
const RACK_NAME_ERROR = "must be 1 to 255 printable ASCII characters without spaces";

/** Adapts a function that returns an error message, or null, to a zod refinement. */
function validatedBy(validate: (value: string) => string | null) {
  return (value: string | undefined, context: z.RefinementCtx): void => {
    const error = value === undefined ? null : validate(value);
    if (error !== null) context.addIssue({ code: "custom", message: error });
  };
}

const address = text().transform((value, context): Address => {
  const parsed = parseAddress(value);
  if (parsed !== null) return parsed;
  context.addIssue({ code: "custom", message: `${value} is not host:port` });
  return z.NEVER;
});

/** Parses `h1:9092,h2:9092`. The peer port of each node is the listed port plus `PEER_PORT_OFFSET`. */
const nodeList = text().transform((value, context): readonly Address[] => {
  const addresses = value.split(",").map((each) => parseAddress(each.trim()));
  const error = validateNodeList(value, addresses);
  if (error === null) return addresses as readonly Address[];
  context.addIssue({ code: "custom", message: error });
  return z.NEVER;
});

function validateNodeList(value: string, addresses: readonly (Address | null)[]): string | null {
  const portMax = 65_535 - PEER_PORT_OFFSET;
  const wrong = addresses.findIndex((address) => address === null || address.port < 1 || address.port > portMax);
  if (wrong >= 0) return `${value.split(",")[wrong]} is not host:port with a port from 1 to ${portMax}`;
  if (addresses.length > LIMITS.clusterNodesMax) return `at most ${LIMITS.clusterNodesMax} nodes can be listed`;
  const names = addresses.map((address) => formatAddress(address!));
  const duplicate = names.find((name, place) => names.indexOf(name) !== place);
  return duplicate === undefined ? null : `${duplicate} is listed twice`;
}

function validateBucketUrl(url: string): string | null {
  if (/^s3:\/(\/\w[\w.-]*)+\/?$/.test(url)) return null;
  return `${url} is invalid: expected s3://NAME/PREFIX with only letters, digits and . _ - /`;
}

/** Parses listeners in Kafka's syntax, `inside://0.0.0.0:19092,vpn://10.8.0.1:29092`, into addresses by name. */
const listenerList = () =>
  text().transform((value, context): ReadonlyMap<string, Address> => {
    const invalid = (message: string): never => {
      context.addIssue({ code: "custom", message });
      return z.NEVER;
    };
    const addresses = new Map<string, Address>();
    for (const each of value.split(",")) {
      const [, name = "", rest = ""] = /^([A-Za-z]\w{0,63}):\/\/(.+:\d+)$/.exec(each.trim()) ?? [];
      const parsed = parseAddress(rest);
      if (parsed === null) return invalid(`${each} is not name://host:port`);
      if (addresses.has(name)) return invalid(`${name} is listed twice`);
      addresses.set(name, parsed);
    }
    const max = LIMITS.namedListenersMax;
    return addresses.size > max ? invalid(`at most ${max} listeners can be listed`) : addresses;
  });

export const SETTINGS = z.object({
  port: flag(port.default(9092), {
    valueName: "PORT",
    help: "Port for the Kafka, gRPC and native protocols; 0 picks a free port",
  }),
  data: flag(text().min(1, NOT_EMPTY).default("./data"), {
    valueName: "DIR",
    help: "Data directory",
    kafka: { name: "log.dirs", type: "list", default: null },
  }),
  host: flag(text().min(1, NOT_EMPTY).default("127.0.0.1"), {
    valueName: "HOST",
    help: "Address to listen on. If --cluster lists other hosts, the default is 0.0.0.0",
  }),
  advertise: flag(address.optional(), {
    valueName: "HOST:PORT",
    help:
      "Address advertised to clients. Defaults to the listen address; required if that is a wildcard such as 0.0.0.0",
  }),
  httpPort: flag(port.default(8080), {
    valueName: "PORT",
    help: "Port for the HTTP API and dashboard; 0 picks a free port",
  }),
  httpName: flag(text().optional().superRefine(validatedBy(validateHttpName)), {
    valueName: "HOST",
    help: "Host name that browsers use to reach the HTTP API through a proxy. Does not affect Kafka clients",
  }),
  corsOrigin: flag(z.array(text().superRefine(validatedBy(validateCorsOrigin))).default([]), {
    valueName: "ORIGIN",
    isList: true,
    help: "Origin allowed to call the HTTP API from a browser, such as https://app.example, or * for any (repeatable)",
  }),
  dashboardWrite: flag(trueOrFalse().default(false), {
    help: "Let the dashboard modify topics, configs, records and offsets. It is read-only otherwise",
  }),
  streamLongPollMs: flag(integer(1, 1_000 * LIMITS.httpWaitSecondsMax).default(STREAM_LIMITS.longPollMs), {
    valueName: "MS",
    help: "How long a long poll of a durable stream waits for data before it returns 204",
  }),
  httpIdleTimeoutMs: flag(integer(1_000, LIMITS.httpIdleMsSettableMax).default(LIMITS.httpIdleMsMax), {
    valueName: "MS",
    help: "Idle timeout of HTTP connections. Must be longer than that of a proxy in front of the broker",
  }),
  metadataPush: flag(text().optional().superRefine(validatedBy(validatePushUrl)), {
    valueName: "URL",
    help: "Push partition leadership to the metadata API at this URL (docs/metadata-api.md)",
  }),
  pushAllow: flag(z.array(text().superRefine(validatedBy(validatePushRule))).default([]), {
    valueName: "TARGET",
    isList: true,
    help:
      "Where push subscriptions may deliver jobs: public, a host such as *.app.example, or a range such as 10.0.0.0/8 (repeatable)",
  }),
  durability: flag(choice(["fsync", "interval", "os"]).default("fsync"), {
    valueName: "MODE",
    help:
      "When writes are synced to disk: before they are acknowledged (fsync), periodically (interval), or when the OS decides (os)",
    kafka: { name: "durability" },
  }),
  flushIntervalMs: flag(integer(1, 3_600_000).default(100), {
    valueName: "MS",
    help: "Time between syncs with --durability interval",
    kafka: { name: "flush.interval.ms" },
  }),
  autoCreate: flag(trueOrFalse().default(true), {
    valueName: "true|false",
    help: "Create a topic automatically when a client produces to it",
    kafka: { name: "auto.create.topics.enable", default: "true" },
  }),
  shutdownTimeoutMs: flag(integer(0, 3_600_000).default(30_000), {
    valueName: "MS",
    help: "Maximum time that shutdown waits for requests in flight and, with --bucket, for the final upload",
  }),
  nodeId: flag(integer(0, INT32_MAX).default(1), {
    valueName: "N",
    help: "ID of this broker. With --cluster, the ID is the node's position in the list instead",
    kafka: { name: "node.id" },
  }),
  partitions: flag(integer(1, LIMITS.topicPartitionsMax).default(1), {
    valueName: "N",
    help: "Default number of partitions for new topics",
    kafka: { name: "num.partitions", default: "1" },
  }),
  storageEngine: flag(choice(["log", "lsm"]).default("log"), {
    valueName: "NAME",
    help:
      "Default storage.engine for new topics: segment files per partition (log) or the node's shared LSM store (lsm)",
    kafka: { name: "storage.engine" },
  }),
  partitioner: flag(choice(["murmur2", "fnv1a", "round-robin"]).default("murmur2"), {
    valueName: "NAME",
    help:
      "Partitioner for records without a partition: murmur2 (key hash, as in the Java client), fnv1a (key hash) or round-robin",
  }),
  retentionCheckMs: flag(integer(1, INT32_MAX).default(LIMITS.retentionCheckMs), {
    valueName: "MS",
    help: "Time between checks for segments that retention can delete",
    kafka: { name: "log.retention.check.interval.ms", type: "long", default: "300000" },
  }),
  groupInitialRebalanceDelayMs: flag(integer(0, 3_600_000).default(3_000), {
    valueName: "MS",
    help: "Time that a new consumer group waits for more members before its first rebalance",
    kafka: { name: "group.initial.rebalance.delay.ms", default: "3000" },
  }),
  groupMaxSize: flag(integer(1, LIMITS.groupMembersMax).default(LIMITS.groupMembersMax), {
    valueName: "N",
    help: "Maximum number of members in a classic consumer group",
    kafka: { name: "group.max.size", default: String(INT32_MAX) },
  }),
  groupMinSessionTimeoutMs: flag(integer(1, INT32_MAX).default(LIMITS.groupSessionTimeoutMsMin), {
    valueName: "MS",
    help: "Minimum session timeout that a group member can request",
    kafka: { name: "group.min.session.timeout.ms", default: "6000" },
  }),
  groupMaxSessionTimeoutMs: flag(integer(1, INT32_MAX).default(LIMITS.groupSessionTimeoutMsMax), {
    valueName: "MS",
    help: "Maximum session timeout that a group member can request",
    kafka: { name: "group.max.session.timeout.ms", default: "1800000" },
  }),
  groupConsumerSessionTimeoutMs: flag(integer(1, INT32_MAX).default(45_000), {
    valueName: "MS",
    help: "Time without a heartbeat after which a member with group.protocol=consumer is removed",
    kafka: { name: "group.consumer.session.timeout.ms", default: "45000" },
  }),
  groupConsumerHeartbeatIntervalMs: flag(integer(1, INT32_MAX).default(5_000), {
    valueName: "MS",
    help: "Time between the heartbeats of a member with group.protocol=consumer",
    kafka: { name: "group.consumer.heartbeat.interval.ms", default: "5000" },
  }),
  groupConsumerAssignmentIntervalMs: flag(integer(0, INT32_MAX).default(1_000), {
    valueName: "MS",
    help: "Minimum time between two assignments of a group with group.protocol=consumer",
    kafka: { name: "group.consumer.assignment.interval.ms", default: "1000" },
  }),
  groupConsumerMaxSize: flag(integer(1, LIMITS.groupMembersMax).default(LIMITS.groupMembersMax), {
    valueName: "N",
    help: "Maximum number of members in a group with group.protocol=consumer",
    kafka: { name: "group.consumer.max.size", default: String(INT32_MAX) },
  }),
  groupConsumerMigrationPolicy: flag(choice(["upgrade", "disabled"]).default("upgrade"), {
    valueName: "POLICY",
    help:
      "Whether a member with group.protocol=consumer converts a classic group that has members: upgrade or disabled",
    kafka: { name: "group.consumer.migration.policy", default: "bidirectional" },
  }),
  offsetsRetentionMinutes: flag(integer(1, INT32_MAX).default(10_080), {
    valueName: "N",
    help: "Time to keep the committed offsets of a group without members",
    kafka: { name: "offsets.retention.minutes", default: "10080" },
  }),
  // Kafka defaults to 50 to spread load over many brokers. Here, one fsync covers all pending commits of a partition,
  // so fewer partitions are faster. Each one also costs two file descriptors and a file to read at startup.
  offsetsTopicPartitions: flag(integer(1, 1_000).default(8), {
    valueName: "N",
    help: "Number of partitions of __consumer_offsets. Cannot be changed after that topic is created",
    kafka: { name: "offsets.topic.num.partitions", default: "50" },
  }),
  transactionMaxTimeoutMs: flag(integer(1, INT32_MAX).default(900_000), {
    valueName: "MS",
    help: "Maximum transaction timeout that a producer can request. Flink's default needs 3600000",
    kafka: { name: "transaction.max.timeout.ms", default: "900000" },
  }),
  transactionalIdExpirationMs: flag(integer(1_000, INT32_MAX).default(604_800_000), {
    valueName: "MS",
    help: "Time to keep an idle transactional id. Its producer fails if it is used after that",
    kafka: { name: "transactional.id.expiration.ms", default: "604800000" },
  }),
  transactionStateLogNumPartitions: flag(integer(1, 1_000).default(8), {
    valueName: "N",
    help: "Number of partitions of __transactions. Cannot be changed after that topic is created",
    kafka: { name: "transaction.state.log.num.partitions", default: "50" },
  }),
  scrubBytesPerSecond: flag(integer(0, INT32_MAX).default(LIMITS.scrubBytesPerSecond), {
    valueName: "N",
    help: "Read rate of the weekly scrub that checks cold data for corruption; 0 disables scrubbing",
  }),
  bucket: flag(text().optional().superRefine(validatedBy(validateBucketUrl)), {
    valueName: "URL",
    help:
      "Enable tiered storage in s3://NAME/PREFIX. Credentials and endpoint come from AWS_* variables (docs/tiered-storage.md)",
  }),
  bucketUploadInterval: flag(integer(1, INT32_MAX).default(600), {
    valueName: "SECONDS",
    help: "With --bucket, upload all writes after this time, even if their segment is not full",
  }),
  bucketCacheBytes: flag(integer(BUCKET_LIMITS.downloadsMax * BUCKET_LIMITS.blockBytes, 2 ** 40).default(2 ** 30), {
    valueName: "N",
    help: "With --bucket, size of the local disk cache for data read from the object store",
  }),
  bucketReinitialize: flag(trueOrFalse().default(false), {
    help: "Start with an empty --bucket in place of a lost one, and give up the data that only the lost bucket had",
  }),
  bucketTakeover: flag(trueOrFalse().default(false), {
    help: "With an empty data directory, restore a --bucket that was not cleanly closed, and lose what it lacks",
  }),
  bucketLease: flag(
    integer(0, 86_400).default(0).refine((value) => value === 0 || value >= 5, "must be 0 or at least 5"),
    {
      valueName: "SECONDS",
      help: "Reject writes when the ownership of --bucket could not be confirmed for this long; 0 never does",
    },
  ),
  bucketDiscardCredentials: flag(trueOrFalse().default(false), {
    help: "Restore without users, tokens, signing keys, ACLs and quotas, because the old secret file is lost",
  }),
  config: flag(text().optional(), { valueName: "FILE", help: "JSON configuration file with flag names as keys" }),
  logFormat: flag(choice(["text", "json"]).default("text"), {
    valueName: "FORMAT",
    help: "Format of the log on standard error: text or json",
  }),
  readyFile: flag(text().optional(), {
    valueName: "FILE",
    help: "Write the listen addresses and process ID to this file, as JSON, when the broker is ready",
  }),
  memory: flag(trueOrFalse().default(false), { help: "Keep all data in memory. It is lost on exit" }),
  cluster: flag(nodeList.optional(), {
    valueName: "NODES",
    help:
      "Nodes of the cluster, identical on every node: h1:9092,h2:9092,h3:9092. Nodes connect to each other on these ports + 2",
  }),
  rack: flag(text().regex(RACK_NAME, { error: RACK_NAME_ERROR }).optional(), {
    valueName: "NAME",
    help: "Rack or availability zone of this node. Replicas and metadata voters are spread over the racks",
  }),
  autoReplace: flag(trueOrFalse().default(true), {
    valueName: "true|false",
    help: "Let an empty node replace the dead node whose address it has. Use the same value on every node",
  }),
  replaceNodeAfterMs: flag(integer(0, INT32_MAX).default(300_000), {
    valueName: "MS",
    help: "How long a node must be down before an empty node at its address replaces it",
  }),
  replaceVoterAfterMs: flag(integer(0, INT32_MAX).default(60_000), {
    valueName: "MS",
    help: "How long a voter of the metadata log must be down before an observer takes over its vote",
  }),
  featureLevelMax: flag(integer(0, FEATURE_LEVEL_MAX).default(FEATURE_LEVEL_MAX), {
    valueName: "LEVEL",
    help: "Keep the cluster at or below this feature level during an upgrade, so that it can still be rolled back",
  }),
  allowMismatch: flag(z.array(choice(["partitioner", "durability", "bucket"])).default([]), {
    valueName: "FLAG",
    isList: true,
    help:
      "Stay ready although partitioner, durability or bucket differs from other nodes, to change it one node at a time (repeatable)",
  }),
  tlsCert: flag(text().min(1, NOT_EMPTY).optional(), {
    valueName: "FILE",
    help: "Enable TLS on the Kafka and HTTP ports with this certificate chain (PEM). Reloaded when the file changes",
  }),
  tlsKey: flag(text().min(1, NOT_EMPTY).optional(), { valueName: "FILE", help: "Private key for --tls-cert (PEM)" }),
  tlsClientCa: flag(text().min(1, NOT_EMPTY).optional(), {
    valueName: "FILE",
    help: "Require client certificates signed by these CAs (PEM). The certificate's name is the user name",
  }),
  secretFile: flag(text().min(1, NOT_EMPTY).optional(), {
    valueName: "FILE",
    help:
      "Require authentication. The secret in this file authenticates as User:admin; create it with 'sentinel secret'",
  }),
  oidc: flag(oidcIssuers().optional(), {
    valueName: "JSON",
    help: "OIDC issuers whose tokens are accepted, as a list of objects with issuer and audience (docs/tokens.md)",
  }),
  insecure: flag(trueOrFalse().default(false), {
    help: "Allow unauthenticated access even if --host is reachable from other hosts",
  }),
  /** Set by the `restore` command. */
  restore: flag(trueOrFalse().default(false), {}),

  listeners: flag(listenerList().optional(), {
    valueName: "LIST",
    help: "Additional Kafka ports for clients in other networks: inside://0.0.0.0:19092,vpn://10.8.0.1:29092",
  }),
  advertisedListeners: flag(listenerList().optional(), {
    valueName: "LIST",
    help: "Addresses advertised for --listeners: inside://broker:19092. Defaults to the listen addresses",
  }),
  plaintextListener: flag(z.array(text()).default([]), {
    valueName: "NAME",
    isList: true,
    help: "Name of one of --listeners that does not use TLS even though --tls-cert is set (repeatable)",
  }),

  // -- For tests only -----------------------------------------------------------------------------------------------

  tlsFilesCheckMs: flag(integer(1, INT32_MAX).default(LIMITS.tlsFilesCheckMs), {}),
  bucketCheckMs: flag(integer(1, INT32_MAX).default(1_000), {}),
  bucketHandoverMs: flag(integer(1, INT32_MAX).default(BUCKET_LIMITS.handoverReplyMs), {}),
  bucketChunkBytes: flag(integer(1, INT32_MAX).default(BUCKET_LIMITS.chunkBytes), {}),
  bucketBlockBytes: flag(integer(1, INT32_MAX).default(BUCKET_LIMITS.blockBytes), {}),
  compactionCheckMs: flag(integer(1, INT32_MAX).default(LIMITS.compactionCheckMs), {}),
  offsetsExpiryCheckMs: flag(integer(1, INT32_MAX).default(LIMITS.offsetsExpiryCheckMs), {}),
  scrubPeriodMs: flag(integer(1, Number.MAX_SAFE_INTEGER).default(LIMITS.scrubPeriodMs), {}),
  preferredLeaderMs: flag(integer(1, INT32_MAX).default(LIMITS.preferredLeaderMs), {}),
  scrubCheckMs: flag(integer(1, INT32_MAX).default(LIMITS.scrubCheckMs), {}),
  /** The minimum allowed `segment.bytes`. */
  segmentBytesMin: flag(integer(1, INT32_MAX).default(LIMITS.segmentBytesMin), {}),
  /** Size at which the shared LSM store flushes its memtable. */
  lsmMemtableBytes: flag(integer(1, INT32_MAX).default(LIMITS.sharedLsmMemtableBytes), {}),
  /** Size of the journal for small writes. 0 disables it. */
  journalBytes: flag(integer(0, INT32_MAX).default(LIMITS.journalBytes), {}),
});

/** Validated broker settings, with defaults applied. */
export interface Settings extends z.output<typeof SETTINGS> {}

/** Returns the default settings with `given` applied on top, for an embedded broker. Does not validate `given`. */
export function settingsWith(given: Partial<Settings>): Settings {
  const defaults: Record<string, unknown> = {};
  // Equivalent to parsing an empty object, which would add about a tenth to the time of the first startup.
  for (const [key, row] of Object.entries(SETTINGS.shape)) {
    if (row.def.type === "default") defaults[key] = row.def.defaultValue;
  }
  return { ...defaults, ...given } as Settings;
}
