/**
 * Every setting of a broker, one row each: its type, its default, its line in `--help`, and the setting of Kafka's that it
 * answers for. The command line, `SENTINEL_*` variables and the configuration file are read by these rows, and the one
 * object that comes of them goes to every part of the broker. A row without `help` is for tests only.
 */
import { z } from "zod";
import { type Address, formatAddress, parseAddress, PEER_PORT_DISTANCE } from "./address.ts";
import { BUCKET_LIMITS } from "./tiered_storage_limits.ts";
import { LIMITS } from "./limits.ts";
import { choice, flag, integer, text, trueOrFalse } from "./option.ts";
import { corsOriginFault, httpNameFault, pushUrlFault } from "./web_origin.ts";

const port = integer(0, 65_535);
const INT32_MAX = 2_147_483_647;
const NOT_EMPTY = { error: "is empty" };

/** A check that names its fault, as a schema's. */
function refuse(faultOf: (value: string) => string | null) {
  return (value: string | undefined, context: z.RefinementCtx): void => {
    const fault = value === undefined ? null : faultOf(value);
    if (fault !== null) context.addIssue({ code: "custom", message: fault });
  };
}

const address = text().transform((value, context): Address => {
  const parsed = parseAddress(value);
  if (parsed !== null) return parsed;
  context.addIssue({ code: "custom", message: `${value} is not host:port` });
  return z.NEVER;
});

/** `h1:9092,h2:9092`: other nodes are reached beside these ports. */
const nodeList = text().transform((value, context): readonly Address[] => {
  const addresses = value.split(",").map((each) => parseAddress(each.trim()));
  const fault = listFault(value, addresses);
  if (fault === null) return addresses as readonly Address[];
  context.addIssue({ code: "custom", message: fault });
  return z.NEVER;
});

function listFault(value: string, addresses: readonly (Address | null)[]): string | null {
  const portMax = 65_535 - PEER_PORT_DISTANCE;
  const wrong = addresses.findIndex((address) => address === null || address.port < 1 || address.port > portMax);
  if (wrong >= 0) return `${value.split(",")[wrong]} is not host:port with a port from 1 to ${portMax}`;
  if (addresses.length > LIMITS.initialVotersMax) return `has more than ${LIMITS.initialVotersMax} nodes`;
  const names = addresses.map((address) => formatAddress(address!));
  const twin = names.find((name, place) => names.indexOf(name) !== place);
  return twin === undefined ? null : `names ${twin} twice`;
}

function bucketFault(url: string): string | null {
  if (/^s3:\/(\/\w[\w.-]*)+\/?$/.test(url)) return null;
  return `${url} is not s3://NAME/PREFIX, of letters, digits and . _ - /`;
}

/** `inside://0.0.0.0:19092,vpn://10.8.0.1:29092`, as Kafka writes listeners: addresses by name. */
const listenerList = () =>
  text().transform((value, context): ReadonlyMap<string, Address> => {
    const refused = (message: string): never => {
      context.addIssue({ code: "custom", message });
      return z.NEVER;
    };
    const addresses = new Map<string, Address>();
    for (const each of value.split(",")) {
      const [, name = "", rest = ""] = /^([A-Za-z]\w{0,63}):\/\/(.+:\d+)$/.exec(each.trim()) ?? [];
      const parsed = parseAddress(rest);
      if (parsed === null) return refused(`${each} is not name://host:port`);
      if (addresses.has(name)) return refused(`names ${name} twice`);
      addresses.set(name, parsed);
    }
    const max = LIMITS.namedListenersMax;
    return addresses.size > max ? refused(`has more than ${max} listeners`) : addresses;
  });

