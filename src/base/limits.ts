/**
 * Every bound there is, with its reason. A queue, buffer, list or wait without a row here is a defect: what has no bound
 * grows until the process dies. Relations between rows are asserted at the end of this file. See also `bucket_limits.ts`.
 */
import { assert } from "./assert.ts";

const KIB = 1024;
const MIB = 1024 * KIB;

export const LIMITS = {
  /** Kafka's rule for topic names (Topic.java): the directory name `<topic>-<partition>` must stay below 255 bytes. */
  topicNameCharsMax: 249,
  /** Partitions of one topic. Each costs a directory, two descriptors and about 20 KiB. */
  topicPartitionsMax: 10_000,
  /** One topic config value, as in Kafka: it fits an int16 string, and keeps the topic's metadata record small. */
  configValueBytesMax: 32_767,
  /** Partitions that one request may ask for, together: Kafka's bound (ReplicationControlManager). */
  createdPartitionsMax: 10_000,
  /** Settings that one request is told: a resource of a few bytes asks for dozens. All of some 10,000 topics fit. */
  describedSettingsMax: 300_000,
  /** Topics of one broker: their settings are held in memory and walked by metadata answers. */
  topicsMax: 100_000,
  /** Partitions of one broker: two descriptors each, and most hosts allow a process 1,048,576 at the very most. */
  brokerPartitionsMax: 200_000,

  /** A native or Kafka frame: Kafka's socket.request.max.bytes. */
  frameBytesMax: 100 * MIB,
  /** Before credentials are checked: Kafka's sasl.server.max.receive.size. */
  frameBytesBeforeHelloMax: 512 * KIB,
  /** Requests of one connection that are in work at once; more are not read from the socket. */
  connectionRequestsInFlightMax: 64,
  /** Bytes of requests and unsent replies that one connection may hold; above it, its socket is not read. One frame is always taken. */
  connectionBytesMax: 16 * MIB,
  /** One read of a socket. Frames that fit into it are not copied. This memory is not counted in any budget. */
  connectionReadBytesMax: 512 * KIB,
  /** Buffers for frames that nobody uses now and that are kept for the next ones: of all clients, and of all nodes. */
  receiveBuffersFreeBytesMax: 16 * MIB,
  /** What all connections of the binary port hold, with reads of the log for their answers. Above it no socket is read. */
  binaryBytesMax: 512 * MIB,
  /**
   * The part of it that answers may take, over HTTP too, until their clients have taken them: requests have the rest. Until
   * the runtime has collected them, answers take two to three times their size.
   */
  responseBytesMax: 144 * MIB,
  /** A read or a write up to this size has a reserve of memory, and does not wait behind large ones. */
  smallRequestBytesMax: 64 * KIB,
  /** Reads that have waited for memory go one after another. A slow one holds up the next for so long. */
  waitingReadMsMax: 4,
  /** Connections on the binary port. The operating system's queue holds the next ones. */
  connectionsMax: 10_000,
  /** Of them from one address. The rest is for others, whom one client alone cannot lock out. */
  connectionsOfAddressMax: 9_000,
  /** A peer that takes nothing of its reply for this long is cut: its bytes are memory that others need. */
  connectionWriteStallMsMax: 30_000,
  /** The same while others wait for the memory of answers. */
  responseStallMsMax: 10_000,
  /** A connection that sends nothing and waits for nothing: Kafka's connections.max.idle.ms. */
  connectionIdleMsMax: 600_000,
  /** From accept until both sides have agreed on keys: a peer that says nothing is a descriptor that others need. */
  tlsHandshakeMsMax: 10_000,
  /** Connections that have not got so far, each about 50 KiB. Beyond it the oldest is cut: a client in earnest is done sooner. */
  tlsHandshakesMax: 1_000,
  /** How often the files of the certificate are looked at. */
  tlsFilesCheckMs: 10_000,
  /** One of these files. All authorities of an operating system take a quarter of it. */
  tlsFileBytesMax: 1 * MIB,
  /** From the first byte of a frame to its last: a peer that drips holds its buffer no longer than this. */
  frameReadMsMax: 30_000,
  /** What a connection may send (gRPC: hold) before it has signed in: Kafka's sasl.server.max.receive.size. */
  authBytesMax: 512 * 1024,
  /** The same while a quarter of `binaryBytesMax` is in use: else a thousand strangers would take all of it. */
  authBytesUnderLoadMax: 8 * 1024,
  /** Time to sign in, from the connection's first moment. */
  authMsMax: 10_000,
  /** How long a refused sign-in waits for its answer, to slow down guessing: Kafka's connection.failed.authentication.delay.ms. */
  authFailureDelayMs: 100,
  /** Binary ports beside the first. Each has connections of its own, and its address is in all news of a node. */
  namedListenersMax: 8,
  /** Rounds with which a SCRAM password is hashed (RFC 7677 asks for 4,096 at least); Kafka's bounds. */
  scramIterationsMin: 4_096,
  scramIterationsMax: 16_384,
  /** Longer ones are no names and no passwords, and would cost memory in each table that has them. */
  userNameCharsMax: 255,
  passwordCharsMax: 1_024,
  /** All users, and all tokens, are in memory and in each snapshot of the metadata. */
  usersMax: 10_000,
  tokensMax: 10_000,
  /** Rules of one token: each request may look at all of them. */
  tokenRulesMax: 100,
  /** ACLs of all users, which are in memory and in each snapshot, too; and those of one, for the same reason as a token's. */
  aclsMax: 10_000,
  aclsOfUserMax: 1_000,
  /** ACLs, or filters of ACLs, in one request: they become one batch of the metadata log. */
  aclChangesMax: 1_000,
  /** Entities with a quota, in memory and in each snapshot, too; and changes of them in one request. */
  quotasMax: 10_000,
  quotaChangesMax: 1_000,
  /** Quota use is counted for so many clients; those beyond are counted together. */
  quotaMetersMax: 10_000,
  /** A client may save up its rate for this long and use it at once: Kafka's quota.window.num × .size.seconds. */
  quotaWindowMs: 10_000,
  /** A throttled client's requests are accepted until it is this far ahead. Later ones are refused. */
  quotaExcessMs: 10_000,
  /** The longest pause that a client is told: below the 30 s after which Kafka's clients give an answer up. */
  throttleTimeMsMax: 20_000,

  /** gRPC: calls of one connection that are open or still worked on; its client holds the next ones back. */
  grpcCallsMax: 256,
  /** gRPC: one message, compressed or not. Health and reflection are open to anybody, and need only a name or two. */
  grpcMessageBytesMax: 16 * MIB,
  grpcOpenMessageBytesMax: 2 * KIB,
  /** gRPC: messages of one call that are not answered yet. Only reflection takes several, and its clients wait for each. */
  grpcWaitingMessagesMax: 64,
  /** HTTP/2: what a peer may send of a request before it is told to go on: the protocol's default. */
  http2WindowBytes: 65_535,
  /** HTTP/2: larger messages are let in by so much at once, as long as there is room. */
  http2WindowStepBytes: 256 * KIB,
  /** HTTP/2: a frame of a peer; the protocol allows no smaller bound. */
  http2FrameBytesMax: 16_384,
  /** HTTP/2: the header fields of a request as the protocol counts them. gRPC's libraries send and take 8 KiB. */
  http2HeaderListBytesMax: 16 * KIB,
  /** HTTP/2: the same as they are sent, in a first frame and its continuations: beyond it the connection ends. */
  http2HeaderBlockBytesMax: 64 * KIB,
  http2ContinuationsMax: 16,
  /** HTTP/2: settings in one frame; there are seven. */
  http2SettingsMax: 32,
  /** HTTP/2: streams that were reset in so long. A request that is given up at once costs the broker more than its sender. */
  http2ResetsMax: 2_000,
  http2ResetsMs: 10_000,
  /** HTTP/2: answers to pings, settings and calls that the peer has not taken; above it its socket is not read. */
  http2UnsentBytesMax: 256 * KIB,

  /** A batch as a producer may send it: Kafka's message.max.bytes default, per topic `max.message.bytes`. */
  batchBytesDefaultMax: 1_048_588,
  /** `max.message.bytes` itself may not pass this: a batch is one allocation, and one fetch always returns one whole. */
  batchBytesMax: 64 * MIB,
  /** Records in one batch that we build; Kafka's field is an i32. */
  batchRecordsMax: 1_000_000,
  /** Headers of one record on the HTTP and native faces: they are turned into objects there. */
  recordHeadersMax: 1_000,
  /** What a compressed batch may expand to, at the produce as for our own readers: beyond this it is taken for a bomb. */
  decompressedBytesMax: 64 * MIB,
  /**
   * A batch that expands to no more is opened at once, on the event loop: 0.2 ms at the most. To hand a block to a thread
   * and back costs as much (measured on Bun and on Deno).
   */
  syncDecompressBytesMax: 64 * KIB,
  /** Records of an opened batch that are checked in one go, before others get the event loop: some milliseconds. */
  validationSliceRecordsMax: 100_000,
  /** Refused records of one batch that its producer is told of, about 120 bytes each: a compressed batch may hold millions. */
  recordErrorsMax: 10_000,
  /** The same of all batches of one Kafka request. */
  recordErrorsOfRequestMax: 100_000,

  /** Array items of one Kafka message: an item may be one byte long, and is an object of dozens once it is read. */
  schemaItemsMax: 1_000_000,

  /** HTTP: records in one produce request, named in GET /v1/limits. Log shippers send some thousand short ones at once. */
  httpRecordsMax: 10_000,
  /** HTTP: bytes of one JSON or CBOR body, after decoding its content encoding. A raw one may be as large as its topic allows. */
  httpBodyBytesMax: 4 * MIB,
  /** HTTP: nesting of a JSON or CBOR body; deeper ones are refused before they are decoded. */
  bodyDepthMax: 64,
  /** Items of one CBOR body: an item may be one byte long, and is an object of dozens once it is decoded. */
  bodyItemsMax: 1_000_000,
  /** HTTP: time for a body to arrive whole. */
  httpBodyMsMax: 30_000,
  /** HTTP: time for the header block to arrive. */
  httpHeaderMsMax: 10_000,
  /**
   * HTTP: time between two requests of one connection. Longer than the 60 s for which nginx and AWS's balancers keep a
   * connection: a request that they send while we close it is lost.
   */
  httpIdleMsMax: 75_000,
  /** HTTP: the most that it can be set to. Bun's server counts up to 255 s, and looks every 4 s. */
  httpIdleMsSettableMax: 250_000,
  /** HTTP: bytes of a request's header block. */
  httpHeaderBytesMax: 16 * KIB,
  /** HTTP: connections. Each is a descriptor and some 20 KiB; every waiting long poll and stream (`httpWaitsMax`) has one. */
  httpConnectionsMax: 10_000,
  /** HTTP: requests in work at once; beyond it 429. Long polls and streams have a bound of their own. */
  httpRequestsInFlightMax: 4_096,
  /** HTTP: bytes of bodies in work at once. */
  httpBodiesBytesMax: 256 * MIB,
  /** HTTP: bytes of large answers that callers have not taken yet. They count in `responseBytesMax`, too. */
  httpResponsesBytesMax: 144 * MIB,
  /** HTTP: while there is no room for a record, answers are cut of which nothing was taken for so long. */
  httpResponseStallMsMax: 10_000,
  /** HTTP: long polls and streams that wait at once. */
  httpWaitsMax: 10_000,
  /** HTTP: the longest long-poll; below the 30 s at which most gateways cut. */
  httpWaitSecondsMax: 25,
  httpReadRecordsMax: 1_000,
  httpReadRecordsDefault: 100,
  httpPageTopicsMax: 1_000,
  /** HTTP: the document of the dashboard. */
  dashboardBytesMax: 1 * MIB,
  /** HTTP: topics in the summary at `/`, which adds up their partitions each time. */
  httpHomeTopicsMax: 100,
  /** HTTP: partitions that one read goes over: their offsets are the cursor, which must fit into a URL (12 characters each). */
  httpReadPartitionsMax: 1_000,
  /** HTTP: what one search reads of the log before it answers with what it has found: about a second of work. */
  httpSearchBytesMax: 64 * MIB,
  httpSearchMsMax: 2_000,
  /** HTTP: searches in work at once; each reads a megabyte at a time, and all share one processor. */
  httpSearchesMax: 16,
  /** HTTP: how much of each value a search shows. */
  httpSearchPreviewBytesDefault: 1 * KIB,
  httpSearchPreviewBytesMax: 64 * KIB,
  /** HTTP: a text that is searched for; it must fit into a URL. */
  httpSearchTextCharsMax: 1_000,
  /** HTTP: groups on one page: the positions of each are added up. */
  httpPageGroupsMax: 1_000,
  /** HTTP: an idle event stream says this often that it lives; below the 30 s at which most gateways cut. */
  httpStreamPingMs: 15_000,

  /** Reads on every face: the default and the most that one may ask for. */
  fetchBytesDefault: 1 * MIB,
  fetchBytesMax: 50 * MIB,
  /** Native fetch. */
  fetchWaitMsMax: 30_000,
  fetchRecordsDefault: 1_000,
  fetchRecordsMax: 10_000,
  /** Native and gRPC produce: records in one frame or message (as `records`; a `batch` is bounded by `max.message.bytes`). */
  produceRecordsMax: 10_000,
  /** Kafka's fetch: a client that asks for longer is answered with nothing then, and asks again. Its connection is not idle meanwhile. */
  kafkaFetchWaitMsMax: 300_000,
  /** Fetch sessions of a broker: Kafka's max.incremental.fetch.session.cache.slots. */
  kafkaFetchSessionsMax: 1_000,
  /** Partitions in all of them; each takes about 300 bytes. */
  kafkaFetchSessionPartitionsMax: 200_000,
  /** A session that was used within this time gives way to no other: Kafka's min.incremental.fetch.session.eviction.ms. */
  kafkaFetchSessionEvictionMsMin: 120_000,
  /** Fetches that wait for data, on all connections together: each is a timer and a row in each partition that it reads. */
  fetchWaitsMax: 20_000,
  /** Kafka's produce waits at least this long, whatever the client's time-out: an fsync of a busy disk may take seconds. */
  kafkaProduceTimeoutMsMin: 5_000,
  /** How deep a produce waits for its acknowledgement before it is answered `timed_out`. */
  produceTimeoutMsMax: 120_000,

  /** Bytes appended to one partition and not yet on disk; beyond it produce waits its turn. */
  logPendingBytesMax: 16 * MIB,
  /** Bytes of one gathered write. Larger ones gain nothing and hold the disk queue longer. */
  logWriteBytesMax: 4 * MIB,
  /** Produce requests that wait for room in one partition's queue; beyond it `overloaded`. */
  produceWaitsMax: 10_000,
  /** Large batches that are opened or compressed at once before they are appended: each may take `decompressedBytesMax` twice. */
  produceConversionsMax: 4,
  /** What waits to be stored in the whole broker: bytes, and decoded records and headers. A quarter is for small requests. */
  brokerPendingBytesMax: 256 * MIB,
  brokerPendingObjectsMax: 1_000_000,
  /** The newest part of each partition that is kept in memory, so that readers at the tail touch no file. */
  tailCacheBytesMax: 2 * MIB,
  /** The same for the whole broker. */
  brokerTailCacheBytesMax: 64 * MIB,
  /** Of that, what a leader keeps besides for followers: a connection's requests, and as much as one lags behind the other. */
  tailCacheUnsentBytesMax: 24 * MIB,
  /** One read of a segment: also the unit of recovery's scan. */
  segmentReadBytes: 1 * MIB,
  /** Index files of sealed segments that one partition keeps in memory. */
  sealedSegmentsOpenMax: 4,
  /** `segment.bytes`: Kafka's smallest, and its largest (positions are an i32). */
  segmentBytesMin: 1 * MIB,
  segmentBytesMax: 2_147_483_647,
  /** The recovery point is written at least this often while there are appends. */
  recoveryPointMsMax: 1_000,
  /** … and after so many synced bytes: the log above it is read, written and synced again after a crash. */
  recoveryPointBytesMax: 128 * MIB,
  /** Batches that a log may have written and not synced: what it knows of their producers could still be taken back. */
  unsyncedBatchesMax: 100_000,
  /** How often retention looks for segments to remove: Kafka's log.retention.check.interval.ms. */
  retentionCheckMs: 300_000,

  /** Batches of a producer that a retry is known by: Kafka's NUM_BATCHES_TO_RETAIN, what a client may have in flight. */
  producerBatchesMax: 5,
  /** A producer that was silent for so long is forgotten: Kafka's producer.id.expiration.ms. */
  producerIdExpirationMs: 86_400_000,
  /** Producers that one partition knows; each takes about 1 KiB. Full: those silent for `producerSilentMsMin` go, else `overloaded`. */
  partitionProducersMax: 65_536,
  /** The same for the whole broker. */
  brokerProducersMax: 500_000,
  /**
   * Far longer than a client retries (delivery.timeout.ms is two minutes): a producer that was silent this long may be
   * evicted for a new one.
   */
  producerSilentMsMin: 3_600_000,
  /** Producers that one answer describes: 40 bytes each on the wire, and a request may name a partition many times. */
  describeProducersMax: 100_000,
  /** A producer snapshot is written after so many bytes of log: the log above it is read again at a start after a crash. */
  producerSnapshotBytesMax: 128 * MIB,
  /** A snapshot file beyond this is not one of ours: it is not read into memory. */
  producerSnapshotFileBytesMax: 32 * MIB,
  /** Producer ids that one metadata record reserves, as in Kafka: a crash loses the rest of a block, and none is given twice. */
  producerIdBlock: 1_000,
  /** Groups of one broker: each is a few KiB with its members and positions. */
  groupsMax: 100_000,
  /** Positions that all groups together have committed: about 200 bytes each. */
  committedOffsetsMax: 2_000_000,
  /** Members of one group unless the broker's options say less: each rebalance sends all of them to the leader. */
  groupMembersMax: 10_000,
  /** Member ids of one group that were given out and not used yet: a client that only asks for ids must not fill the memory. */
  groupPendingMembersMax: 10_000,
  /** A group's, member's, client's or protocol's name in bytes: they are strings of a record, and keys in memory. */
  groupNameBytesMax: 1_024,
  /** Protocols that one member may list. */
  groupProtocolsMax: 32,
  /** What one member may say to the leader in all its protocols, and the leader to one member. */
  groupMemberBytesMax: 1 * MIB,
  /** What the leader may say to all members together: it must fit into one batch with what they said to it. */
  groupAssignmentsBytesMax: 16 * MIB,
  /** A newcomer waits no longer for a rebalance to end: Kafka's group.new.member.join.timeout.ms. */
  groupNewMemberJoinMsMax: 300_000,
  /** Bounds of a member's session time-out: Kafka's group.min/max.session.timeout.ms. */
  groupSessionTimeoutMsMin: 6_000,
  groupSessionTimeoutMsMax: 1_800_000,
  /** What a committer may store beside a position: Kafka's offset.metadata.max.bytes. */
  offsetMetadataBytesMax: 4_096,
  /** Appends of a coordinator that wait for room in its partition; beyond it requests are told to come again. */
  internalAppendsQueuedMax: 10_000,
  /** How often expired positions are looked for: Kafka's offsets.retention.check.interval.ms. */
  offsetsExpiryCheckMs: 600_000,
  /** Records of one lease, and of one call: as many as one read over HTTP has. */
  leaseRecordsMax: 1_000,
  /** How long a worker may have a lease without extending it: SQS's longest visibility time-out. */
  leaseMsMax: 43_200_000,
  /** Records of one partition that a group's workers have or gave back: Kafka's largest group.share.partition.max.record.locks. */
  leasedPartitionRecordsMax: 10_000,
  /** The same of all groups, 8 bytes each besides their lease. */
  leasedRecordsMax: 2_000_000,
  /** Acknowledgements, returns and extensions that one call may bring. */
  leaseChangesMax: 1_000,
  /** Topics that one call may take from. */
  leaseTopicsMax: 100,
  /** Attempts after which records go to the dead-letter topic, as a caller may set them. */
  leaseAttemptsMax: 100,
  /** Records of leases after which a batch for the log is closed: with the last partition's it stays far below `batchBytesMax`. */
  leaseWriteRecordsMax: 10_000,
  /** Leases that a description of a group lists. */
  describedLeasesMax: 10_000,
  /** Leases of a partition whose acknowledgement is taken a second time. Each costs 25 bytes in every write of its leases. */
  finishedLeasesMax: 32,
  /** Bytes of records that are moved to or from a dead-letter topic at once. */
  deadLetterStepBytes: 1 * MIB,
  /** After records could not be moved to the dead-letter topic, until the next try. */
  deadLetterRetryMs: 10_000,
  /** Lag rows in one /metrics answer; the rest is counted in a row of its own. */
  metricsLagRowsMax: 10_000,
  /** The node's history: a step each two seconds, an hour of them, some hundred bytes each. */
  nodeHistoryStepMs: 2_000,
  nodeHistoryStepsMax: 1_800,
  /** How often the delay of the event loop is looked at. */
  eventLoopCheckMs: 100,
  /** Lags of which one question also learns the time: each may be a read of the log. */
  groupLagReadsMax: 1_000,
  /** Keys of one pass of compaction, about 28 bytes each besides the keys themselves; the rest is left for the next pass. */
  compactionKeysMax: 2_000_000,
  /** The keys themselves. At least the largest batch, so that any key fits into an empty map. */
  compactionKeyBytesMax: 64 * MIB,
  /** Records of one pass that get a bit in the key map: 8 MiB. Later ones are looked up twice. */
  compactionMarksMax: 64 * MIB,
  /** Bytes that compaction works on before it lets others have the event loop: some milliseconds. */
  compactionSliceBytes: 256 * KIB,
  /** How often compaction looks for the dirtiest log: Kafka's log.cleaner.backoff.ms. */
  compactionCheckMs: 15_000,
  /** After a failure a partition is left alone for this long: damage does not mend itself, a full disk may. */
  compactionRetryMs: 300_000,

  /** Bytes that the scrub reads at once: at the slowest budget that is sensible it still gives way several times a second. */
  scrubSliceBytes: 256 * KIB,
  /** Default of --scrub-bytes-per-second: a terabyte in a day and a half, a few percent of any disk's reads. */
  scrubBytesPerSecond: 8 * MIB,
  /** A pass begins so long after the last one did: ZFS's guides advise a week for plain disks. */
  scrubPeriodMs: 604_800_000,
  /** How often the scrub looks whether a pass is due, and notes how far it is. */
  scrubCheckMs: 60_000,
  /** Damaged places that a scrub reports for one file. */
  scrubFaultsOfFileMax: 16,
  /** Places that the scrub knows to have told; beyond, the oldest may be told again. */
  scrubReportsMax: 10_000,
  /** Partitions whose index of keys takes a step at once: each holds what one read gives, opened. */
  keyIndexFeedsMax: 4,
  /** Bytes of log that one step reads, before others get the event loop: some milliseconds. */
  keyIndexSliceBytes: 256 * KIB,
  /** Keys of one write to an index, and of one step of removing old ones: it holds up the store's other writers. */
  keyIndexWriteKeysMax: 10_000,
  /** A longer key is named by its SHA-256: a store bounds its keys, and they lie in its memory and in each table's index. */
  keyIndexKeyBytesMax: 1 * KIB,
  /** After a failure an index is left alone for so long: damage does not mend itself, a full disk may. */
  keyIndexRetryMs: 30_000,
  /** Fewer changed keys are not worth a walk over the index for entries of trimmed records. */
  keyIndexSweepKeysMin: 100_000,
  /** Lookups by key that wait until the index has come far enough: each is a timer and an entry in its partition. */
  keyLookupWaitsMax: 10_000,
  /** Lookups that have a batch in memory and open it at once: each may take `decompressedBytesMax`. */
  keyLookupReadsMax: 8,
  /** How long a lookup waits unless its caller says otherwise. */
  keyLookupWaitMsDefault: 10_000,
  /** How often a lookup looks again when compaction or a newer record has taken away what it found. */
  keyLookupAttemptsMax: 16,
  /** HTTP: bytes of a key in a path. Percent-encoded it is up to three times as long, and must fit into `httpHeaderBytesMax`. */
  httpKeyBytesMax: 4 * KIB,

  /** Characters of an idempotency key: the draft's examples are UUIDs; a row of the table holds it. */
  idempotencyKeyCharsMax: 255,
  /** How long a key's answer is kept, by the broker's clock: a caller that retries for longer has given up. */
  idempotencyKeepMs: 86_400_000,
  /** Keys that are kept, of all topics together. Full: 429, never a forgotten key. */
  idempotencyKeysMax: 500_000,
  /** Memory that they may take: a request over many partitions has a long answer. */
  idempotencyTableBytesMax: 512 * MIB,
  /** Producer ids that wait for the next request with a key: as many as can be in work at once. */
  idempotencyProducersMax: 4_096,

  /** Key-value stores: a key lies whole in every index row and in each table's bounds. */
  storeKeyBytesMax: 64 * KIB,
  /** A value: the largest record batch, with room for what stands around it. */
  storeValueBytesMax: 64 * MIB + 64 * KIB,
  /** One write: it is one record of the write-ahead log, built and checked in memory. */
  storeBatchBytesMax: 80 * MIB,
  storeBatchOperationsMax: 1_000_000,
  /** Keys that one step of a range delete removes: it holds up other writers. */
  storeDeleteStepKeysMax: 10_000,
  /** Bytes that such a step reads to find its keys. */
  storeDeleteStepBytesMax: 4 * MIB,
  /** Snapshots and scans that are open at once: each keeps versions and files alive. */
  storeSnapshotsMax: 10_000,
  /** Writes that wait for their turn in one store, and their bytes; beyond it `overloaded`. */
  storeWaitingWritesMax: 10_000,
  storeWaitingBytesMax: 256 * MIB,
  /** Memory of one memtable: positions in it are 32-bit words, and a start reads as much from the log. */
  lsmMemtableBytesMin: 4 * KIB,
  lsmMemtableBytesMax: 1_024 * MIB,
  /** Memtables that wait for their table; beyond it writers wait. */
  lsmImmutableMemtablesMax: 2,
  /** Tables of level 0, which all readers must look into, at which writers wait for compaction. */
  lsmLevel0TablesMax: 12,
  /** Tables of level 0 at which writers slow down, so that they need not stop: half of those at which they would. */
  lsmLevel0SlowTables: 6,
  /** The longest delay of one paced write, and the steps in which the work before level 0 is estimated. */
  lsmThrottleMsMax: 250,
  lsmThrottleStepsMax: 1_000,
  /** Bytes of the write-ahead log that are not written; beyond it writers wait. A record may be larger. */
  lsmLogPendingBytesMax: 1 * MIB,
  /** Bytes that mode `batch` may have written and not synced; beyond it writers wait for the sync. */
  lsmUnsyncedBytesMax: 16 * MIB,
  /** A level beyond the first is cut into tables of about so many bytes: what one compaction step writes again. */
  lsmTableBytes: 16 * MIB,
  /** Target of a data block: what one read fetches and checks. */
  lsmBlockBytes: 4 * KIB,
  /** Bytes that flush and compaction work on before other work gets its turn: some milliseconds. */
  lsmSliceBytes: 256 * KIB,
  /** Tables with an open file; the longest unused is closed. */
  lsmOpenTablesMax: 512,
  /** After a failed flush or compaction, until the next try. */
  lsmRetryMs: 1_000,
  /** Tables of one tree: the manifest is read whole, and its tables are held in memory. */
  lsmTablesMax: 100_000,
  /** The manifest. It is written anew at each start and when it has grown past this. */
  lsmManifestRewriteBytes: 4 * MIB,
  lsmManifestBytesMax: 256 * MIB,
  /**
   * The node's tree, beside everything else that a broker holds: a memtable, of which up to two more may wait for their
   * table, and blocks of tables. Both are filled by what is written and read: an idle node has them empty.
   */
  sharedLsmMemtableBytes: 16 * MIB,
  sharedLsmBlockCacheBytes: 16 * MIB,

  /** Raft: without a word of the leader for this long, up to twice as long by chance, a follower asks for votes. */
  raftElectionMs: 1_000,
  /** Four heartbeats fit into an election timeout: one lost or late heartbeat starts no election. */
  raftHeartbeatMs: 250,
  /** A group whose log has not grown for so long is quiet, and has fewer heartbeats. */
  raftIdleAfterMs: 4_000,
  raftIdleHeartbeatMs: 750,
  /** Raft: how often each group looks at the time. */
  raftTickMs: 50,
  /** Raft: messages of one group that wait while a vote is stored; more are dropped, as a network may do. */
  raftWaitingMessagesMax: 256,
  /** When the leader's process is known to have ended, voters ask one after another, this far apart. */
  raftElectionStaggerMs: 20,
  /** The same voters ask again after this long, up to twice as long by chance; a vote takes two syncs. */
  raftRetryMs: 50,
  /** Records of one append: one read of the log for one follower. */
  raftAppendBytesMax: MIB,
  /** Batches of one append where offsets are missing: those without records are not counted in its bytes. */
  raftAppendBatchesMax: 16_384,
  /** Size of one read that scans a run of Raft control batches: about a hundred of them. */
  raftBatchScanBytes: 16 * KIB,
  /** Appends on their way to one follower that it has not answered yet. Above it the follower gets heartbeats only. */
  raftWindowBytesMax: 4 * MIB,
  raftWindowAppendsMax: 256,
  /**
   * Raft: repair requests, one per heartbeat, that a suspect replica sends before it concludes that the leader runs an
   * older version and forces an election. High enough that message loss does not reach it.
   */
  raftRepairRequestsMax: 12,
  /** Raft: how often a node stores how far its replicas are committed. All of them share the two syncs. */
  raftCommitStoreMs: 2_000,
  /** After a failed salvage of the LSM store, the next attempt waits this long: each one closes all its replicas. */
  lsmSalvageRetryMs: 60_000,

  /** `node-state`: 512 bytes for each replica of a node, in steps that double; as many again may wait for removal. */
  slotFileBytesMax: 256 * MIB,
  /** A new topic is answered when its partitions have leaders, or after this long without. */
  topicLeadersMsMax: 5_000,
  /** A node whose disk has refused a new replica tries again after so long. */
  replicaRetryMs: 2_000,
  /** How often a leader looks whether the replicas of its partition are where they belong. */
  membersCheckMs: 1_000,
  /** A node gets back what it should lead when it has been there for so long: one that fails again and again gets nothing. */
  preferredLeaderMs: 10_000,
  /** Partitions that a node hands back at a time: each takes no records for a moment. */
  leaderTransfersConcurrentMax: 10,

  /** A replica that goes on without its lost majority skips so many epochs: clients may know some that it has missed. */
  recoveryEpochs: 1_000,
  /** Such a recovery gives up when the disk takes nothing for so long. */
  recoveryMsMax: 120_000,
  /** How long the cluster's status waits for what a node says of its replicas. */
  statusAskMsMax: 2_000,

  /** Nodes that found a cluster together: each votes on every change of the metadata. */
  initialVotersMax: 9,
  /** Unsent bytes of one connection to another node; above it nothing more is read for it. One frame may go beyond. */
  peerUnsentBytesMax: 32 * MIB,
  /** Bytes of one write to another node, so that room becomes free in small steps. */
  peerWriteBytesMax: MIB,
  /** Questions to one node that have no answer yet, and their bytes. One question is always taken. */
  peerCallsMax: 10_000,
  peerCallsBytesMax: 64 * MIB,
  /** From the first byte to a node's greeting, and what may come before it. */
  peerHelloMsMax: 5_000,
  peerHelloBytesMax: 64 * KIB,
  /** Connections to the peer port that have not said who they are. A node greets at once. */
  unauthenticatedPeersMax: 100,
  /** A connection between nodes that was silent for so long is asked for a sign of life. */
  peerPingMs: 1_000,
  /** How often nodes tell each other their wall clocks: so soon a clock that was set right counts. */
  clockSyncIntervalMs: 10_000,
  /** A wall clock that is further from the middle one of its cluster is wrong. No delay of a frame comes near it. */
  clockSkewMsMax: 60_000,
  /** A node of which nothing came for so long counts as down. Only lists and placement go by it. */
  peerUpMsMax: 3_000,
  /** A connection between nodes on which nothing came for so long is made anew: the other machine may be another one now. */
  peerSilentMsMax: 10_000,
  /** Between two tries to reach another node, at first and at most. */
  peerRetryMsMin: 50,
  peerRetryMsMax: 1_000,
  /** Items of a question or an answer between nodes: the largest request of a client, with what says how to read it. */
  callItemsMax: 4_000_000,
  /** A request that is forwarded to another node is retried for this long. */
  forwardTimeoutMs: 30_000,
  /** A replica that has not caught up for so long is shown as out of sync: Kafka's replica.lag.time.max.ms. */
  replicaLagMsMax: 30_000,
  /** Between two tries, while a leader is elected. */
  ownerRetryMs: 25,
  /** How long a node waits for a change of the metadata that another one knows already. */
  metadataLagMsMax: 1_000,
  /** How often a node without a cluster asks the others whether they are there. */
  bootstrapProbeMs: 200,
  /** A node that starts asks whether the others are of its cluster. One that is silent holds it up for so long. */
  foreignClusterProbeMsMax: 500,
  /** How often it says for whom it waits when that has not changed. */
  bootstrapLogMs: 10_000,

  /** Records of the metadata log after which a snapshot takes their place: at a start, and in a cluster while it runs. */
  metadataRecordsBeforeSnapshot: 2_000,
} as const;

