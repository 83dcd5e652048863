/** Records by lease: a worker takes them, does its work and acknowledges, each with one request to any node. */
import { SentinelError } from "../base/errors.ts";
import type { ChangeOutcome } from "../coordinator/group/lease/group_leases.ts";
import { type LeaseChange, parseLeaseToken } from "../coordinator/group/lease/types.ts";
import type { TakenLease, TakeRequest } from "../coordinator/group/lease/leases_api.ts";
import type { CborInput } from "../cbor/encode_cbor.ts";
import { answer, type Exchange } from "./exchange.ts";
import { groupOf } from "./group_routes.ts";
import type { HttpAppContext, PathParameters } from "./http_app_context.ts";
import { changeLeasesBodySchema, takeLeasesBodySchema } from "./lease_schemas.ts";
import { recordForm } from "./page_encoding.ts";
import { problemOf } from "./problem.ts";
import { readChecked } from "./request_body.ts";

/** Kafka's group.share.delivery.count.limit. In order, a record is given out until somebody acknowledges it. */
const ATTEMPTS_DEFAULT = { share: 5, ordered: null };

export async function takeLeases(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  const group = groupOf(path);
  const body = await readChecked(app, exchange, takeLeasesBodySchema);
  await app.broker.learnTopics(body.topics);
  const partitions = body.topics.reduce((sum, topic) => sum + (app.broker.partitionCount(topic) ?? 0), 0);
  const limit = app.limits.httpReadPartitionsMax;
  if (partitions > limit) {
    const detail = `The topics have ${partitions} partitions, and one request goes over at most ${limit}`;
    throw new SentinelError("invalid_parameter", detail, { facts: { limit } });
  }
  const request: TakeRequest = {
    topics: body.topics,
    mode: body.mode,
    leaseMs: body.leaseMs,
    attemptsMax: body.attempts === undefined ? ATTEMPTS_DEFAULT[body.mode] : body.attempts,
    recordsMax: body.max,
    bytesMax: body.maxBytes,
    waitMs: 0,
    memory: app.memory,
  };
  const leases = await takeOrWait(app, exchange, group, request, body.wait * 1_000);
  return answer(exchange, 200, { leases: leases.map((lease) => leaseForm(lease, exchange)) });
}

export async function changeLeases(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  const group = groupOf(path);
  const { acks, nacks, extends: extensions } = await readChecked(app, exchange, changeLeasesBodySchema);
  const limit = app.limits.leaseChangesMax;
  const count = acks.length + nacks.length + extensions.length;
  if (count > limit) {
    const detail = `The request changes ${count} leases, and the limit is ${limit}`;
    throw new SentinelError("invalid_parameter", detail, { facts: { limit } });
  }
  const changes: LeaseChange[] = [
    ...acks.map(({ lease, ...ack }) => ({ kind: "ack" as const, claim: parseLeaseToken(lease), ...ack })),
    ...nacks.map(({ lease, deadLetter, ...nack }) => ({
      kind: "nack" as const,
      claim: parseLeaseToken(lease),
      isDead: deadLetter,
      ...nack,
    })),
    ...extensions.map(({ lease, ms }) => ({ kind: "extend" as const, claim: parseLeaseToken(lease), ms })),
  ];
  const outcomes = changes.length === 0 ? [] : await app.broker.groups.leases.change(group, changes);
  return answer(exchange, 200, { results: outcomes.map((outcome) => outcomeForm(outcome, exchange)) });
}

/** Only where there is nothing yet, and the caller is willing to, it waits. */
async function takeOrWait(
  app: HttpAppContext,
  exchange: Exchange,
  group: string,
  request: TakeRequest,
  waitMs: number,
): Promise<readonly TakenLease[]> {
  const { leases } = app.broker.groups;
  const taken = await leases.take(group, request).result;
  if (taken.length > 0 || waitMs === 0 || app.admission.isStopping) return taken;
  const { signal } = exchange.request;
  if (signal.aborted) return [];
  const pending = leases.take(group, { ...request, waitMs });
  const cancel = (): void => pending.cancel();
  signal.addEventListener("abort", cancel, { once: true });
  try {
    app.admission.beginWait(exchange.holding, cancel);
    exchange.context.keepOpen();
    return await pending.result;
  } finally {
    cancel();
    signal.removeEventListener("abort", cancel);
  }
}

function leaseForm(
  { token, topic, partition, attempt, expiresMs, records }: TakenLease,
  exchange: Exchange,
): { readonly [name: string]: CborInput } {
  return {
    lease: token,
    topic,
    partition,
    attempt,
    expiresAt: expiresMs,
    records: records.map((record) => recordForm({ record, partition }, exchange)),
  };
}

function outcomeForm({ error, expiresMs }: ChangeOutcome, exchange: Exchange): { readonly [name: string]: CborInput } {
  if (error === null) return expiresMs === undefined ? { ok: true } : { ok: true, expiresAt: expiresMs };
  const detail = "The lease has ended, or was never given: its records are done, or are given out again";
  return { problem: problemOf(new SentinelError(error, detail), exchange.id) };
}
