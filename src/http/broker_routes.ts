/** Routes that describe the broker: limits, cluster, health and metrics. */
import { LIMITS } from "../base/limits.ts";
import type { CborInput } from "../cbor/encode_cbor.ts";
import { notReadyError, SHUTTING_DOWN } from "../broker/readiness.ts";
import type { NodeMetrics } from "../metrics/node_metrics.ts";
import { readGroupLags } from "../metrics/partition_metrics.ts";
import { type Collector, COLLECTORS, type MetricsExtra, renderMetrics } from "../metrics/render_metrics.ts";
import { commonHeaders, type Exchange, respond } from "./exchange.ts";
import type { HttpAppContext } from "./http_app_context.ts";
import type { NodeStatus } from "./http_options.ts";
import { queryReader } from "./query.ts";
import { metricsQuerySchema, noQuerySchema } from "./schemas.ts";
import { topicPage } from "./topic_routes.ts";
import { unlessLate } from "./unless_late.ts";

const readNoQuery = queryReader(noQuerySchema);
const readMetricsQuery = queryReader(metricsQuerySchema);

export function getLimits(app: HttpAppContext, exchange: Exchange): Response {
  readNoQuery(exchange.request.url);
  const { limits } = app;
  return respond(exchange, 200, {
    recordsMax: limits.httpRecordsMax,
    bodyBytesMax: limits.httpBodyBytesMax,
    bodyDepthMax: limits.bodyDepthMax,
    recordHeadersMax: LIMITS.recordHeadersMax,
    batchBytesDefaultMax: LIMITS.batchBytesDefaultMax,
    readRecordsMax: limits.httpReadRecordsMax,
    readRecordsDefault: limits.httpReadRecordsDefault,
    readBytesMax: limits.fetchBytesMax,
    readBytesDefault: limits.fetchBytesDefault,
    readPartitionsMax: limits.httpReadPartitionsMax,
    keyBytesMax: limits.httpKeyBytesMax,
    waitSecondsMax: limits.httpWaitSecondsMax,
    waitsMax: limits.httpWaitsMax,
    requestsInFlightMax: limits.httpRequestsInFlightMax,
    pageTopicsMax: limits.httpPageTopicsMax,
    pageGroupsMax: limits.httpPageGroupsMax,
    searchBytesMax: limits.httpSearchBytesMax,
    searchesMax: limits.httpSearchesMax,
    idempotencyKeyCharsMax: LIMITS.idempotencyKeyCharsMax,
    dedupIdBytesMax: LIMITS.dedupIdBytesMax,
    topicNameCharsMax: LIMITS.topicNameCharsMax,
    topicPartitionsMax: LIMITS.topicPartitionsMax,
  });
}

/** Returns the nodes, the controller, and the partition leaders of one page of topics. */
export function getCluster(app: HttpAppContext, exchange: Exchange): Response {
  const { names, next } = topicPage(app, exchange.request.url);
  const { clusterId, controller, nodes, down } = app.broker.describeCluster();
  const leaders: CborInput[] = [];
  for (const topic of names) {
    const description = app.broker.describeTopic(topic);
    if (description === null) continue;
    leaders.push({ topic, leaders: description.partitions.map(({ leader }) => leader ?? -1) });
  }
  return respond(exchange, 200, {
    clusterId,
    controller,
    nodes: nodes.map(({ id, host, port, http, rack }) => ({ id, host, port, http, ...(rack && { rack }) })),
    down: down.map(({ id, host, port, http, rack }) => ({ id, host, port, http, ...(rack && { rack }) })),
    leaders,
    ...next,
  });
}

/** Liveness probe: succeeds whenever the process can respond. */
export function getLiveness(_app: HttpAppContext, exchange: Exchange): Response {
  return respond(exchange, 200, { status: "ok" });
}

/** Readiness probe: succeeds if the broker accepts requests. */
export function getReadiness(app: HttpAppContext, exchange: Exchange): Response {
  const reasons = app.admission.isStopping ? [SHUTTING_DOWN] : app.broker.notReadyReasons;
  if (reasons.length > 0) throw notReadyError(reasons);
  return respond(exchange, 200, { status: "ok" });
}

/** Computes only the metrics that the `collect` parameter selects. */
export async function getMetrics(app: HttpAppContext, exchange: Exchange): Promise<Response> {
  const { collect } = readMetricsQuery(exchange.request.url);
  const collectors = new Set(collect === undefined ? COLLECTORS : collect.split(",") as Collector[]);
  const { broker, clock, node, admission, memory } = app;
  const [groupLags, disk] = await Promise.all([
    collectors.has("groups") ? unlessLate(readGroupLags(broker), clock) : undefined,
    node !== undefined && collectors.has("node") ? unlessLate(broker.describeLogDirectory(), clock) : undefined,
  ]);
  const extra: MetricsExtra = {
    nowMonotonicMs: clock.monotonicMs(),
    activeConnections: app.activeConnections?.() ?? 0,
    httpRequestsInFlight: admission.requestsInFlight,
    httpLongPolls: admission.waits,
    httpResponseBufferBytes: memory.heldBytes,
    ...(groupLags === undefined ? {} : { groupLags }),
    ...(node === undefined || !collectors.has("node") ? {} : { node: nodeMetrics(node, disk) }),
  };
  const text = renderMetrics(broker, extra, collectors);
  exchange.body = text;
  const headers = { ...commonHeaders(exchange), "content-type": "text/plain; charset=utf-8" };
  return new Response(text, { status: 200, headers });
}

function nodeMetrics(node: NodeStatus, disk: NodeMetrics["disk"]): NodeMetrics {
  const { usage, eventLoop, ...rest } = node;
  return {
    ...rest,
    eventLoopDelay: eventLoop.histogram,
    ...(disk === undefined ? {} : { disk }),
    ...(usage === undefined ? {} : { usage: usage() }),
  };
}
