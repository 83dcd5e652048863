/**
 * All resource limits, each with its rationale. Every queue, buffer, list and wait needs an entry here, because
 * anything unbounded can grow until the process crashes. Relations between limits are asserted at the end of this file.
 * See also the other `*_limits.ts` files.
 */
import { assert } from "./assert.ts";

const KIB = 1024;
const MIB = 1024 * KIB;

export const LIMITS = {
  /** Kafka's rule for topic names (Topic.java): the directory name `<topic>-<partition>` must stay below 255 bytes. */
  topicNameCharsMax: 249,
  /** Partitions of one topic. Each costs a directory, two descriptors and about 20 KiB. */
  topicPartitionsMax: 10_000,
  /**
   * Size of one topic config value, as in Kafka. It fits an int16 string and keeps the topic's metadata record small.
   */
  configValueBytesMax: 32_767,
  /** Total partitions that one request may create, as in Kafka (ReplicationControlManager). */
  createdPartitionsMax: 10_000,
  /** Config entries in one response, since a few request bytes can select dozens. Enough for about 10,000 topics. */
  describedSettingsMax: 300_000,
  /** Topics per broker. Their configs are kept in memory, and metadata responses iterate over them. */
  topicsMax: 100_000,
  /** Partitions per broker. Each uses two descriptors, and most hosts allow at most 1,048,576 per process. */
  brokerPartitionsMax: 200_000,

  /** A native or Kafka frame: Kafka's socket.request.max.bytes. */
  frameBytesMax: 100 * MIB,
  /** In-flight requests per connection. At the limit, the broker stops reading from the socket. */
  connectionRequestsInFlightMax: 64,
  /**
   * Bytes of requests and unsent responses per connection. Above the limit, the broker stops reading from the socket.
   * One frame is always accepted.
   */
  connectionBytesMax: 16 * MIB,
  /** Size of one socket read. Frames that fit in it are not copied. This memory is not charged to any budget. */
  connectionReadBytesMax: 512 * KIB,
  /** Free frame buffers kept for reuse, in the pool for clients and in the pool for peers. */
  receiveBuffersFreeBytesMax: 16 * MIB,
  /**
   * Memory for all connections on the binary port, including log reads for their responses. Above the limit, the broker
   * stops reading from all sockets.
   */
  binaryBytesMax: 512 * MIB,
  /**
   * The part of `binaryBytesMax` available to unsent responses, including HTTP responses. The rest is for requests.
   * Until it is garbage collected, a response occupies two to three times its size.
   */
  responseBytesMax: 144 * MIB,
  /**
   * The part of `binaryBytesMax` that the frames of one principal may use before its connections stop reading. One of
   * them may still complete its frame. At twice this size, the principal's connections that receive more are closed.
   */
  principalFrameBytesMax: 128 * MIB,
  /**
   * Memory for decoded requests, HTTP bodies and unsent responses other than fetched records, on all listeners. A
   * principal may use half of what the others leave free. See `RequestCost`.
   */
  requestMemoryBytesMax: 384 * MIB,
  /** The part of `requestMemoryBytesMax` that one request may use: about 80,000 topics or partitions. */
  requestCostBytesMax: 160 * MIB,
  /** The same before authentication, when requests contain only credentials and a list of versions. */
  authRequestCostBytesMax: 256 * KIB,
  /** Larger requests leave a sixteenth of `requestMemoryBytesMax` free for the smaller ones. */
  requestCostOrdinaryBytes: 2 * MIB,
  /** Smaller requests are not charged, so heartbeats and logins always work. The limits on their number bound them. */
  requestCostFreeBytes: 16 * KIB,
  /** The cost of an array item in a Kafka or gRPC request: its object, and a promise, an error and a result for it. */
  requestItemBytes: 2 * KIB,
  /** The cost of a key or value in a JSON or CBOR request: its decoded and validated copies, or a validation error. */
  documentItemBytes: 384,
  /** Reads and writes up to this size use reserved memory, so they do not queue behind large ones. */
  smallRequestBytesMax: 64 * KIB,
  /** Reads that had to wait for memory run one at a time. A slow read delays the next one by at most this long. */
  waitingReadMsMax: 4,
  /** Connections on the binary port. Further connections wait in the operating system's accept queue. */
  connectionsMax: 10_000,
  /** Connections from one IP address, so that a single client cannot lock out all others. */
  connectionsPerIpMax: 9_000,
  /**
   * Connections per listener that have not authenticated yet. A further one evicts another. A real client authenticates
   * within a few round trips, so this is enough for thousands of new connections per second.
   */
  unauthenticatedConnectionsMax: 1_000,
  /** Closes a connection whose client reads none of its response for this long, to free the memory. */
  connectionWriteStallMsMax: 30_000,
  /** The shorter stall timeout that applies while other requests are waiting for response memory. */
  responseStallMsMax: 10_000,
  /** Closes a connection with no traffic and no pending request: Kafka's connections.max.idle.ms. */
  connectionIdleMsMax: 600_000,
  /** Time from accept to a completed TLS handshake, so that a silent client cannot hold on to a descriptor. */
  tlsHandshakeMsMax: 10_000,
  /**
   * Pending TLS handshakes, about 50 KiB each. A further one evicts another, since real clients finish quickly.
   */
  tlsHandshakesMax: 1_000,
  /** Interval between checks of the certificate files for changes. */
  tlsFilesCheckMs: 10_000,
  /** Size of one certificate or key file. An operating system's full CA bundle is about a quarter of this. */
  tlsFileBytesMax: 1 * MIB,
  /** Time from the first to the last byte of a frame. Limits how long a slow sender can hold a buffer. */
  frameReadMsMax: 30_000,
  /** Bytes that an unauthenticated connection may send (gRPC: buffer): Kafka's sasl.server.max.receive.size. */
  authBytesMax: 512 * 1024,
  /**
   * Replaces `authBytesMax` while a quarter of `binaryBytesMax` is in use. Otherwise a thousand unauthenticated
   * connections could use all of it.
   */
  authBytesUnderLoadMax: 8 * 1024,
  /** Time to authenticate, measured from the start of the connection. */
  authMsMax: 10_000,
  /**
   * Delays the response to a failed authentication to slow down password guessing: Kafka's
   * connection.failed.authentication.delay.ms.
   */
  authFailureDelayMs: 100,
  /** Wrong passwords for one user from one network before further attempts are throttled. Allows for typing errors. */
  authFailuresBurstMax: 10,
  /** A throttled pair may try once per interval, so a client whose password was corrected recovers quickly. */
  authFailureIntervalMs: 2_000,
  /** Pairs of user and network whose failures are remembered, at most about 600 bytes each. */
  authFailureSourcesMax: 20_000,
  /** Audit log: identical failures and denials are logged once per interval. */
  auditIntervalMs: 60_000,
  /** Audit log: the same for successful authentications, which HTTP and gRPC clients repeat with every request. */
  auditSuccessIntervalMs: 600_000,
  /** Audit log: lines per interval for each type of sampled event. Well below what the logger buffers. */
  auditLinesMax: 500,
  /** Audit log: length of a name or reason that a client controls. Fits the longest user name. */
  auditFieldCharsMax: 255,
  /**
   * Additional binary listeners. Each has its own connections, and its address is included in every update about the
   * node.
   */
  namedListenersMax: 8,
  /** PBKDF2 iterations for a SCRAM password: the same range as Kafka. RFC 7677 requires at least 4,096. */
  scramIterationsMin: 4_096,
  scramIterationsMax: 16_384,
  /** Generous for real names and passwords. Longer ones would waste memory in every table that stores them. */
  userNameCharsMax: 255,
  passwordCharsMax: 1_024,
  /** All users and tokens are kept in memory and in every metadata snapshot. */
  usersMax: 10_000,
  tokensMax: 10_000,
  /** Rules per token. Authorizing a request may scan all of them. */
  tokenRulesMax: 100,
  /** Signing keys are kept in memory and in every metadata snapshot. An application needs one, and two during rotation. */
  signingKeysMax: 1_000,
  /** A minted token cannot be revoked individually, so it must be short-lived. */
  mintedTtlSecondsMax: 86_400,
  mintedTtlSecondsDefault: 3_600,
  /** Rules per minted token. They are sent with every request. */
  mintedRulesMax: 16,
  /** Remaining lifetime of a token in a URL, which proxies may log. */
  urlTokenMsMax: 900_000,
  /** Waiting reads of one subject of a signing key on a node, so that one end user cannot take the key's whole share. */
  subjectWaitsMax: 32,
  /** Size of a JWT. An HTTP request's header block is no larger. */
  jwtBytesMax: 16 * KIB,
  /** How far a minter's clock may be ahead. It applies to `nbf` and to maximum lifetimes, but never to `exp`. */
  jwtClockSkewMs: 60_000,
  /** Concurrent signature checks. They run on the runtime's threads, which disk I/O also needs. */
  jwtVerificationsMax: 2,
  /** Signature checks that wait. One takes about 0.2 ms, and holds at most `jwtBytesMax`. */
  jwtQueuedMax: 1_024,
  /** Verified tokens whose signature is not checked again. An entry usually takes less than 1 KiB. */
  jwtCacheEntriesMax: 10_000,
  /** Each issuer is polled in the background. */
  oidcIssuersMax: 16,
  /** Size of a discovery document or JWKS, and the time to receive it. Real ones have a few KiB. */
  oidcResponseBytesMax: 256 * KIB,
  oidcRequestMsMax: 5_000,
  /** Time between refreshes of a JWKS, and so the longest time for which a withdrawn key is accepted. */
  oidcRefreshMs: 300_000,
  /** Anyone can send a token with an unknown `kid`, so such tokens cause at most one refresh in this time. */
  oidcRefreshGapMsMin: 30_000,
  /** How long the last JWKS is trusted while its issuer is unreachable. */
  oidcKeysAgeMsMax: 86_400_000,
  /** Time between re-authentications of a connection, as in Kafka (KIP-368). An earlier one is delayed. */
  reauthenticationGapMsMin: 1_000,
  /** ACLs in total (kept in memory and in every snapshot) and per user (a request may scan all of them). */
  aclsMax: 10_000,
  aclsPerUserMax: 1_000,
  /** ACLs or ACL filters per request. They are written as one batch of the metadata log. */
  aclChangesMax: 1_000,
  /** Entities with a quota (kept in memory and in every snapshot), and quota changes per request. */
  quotasMax: 10_000,
  quotaChangesMax: 1_000,
  /** Clients whose quota usage is tracked individually. Any further clients share one meter. */
  quotaMetersMax: 10_000,
  /**
   * A client may accumulate unused quota for this long and spend it in a burst: Kafka's quota.window.num ×
   * quota.window.size.seconds.
   */
  quotaWindowMs: 10_000,
  /** A throttled client's requests are accepted until it is this far over its quota, and rejected after that. */
  quotaExcessMs: 10_000,
  /** The longest throttle time sent to a client. Below the 30 s request timeout of Kafka clients. */
  throttleTimeMsMax: 20_000,

  /** gRPC: calls per connection that are open or still being processed. The client queues further calls. */
  grpcCallsMax: 256,
  /**
   * gRPC: size of one message, compressed or not. The second limit is for the health and reflection services, which
   * need no authentication and receive only a name or two.
   */
  grpcMessageBytesMax: 16 * MIB,
  grpcOpenMessageBytesMax: 2 * KIB,
  /** gRPC: pending messages per call. Only reflection accepts several, and its clients wait for each response. */
  grpcWaitingMessagesMax: 64,
  /** HTTP/2: initial flow-control window of a stream (the protocol default). */
  http2WindowBytes: 65_535,
  /** HTTP/2: window increment for larger messages, granted while memory is available. */
  http2WindowStepBytes: 256 * KIB,
  /** HTTP/2: size of a received frame. The protocol allows no smaller limit. */
  http2FrameBytesMax: 16_384,
  /** HTTP/2: decoded size of a request's header list, as the protocol counts it. gRPC libraries use 8 KiB. */
  http2HeaderListBytesMax: 16 * KIB,
  /** HTTP/2: encoded size of a header block, including CONTINUATION frames. Exceeding it closes the connection. */
  http2HeaderBlockBytesMax: 64 * KIB,
  http2ContinuationsMax: 16,
  /** HTTP/2: entries per SETTINGS frame. Only seven settings are defined. */
  http2SettingsMax: 32,
  /** HTTP/2: stream resets per interval. A request that is reset immediately costs the broker more than the sender. */
  http2ResetsMax: 2_000,
  http2ResetsMs: 10_000,
  /**
   * HTTP/2: unsent responses to pings, settings and calls. Above the limit, the broker stops reading from the socket.
   */
  http2UnsentBytesMax: 256 * KIB,

  /** Default for a topic's `max.message.bytes`: the default of Kafka's message.max.bytes. */
  batchBytesDefaultMax: 1_048_588,
  /**
   * Largest allowed `max.message.bytes`. A batch is a single allocation, and a fetch always returns at least one
   * complete batch.
   */
  batchBytesMax: 64 * MIB,
  /** Records per batch built by Sentinel. Kafka's field is an i32. */
  batchRecordsMax: 1_000_000,
  /** Headers per record in the HTTP and native APIs, which decode them into objects. */
  recordHeadersMax: 1_000,
  /** Decompressed size of a batch, on produce and on internal reads. Protects against decompression bombs. */
  decompressedBytesMax: 64 * MIB,
  /**
   * Batches up to this decompressed size are decompressed synchronously on the event loop, in at most 0.2 ms. A round
   * trip to a worker thread costs about the same (measured on Bun and Deno).
   */
  syncDecompressBytesMax: 64 * KIB,
  /** Concurrent decompressions with up to this much output: far more than the batches of real producers have. */
  ordinaryDecompressionsMax: 8,
  ordinaryDecompressedBytesMax: 4 * MIB,
  /** Concurrent decompressions with more output. Each may use twice `decompressedBytesMax`. */
  largeDecompressionsMax: 1,
  /** Records of a decompressed batch to validate before yielding to the event loop: a few milliseconds of work. */
  validationSliceRecordsMax: 100_000,
  /** Record errors reported per batch, about 120 bytes each. A compressed batch may contain millions of records. */
  recordErrorsMax: 10_000,
  /** Record errors reported across all batches of one Kafka request. */
  recordErrorsPerRequestMax: 100_000,

  /** Array items per Kafka message. A one-byte item can decode to an object of dozens of bytes. */
  schemaItemsMax: 1_000_000,

  /** HTTP: fetches with only aborted records or gaps that one read skips. It then returns an empty page. */
  httpEmptyFetchesMax: 64,
  /** HTTP: records per produce request, advertised in GET /v1/limits. Log shippers send thousands of short records. */
  httpRecordsMax: 10_000,
  /**
   * HTTP: size of a JSON or CBOR body after content decoding. A raw body is limited only by its topic.
   * A topic with a larger `max.message.bytes` raises the limit for produce requests.
   */
  httpBodyBytesMax: 4 * MIB,
  /** HTTP: nesting depth of a JSON or CBOR body. Deeper bodies are rejected before decoding. */
  bodyDepthMax: 64,
  /** Items per CBOR body. A one-byte item can decode to an object of dozens of bytes. */
  bodyItemsMax: 1_000_000,
  /** HTTP: time to receive the complete body. */
  httpBodyMsMax: 30_000,
  /** HTTP: time for the header block to arrive. */
  httpHeaderMsMax: 10_000,
  /**
   * HTTP: idle time between two requests on a connection. Longer than the 60 s for which nginx and AWS load balancers
   * keep a connection, because a request that they send while the broker closes the connection is lost.
   */
  httpIdleMsMax: 75_000,
  /** HTTP: the largest configurable idle timeout. Bun's server supports up to 255 s and checks every 4 s. */
  httpIdleMsSettableMax: 250_000,
  /** HTTP: bytes of a request's header block. */
  httpHeaderBytesMax: 16 * KIB,
  /**
   * HTTP: connections. Each uses a descriptor and about 20 KiB. Every long poll and stream (`httpWaitsMax`) needs one.
   */
  httpConnectionsMax: 10_000,
  /** HTTP: in-flight requests. Further requests get 429. Long polls and streams have a separate limit. */
  httpRequestsInFlightMax: 4_096,
  /** HTTP: total size of in-flight request bodies: `requestMemoryBytesMax`, plus those too small to be charged to it. */
  httpBodiesBytesMax: 448 * MIB,
  /** HTTP: bytes of large responses that clients have not read yet. They also count toward `responseBytesMax`. */
  httpResponsesBytesMax: 144 * MIB,
  /** HTTP: while response memory is exhausted, responses that the client has not read for this long are aborted. */
  httpResponseStallMsMax: 10_000,
  /** HTTP: concurrent long polls and streams. */
  httpWaitsMax: 10_000,
  /** HTTP: the longest long poll. Below the 30 s timeout of most gateways. */
  httpWaitSecondsMax: 25,
  httpReadRecordsMax: 1_000,
  httpReadRecordsDefault: 100,
  httpPageTopicsMax: 1_000,
  /** HTTP: size of the dashboard page. */
  dashboardBytesMax: 1 * MIB,
  /** HTTP: topics in the summary at `/`, which aggregates their partitions on every request. */
  httpHomeTopicsMax: 100,
  /** HTTP: partitions per read. Their offsets form the cursor, which must fit in a URL (12 characters each). */
  httpReadPartitionsMax: 1_000,
  /**
   * HTTP: log bytes that a search scans (about a second of work), and its time limit. It then returns partial results.
   */
  httpSearchBytesMax: 64 * MIB,
  httpSearchMsMax: 2_000,
  /** HTTP: concurrent searches. Each reads a megabyte at a time, and all share one CPU core. */
  httpSearchesMax: 16,
  /** HTTP: length of the value preview in a search result. */
  httpSearchPreviewBytesDefault: 1 * KIB,
  httpSearchPreviewBytesMax: 64 * KIB,
  /** HTTP: length of a search string, which must fit in a URL. */
  httpSearchTextCharsMax: 1_000,
  /** HTTP: groups per page. The committed offsets of each group are aggregated. */
  httpPageGroupsMax: 1_000,
  /** HTTP: keep-alive interval of an idle event stream. Below the 30 s timeout of most gateways. */
  httpStreamPingMs: 15_000,

  /** Default and maximum read size in all protocols. */
  fetchBytesDefault: 1 * MIB,
  fetchBytesMax: 50 * MIB,
  /** Native fetch. */
  fetchWaitMsMax: 30_000,
  fetchRecordsDefault: 1_000,
  fetchRecordsMax: 10_000,
  /** Native and gRPC produce: `records` per frame or message. A `batch` is limited by `max.message.bytes` instead. */
  produceRecordsMax: 10_000,
  /**
   * Caps the wait of a Kafka Fetch. The client then gets an empty response and fetches again. The connection does not
   * count as idle during the wait.
   */
  kafkaFetchWaitMsMax: 300_000,
  /** Fetch sessions of a broker: Kafka's max.incremental.fetch.session.cache.slots. */
  kafkaFetchSessionsMax: 1_000,
  /** Partitions across all fetch sessions, about 300 bytes each. */
  kafkaFetchSessionPartitionsMax: 200_000,
  /** A session used within this time is never evicted: Kafka's min.incremental.fetch.session.eviction.ms. */
  kafkaFetchSessionEvictionMsMin: 120_000,
  /** Waiting fetches across all connections. Each has a timer and an entry in every partition that it reads. */
  fetchWaitsMax: 20_000,
  /** Minimum timeout of a Kafka Produce, whatever the client requests. An fsync on a busy disk can take seconds. */
  kafkaProduceTimeoutMsMin: 5_000,
  /** The longest that a produce request waits for its acknowledgment before it fails with `timed_out`. */
  produceTimeoutMsMax: 120_000,

  /** Bytes appended to one partition but not yet on disk. Above the limit, produce requests are queued. */
  logPendingBytesMax: 16 * MIB,
  /** Size of one vectored write. Larger writes are no faster and block the disk queue for longer. */
  logWriteBytesMax: 4 * MIB,
  /** Produce requests queued for one partition. Further requests fail with `overloaded`. */
  produceWaitsMax: 10_000,
  /**
   * Large batches being decompressed or compressed concurrently before an append. Each may use twice
   * `decompressedBytesMax`.
   */
  produceConversionsMax: 4,
  /**
   * Pending produce data per broker, in bytes and in decoded records and headers. A quarter is reserved for small
   * requests.
   */
  brokerPendingBytesMax: 256 * MIB,
  brokerPendingObjectsMax: 1_000_000,
  /** Size of each partition's in-memory tail cache, which lets caught-up consumers read without disk I/O. */
  tailCacheBytesMax: 2 * MIB,
  /** Total size of all tail caches. */
  brokerTailCacheBytesMax: 64 * MIB,
  /**
   * The part of that total that a leader additionally retains for followers: one connection's requests, plus the lag
   * between followers.
   */
  tailCacheUnsentBytesMax: 24 * MIB,
  /** Size of one segment read, also used by the recovery scan. */
  segmentReadBytes: 1 * MIB,
  /** Index files of sealed segments that one partition keeps in memory. */
  sealedSegmentsOpenMax: 4,
  /** Range of `segment.bytes`, as in Kafka (file positions are an i32). */
  segmentBytesMin: 1 * MIB,
  segmentBytesMax: 2_147_483_647,
  /** The recovery point is written at least this often while there are appends. */
  recoveryPointMsMax: 1_000,
  /**
   * It is also written after this many synced bytes. After a crash, the log past it is reread, rewritten and synced.
   */
  recoveryPointBytesMax: 128 * MIB,
  /**
   * Threads for file I/O. They mostly wait for the device, so one per core, which is Bun's default, would run the syncs of
   * different partitions one after the other. `tools/start.mjs` and `adapters/node/launcher.cjs` repeat the value.
   */
  ioThreadsMin: 16,
  /** Size of the node's journal. A startup after a crash reads it into memory. Writes bypass it while it is full. */
  journalBytes: 64 * MIB,
  /**
   * A larger write bypasses the journal, because writing it twice would cost more than its own fsync. At 128 KiB, batches
   * of 100 KB were at least 15% slower than without a journal (`large-batches` benchmark).
   */
  journalEntryBytesMax: 32 * KIB,
  /** Size of one journal write. Entries that arrive while the next one is full bypass the journal. */
  journalGroupBytesMax: 4 * MIB,
  /** The journal file grows by at most this many zeros at a time, which delay one sync. */
  journalGrowthBytesMax: 1 * MIB,
  /** A log that uses the journal syncs its segment and advances its recovery point at least this often. */
  journalCheckpointMs: 10_000,
  /** The journal checkpoints at least this many logs per `recoveryPointMsMax`. */
  journalCheckpointsMin: 4,
  /** After a disk error, a new journal is created no sooner than this. */
  journalRetryMs: 10_000,
  /** Batches written to a log but not synced, whose producer state may still have to be rolled back. */
  unsyncedBatchesMax: 100_000,
  /** Interval between retention checks: Kafka's log.retention.check.interval.ms. */
  retentionCheckMs: 300_000,

  /** Batches remembered per producer to detect retries: Kafka's NUM_BATCHES_TO_RETAIN, a client's in-flight limit. */
  producerBatchesMax: 5,
  /** The state of a producer expires after this much inactivity: Kafka's producer.id.expiration.ms. */
  producerIdExpirationMs: 86_400_000,
  /**
   * Producers tracked per partition, about 1 KiB each. At the limit, producers idle for `producerIdleMsMin` are
   * evicted. If there are none, a new producer gets `overloaded`.
   */
  partitionProducersMax: 65_536,
  /** Producers tracked per broker. */
  brokerProducersMax: 500_000,
  /**
   * A producer that has been idle this long may be evicted for a new one. Much longer than a client retries
   * (delivery.timeout.ms is two minutes).
   */
  producerIdleMsMin: 3_600_000,
  /** Producers per DescribeProducers response, 40 bytes each. A request may list the same partition many times. */
  describeProducersMax: 100_000,
  /**
   * Aborted transactions kept in memory per partition and per broker, about 150 bytes each. Committed reads of older
   * records scan the log for their markers. A partition can keep `partitionAbortedMin` even at the broker's limit.
   */
  partitionAbortedMax: 16_384,
  brokerAbortedMax: 262_144,
  partitionAbortedMin: 32,
  /** Transaction outcomes that a partition caches from such scans. */
  scannedOutcomesMax: 2_048,
  /** Bytes per read of such a scan. */
  outcomeScanBytes: 256 * KIB,
  /** How long deleting records waits for open transactions among them: by default, and at most for a Kafka client. */
  deleteRecordsWaitMs: 2_000,
  deleteRecordsWaitMsMax: 60_000,
  /** Log bytes between producer snapshots. After a crash, startup replays the log from the last snapshot. */
  producerSnapshotBytesMax: 128 * MIB,
  /**
   * A clean shutdown stores a log's indexes and producer snapshot only if the next startup would otherwise read more than
   * this. Reading that much takes about as long as the syncs that are saved.
   */
  cleanStartupScanBytesMax: 256 * KIB,
  /** Logs that a shutdown closes at a time. Concurrent syncs share file system commits and device flushes. */
  shutdownWorkers: 64,
  /** A larger snapshot file cannot be valid and is not loaded. */
  producerSnapshotFileBytesMax: 32 * MIB,
  /**
   * Producer ids reserved per metadata record, as in Kafka. A crash loses the rest of the block, so no id is reused.
   */
  producerIdBlock: 1_000,
  /** Groups per broker. Each uses a few KiB, including its members and committed offsets. */
  groupsMax: 100_000,
  /** Memory of all group members on a node: their subscriptions and assignments, plus `groupMemberOverheadBytes` each. */
  groupMembersBytesMax: 512 * MIB,
  /** Covers a member's object and its three names of up to `groupNameBytesMax`. Also charged for an unused member id. */
  groupMemberOverheadBytes: 4 * KIB,
  /** Committed offsets across all groups, about 200 bytes each. Every 256 characters of metadata count as one more. */
  committedOffsetsMax: 2_000_000,
  /** Members per group, unless configured lower. Every rebalance sends all members to the group leader. */
  groupMembersMax: 10_000,
  /**
   * Member ids per group that were issued but not used yet, so that a client cannot exhaust memory by requesting ids.
   */
  groupPendingMembersMax: 10_000,
  /** Length of a group id, member id, client id or protocol name. They are stored in records and used as map keys. */
  groupNameBytesMax: 1_024,
  /** Protocols that one member may list. */
  groupProtocolsMax: 32,
  /** Size of one member's metadata across all its protocols, and of one member's assignment. */
  groupMemberBytesMax: 1 * MIB,
  /** Total size of a group's assignments. They must fit in one batch together with the members' metadata. */
  groupAssignmentsBytesMax: 16 * MIB,
  /** The longest that a new member waits for a rebalance: Kafka's group.new.member.join.timeout.ms. */
  groupNewMemberJoinMsMax: 300_000,
  /** Range of a member's session timeout: Kafka's group.min/max.session.timeout.ms. */
  groupSessionTimeoutMsMin: 6_000,
  groupSessionTimeoutMsMax: 1_800_000,
  /** Metadata stored with a committed offset: Kafka's offset.metadata.max.bytes. */
  offsetMetadataBytesMax: 4_096,
  /**
   * The estimated size of a group's pending transactional offsets. The offsets and the lease tombstones that are written
   * in one batch with them each have the same limit, so that the batch stays below `batchBytesMax`.
   */
  pendingOffsetsBytesMax: 20 * MIB,
  /** How often a group verifies a write while transactions of its id keep completing. The client then retries. */
  groupVerificationAttemptsMax: 3,
  /** Coordinator appends queued for an internal partition. Further requests get a retriable error. */
  internalAppendsQueuedMax: 10_000,
  /** A coordinator's replay yields to the event loop after this long, so that its node keeps sending heartbeats. */
  coordinatorReplaySliceMs: 10,
  /** The backoff before a coordinator reloads after a failed append. It doubles while the failures continue. */
  coordinatorReloadBackoffMsMin: 50,
  coordinatorReloadBackoffMsMax: 5_000,
  /** Interval between checks for expired committed offsets: Kafka's offsets.retention.check.interval.ms. */
  offsetsExpiryCheckMs: 600_000,
  /** Records per lease and per call, the same as for an HTTP read. */
  leaseRecordsMax: 1_000,
  /** The longest that a worker may hold a lease without extending it: the maximum SQS visibility timeout. */
  leaseMsMax: 43_200_000,
  /** Held records per group and partition: the maximum of Kafka's group.share.partition.max.record.locks. */
  leasedPartitionRecordsMax: 10_000,
  /** Leased or released records across all groups, 8 bytes each plus their lease. */
  leasedRecordsMax: 2_000_000,
  /**
   * Records per group that wait for a retry or for their key. The group then reads no new records, which bounds its
   * memory and its load time.
   */
  queueWaitingRecordsMax: 100_000,
  /** Groups with queue settings per node. They never expire, and each can name `leaseTopicsMax` topics. */
  queuesMax: 4_000,
  /** The reason of a nack, which becomes a header of the dead letter. */
  nackReasonBytesMax: 1_024,
  /** The shortest retention of a new dead-letter topic: the longest that SQS keeps a message. */
  deadLetterRetentionMsMin: 14 * 86_400_000,
  /** Acknowledgments, releases and extensions per call. */
  leaseChangesMax: 1_000,
  /** Topics that one call may acquire leases from. */
  leaseTopicsMax: 100,
  /** The most delivery attempts that a client may allow before records move to the dead-letter topic. */
  leaseAttemptsMax: 100,
  /**
   * Lease records after which a log batch is closed. Even with the last partition's records added, the batch stays far
   * below `batchBytesMax`.
   */
  leaseWriteRecordsMax: 10_000,
  /** Leases listed in a group description. */
  describedLeasesMax: 10_000,
  /**
   * Completed leases per partition for which a repeated acknowledgment succeeds. Each adds 25 bytes to every write of
   * the partition's leases.
   */
  finishedLeasesMax: 32,
  /** Bytes moved to or from a dead-letter topic in one step. */
  deadLetterStepBytes: 1 * MIB,
  /** Retry delay after a failed move to the dead-letter topic. It doubles from the first value to the second. */
  deadLetterRetryMsMin: 250,
  deadLetterRetryMs: 10_000,
  /** How long an empty poll without `wait` waits for a move that blocks later jobs. A move takes three commits. */
  deadLetterWaitMsMax: 2_000,
  /** Queues per /metrics response. Each has about a dozen series, and asks the leaders of its partitions. */
  metricsQueuesMax: 1_000,
  /** Lag series per /metrics response. A separate series counts the omitted ones. */
  metricsLagSeriesMax: 10_000,
  /** Groups whose members and generation are reported in one scrape. */
  metricsGroupsMax: 10_000,
  /** Node history: one sample every two seconds for an hour, a few hundred bytes each. */
  nodeHistoryStepMs: 2_000,
  nodeHistoryStepsMax: 1_800,
  /** Sampling interval for the event loop delay. */
  eventLoopCheckMs: 100,
  /** Lag entries per request for which the time lag is also computed. Each may require a log read. */
  groupLagReadsMax: 1_000,
  /** How far such a read looks for a record behind transaction markers and aborted records. */
  groupLagScanBytes: 64 * KIB,
  /** Keys per compaction pass, about 28 bytes each plus the key. Remaining keys are left for the next pass. */
  compactionKeysMax: 2_000_000,
  /** Total size of those keys. At least the maximum batch size, so that any key fits in an empty offset map. */
  compactionKeyBytesMax: 64 * MIB,
  /** Records per pass that get a bit in the offset map (8 MiB in total). Later records are looked up twice. */
  compactionMarksMax: 64 * MIB,
  /** Bytes to compact before yielding to the event loop: a few milliseconds of work. */
  compactionSliceBytes: 256 * KIB,
  /** How often compaction looks for the dirtiest log: Kafka's log.cleaner.backoff.ms. */
  compactionCheckMs: 15_000,
  /**
   * Delay before a failed compaction is retried. It is long because corruption persists, although a full disk may
   * clear.
   */
  compactionRetryMs: 300_000,

  /** Size of one scrub read. Even at the lowest sensible rate, the scrubber still yields several times per second. */
  scrubSliceBytes: 256 * KIB,
  /** Default of --scrub-bytes-per-second: a terabyte in a day and a half, a few percent of any disk's reads. */
  scrubBytesPerSecond: 8 * MIB,
  /** Interval between the starts of scrub passes. ZFS guides recommend a week for consumer disks. */
  scrubPeriodMs: 604_800_000,
  /** How often the scrubber checks whether a pass is due and checkpoints its progress. */
  scrubCheckMs: 60_000,
  /** Corrupt ranges reported per file. */
  scrubCorruptionsPerFileMax: 16,
  /** Corrupt ranges remembered as already reported. Above the limit, the oldest may be reported again. */
  scrubReportsMax: 10_000,
  /** Partitions whose key index is updated concurrently. Each holds the decompressed result of one read. */
  keyIndexFeedsMax: 4,
  /** Log bytes to index before yielding to the event loop: a few milliseconds of work. */
  keyIndexSliceBytes: 256 * KIB,
  /** Keys per index write and per garbage collection step. Each blocks the store's other writers. */
  keyIndexWriteKeysMax: 10_000,
  /**
   * Longer keys are indexed by their SHA-256, because the store limits key size and keeps keys in memory and in table
   * indexes.
   */
  keyIndexKeyBytesMax: 1 * KIB,
  /** Delay before a failed index update is retried. Corruption persists, although a full disk may clear. */
  keyIndexRetryMs: 30_000,
  /** Minimum number of changed keys before the index is scanned for entries of trimmed records. */
  keyIndexGcKeysMin: 100_000,
  /** Key lookups waiting for the index to catch up. Each has a timer and an entry in its partition. */
  keyLookupWaitsMax: 10_000,
  /** Lookups that load and decompress a batch concurrently. Each may use `decompressedBytesMax`. */
  keyLookupReadsMax: 8,
  /** Default timeout of a key lookup. */
  keyLookupWaitMsDefault: 10_000,
  /** Attempts per lookup when compaction or a newer record invalidates the index entry that it found. */
  keyLookupAttemptsMax: 16,
  /**
   * HTTP: size of a key in a URL path. Percent-encoding can triple it, and it must still fit in `httpHeaderBytesMax`.
   */
  httpKeyBytesMax: 4 * KIB,

  /** Length of an idempotency key. The IETF draft's examples are UUIDs. */
  idempotencyKeyCharsMax: 255,
  /** Size of a record's `dedupId` in UTF-8. Only its hash is stored. */
  dedupIdBytesMax: 1 * KIB,
  /** Default of `dedup.window.ms`. */
  dedupWindowMsDefault: 86_400_000,
  /** Largest `dedup.window.ms`. A lookup probes the index once per day of the window. */
  dedupWindowMsMax: 7 * 86_400_000,
  /** The window of an idempotency key that only protects a client's own retries. Clients retry for at most 10 minutes. */
  dedupRetryWindowMs: 900_000,
  /** How long after partitions were added a request can still be stored under the previous count, by a resumed attempt. */
  dedupGrowthSlackMs: 900_000,
  /** Reserved ids per partition above which requests wait for the deduplication index. Each uses about 150 bytes. */
  dedupReservationsMax: 20_000,
  /** How long a request waits for the deduplication index to catch up before it gets 503. Below `forwardTimeoutMs`. */
  dedupWaitMsMax: 5_000,
  /** How long committed ids may wait to be indexed, so that one write covers many commits. They stay reserved meanwhile. */
  dedupIndexDelayMs: 20,
  /** Log bytes per update of a deduplication index: at most 4,300 batches, and a few milliseconds of work. */
  dedupSliceBytes: 256 * KIB,
  /** Partitions whose deduplication index reads from disk concurrently. */
  dedupReadsMax: 4,
  /** The write buffer that an idle deduplication index keeps. */
  dedupBufferBytesMax: 8 * KIB,
  /** Delay before a failed deduplication index is reopened, unless a request needs it. */
  dedupRetryMs: 5_000,
  /** At feature level 0, how often a node asks the others whether their version supports deduplication. */
  peerSupportProbeMs: 1_000,
  /** How often expired deduplication ids are deleted. */
  dedupExpiryIntervalMs: 60_000,

  /** The longest delay of a scheduled record. */
  scheduleDelayMsMax: 366 * 86_400_000,
  /** Partitions of `__scheduled`. Each topic uses one of them. */
  scheduledTopicPartitions: 8,
  /** Pending records per partition of `__scheduled`, of which one principal gets half. Each uses 40 bytes of memory. */
  scheduledRecordsMax: 2_000_000,
  /** Their total size, which every replica reads once at startup. */
  scheduledBytesMax: 2_048 * MIB,
  /** Records that are published together. A round costs three fsyncs. */
  scheduleRoundRecords: 1_000,
  /** The size of a round, and of a page of scheduled records. One record may exceed it. */
  scheduleRoundBytes: 1 * MIB,
  /** Concurrent rounds per partition of `__scheduled`. A round whose target loses its leader occupies one until it times out. */
  scheduleRoundsMax: 32,
  /** Log bytes per read of `__scheduled`: a few milliseconds of work. */
  scheduleReadBytes: 256 * KIB,
  /** Records that are due together are often adjacent in the log, so this much is read for each of them. */
  scheduleReadAheadBytes: 256,
  /** The longest sleep while records are pending, after which a clock change or a deleted topic is noticed. */
  scheduleCheckMs: 1_000,
  /** Delay before a failed round or read is retried. */
  scheduleRetryMs: 1_000,
  /** Delay before a scheduled record that its topic has rejected is offered again. */
  scheduleRejectedRetryMs: 60_000,

  /** Key-value stores: key size. Keys are stored in full in index entries and in each table's key range. */
  storeKeyBytesMax: 64 * KIB,
  /** Value size: the largest record batch plus its framing. */
  storeValueBytesMax: 64 * MIB + 64 * KIB,
  /** Size of a write batch. It is a single WAL record that is built and checksummed in memory. */
  storeBatchBytesMax: 80 * MIB,
  storeBatchOperationsMax: 1_000_000,
  /** Keys removed per step of a range delete. Each step blocks other writers. */
  storeDeleteStepKeysMax: 10_000,
  /** Bytes that such a step reads to find its keys. */
  storeDeleteStepBytesMax: 4 * MIB,
  /** Concurrently open snapshots and scans. Each pins versions and files. */
  storeSnapshotsMax: 10_000,
  /** Queued writes per store, by count and by size. Further writes fail with `overloaded`. */
  storeWaitingWritesMax: 10_000,
  storeWaitingBytesMax: 256 * MIB,
  /** Range of the memtable size. Memtable positions are 32-bit words, and startup replays this much of the WAL. */
  lsmMemtableBytesMin: 4 * KIB,
  lsmMemtableBytesMax: 1_024 * MIB,
  /** Immutable memtables waiting to be flushed. Above the limit, writes stall. */
  lsmImmutableMemtablesMax: 2,
  /** Level 0 tables at which writes stall until compaction catches up. Every read must check all level 0 tables. */
  lsmLevel0TablesMax: 12,
  /** Level 0 tables at which writes are throttled to avoid a stall: half of `lsmLevel0TablesMax`. */
  lsmLevel0SlowTables: 6,
  /** The longest delay of a throttled write, and the step limit for estimating the compaction work ahead of level 0. */
  lsmThrottleMsMax: 250,
  lsmThrottleStepsMax: 1_000,
  /** Unwritten WAL bytes above which writers wait. A single record may be larger. */
  lsmLogPendingBytesMax: 1 * MIB,
  /** Bytes written but not synced in `batch` mode. Above the limit, writers wait for the sync. */
  lsmUnsyncedBytesMax: 16 * MIB,
  /** Target table size in levels above 0, which determines how much one compaction step rewrites. */
  lsmTableBytes: 16 * MIB,
  /** Target size of a data block, the unit of reading and checksumming. */
  lsmBlockBytes: 4 * KIB,
  /** Bytes to flush or compact before yielding to the event loop: a few milliseconds of work. */
  lsmSliceBytes: 256 * KIB,
  /** Open table files. The least recently used one is closed first. */
  lsmOpenTablesMax: 512,
  /** Retry delay after a failed flush or compaction. */
  lsmRetryMs: 1_000,
  /** Tables per LSM store. The entire manifest is loaded, and the metadata of every table stays in memory. */
  lsmTablesMax: 100_000,
  /** The manifest is rewritten at every startup and whenever it grows past this size. */
  lsmManifestRewriteBytes: 4 * MIB,
  lsmManifestBytesMax: 256 * MIB,
  /**
   * Memory of the node's shared LSM store, in addition to the broker's other budgets: the memtable (up to two more may
   * be waiting for a flush) and the block cache. Both grow on demand, so they are empty on an idle node.
   */
  sharedLsmMemtableBytes: 16 * MIB,
  sharedLsmBlockCacheBytes: 16 * MIB,

  /** Raft: election timeout. The actual timeout is randomized between this value and twice this value. */
  raftElectionMs: 1_000,
  /** Four heartbeats fit in an election timeout, so one lost or late heartbeat does not trigger an election. */
  raftHeartbeatMs: 250,
  /** A group whose log has not grown for this long is idle and sends heartbeats less often. */
  raftIdleAfterMs: 4_000,
  raftIdleHeartbeatMs: 750,
  /** Raft: tick interval of each group. */
  raftTickMs: 50,
  /**
   * Raft: messages queued per group while a vote is being persisted. Further messages are dropped, which Raft
   * tolerates.
   */
  raftWaitingMessagesMax: 256,
  /** When the leader's process is known to have exited, voters start elections one after another at this interval. */
  raftElectionStaggerMs: 20,
  /** Those voters retry after this delay, randomized up to twice the value. A vote needs two syncs. */
  raftRetryMs: 50,
  /** Record bytes per append: one log read for one follower. */
  raftAppendBytesMax: MIB,
  /** Batches per append when the log has offset gaps. Batches without records do not count toward the byte limit. */
  raftAppendBatchesMax: 16_384,
  /** Size of one read that scans a run of Raft control batches: about a hundred of them. */
  raftBatchScanBytes: 16 * KIB,
  /** In-flight appends per follower, by size and by count. Above the limit, the follower gets only heartbeats. */
  raftWindowBytesMax: 4 * MIB,
  raftWindowAppendsMax: 256,
  /** Appends per peer that are being read from disk or wait for its connection. Enough to keep a disk busy. */
  raftCatchUpReadsMax: 8,
  /** Raft: the delay between snapshots for a follower that does not install them doubles up to this value. */
  raftSnapshotRetryMsMax: 4_000,
  /**
   * Raft: repair requests, one per heartbeat, that a suspect replica sends before it concludes that the leader runs an
   * older version and forces an election. High enough that message loss does not reach it.
   */
  raftRepairRequestsMax: 12,
  /** Raft: how often a node persists the commit offsets of its replicas. All replicas share the two syncs. */
  raftCommitStoreMs: 2_000,
  /** After a failed salvage of the LSM store, the next attempt waits this long: each one closes all its replicas. */
  lsmSalvageRetryMs: 60_000,

  /**
   * Size of `node-state`, which grows by doubling: 512 bytes per replica, plus as many slots again for pending
   * removals.
   */
  slotFileBytesMax: 256 * MIB,
  /** How long topic creation waits for the new partitions to elect leaders before it responds anyway. */
  topicLeadersMsMax: 5_000,
  /** A disk is stalled if it completes none of its pending reads, writes or fsyncs for this long. */
  diskStallMs: 4_000,
  /** A disk is also stalled if one operation takes this long while others complete. */
  diskOperationMsMax: 10_000,
  /** How long a client's read or trim waits for a leader's storage. Below the 30 s request timeout of Kafka clients. */
  clientDiskWaitMsMax: 25_000,
  /** A stalled disk is healthy again after this long without a stall. Above `diskStallMs`, so that it cannot flap. */
  diskRecoveryMs: 5_000,
  diskCheckMs: 250,
  /** A stalled leader waits this long before it transfers leadership, in case the other disks have stalled too. */
  stalledLeaderGraceMs: 500,
  /** How long an HTTP response waits for compression, or for metrics that need the disk or another node. */
  httpOptionalWorkMsMax: 2_000,
  /** Retry delay after a disk error prevented a replica from being created or opened. */
  replicaRetryMs: 2_000,
  /** How often a leader compares its partition's voters with the assigned replicas. */
  membershipCheckMs: 1_000,
  /** How long a preferred leader must be up before leadership returns to it. This excludes a node in a crash loop. */
  preferredLeaderMs: 10_000,
  /** Unused throttle rate accumulates for this long: several Raft ticks, so that a late tick does not lower the rate. */
  throttleBurstMs: 200,
  /** How often a leader announces to the other nodes that it uses a share of a follower's throttle rate. */
  throttleAnnounceMs: 500,
  /** When nothing commits for this long, lagging voters are no longer throttled. Well above the time of a sync. */
  throttleCommitStallMs: 1_000,
  /** The throttle of `sentinel cluster` ends after this long without a reassignment. It is set before they start. */
  reassignmentThrottleIdleMs: 5_000,
  /** Concurrent leadership transfers per node. Each partition briefly stops accepting records. */
  leaderTransfersConcurrentMax: 10,

  /**
   * Epochs that a replica skips when it recovers from quorum loss, because clients may have seen epochs that it missed.
   */
  recoveryEpochs: 1_000,
  /** Recovery from quorum loss fails if its disk writes do not succeed within this time. */
  recoveryMsMax: 120_000,
  /** The reports of all survivors of a quorum loss, which take about 100 bytes per replica. */
  recoveryReportsBytesMax: 256 * MIB,
  /** How long a cluster status request waits for each node to report its replicas. */
  statusRequestMsMax: 2_000,
  /** A follower that needs longer to store what was committed before a status request does not count as healthy. */
  statusCatchUpMsMax: 1_000,
  /** A log line or status reason names this many partitions and counts the rest, so that it stays readable. */
  listedPartitionsMax: 5,

  /** Nodes of a cluster. Every node keeps four connections with every other node. */
  clusterNodesMax: 100,
  /**
   * Voters of a Raft group, and therefore replicas of a partition. An entry of `node-state` can hold one more, which a
   * reassignment needs. Below feature level 1 every node votes on the metadata log, so this also limits the nodes.
   */
  votersMax: 9,
  /** Voters of the metadata log. Five tolerate two failures, and more would slow down every metadata change. */
  metadataVotersMax: 5,
  /**
   * A replacement is abandoned if the old node is back and its successor has been down for this long. It exceeds
   * `peerUpMsMax`, for which a node that has just died still counts as up.
   */
  replacementAbandonMs: 10_000,
  /** Partitions named in one reason for which a removal or replacement is waiting. The rest are only counted. */
  removalPartitionsListedMax: 10,
  /** The most recently removed node IDs that a probe response lists. Older ones are rejected in the handshake. */
  removedNodesProbedMax: 1_000,
  /** Unsent bytes per peer connection. Above the limit, nothing more is read for that peer. One frame may exceed it. */
  peerUnsentBytesMax: 32 * MIB,
  /**
   * Heartbeats, votes and announcements are queued even above `peerUnsentBytesMax`. At this size the connection is
   * closed instead, and the nodes exchange their full state when they reconnect.
   */
  peerBacklogBytesMax: 128 * MIB,
  /** Size of one write to a peer, so that buffer space is freed in small steps. */
  peerWriteBytesMax: MIB,
  /** In-flight RPC requests per peer, by count and by size. One request is always accepted. */
  peerCallsMax: 10_000,
  peerCallsBytesMax: 64 * MIB,
  /** Time from the first byte to a peer's hello frame, and the bytes accepted until then. */
  peerHelloMsMax: 5_000,
  peerHelloBytesMax: 64 * KIB,
  /** Connections to the peer port before their hello, which a real node sends at once. A further one evicts another. */
  unauthenticatedPeersMax: 100,
  /** A peer connection is pinged after this much inactivity. */
  peerPingMs: 1_000,
  /** Time between scans for announced leaders of unknown topics. Far longer than a node lags behind the metadata. */
  viewCleanupMsMin: 600_000,
  /** Quarantined copies of one replica that rebuilds keep. A failing disk would otherwise fill up with them. */
  quarantinedCopiesMax: 3,
  /** How often nodes exchange their wall clocks, and so how quickly a corrected clock takes effect. */
  clockSyncIntervalMs: 10_000,
  /** A wall clock further than this from the cluster median is considered wrong. Far above any network delay. */
  clockSkewMsMax: 60_000,
  /** A node's clock skew is reported only if its last report is this recent. Allows for two lost reports. */
  clockReportAgeMsMax: 35_000,
  /** A node is considered down after this long without traffic. Only node listings and replica placement use this. */
  peerUpMsMax: 3_000,
  /**
   * A peer connection is reopened after this long without traffic, because the address may now belong to another host.
   */
  peerIdleMsMax: 10_000,
  /** Initial and maximum backoff for reconnecting to a peer. */
  peerRetryMsMin: 50,
  peerRetryMsMax: 1_000,
  /** Items per RPC request or response: the largest client request plus the overhead of the RPC encoding. */
  callItemsMax: 4_000_000,
  /** A request that is forwarded to another node is retried for this long. */
  forwardTimeoutMs: 30_000,
  /** A replica that has not caught up for this long is reported as out of sync: Kafka's replica.lag.time.max.ms. */
  replicaLagMsMax: 30_000,
  /** A node is not ready after this long without contact with a controller. Several election timeouts. */
  controllerContactMsMax: 8_000,
  /** How often a node tries to reach an unreachable peer through another node. */
  relayProbeMs: 1_000,
  /** Requests fail if a leader's quorum makes no progress for this long. Below the 30 s timeout of Kafka clients. */
  commitWaitMsMax: 15_000,
  /** The same, if full or failed disks are known to prevent a quorum. */
  fullQuorumWaitMsMax: 3_000,
  commitCheckMs: 1_000,
  /** How long a request waits for this node to apply committed metadata. */
  metadataApplyMsMax: 30_000,
  /** How often a leader looks for ISR changes to announce and log. Each check visits every partition. */
  isrCheckMs: 500,
  /** Unchanged ISRs are announced again after this long, in case an announcement was lost. */
  isrRepeatMs: 10_000,
  /** Retry delay for a request while a leader is being elected. */
  ownerRetryMs: 25,
  /** How long a node waits to receive a metadata change that another node has already applied. */
  metadataLagMsMax: 1_000,
  /** How often a node probes `--cluster` while it or a peer may have moved. Each probe costs a TLS handshake. */
  addressCheckMs: 2_000,
  /**
   * A second process of a node must exit if the first one is still up after this long. It exceeds `peerUpMsMax`,
   * because a process that has lost power appears to be up for that long.
   */
  duplicateNodeMs: 6_000,
  /** How often a bootstrapping node probes the other nodes. */
  bootstrapProbeMs: 200,
  /**
   * At startup, a node checks that its peers belong to the same cluster. An unresponsive peer delays it by this long.
   */
  foreignClusterProbeMsMax: 500,
  /** How often a bootstrapping node logs which nodes it is waiting for, if the list has not changed. */
  bootstrapLogMs: 10_000,

  /** Metadata log records after which a snapshot replaces them: at startup and, in a cluster, also at run time. */
  metadataRecordsBeforeSnapshot: 2_000,
} as const;

