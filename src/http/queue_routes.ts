/** Routes that manage a queue: its settings, pausing, and its dead letters. */
import { commonHeaders, type Exchange, respond } from "./exchange.ts";
import { groupOf, respondWithGroup } from "./group_routes.ts";
import type { HttpAppContext, PathParameters } from "./http_app_context.ts";
import { assertPartitionsFit } from "./lease_routes.ts";
import { encodeRecord } from "./page_encoding.ts";
import { queryReader } from "./query.ts";
import { deadLetterRangeSchema, deadLettersQuerySchema, queueSettingsSchema } from "./queue_schemas.ts";
import { readValidated } from "./request_body.ts";
import { noQuerySchema } from "./schemas.ts";

const readNoQuery = queryReader(noQuerySchema);
const readDeadLettersQuery = queryReader(deadLettersQuerySchema);

export async function putGroup(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  const group = groupOf(path);
  readNoQuery(exchange.request.url);
  const settings = await readValidated(app, exchange, queueSettingsSchema);
  await app.broker.refreshIfUnknown(settings.topics);
  assertPartitionsFit(app, settings.topics);
  await app.broker.groups.queues.configure(group, settings);
  return await respondWithGroup(app, exchange, group);
}

export function pauseGroup(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  return setPaused(app, exchange, path, true);
}

export function resumeGroup(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  return setPaused(app, exchange, path, false);
}

async function setPaused(
  app: HttpAppContext,
  exchange: Exchange,
  path: PathParameters,
  isPaused: boolean,
): Promise<Response> {
  readNoQuery(exchange.request.url);
  await app.broker.groups.queues.setPaused(groupOf(path), isPaused);
  return new Response(null, { status: 204, headers: commonHeaders(exchange) });
}

export async function listDeadLetters(
  app: HttpAppContext,
  exchange: Exchange,
  path: PathParameters,
): Promise<Response> {
  const { topic, from, limit } = readDeadLettersQuery(exchange.request.url);
  const page = await app.broker.groups.queues.deadLetters(groupOf(path), { topic, from, recordsMax: limit });
  const records = page.records.map((record) => encodeRecord({ record, partition: 0 }, exchange));
  return respond(exchange, 200, { topic: page.topic, records, next: page.next, end: page.end });
}

export async function redriveDeadLetters(
  app: HttpAppContext,
  exchange: Exchange,
  path: PathParameters,
): Promise<Response> {
  readNoQuery(exchange.request.url);
  const range = await readValidated(app, exchange, deadLetterRangeSchema);
  return respond(exchange, 200, { records: await app.broker.groups.queues.redrive(groupOf(path), range) });
}

export async function purgeDeadLetters(
  app: HttpAppContext,
  exchange: Exchange,
  path: PathParameters,
): Promise<Response> {
  readNoQuery(exchange.request.url);
  const range = await readValidated(app, exchange, deadLetterRangeSchema);
  return respond(exchange, 200, { records: await app.broker.groups.queues.purge(groupOf(path), range) });
}
