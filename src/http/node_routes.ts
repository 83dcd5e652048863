/** `GET /v1/node`: the node that answers, and what it did in the last hour. */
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
      "Only steps of the history after this time, in milliseconds since 1970",
    ),
  })
);

export const nodeSchema = z.lazy(() =>
  z.object({
    id: z.number().int(),
    version: z.string(),
    runtime: z.string(),
    startedAt: count.describe("Milliseconds since 1970"),
    connections: count,
    memoryBytes: count.nullable(),
    eventLoopDelayMs: z.number().nullable().describe("The longest of the last ten seconds"),
    disk: z.object({ path: z.string(), totalBytes: count.nullable(), usableBytes: count.nullable() }),
    dashboardWrite: z.boolean().describe("Whether the dashboard offers to change things"),
    history: z.object({
      times: z.array(count),
      recordsIn: perSecond,
      recordsOut: perSecond,
      bytesIn: perSecond,
      bytesOut: perSecond,
      errors: perSecond,
      produceMs: z.array(z.number().nullable()).describe("Time in which 99 of 100 produce requests were answered"),
    }).describe("A value for each step, rates are per second"),
  })
);

const readQuery = queryReader(nodeQuerySchema);

export async function showNode(app: HttpAppContext, exchange: Exchange): Promise<Response> {
  const { after } = readQuery(exchange.request.url);
  const { broker, node } = app;
  const { path, totalBytes, usableBytes } = await broker.describeLogDirectory();
  const steps = node?.history.since(after) ?? [];
  return respond(exchange, 200, {
    id: broker.describeCluster().nodes[0]!.id,
    version: node?.version ?? "",
    runtime: node?.runtime ?? "",
    startedAt: node?.startedAtMs ?? 0,
    connections: app.activeConnections?.() ?? 0,
    memoryBytes: node?.usage?.().residentBytes ?? null,
    eventLoopDelayMs: node?.history.recentDelayMs ?? null,
    // A broker in memory has no disk that could be full.
    disk: { path, totalBytes, usableBytes: totalBytes === null ? null : usableBytes },
    dashboardWrite: app.dashboardWrite ?? false,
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
