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
import { openHttp, openOrders, sendGrpc, sendHttp, sendNative } from "./sample_requests.ts";
import { requestContext } from "../http/request_context.ts";
import { deepTest } from "../test_size.ts";

const platform = currentPlatform({ memory: true });
const CLIENT_HOST = "10.0.0.1";
const WINDOW_S = LIMITS.quotaWindowMs / 1_000;
const EXCESS_S = LIMITS.quotaExcessMs / 1_000;

function openAuthenticator({ broker, clock }: OpenedBroker): Promise<Authenticator> {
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

const produceLimit = (bytesPerSecond: number) => ({ producer_byte_rate: bytesPerSecond });
const value = (bytes: number) => ({ record: { key: null, value: new Uint8Array(bytes), headers: [] } });

async function send(broker: BrokerApi, bytes: number): Promise<void> {
  await broker.produceRecords("orders", [value(bytes)], { acks: "all" });
}

/** Sends records of `bytes` until one is rejected, and returns how many were accepted. */
async function countAcceptedSends(brokers: readonly BrokerApi[], bytes: number): Promise<number> {
  for (let accepted = 0;; accepted += 1) {
    try {
      await send(brokers[accepted % brokers.length]!, bytes);
    } catch (thrown) {
      ok(thrown instanceof SentinelError);
      equal(thrown.code, "overloaded");
      return accepted;
    }
  }
}

test("Quotas applies the most specific quota, in Kafka's order of precedence", () => {
  const levels: readonly Quota[] = [
    { user: "app", clientId: "a", limits: produceLimit(1) },
    { user: "app", clientId: null, limits: produceLimit(2) },
    { user: "app", limits: produceLimit(3) },
    { user: null, clientId: "a", limits: produceLimit(4) },
    { user: null, clientId: null, limits: produceLimit(5) },
    { user: null, limits: produceLimit(6) },
    { clientId: "a", limits: produceLimit(7) },
    { clientId: null, limits: produceLimit(8) },
  ];
  for (let first = 0; first < levels.length; first += 1) {
    // The order of creation must not matter.
    const { quotas } = quotasOf(...levels.slice(first).reverse());
    const quota = quotas.quotaFor("app", "a");
    quota.use("producer_byte_rate", 1_000);
    equal(quota.throttleTimeMs("producer_byte_rate"), Math.ceil(1_000_000 / (first + 1)) - LIMITS.quotaWindowMs);
    equal(quota.throttleTimeMs("consumer_byte_rate"), 0, "no consumer quota is set");
  }
});

test("Quotas throttles a client that exceeds the window until its average rate is within the quota", () => {
  const { quotas, clock } = quotasOf({ user: "app", limits: produceLimit(100) });
  const quota = quotas.quotaFor("app", "");
  quota.use("producer_byte_rate", 100 * WINDOW_S);
  equal(quota.throttleTimeMs("producer_byte_rate"), 0);
  quota.use("producer_byte_rate", 250);
  equal(quota.throttleTimeMs("producer_byte_rate"), 2_500);
  clock.advance(2_499);
  equal(quota.throttleTimeMs("producer_byte_rate"), 1);
  clock.advance(1);
  equal(quota.throttleTimeMs("producer_byte_rate"), 0);
  clock.advance(1_000_000);
  quota.use("producer_byte_rate", 100 * WINDOW_S + 100);
  equal(quota.throttleTimeMs("producer_byte_rate"), 1_000, "idle time must not accumulate beyond the window");
});

test("request_percentage quota counts processing time, not idle time", () => {
  const { quotas, clock } = quotasOf({ user: "app", limits: { request_percentage: 12.5 } });
  const quota = quotas.quotaFor("app", "");
  equal(quota.work(() => "done"), "done");
  // 12.5% of the window.
  quota.work(() => clock.advance(LIMITS.quotaWindowMs / 8));
  equal(quota.throttleTimeMs("request_percentage"), 0);
  throws(() =>
    quota.work(() => {
      clock.advance(1_000);
      throw new Error("failed requests also count");
    })
  );
  const throttleMs = quota.throttleTimeMs("request_percentage");
  ok(throttleMs > 5_000 && throttleMs <= 8_000, `${throttleMs}`);
  clock.advance(throttleMs);
  equal(quota.throttleTimeMs("request_percentage"), 0);
});

test("Quotas clears the throttle time when a quota changes, without granting a new burst", () => {
  const { quotas } = quotasOf({ user: "app", limits: produceLimit(10) });
  const quota = quotas.quotaFor("app", "");
  quota.use("producer_byte_rate", 100_000);
  ok(quota.throttleTimeMs("producer_byte_rate") > 9_000_000);
  quotas.apply(quotaRecord({ user: "app", limits: produceLimit(1_000) }));
  equal(quota.throttleTimeMs("producer_byte_rate"), 0);
  quota.use("producer_byte_rate", 1_000);
  equal(quota.throttleTimeMs("producer_byte_rate"), 1_000);
});

test("Quotas applies the default user quota per user, and shares a user's quota among its client ids", () => {
  const { quotas } = quotasOf({ user: null, limits: produceLimit(1) }, { user: "app", limits: produceLimit(1) });
  const throttleMsOf = (user: string, clientId: string) =>
    quotas.quotaFor(user, clientId).throttleTimeMs("producer_byte_rate");
  for (const user of ["app", "other"]) {
    equal(throttleMsOf(user, "a"), 0);
    quotas.quotaFor(user, "a").use("producer_byte_rate", 1_000);
    ok(throttleMsOf(user, "b") > 0, "a different client id must not bypass the quota");
  }
  equal(throttleMsOf("third", "a"), 0);
});

test("Quotas shares one meter among the client ids beyond a user's share of quotaMetersMax, until idle meters expire", () => {
  const { quotas, clock } = quotasOf({ clientId: null, limits: produceLimit(1) });
  const throttleMsOf = (clientId: string) => quotas.quotaFor("app", clientId).throttleTimeMs("producer_byte_rate");
  for (let id = 0; id < LIMITS.quotaMetersMax / 2; id += 1) {
    quotas.quotaFor("app", `${id}`).use("producer_byte_rate", 1);
  }
  equal(throttleMsOf("new"), 0);
  quotas.quotaFor("app", "new").use("producer_byte_rate", 1_000);
  ok(throttleMsOf("newer") > 0);
  equal(quotas.quotaFor("other", "newer").throttleTimeMs("producer_byte_rate"), 0);
  clock.advance(1_000);
  equal(throttleMsOf("newest"), 0);
});

test("produce quota cannot be bypassed with many connections, many client ids or compression", async () => {
  await using opened = await openBroker({ secretFile: "secret" });
  await opened.broker.createTopic("orders");
  const authenticator = await openAuthenticator(opened);
  await opened.broker.security.alterQuotas([{ user: "app", limits: produceLimit(1_000) }]);
  const connections = Array.from(
    { length: 7 },
    (_, at) => authenticator.byCertificate("app", `10.0.0.${at + 1}`).withClientId(`client ${at}`),
  );
  const accepted = await countAcceptedSends(connections, 1_000);
  ok(accepted > 0 && accepted <= WINDOW_S + EXCESS_S + 1, `${accepted}`);
  await send(authenticator.byCertificate("other", CLIENT_HOST), 1_000);
  opened.clock.advance(5_000);
  ok(await countAcceptedSends(connections, 1_000) <= 5 + 1);

  // A compressed batch counts with its compressed size if it is stored as sent.
  opened.clock.advance(1_000_000);
  const compressed = await zeros(100_000);
  ok(compressed.sizeBytes < 1_000);
  let bytes = 0;
  const [app] = connections;
  while (app!.security.quota.throttleTimeMs("producer_byte_rate") === 0) {
    await app!.produceBatch("orders", 0, await zeros(100_000), { acks: "all" });
    bytes += compressed.sizeBytes;
  }
  ok(Math.abs(bytes - 1_000 * WINDOW_S) <= compressed.sizeBytes);

  // It counts with its uncompressed size if the topic stores it uncompressed.
  opened.clock.advance(1_000_000);
  await opened.broker.createTopic("plain", { config: { "compression.type": "uncompressed" } });
  await app!.produceBatch("plain", 0, compressed, { acks: "all" });
  ok(app!.security.quota.throttleTimeMs("producer_byte_rate") >= (100 - WINDOW_S) * 1_000);
});

async function zeros(bytes: number): Promise<RecordBatch> {
  const batch = parseRecordBatch(await compressedBatchOf("gzip", ["0".repeat(bytes)]), 0, {
    verifyCrc: false,
    batchBytesMax: LIMITS.batchBytesMax,
  });
  ok(!isBatchParseError(batch));
  return batch;
}

test("consumer quota counts fetches, leases and key lookups", async () => {
  await using opened = await openBroker({ secretFile: "secret", offsetsTopicPartitions: 1 });
  const { broker } = opened;
  await broker.createTopic("orders", { partitions: 1, config: { "cleanup.policy": "compact" } });
  const key = new Uint8Array([1]);
  await broker.produceRecords("orders", [{ record: { key, value: new Uint8Array(1_000), headers: [] } }], {
    acks: "all",
  });
  const authenticator = await openAuthenticator(opened);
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
      view.groups.leases.acquire("workers", {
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
    const view = authenticator.byCertificate(user, CLIENT_HOST);
    await read(view);
    ok(view.security.quota.throttleTimeMs("consumer_byte_rate") > 80_000, user);
    await rejects(read(view), { code: "overloaded" }, user);
  }
});

test("HTTP API returns 429 with Retry-After to a client that exceeds its quota", async () => {
  await using opened = await openBroker();
  await opened.broker.createTopic("orders");
  const authenticator = await Authenticator.open({
    broker: opened.broker,
    securityStore: opened.broker.securityStore,
    platform: { ...platform, clock: opened.clock },
    adminPasswords: [],
  });
  await opened.broker.security.alterQuotas([{ user: "ANONYMOUS", limits: produceLimit(100) }]);
  const app = openHttp(authenticator.anonymous);
  const post = async (bytes: number) => {
    const url = "http://localhost/v1/topics/orders/raw";
    const request = new Request(url, { method: "POST", body: new Uint8Array(bytes) });
    return await app.handle(request, requestContext(request));
  };
  equal((await post(100 * (WINDOW_S + EXCESS_S) + 300)).status, 200);
  const rejected = await post(1);
  equal(rejected.status, 429);
  const seconds = Number(rejected.headers.get("retry-after"));
  ok(seconds === 3 || seconds === 4, `${seconds}`);
  match((await rejected.json()).detail, /producer_byte_rate/);
  opened.clock.advance(seconds * 1_000);
  equal((await post(1)).status, 200);
});

test("request_percentage quota rejects HTTP, gRPC and native requests, except health checks", async () => {
  await using opened = await openOrders({ secretFile: "secret" });
  const { broker, clock } = opened;
  const authenticator = await openAuthenticator(opened);
  await broker.security.alterQuotas([{ user: null, limits: { request_percentage: 10 } }]);
  const app = authenticator.byCertificate("app", CLIENT_HOST);
  const sendAll = async (view: BrokerApi) => [
    await sendHttp(view, "GET /v1/topics"),
    await sendHttp(view, "GET /livez"),
    (await sendGrpc(view, "/sentinel.Sentinel/FetchMetadata")).slice(0, 2).trim(),
    await sendNative(view, "metadata", /overloaded/),
    await sendNative(view, "ping", /overloaded/),
  ];
  const accepted = [200, 200, "0", false, false];
  deepEqual(await sendAll(app), accepted);
  app.security.quota.work(() => clock.advance(3_000));
  deepEqual(await sendAll(app), [429, 200, "14", true, false]);
  deepEqual(await sendAll(authenticator.byCertificate("other", CLIENT_HOST)), accepted);
  deepEqual(await sendAll(authenticator.byUser("admin", CLIENT_HOST)), accepted);
  clock.advance(30_000);
  deepEqual(await sendAll(app), accepted);
});

test("gRPC stream resumes after its throttle time", async () => {
  await using opened = await openBroker({ secretFile: "secret" });
  const { broker, clock } = opened;
  await broker.createTopic("orders", { partitions: 1 });
  for (let count = 0; count < 2; count += 1) await send(broker, 1_000);
  const view = (await openAuthenticator(opened)).byCertificate("app", CLIENT_HOST);
  await broker.security.alterQuotas([{ user: "app", limits: { consumer_byte_rate: 10 } }]);
  const grpc = openGrpc({ view });
  const request = messageBytes(CONSUME_REQUEST, { topic: "orders", max_bytes: 1 });
  await grpc.startCall("/sentinel.Sentinel/Consume", request);
  const records = () => grpc.messages(RECORD).length;
  equal(records(), 1);
  const throttleMs = view.security.quota.throttleTimeMs("consumer_byte_rate");
  ok(throttleMs > 80_000);
  clock.advance(throttleMs);
  grpc.clock.advance(throttleMs - 1);
  await grpc.drain();
  equal(records(), 1);
  grpc.clock.advance(1);
  await grpc.drain();
  equal(records(), 2);
  equal(statusIn(grpc.frames.lines, 1), "0");
  grpc.session.close();
});

test("quotas survive a restart and a snapshot, and are deleted with their last limit", async () => {
  const first = await openBroker();
  const changes: readonly QuotaChange[] = [
    { user: "app", limits: { producer_byte_rate: 1, consumer_byte_rate: 2 } },
    { user: "app", clientId: null, limits: { consumer_byte_rate: 3 } },
    { clientId: "gone", limits: { consumer_byte_rate: 4 } },
  ];
  const { securityStore: security } = first.broker;
  await security.alterQuotas(changes);
  await security.alterQuotas([
    { user: "app", limits: { producer_byte_rate: null } },
    { clientId: "gone", limits: { consumer_byte_rate: null } },
    { clientId: "never", limits: { consumer_byte_rate: null } },
  ]);
  const remaining = [{ user: "app", limits: { consumer_byte_rate: 2 } }, changes[1]];
  deepEqual(security.quotas(), remaining);
  equal(security.size, 2);
  await first.broker.close();
  await using second = await openBroker({}, first.disk, first.clock);
  deepEqual(second.broker.security.quotas(), remaining);
  const records = second.broker.securityStore.snapshot();
  for (const record of [{ type: "snapshot" }, ...records]) second.broker.securityStore.apply(record);
  deepEqual(second.broker.security.quotas(), remaining);
});

deepTest("alterQuotas enforces quotasMax", async () => {
  await using opened = await openBroker();
  const { security } = opened.broker;
  const named = (from: number, count: number): QuotaChange[] =>
    Array.from({ length: count }, (_, at) => ({ user: `${from + at}`, limits: produceLimit(1) }));
  await security.alterQuotas(named(0, LIMITS.quotasMax));
  await rejects(security.alterQuotas(named(LIMITS.quotasMax, 1)), { code: "overloaded" });
  await security.alterQuotas(named(0, 1));
  equal(security.quotas().length, LIMITS.quotasMax);
});
