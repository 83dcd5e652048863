import { deepEqual, equal, match, ok, rejects, throws } from "node:assert/strict";
import { test } from "node:test";
import { SentinelError } from "../../src/base/errors.ts";
import { LIMITS } from "../../src/base/limits.ts";
import type { Quota, QuotaChange } from "../../src/base/quota.ts";
import { Authenticator } from "../../src/broker/authenticator.ts";
import { quotaRecord, Quotas } from "../../src/security/quotas.ts";
import type { BrokerApi } from "../../src/broker/broker_api.ts";
import { isBatchParseError, parseRecordBatch, type RecordBatch } from "../../src/records/record_batch.ts";
import { currentPlatform } from "../adapters/current.ts";
import { ManualClock } from "../manual_clock.ts";
import { messageBytes } from "../../src/protocols/grpc/protobuf/write_message.ts";
import { CONSUME_REQUEST, RECORD } from "../../src/protocols/grpc/sentinel_proto.ts";
import { openGrpc, statusIn } from "../protocols/grpc/grpc_fixture.ts";
import { compressedBatchOf } from "../protocols/kafka/kafka_fixture.ts";
import { openBroker, type OpenedBroker } from "../broker/broker_fixture.ts";
import { askGrpc, askHttp, askNative, openHttp, openOrders } from "./sample_requests.ts";
import { requestContext } from "../http/request_context.ts";

const platform = currentPlatform({ memory: true });
const HERE = "10.0.0.1";
const WINDOW_S = LIMITS.quotaWindowMs / 1_000;
const EXCESS_S = LIMITS.quotaExcessMs / 1_000;

function gateOf({ broker, clock }: OpenedBroker): Promise<Authenticator> {
  return Authenticator.open({
    broker,
    securityStore: broker.securityStore,
    platform: { ...platform, clock },
    adminPasswords: ["secret"],
  });
}

function quotasOf(...quotas: readonly Quota[]): { readonly quotas: Quotas; readonly clock: ManualClock } {
  const clock = new ManualClock();
  const table = new Quotas(clock);
  for (const quota of quotas) table.apply(quotaRecord(quota));
  return { quotas: table, clock };
}

const sending = (bytesPerSecond: number) => ({ producer_byte_rate: bytesPerSecond });
const value = (bytes: number) => ({ record: { key: null, value: new Uint8Array(bytes), headers: [] } });

async function send(broker: BrokerApi, bytes: number): Promise<void> {
  await broker.produceRecords("orders", [value(bytes)], { acks: "all" });
}

/** How many sends of `bytes` are taken now. */
async function sendsTaken(brokers: readonly BrokerApi[], bytes: number): Promise<number> {
  for (let taken = 0;; taken += 1) {
    try {
      await send(brokers[taken % brokers.length]!, bytes);
    } catch (thrown) {
      ok(thrown instanceof SentinelError);
      equal(thrown.code, "overloaded");
      return taken;
    }
  }
}

test("of several quotas the most exact one counts, in Kafka's order", () => {
  const levels: readonly Quota[] = [
    { user: "app", clientId: "a", limits: sending(1) },
    { user: "app", clientId: null, limits: sending(2) },
    { user: "app", limits: sending(3) },
    { user: null, clientId: "a", limits: sending(4) },
    { user: null, clientId: null, limits: sending(5) },
    { user: null, limits: sending(6) },
    { clientId: "a", limits: sending(7) },
    { clientId: null, limits: sending(8) },
  ];
  for (let first = 0; first < levels.length; first += 1) {
    // The order in which they were made says nothing.
    const { quotas } = quotasOf(...levels.slice(first).reverse());
    const allowance = quotas.allowanceOf("app", "a");
    allowance.use("producer_byte_rate", 1_000);
    equal(allowance.throttleTimeMs("producer_byte_rate"), Math.ceil(1_000_000 / (first + 1)) - LIMITS.quotaWindowMs);
    equal(allowance.throttleTimeMs("consumer_byte_rate"), 0, "there is none for it");
  }
});

