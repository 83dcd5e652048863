import { tieredStorage } from "./workloads/tiered_storage.ts";
import { checksum } from "./workloads/checksum.ts";
import { clusterPartitions } from "./workloads/cluster_partitions.ts";
import { httpConsume } from "./workloads/http_consume.ts";
import { httpProduce } from "./workloads/http_produce.ts";
import { kafkaCluster } from "./workloads/kafka_cluster.ts";
import { kafkaCodec } from "./workloads/kafka_codec.ts";
import { kafkaCodecs } from "./workloads/kafka_codecs.ts";
import { kafkaConnections } from "./workloads/kafka_connections.ts";
import { kafkaRebalance, kafkaTransactions } from "./workloads/kafka_coordinators.ts";
import { kafkaPeer } from "./workloads/kafka_peer.ts";
import { kafkaTls } from "./workloads/kafka_tls.ts";
import { largeBatches } from "./workloads/large_batches.ts";
import { logAppend } from "./workloads/log_append.ts";
import { logAppendFsync } from "./workloads/log_append_fsync.ts";
import { kafkaCompact, logCompact } from "./workloads/log_compact.ts";
import { logRead } from "./workloads/log_read.ts";
import { logRecover } from "./workloads/log_recover.ts";
import { lsmFill } from "./workloads/lsm_fill.ts";
import { lsmFillLarge } from "./workloads/lsm_fill_large.ts";
import { lsmPauses } from "./workloads/lsm_pauses.ts";
import { lsmPut } from "./workloads/lsm_put.ts";
import { lsmPutFsync } from "./workloads/lsm_put_fsync.ts";
import { lsmGet, lsmScan } from "./workloads/lsm_read.ts";
import { lsmReadAmplification } from "./workloads/lsm_read_amplification.ts";
import { manyPartitions } from "./workloads/many_partitions.ts";
import { manyTopics } from "./workloads/many_topics.ts";
import { nativeFetch } from "./workloads/native_fetch.ts";
import { nativeProduce } from "./workloads/native_produce.ts";
import { natsCluster } from "./workloads/nats_cluster.ts";
import { overloadBurst, overloadReaders } from "./workloads/overload.ts";
import { queue } from "./workloads/queue.ts";
import { raftCore } from "./workloads/raft_core.ts";
import { shutdown } from "./workloads/shutdown.ts";
import { skiplistGet, skiplistPut, skiplistRandom } from "./workloads/skiplist.ts";
import { keyedHttp, smallHttp, smallProduce } from "./workloads/small_requests.ts";
import { soak } from "./workloads/soak.ts";
import { startUp } from "./workloads/startup.ts";
import { streams } from "./workloads/streams.ts";
import { tls } from "./workloads/tls.ts";
import { lsmLog } from "./workloads/lsm_log.ts";
import type { Workload } from "./workload.ts";

/** All workloads, in the order in which they are listed and run. */
export const WORKLOADS: readonly Workload[] = [
  checksum,
  logAppend,
  logAppendFsync,
  logRead,
  logRecover,
  logCompact,
  kafkaCodec,
  skiplistPut,
  skiplistGet,
  skiplistRandom,
  lsmPut,
  lsmPutFsync,
  lsmGet,
  lsmScan,
  lsmFill,
  lsmPauses,
  lsmReadAmplification,
  lsmFillLarge,
  raftCore,
  lsmLog,
  manyPartitions,
  manyTopics,
  nativeProduce,
  nativeFetch,
  httpProduce,
  httpConsume,
  smallProduce,
  smallHttp,
  keyedHttp,
  tls,
  overloadReaders,
  overloadBurst,
  startUp,
  tieredStorage,
  kafkaPeer,
  kafkaTls,
  kafkaCluster,
  kafkaTransactions,
  kafkaRebalance,
  natsCluster,
  largeBatches,
  queue,
  streams,
  shutdown,
  clusterPartitions,
  kafkaConnections,
  kafkaCodecs,
  kafkaCompact,
  soak,
];
