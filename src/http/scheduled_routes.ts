/** `/v1/topics/{topic}/scheduled`: lists and cancels records that wait for their due time. */
import { SentinelError } from "../base/errors.ts";
import type { Offset } from "../base/ids.ts";
import type { CborInput } from "../cbor/encode_cbor.ts";
import { commonHeaders, type Exchange, respond } from "./exchange.ts";
import { contentBytes } from "./fetched_records.ts";
import { type HttpAppContext, type PathParameters, topicOf } from "./http_app_context.ts";
import { encodeRecord } from "./page_encoding.ts";
import { queryReader } from "./query.ts";
import { noQuerySchema, SCHEDULED_ID, scheduledQuerySchema } from "./schemas.ts";

const readScheduledQuery = queryReader(scheduledQuerySchema);
const readNoQuery = queryReader(noQuerySchema);

export async function listScheduled(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  const { after, limit } = readScheduledQuery(exchange.request.url);
  const from = after === undefined ? 0 : Number(after) + 1;
  const page = await app.broker.scheduled.list(topicOf(path), from, limit ?? app.limits.httpReadRecordsDefault);
  const records = page.records.map(({ offset, dueMs, partition, record }): CborInput => {
    const stored = { ...record, offset, timestamp: dueMs };
    app.memory.ensureCapacityFor(contentBytes(stored));
    const encoded = encodeRecord({ record: stored, partition: 0 }, exchange) as Record<string, CborInput>;
    const { offset: _offset, timestamp: _timestamp, partition: _partition, ...content } = encoded;
    return { scheduledId: String(offset), deliverAt: dueMs, ...(partition !== null && { partition }), ...content };
  });
  const next = page.hasMore && { next: String(page.records.at(-1)?.offset ?? from) };
  return respond(exchange, 200, { total: page.total, records, ...next });
}

export async function cancelScheduled(
  app: HttpAppContext,
  exchange: Exchange,
  path: PathParameters,
): Promise<Response> {
  readNoQuery(exchange.request.url);
  await app.broker.scheduled.cancel(topicOf(path), offsetOf(path["id"] ?? ""));
  return new Response(null, { status: 204, headers: commonHeaders(exchange) });
}

function offsetOf(id: string): Offset {
  if (SCHEDULED_ID.test(id)) return Number(id);
  const detail = `Invalid id ${
    JSON.stringify(id.slice(0, 100))
  }: expected the scheduledId that producing the record returned`;
  throw new SentinelError("invalid_parameter", detail);
}