export const SETTINGS = z.object({
  port: flag(port.default(9092), { valueName: "PORT", help: "Kafka, gRPC and native frames; 0: any free port" }),
  data: flag(text().min(1, NOT_EMPTY).default("./data"), {
    valueName: "DIR",
    help: "where the log is kept",
    kafka: { name: "log.dirs", type: "list", default: null },
  }),
  host: flag(text().min(1, NOT_EMPTY).default("127.0.0.1"), {
    valueName: "HOST",
    help: "the address to listen on; with -cluster and other machines in its list: every address",
  }),
  advertise: flag(address.optional(), {
    valueName: "HOST:PORT",
    help: "the address that clients are told; default: the one listened on, unless that is every address",
  }),
  httpPort: flag(port.default(8080), { valueName: "PORT", help: "the HTTP API; 0: any free port" }),
  httpName: flag(text().optional().superRefine(refuse(httpNameFault)), {
    valueName: "HOST",
    help: "the name by which browsers reach the HTTP API through a proxy; Kafka clients are told -advertise",
  }),
  corsOrigin: flag(z.array(text().superRefine(refuse(corsOriginFault))).default([]), {
    valueName: "ORIGIN",
    isList: true,
    help: "a web origin whose pages may call the HTTP API, as https://app.example; * for any; may be given again",
  }),
  dashboardWrite: flag(trueOrFalse().default(false), {
    help: "let the dashboard change topics, settings, records and offsets; it only shows them otherwise",
  }),
  httpIdleTimeoutMs: flag(integer(1_000, LIMITS.httpIdleMsSettableMax).default(LIMITS.httpIdleMsMax), {
    valueName: "MS",
    help: "how long an HTTP connection may rest; must be longer than a proxy in front keeps it",
  }),
  metadataPush: flag(text().optional().superRefine(refuse(pushUrlFault)), {
    valueName: "URL",
    help: "tell a copy of the metadata there which node leads which partition (docs/metadata-api.md)",
  }),
  durability: flag(choice(["fsync", "interval", "os"]).default("fsync"), {
    valueName: "WHEN",
    help: "what an acknowledgement stands on: fsync, interval or os",
    kafka: { name: "durability" },
  }),
  flushIntervalMs: flag(integer(1, 3_600_000).default(100), {
    valueName: "MS",
    help: "with -durability interval: how often to sync",
    kafka: { name: "flush.interval.ms" },
  }),
  autoCreate: flag(trueOrFalse().default(true), {
    valueName: "true|false",
    help: "make topics that are produced to and missing",
    kafka: { name: "auto.create.topics.enable", default: "true" },
  }),
  shutdownTimeoutMs: flag(integer(0, 3_600_000).default(30_000), {
    valueName: "MS",
    help: "how long a stop waits for requests in work",
  }),
  nodeId: flag(integer(0, INT32_MAX).default(1), {
    valueName: "N",
    help: "this broker's id; with -cluster its place in that list",
    kafka: { name: "node.id" },
  }),
  partitions: flag(integer(1, LIMITS.topicPartitionsMax).default(1), {
    valueName: "N",
    help: "partitions of a topic that is made without a number",
    kafka: { name: "num.partitions", default: "1" },
  }),
  storageEngine: flag(choice(["log", "lsm"]).default("log"), {
    valueName: "NAME",
    help:
      "how a topic that is made without storage.engine is stored: in segments of its own (log) or the node's tree (lsm)",
    kafka: { name: "storage.engine" },
  }),
  partitioner: flag(choice(["murmur2", "fnv1a", "round-robin"]).default("murmur2"), {
    valueName: "NAME",
    help: "who gets records without a partition: by key as the Java client (murmur2) or Sentinel (fnv1a), or in turn",
  }),
  retentionCheckMs: flag(integer(1, INT32_MAX).default(LIMITS.retentionCheckMs), {
    valueName: "MS",
    help: "how often retention looks for segments to remove",
    kafka: { name: "log.retention.check.interval.ms", type: "long", default: "300000" },
  }),
  groupInitialRebalanceDelayMs: flag(integer(0, 3_600_000).default(3_000), {
    valueName: "MS",
    help: "how long the first member of a group waits for others",
    kafka: { name: "group.initial.rebalance.delay.ms", default: "3000" },
  }),
  groupMaxSize: flag(integer(1, LIMITS.groupMembersMax).default(LIMITS.groupMembersMax), {
    valueName: "N",
    help: "members of one group",
    kafka: { name: "group.max.size", default: String(INT32_MAX) },
  }),
  groupMinSessionTimeoutMs: flag(integer(1, INT32_MAX).default(LIMITS.groupSessionTimeoutMsMin), {
    valueName: "MS",
    help: "the least that a member may ask for as its session time-out",
    kafka: { name: "group.min.session.timeout.ms", default: "6000" },
  }),
  groupMaxSessionTimeoutMs: flag(integer(1, INT32_MAX).default(LIMITS.groupSessionTimeoutMsMax), {
    valueName: "MS",
    help: "the most that a member may ask for as its session time-out",
    kafka: { name: "group.max.session.timeout.ms", default: "1800000" },
  }),
  offsetsRetentionMinutes: flag(integer(1, INT32_MAX).default(10_080), {
    valueName: "N",
    help: "how long a group without members keeps its committed offsets",
    kafka: { name: "offsets.retention.minutes", default: "10080" },
  }),
  // Kafka's 50 spread the load over many brokers. Here one sync serves all that waits in one partition, so that fewer are
  // faster; each is two descriptors and a file to read at a start.
  offsetsTopicPartitions: flag(integer(1, 1_000).default(8), {
    valueName: "N",
    help: "partitions of __consumer_offsets, when it is made; fixed from then on",
    kafka: { name: "offsets.topic.num.partitions", default: "50" },
  }),
  scrubBytesPerSecond: flag(integer(0, INT32_MAX).default(LIMITS.scrubBytesPerSecond), {
    valueName: "N",
    help: "how fast cold data is read again once a week, to find rot before a reader does; 0: never",
  }),
  bucket: flag(text().optional().superRefine(refuse(bucketFault)), {
    valueName: "URL",
    help:
      "keep the log's past and a backup in s3://NAME/PREFIX; keys and endpoint come from AWS_* (docs/tiered-storage.md)",
  }),
  bucketUploadInterval: flag(integer(1, INT32_MAX).default(600), {
    valueName: "SECONDS",
    help: "with -bucket: after this time records and groups' offsets are uploaded, also if their segment is not full",
  }),
  bucketCacheBytes: flag(integer(BUCKET_LIMITS.downloadsMax * BUCKET_LIMITS.blockBytes, 2 ** 40).default(2 ** 30), {
    valueName: "N",
    help: "with -bucket: room in the data directory for what was read from there",
  }),
  bucketIsNew: flag(trueOrFalse().default(false), {
    help: "take an empty -bucket in place of one that is lost, and give up what only that one had",
  }),
  config: flag(text().optional(), { valueName: "FILE", help: "settings in JSON, keys as these flags" }),
  logFormat: flag(choice(["text", "json"]).default("text"), {
    valueName: "FORM",
    help: "of the log on stderr: text or json",
  }),
  readyFile: flag(text().optional(), { valueName: "FILE", help: "write the addresses there once everything listens" }),
  memory: flag(trueOrFalse().default(false), { help: "keep everything in memory, nothing on disk" }),
  cluster: flag(nodeList.optional(), {
    valueName: "NODES",
    help: "the nodes that form a cluster, the same list on each: h1:9092,h2:9092,h3:9092; they meet on these ports + 2",
  }),
  tlsCert: flag(text().min(1, NOT_EMPTY).optional(), {
    valueName: "FILE",
    help: "encrypt both ports with this certificate and those behind it in the file (PEM); new files need no restart",
  }),
  tlsKey: flag(text().min(1, NOT_EMPTY).optional(), { valueName: "FILE", help: "the certificate's private key (PEM)" }),
  tlsClientCa: flag(text().min(1, NOT_EMPTY).optional(), {
    valueName: "FILE",
    help: "let only clients in that bring a certificate of these authorities (PEM); its name is the user",
  }),
  secretFile: flag(text().min(1, NOT_EMPTY).optional(), {
    valueName: "FILE",
    help: "ask everybody for credentials; who has this file is User:admin; sentinel secret > FILE makes one",
  }),
  insecure: flag(trueOrFalse().default(false), {
    help: "ask nobody for credentials, also on a -host that other machines reach",
  }),
  /** Set by the command `restore`. */
  restore: flag(trueOrFalse().default(false), {}),

  listeners: flag(listenerList().optional(), {
    valueName: "LIST",
    help: "more ports like -port, for clients in other networks: inside://0.0.0.0:19092,vpn://10.8.0.1:29092",
  }),
  advertisedListeners: flag(listenerList().optional(), {
    valueName: "LIST",
    help: "the addresses that their clients are told: inside://broker:19092; default: those listened on",
  }),
  plaintextListener: flag(z.array(text()).default([]), {
    valueName: "NAME",
    isList: true,
    help: "one of -listeners that speaks no TLS although there is a certificate; may be given again",
  }),

  // -- For tests only -----------------------------------------------------------------------------------------------

  tlsFilesCheckMs: flag(integer(1, INT32_MAX).default(LIMITS.tlsFilesCheckMs), {}),
  bucketCheckMs: flag(integer(1, INT32_MAX).default(1_000), {}),
  bucketBlockBytes: flag(integer(1, INT32_MAX).default(BUCKET_LIMITS.blockBytes), {}),
  compactionCheckMs: flag(integer(1, INT32_MAX).default(LIMITS.compactionCheckMs), {}),
  offsetsExpiryCheckMs: flag(integer(1, INT32_MAX).default(LIMITS.offsetsExpiryCheckMs), {}),
  scrubPeriodMs: flag(integer(1, Number.MAX_SAFE_INTEGER).default(LIMITS.scrubPeriodMs), {}),
  preferredLeaderMs: flag(integer(1, INT32_MAX).default(LIMITS.preferredLeaderMs), {}),
  scrubCheckMs: flag(integer(1, INT32_MAX).default(LIMITS.scrubCheckMs), {}),
  /** The smallest `segment.bytes` that a topic may have. */
  segmentBytesMin: flag(integer(1, INT32_MAX).default(LIMITS.segmentBytesMin), {}),
  /** Memory of the node's tree before it writes a table. */
  treeMemtableBytes: flag(integer(1, INT32_MAX).default(LIMITS.sharedLsmMemtableBytes), {}),
});

/** Everything that a broker can be told, checked and complete. */
export interface Settings extends z.output<typeof SETTINGS> {}

/** The defaults, with what is `given` in their place: for a broker inside another program. */
export function settingsWith(given: Partial<Settings>): Settings {
  const defaults: Record<string, unknown> = {};
  // The same as parsing an empty object, which takes a tenth of a first start.
  for (const [key, row] of Object.entries(SETTINGS.shape)) {
    if (row.def.type === "default") defaults[key] = row.def.defaultValue;
  }
  return { ...defaults, ...given } as Settings;
}