test("a client that has used up the window pauses until the rate has caught up", () => {
  const { quotas, clock } = quotasOf({ user: "app", limits: sending(100) });
  const allowance = quotas.allowanceOf("app", "");
  allowance.use("producer_byte_rate", 100 * WINDOW_S);
  equal(allowance.throttleTimeMs("producer_byte_rate"), 0);
  allowance.use("producer_byte_rate", 250);
  equal(allowance.throttleTimeMs("producer_byte_rate"), 2_500);
  clock.advance(2_499);
  equal(allowance.throttleTimeMs("producer_byte_rate"), 1);
  clock.advance(1);
  equal(allowance.throttleTimeMs("producer_byte_rate"), 0);
  clock.advance(1_000_000);
  allowance.use("producer_byte_rate", 100 * WINDOW_S + 100);
  equal(allowance.throttleTimeMs("producer_byte_rate"), 1_000, "idle time is not saved up beyond the window");
});

test("a share of a node's time is used by work and not by waits", () => {
  const { quotas, clock } = quotasOf({ user: "app", limits: { request_percentage: 12.5 } });
  const allowance = quotas.allowanceOf("app", "");
  equal(allowance.work(() => "done"), "done");
  // An eighth of the window.
  allowance.work(() => clock.advance(LIMITS.quotaWindowMs / 8));
  equal(allowance.throttleTimeMs("request_percentage"), 0);
  throws(() =>
    allowance.work(() => {
      clock.advance(1_000);
      throw new Error("work that fails is work");
    })
  );
  const pauseMs = allowance.throttleTimeMs("request_percentage");
  ok(pauseMs > 5_000 && pauseMs <= 8_000, `${pauseMs}`);
  clock.advance(pauseMs);
  equal(allowance.throttleTimeMs("request_percentage"), 0);
});

test("use under an earlier quota causes no pause, and is not granted again", () => {
  const { quotas } = quotasOf({ user: "app", limits: sending(10) });
  const allowance = quotas.allowanceOf("app", "");
  allowance.use("producer_byte_rate", 100_000);
  ok(allowance.throttleTimeMs("producer_byte_rate") > 9_000_000);
  quotas.apply(quotaRecord({ user: "app", limits: sending(1_000) }));
  equal(allowance.throttleTimeMs("producer_byte_rate"), 0);
  allowance.use("producer_byte_rate", 1_000);
  equal(allowance.throttleTimeMs("producer_byte_rate"), 1_000);
});

test("everybody has the quota of everybody for itself, and a user shares its own among its client ids", () => {
  const { quotas } = quotasOf({ user: null, limits: sending(1) }, { user: "app", limits: sending(1) });
  const pauseOf = (user: string, clientId: string) =>
    quotas.allowanceOf(user, clientId).throttleTimeMs("producer_byte_rate");
  for (const user of ["app", "other"]) {
    equal(pauseOf(user, "a"), 0);
    quotas.allowanceOf(user, "a").use("producer_byte_rate", 1_000);
    ok(pauseOf(user, "b") > 0, "another client id is no way around it");
  }
  equal(pauseOf("third", "a"), 0);
});

test("client ids beyond those that are counted are counted together, until some have been idle", () => {
  const { quotas, clock } = quotasOf({ clientId: null, limits: sending(1) });
  const pauseOf = (clientId: string) => quotas.allowanceOf("app", clientId).throttleTimeMs("producer_byte_rate");
  for (let id = 0; id < LIMITS.quotaMetersMax; id += 1) {
    quotas.allowanceOf("app", `${id}`).use("producer_byte_rate", 1);
  }
  equal(pauseOf("new"), 0);
  quotas.allowanceOf("app", "new").use("producer_byte_rate", 1_000);
  ok(pauseOf("newer") > 0);
  clock.advance(1_000);
  equal(pauseOf("newest"), 0);
});