assert(2 * LIMITS.frameBytesMax <= LIMITS.binaryBytesMax, "The largest request and its answer must fit beside others");
assert(
  2 * LIMITS.frameBytesMax <= LIMITS.binaryBytesMax - LIMITS.responseBytesMax,
  "Answers must leave room for large requests",
);
assert(
  2 * LIMITS.batchBytesMax <= LIMITS.httpResponsesBytesMax && LIMITS.httpResponsesBytesMax <= LIMITS.responseBytesMax,
  "The largest record must fit into half of an empty room",
);
assert(
  LIMITS.grpcCallsMax * LIMITS.http2WindowBytes <= LIMITS.connectionBytesMax &&
    LIMITS.grpcMessageBytesMax <= LIMITS.connectionBytesMax,
  "What gRPC's calls send unasked, or one message, must fit into a connection's memory",
);
assert(LIMITS.fetchBytesMax < LIMITS.frameBytesMax, "A full fetch must fit into a frame");
assert(LIMITS.batchBytesMax < LIMITS.frameBytesMax, "The largest batch must fit into a frame");
assert(LIMITS.batchBytesDefaultMax <= LIMITS.batchBytesMax, "The default batch must be an allowed one");
assert(
  LIMITS.httpWaitSecondsMax * 1_000 < LIMITS.httpIdleMsMax,
  "A long poll must end before its connection counts as idle",
);
assert(
  LIMITS.partitionProducersMax * LIMITS.producerBatchesMax * 46 + 10 <= LIMITS.producerSnapshotFileBytesMax,
  "A full producer snapshot must be one that is read",
);
assert(2 * LIMITS.peerPingMs < LIMITS.peerUpMsMax, "One late sign of life must not make a node count as down");
assert(3 * LIMITS.raftHeartbeatMs < LIMITS.raftElectionMs, "A lost heartbeat must not cause an election");
assert(LIMITS.logWriteBytesMax <= LIMITS.logPendingBytesMax, "A full write must fit into the queue");
assert(LIMITS.tailCacheBytesMax <= LIMITS.brokerTailCacheBytesMax, "One partition's cache must fit into the broker's");
assert(
  LIMITS.batchBytesMax < LIMITS.storeValueBytesMax &&
    LIMITS.storeValueBytesMax + LIMITS.storeKeyBytesMax < LIMITS.storeBatchBytesMax,
  "The largest batch of records must fit into a value, and a value into a write",
);
assert(LIMITS.batchBytesMax <= LIMITS.compactionKeyBytesMax, "The largest key must fit into an empty key map");
assert(
  LIMITS.keyIndexWriteKeysMax * (LIMITS.keyIndexKeyBytesMax + 64) < LIMITS.storeBatchBytesMax &&
    LIMITS.keyIndexWriteKeysMax < LIMITS.storeBatchOperationsMax,
  "A step of an index must fit into one write",
);
assert(LIMITS.batchBytesMax <= LIMITS.httpBodiesBytesMax, "The largest record must fit into the budget of all bodies");
assert(3 * LIMITS.httpKeyBytesMax < LIMITS.httpHeaderBytesMax, "A key must fit into a request's head");