assert(
  2 * LIMITS.frameBytesMax <= LIMITS.binaryBytesMax,
  "binaryBytesMax must fit the largest request and its response",
);
assert(
  2 * LIMITS.frameBytesMax <= LIMITS.binaryBytesMax - LIMITS.responseBytesMax,
  "responseBytesMax must leave memory for two of the largest requests",
);
assert(
  2 * LIMITS.batchBytesMax <= LIMITS.httpResponsesBytesMax && LIMITS.httpResponsesBytesMax <= LIMITS.responseBytesMax,
  "httpResponsesBytesMax must fit two of the largest batches and must not exceed responseBytesMax",
);
assert(
  LIMITS.grpcCallsMax * LIMITS.http2WindowBytes <= LIMITS.connectionBytesMax &&
    LIMITS.grpcMessageBytesMax <= LIMITS.connectionBytesMax,
  "connectionBytesMax must fit the initial windows of all gRPC calls, and the largest gRPC message",
);
assert(
  2 * LIMITS.principalFrameBytesMax + LIMITS.responseBytesMax < LIMITS.binaryBytesMax &&
    LIMITS.frameBytesMax <= LIMITS.principalFrameBytesMax,
  "One principal must be able to send the largest frame, but not to exhaust binaryBytesMax",
);
assert(
  2 * LIMITS.batchBytesMax < LIMITS.requestCostBytesMax &&
    LIMITS.requestCostBytesMax + LIMITS.requestMemoryBytesMax / 16 <= LIMITS.requestMemoryBytesMax / 2,
  "The largest record must fit into one request, and the largest request into one principal's share",
);
assert(LIMITS.fetchBytesMax < LIMITS.frameBytesMax, "A full fetch must fit into a frame");
assert(LIMITS.batchBytesMax < LIMITS.frameBytesMax, "The largest batch must fit into a frame");
assert(
  LIMITS.batchBytesDefaultMax <= LIMITS.batchBytesMax,
  "The default batch size limit must not exceed batchBytesMax",
);
assert(
  LIMITS.httpWaitSecondsMax * 1_000 < LIMITS.httpIdleMsMax,
  "A long poll must time out before its connection is considered idle",
);
assert(
  LIMITS.partitionProducersMax * LIMITS.producerBatchesMax * 46 + 10 <= LIMITS.producerSnapshotFileBytesMax,
  "producerSnapshotFileBytesMax must fit a full producer snapshot",
);
assert(2 * LIMITS.peerPingMs < LIMITS.peerUpMsMax, "One late ping must not mark a node as down");
assert(3 * LIMITS.raftHeartbeatMs < LIMITS.raftElectionMs, "A lost heartbeat must not cause an election");
assert(LIMITS.logWriteBytesMax <= LIMITS.logPendingBytesMax, "A full write must fit into the queue");
assert(LIMITS.tailCacheBytesMax <= LIMITS.brokerTailCacheBytesMax, "One partition's cache must fit into the broker's");
assert(
  LIMITS.batchBytesMax < LIMITS.storeValueBytesMax &&
    LIMITS.storeValueBytesMax + LIMITS.storeKeyBytesMax < LIMITS.storeBatchBytesMax,
  "The largest record batch must fit into a store value, and a value into a write batch",
);
assert(LIMITS.batchBytesMax <= LIMITS.compactionKeyBytesMax, "The largest key must fit into an empty offset map");
assert(
  LIMITS.keyIndexWriteKeysMax * (LIMITS.keyIndexKeyBytesMax + 64) < LIMITS.storeBatchBytesMax &&
    LIMITS.keyIndexWriteKeysMax < LIMITS.storeBatchOperationsMax,
  "One key index step must fit into a write batch",
);
assert(LIMITS.batchBytesMax <= LIMITS.httpBodiesBytesMax, "The largest record must fit into httpBodiesBytesMax");
assert(
  3 * LIMITS.httpKeyBytesMax < LIMITS.httpHeaderBytesMax,
  "A percent-encoded key must fit into httpHeaderBytesMax",
);
