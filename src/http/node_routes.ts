/** `GET /v1/node`: the status of this node and its metrics for the last hour. */
import { z } from "zod";
import { type Exchange, respond } from "./exchange.ts";
import type { HttpAppContext } from "./http_app_context.ts";
import { queryReader } from "./query.ts";
import { integerText } from "./schemas.ts";

const count = z.number().int().min(0);
const perSecond = z.array(z.number());

export const nodeQuerySchema = z.lazy(() =>
  z.strictObject({
    after: integerText(0, Number.MAX_SAFE_INTEGER).default(0).describe(
      "Return only history samples after this Unix time in milliseconds",
    ),
  })
);

export const nodeSchema = z.lazy(() =>
  z.object({
    id: z.number().int(),
    version: z.string(),
    runtime: z.string(),
    startedAt: count.describe("Unix time in milliseconds"),
    connections: count,
    memoryBytes: count.nullable(),
    eventLoopDelayMs: z.number().nullable().describe("Maximum over the last 10 seconds"),
    disk: z.object({ path: z.string(), totalBytes: count.nullable(), usableBytes: count.nullable() }),
    dashboardWrite: z.boolean().describe("Whether the dashboard shows controls that modify state"),
    streams: z.object({ count, readers: count, appends: count }).describe(
      "Durable streams in the partitions that this node leads, their waiting readers, and appends since the start",
    ),
    history: z.object({
      times: z.array(count),
      recordsIn: perSecond,
      recordsOut: perSecond,
      bytesIn: perSecond,
      bytesOut: perSecond,
      errors: perSecond,
      produceMs: z.array(z.number().nullable()).describe("99th percentile of produce latency"),
    }).describe("One value per sample. Rates are per second"),
  })
);

const readQuery = queryReader(nodeQuerySchema);

export async function getNode(app: HttpAppContext, exchange: Exchange): Promise<Response> {
  const { after } = readQuery(exchange.request.url);
  const { broker, node } = app;
  const { path, totalBytes, usableBytes } = await broker.describeLogDirectory();
  const steps = node?.history.since(after) ?? [];
  const { streams, waitingReaders, appends } = broker.streams.ownStats;
  return respond(exchange, 200, {
    id: broker.describeCluster().nodes[0]!.id,
    version: node?.version ?? "",
    runtime: node?.runtime ?? "",
    startedAt: node?.startedAtMs ?? 0,
    connections: app.activeConnections?.() ?? 0,
    memoryBytes: node?.usage?.().residentBytes ?? null,
    eventLoopDelayMs: node?.history.recentDelayMs ?? null,
    // An in-memory broker has no disk, so it reports no usable bytes.
    disk: { path, totalBytes, usableBytes: totalBytes === null ? null : usableBytes },
    dashboardWrite: app.dashboardWrite ?? false,
    streams: { count: streams, readers: waitingReaders, appends },
    history: {
      times: steps.map(({ timeMs }) => timeMs),
      recordsIn: steps.map(({ recordsIn }) => recordsIn),
      recordsOut: steps.map(({ recordsOut }) => recordsOut),
      bytesIn: steps.map(({ bytesIn }) => bytesIn),
      bytesOut: steps.map(({ bytesOut }) => bytesOut),
      errors: steps.map(({ errors }) => errors),
      produceMs: steps.map(({ produceMs }) => produceMs),
    },
  });
}