test("neither many connections, nor many client ids, nor compressed batches send more than the quota", async () => {
  await using opened = await openBroker({ secretFile: "secret" });
  await opened.broker.createTopic("orders");
  const gate = await gateOf(opened);
  await opened.broker.security.alterQuotas([{ user: "app", limits: sending(1_000) }]);
  const connections = Array.from(
    { length: 7 },
    (_, at) => gate.byCertificate("app", `10.0.0.${at + 1}`).withClientId(`client ${at}`),
  );
  const taken = await sendsTaken(connections, 1_000);
  ok(taken > 0 && taken <= WINDOW_S + EXCESS_S + 1, `${taken}`);
  await send(gate.byCertificate("other", HERE), 1_000);
  opened.clock.advance(5_000);
  ok(await sendsTaken(connections, 1_000) <= 5 + 1);

  // A compressed batch counts as large as it comes and is kept.
  opened.clock.advance(1_000_000);
  const compressed = await zeros(100_000);
  ok(compressed.sizeBytes < 1_000);
  let bytes = 0;
  const [app] = connections;
  while (app!.security.allowance.throttleTimeMs("producer_byte_rate") === 0) {
    await app!.produceBatch("orders", 0, await zeros(100_000), { acks: "all" });
    bytes += compressed.sizeBytes;
  }
  ok(Math.abs(bytes - 1_000 * WINDOW_S) <= compressed.sizeBytes);

  // One that the topic stores uncompressed counts as large as it is then.
  opened.clock.advance(1_000_000);
  await opened.broker.createTopic("plain", { config: { "compression.type": "uncompressed" } });
  await app!.produceBatch("plain", 0, compressed, { acks: "all" });
  ok(app!.security.allowance.throttleTimeMs("producer_byte_rate") >= (100 - WINDOW_S) * 1_000);
});

async function zeros(bytes: number): Promise<RecordBatch> {
  const batch = parseRecordBatch(await compressedBatchOf("gzip", ["0".repeat(bytes)]), 0, {
    verifyCrc: false,
    batchBytesMax: LIMITS.batchBytesMax,
  });
  ok(!isBatchParseError(batch));
  return batch;
}

test("all that is read counts: fetches, leases, lookups by key", async () => {
  await using opened = await openBroker({ secretFile: "secret", offsetsTopicPartitions: 1 });
  const { broker } = opened;
  await broker.createTopic("orders", { partitions: 1, config: { "cleanup.policy": "compact" } });
  const key = new Uint8Array([1]);
  await broker.produceRecords("orders", [{ record: { key, value: new Uint8Array(1_000), headers: [] } }], {
    acks: "all",
  });
  const gate = await gateOf(opened);
  await broker.security.alterQuotas([{ user: null, limits: { consumer_byte_rate: 10 } }]);
  const reads: Readonly<Record<string, (view: BrokerApi) => Promise<unknown>>> = {
    fetch: (view) =>
      view.fetch({
        partitions: [{ topic: "orders", partition: 0, offset: 0, maxBytes: 10_000 }],
        minBytes: 0,
        waitMs: 0,
        maxBytes: 10_000,
      }).result,
    leases: (view) =>
      view.groups.leases.take("workers", {
        topics: ["orders"],
        mode: "share",
        recordsMax: 1,
        bytesMax: 10_000,
        waitMs: 0,
        leaseMs: 1_000,
        attemptsMax: 100,
      }).result,
    lookups: (view) => view.keys.lookUp({ topic: "orders", key, waitMs: 1_000 }),
  };
  for (const [user, read] of Object.entries(reads)) {
    const view = gate.byCertificate(user, HERE);
    await read(view);
    ok(view.security.allowance.throttleTimeMs("consumer_byte_rate") > 80_000, user);
    await rejects(read(view), { code: "overloaded" }, user);
  }
});

test("over HTTP a client that has used up its quota gets 429, and is told when to come again", async () => {
  await using opened = await openBroker();
  await opened.broker.createTopic("orders");
  const gate = await Authenticator.open({
    broker: opened.broker,
    securityStore: opened.broker.securityStore,
    platform: { ...platform, clock: opened.clock },
    adminPasswords: [],
  });
  await opened.broker.security.alterQuotas([{ user: "ANONYMOUS", limits: sending(100) }]);
  const app = openHttp(gate.anonymous);
  const post = async (bytes: number) => {
    const url = "http://localhost/v1/topics/orders/raw";
    const request = new Request(url, { method: "POST", body: new Uint8Array(bytes) });
    return await app.handle(request, requestContext(request));
  };
  equal((await post(100 * (WINDOW_S + EXCESS_S) + 300)).status, 200);
  const refused = await post(1);
  equal(refused.status, 429);
  const seconds = Number(refused.headers.get("retry-after"));
  ok(seconds === 3 || seconds === 4, `${seconds}`);
  match((await refused.json()).detail, /producer_byte_rate/);
  opened.clock.advance(seconds * 1_000);
  equal((await post(1)).status, 200);
});

test("whose requests have taken their share of time is refused over each protocol, but for health checks", async () => {
  await using opened = await openOrders({ secretFile: "secret" });
  const { broker, clock } = opened;
  const gate = await gateOf(opened);
  await broker.security.alterQuotas([{ user: null, limits: { request_percentage: 10 } }]);
  const app = gate.byCertificate("app", HERE);
  const ask = async (view: BrokerApi) => [
    await askHttp(view, "GET /v1/topics"),
    await askHttp(view, "GET /livez"),
    (await askGrpc(view, "/sentinel.Sentinel/FetchMetadata")).slice(0, 2).trim(),
    await askNative(view, "metadata", /overloaded/),
    await askNative(view, "ping", /overloaded/),
  ];
  const taken = [200, 200, "0", false, false];
  deepEqual(await ask(app), taken);
  app.security.allowance.work(() => clock.advance(3_000));
  deepEqual(await ask(app), [429, 200, "14", true, false]);
  deepEqual(await ask(gate.byCertificate("other", HERE)), taken);
  deepEqual(await ask(gate.byUser("admin", HERE)), taken);
  clock.advance(30_000);
  deepEqual(await ask(app), taken);
});

test("a stream over gRPC goes on when its quota allows", async () => {
  await using opened = await openBroker({ secretFile: "secret" });
  const { broker, clock } = opened;
  await broker.createTopic("orders", { partitions: 1 });
  for (let count = 0; count < 2; count += 1) await send(broker, 1_000);
  const view = (await gateOf(opened)).byCertificate("app", HERE);
  await broker.security.alterQuotas([{ user: "app", limits: { consumer_byte_rate: 10 } }]);
  const grpc = openGrpc({ view });
  const request = messageBytes(CONSUME_REQUEST, { topic: "orders", max_bytes: 1 });
  await grpc.startCall("/sentinel.Sentinel/Consume", request);
  const records = () => grpc.messages(RECORD).length;
  equal(records(), 1);
  const pauseMs = view.security.allowance.throttleTimeMs("consumer_byte_rate");
  ok(pauseMs > 80_000);
  clock.advance(pauseMs);
  grpc.clock.advance(pauseMs - 1);
  await grpc.drain();
  equal(records(), 1);
  grpc.clock.advance(1);
  await grpc.drain();
  equal(records(), 2);
  equal(statusIn(grpc.frames.lines, 1), "0");
  grpc.session.close();
});

test("quotas outlast a restart and a snapshot, and go with their last limit", async () => {
  const first = await openBroker();
  const changes: readonly QuotaChange[] = [
    { user: "app", limits: { producer_byte_rate: 1, consumer_byte_rate: 2 } },
    { user: "app", clientId: null, limits: { consumer_byte_rate: 3 } },
    { clientId: "gone", limits: { consumer_byte_rate: 4 } },
  ];
  const { securityStore: access } = first.broker;
  await access.alterQuotas(changes);
  await access.alterQuotas([
    { user: "app", limits: { producer_byte_rate: null } },
    { clientId: "gone", limits: { consumer_byte_rate: null } },
    { clientId: "never", limits: { consumer_byte_rate: null } },
  ]);
  const left = [{ user: "app", limits: { consumer_byte_rate: 2 } }, changes[1]];
  deepEqual(access.quotas(), left);
  equal(access.size, 2);
  await first.broker.close();
  await using second = await openBroker({}, first.disk, first.clock);
  deepEqual(second.broker.security.quotas(), left);
  const records = second.broker.securityStore.snapshot();
  for (const record of [{ type: "snapshot" }, ...records]) second.broker.securityStore.apply(record);
  deepEqual(second.broker.security.quotas(), left);
});

test("there are only so many quotas", async () => {
  await using opened = await openBroker();
  const { security: access } = opened.broker;
  const named = (from: number, count: number): QuotaChange[] =>
    Array.from({ length: count }, (_, at) => ({ user: `${from + at}`, limits: sending(1) }));
  await access.alterQuotas(named(0, LIMITS.quotasMax));
  await rejects(access.alterQuotas(named(LIMITS.quotasMax, 1)), { code: "overloaded" });
  await access.alterQuotas(named(0, 1));
  equal(access.quotas().length, LIMITS.quotasMax);
});
