import { deepEqual, equal, match, ok } from "node:assert/strict";
import { gzipSync } from "node:zlib";
import { test } from "node:test";
import { SentinelError } from "../../../src/base/errors.ts";
import { LIMITS } from "../../../src/base/limits.ts";
import { concatBytes } from "../../../src/bytes/concat.ts";
import { messageBytes } from "../../../src/protocols/grpc/protobuf/write_message.ts";
import { HEALTH_FILE } from "../../../src/protocols/grpc/health_service.ts";
import { REFLECTION_REQUEST, REFLECTION_RESPONSE } from "../../../src/protocols/grpc/reflection_service.ts";
import { CONSUME_REQUEST, PRODUCE_REQUEST, RECORD, SENTINEL_FILE } from "../../../src/protocols/grpc/sentinel_proto.ts";
import { buildRecordBatch } from "../../../src/records/build_batch.ts";
import { openBroker } from "../../broker/broker_fixture.ts";
import { openGrpc, SENTINEL, statusIn } from "./grpc_fixture.ts";
import { frame, framed, headers, requestFields, uint32 } from "./http2_peer.ts";

const { Produce, Consume, FetchMetadata } = SENTINEL_FILE.service.methods;
const bytes = (text: string) => new TextEncoder().encode(text);
const text = (value: Uint8Array) => new TextDecoder().decode(value);
const MS = 1_000_000n;
const FOLLOW = { metadata: [["sentinel-follow", "true"]] } as const;

function open(options = {}, settings: Iterable<number> = []) {
  const grpc = openGrpc(options, settings);
  return {
    ...grpc,
    produce: (request: Parameters<typeof messageBytes<(typeof PRODUCE_REQUEST)["fields"]>>[1]) =>
      grpc.call(`${SENTINEL}Produce`, Produce, request),
    consume: (request: Parameters<typeof messageBytes<(typeof CONSUME_REQUEST)["fields"]>>[1], more = {}) =>
      grpc.call(`${SENTINEL}Consume`, Consume, request, more),
  };
}

test("Produce returns the base offset and timestamp, and Consume returns every record field", async () => {
  const { produce, consume, clock } = open();
  const nowNs = BigInt(clock.nowMs()) * MS;
  const first = await produce({
    topic: "t",
    records: [{ key: bytes("k"), value: bytes("a"), timestamp: 1_500_000_000_123_000_000n }, { value: bytes("b") }],
    acks: 2,
  });
  deepEqual(first, {
    replies: [{ base_offset: 0n, timestamp: 1_500_000_000_123_000_000n, error: undefined }],
    status: "0",
  });
  const second = await produce({ topic: "t", records: [{ value: bytes("c") }] });
  deepEqual(second.replies, [{ base_offset: 2n, timestamp: nowNs, error: undefined }]);
  const { replies, status } = await consume({ topic: "t" });
  equal(status, "0");
  deepEqual(replies.map(({ key, value, offset, timestamp }) => [text(key), text(value), offset, timestamp]), [
    ["k", "a", 0n, 1_500_000_000_123_000_000n],
    ["", "b", 1n, nowNs],
    ["", "c", 2n, nowNs],
  ]);
});

test("Produce passes acks to the broker and rejects an unknown value", async () => {
  const { produce, broker } = open();
  for (const acks of [0, 1, 2]) await produce({ topic: "t", records: [{}], acks });
  deepEqual(broker.produceCalls.map((call) => call.acks), ["none", "leader", "all"]);
  equal((await produce({ topic: "t", records: [{}], acks: 3 })).status, "3 acks must be 0, 1 or 2, got 3");
});

test("Produce without records returns the next offset", async () => {
  const { produce } = open();
  deepEqual((await produce({ topic: "t" })).replies[0]?.base_offset, 0n);
  await produce({ topic: "t", records: [{}, {}] });
  deepEqual((await produce({ topic: "t", partition: -1 })).replies[0]?.base_offset, 2n);
});

test("Produce rejects invalid requests with the expected status and does not create the topic", async () => {
  const { produce, broker } = open();
  equal((await produce({ records: [{}] })).status, "3 topic is required");
  equal((await produce({ topic: "t", partition: -2 })).status, "3 partition -2 does not exist");
  equal((await produce({ topic: "t", partition: 7 })).status, "3 partition 7 does not exist");
  deepEqual(broker.topicNames(), []);
  broker.produceError = new SentinelError("storage_error", "the disk is full");
  equal((await produce({ topic: "t", records: [{}] })).status, "13 failed to write: the disk is full");
  const closed = open({ autoCreate: false });
  equal((await closed.produce({ topic: "grün", records: [{}] })).status, "5 topic grün not found");
});

test("Consume starts at the requested offset and stops at the end of the log", async () => {
  const { produce, consume, broker } = open();
  await produce({ topic: "t", records: ["a", "b", "c", "d"].map((value) => ({ value: bytes(value) })) });
  const values = async (offset: bigint) =>
    (await consume({ topic: "t", offset })).replies.map((record) => text(record.value));
  deepEqual([await values(0n), await values(2n), await values(-1n), await values(4n), await values(99n)], [
    ["a", "b", "c", "d"],
    ["c", "d"],
    [],
    [],
    [],
  ]);
  await broker.deleteRecordsBefore("t", 0, 3);
  deepEqual(await values(0n), ["d"]);
  match((await consume({ topic: "t", offset: 1n })).status, /^11 offset 1 is outside/);
  equal((await consume({})).status, "3 topic is required");
  equal((await consume({ topic: "x" })).status, "5 topic x not found");
  equal((await consume({ topic: "t", partition: 1 })).status, "3 partition 1 does not exist");
  equal((await consume({ topic: "t", partition: -1 })).status, "3 partition -1 does not exist");
  equal((await consume({ topic: "t", offset: -2n })).status, "3 offset must be -1 or greater, got -2");
});

test("Consume with sentinel-follow streams new records until the client cancels", async () => {
  const { produce, startCall, broker, drain, messages, session, send, memory } = open();
  await produce({ topic: "t", records: [{ value: bytes("old") }] });
  const opened = await startCall(
    `${SENTINEL}Consume`,
    messageBytes(CONSUME_REQUEST, { topic: "t", offset: -1n }),
    FOLLOW,
  );
  deepEqual(opened, ["headers 3 :status=200 content-type=application/grpc grpc-accept-encoding=identity,gzip"]);
  equal(broker.waits, 1);
  broker.append("t", 0, buildRecordBatch([{ key: null, value: bytes("new"), headers: [] }], { nowMs: 1 }));
  await drain();
  deepEqual(messages(RECORD).map((record) => text(record.value)), ["new"]);
  equal(broker.waits, 1);
  deepEqual(await send(frame("reset", 0, 3, uint32(8))), []);
  deepEqual([broker.waits, session.callCount, memory.heldBytes], [0, 0, 0]);
});

test("GrpcSession ends a call at its deadline and cancels its fetch", async () => {
  const { startCall, broker, clock, drain, frames, lastId } = open();
  await broker.createTopic("t");
  const metadata = [...FOLLOW.metadata, ["grpc-timeout", "500m"]] as const;
  await startCall(`${SENTINEL}Consume`, messageBytes(CONSUME_REQUEST, { topic: "t" }), { metadata });
  clock.advance(499);
  deepEqual(await drain(), []);
  clock.advance(1);
  await drain();
  equal(statusIn(frames.lines, lastId()), "4 deadline exceeded");
  equal(broker.waits, 0);
});

test("GrpcSession shutdown ends streams with UNAVAILABLE and lets in-flight calls finish", async () => {
  const { startCall, broker, session, drain, frames } = open();
  await broker.createTopic("t");
  let release = (): void => {};
  broker.produceGate = new Promise((resolve) => release = resolve);
  await startCall(`${SENTINEL}Consume`, messageBytes(CONSUME_REQUEST, { topic: "t" }), FOLLOW);
  await startCall("/grpc.health.v1.Health/Watch", new Uint8Array(0));
  await startCall(`${SENTINEL}Produce`, messageBytes(PRODUCE_REQUEST, { topic: "t", records: [{}] }));
  session.finish();
  await drain();
  deepEqual([1, 3, 5].map((id) => statusIn(frames.lines, id)), [
    "14 The broker is shutting down",
    "14 The broker is shutting down",
    "no status",
  ]);
  equal(session.isOver, false);
  release();
  await drain();
  equal(statusIn(frames.lines, 5), "0");
  equal(session.isOver, true);
});

test("Consume ends a following stream when the broker cancels waits, before the session shuts down", async () => {
  await using opened = await openBroker();
  await opened.broker.createTopic("t");
  const { startCall, drain, frames } = open({ view: opened.broker });
  await startCall(`${SENTINEL}Consume`, messageBytes(CONSUME_REQUEST, { topic: "t" }), FOLLOW);
  opened.broker.endWaits();
  await drain();
  equal(statusIn(frames.lines, 1), "14 The broker is shutting down");
});

test("FetchMetadata returns brokers and sorted topics, with an error for unknown topics", async () => {
  const { call, broker } = open({ partitions: 2 });
  await broker.createTopic("b");
  await broker.createTopic("a");
  const fetchMetadata = (topics: string[]) => call(`${SENTINEL}FetchMetadata`, FetchMetadata, { topics });
  const all = (await fetchMetadata([])).replies[0]!;
  deepEqual([all.controller_id, all.brokers], [1, [{ id: 1, host: "127.0.0.1", port: 9092 }]]);
  deepEqual(all.topics.map(({ name, partitions }) => [name, partitions.length]), [["a", 2], ["b", 2]]);
  deepEqual(all.topics[0]!.partitions[1], { partition_id: 1, leader: 1, replicas: [1], isr: [1], error: undefined });
  const some = (await fetchMetadata(["x", "a", "x"])).replies[0]!;
  deepEqual(some.topics.map(({ name, error }) => [name, error]), [
    ["a", undefined],
    ["x", { code: 3, message: "topic x not found" }],
  ]);
});

test("Health reports the serving status, and reflection lists the services", async () => {
  const { call, startCall, messages, broker } = open();
  const { Check } = HEALTH_FILE.service.methods;
  const check = (service: string) => call("/grpc.health.v1.Health/Check", Check, { service });
  deepEqual(await check("sentinel.Sentinel"), { replies: [{ status: 1 }], status: "0" });
  broker.notReadyReasons = ["The cluster has no controller"];
  deepEqual((await check("")).replies, [{ status: 2 }]);
  equal((await check("x")).status, "5 unknown service x");
  for (const version of ["v1", "v1alpha"]) {
    const path = `/grpc.reflection.${version}.ServerReflection/ServerReflectionInfo`;
    await startCall(path, messageBytes(REFLECTION_REQUEST, { list_services: "" }));
    deepEqual(messages(REFLECTION_RESPONSE)[0]?.list_services_response?.service.map(({ name }) => name), [
      "sentinel.Sentinel",
      "grpc.health.v1.Health",
      "grpc.reflection.v1.ServerReflection",
      "grpc.reflection.v1alpha.ServerReflection",
    ]);
    await startCall(path, messageBytes(REFLECTION_REQUEST, { file_containing_symbol: "x" }));
    deepEqual(messages(REFLECTION_RESPONSE)[0]?.error_response, { error_code: 5, error_message: "x not found" });
  }
});

test("Health, which is unauthenticated, accepts only small messages, compressed or not", async () => {
  const { startCall, frames, lastId, drain } = open();
  for (const [more, status] of [[-1, /^5 /], [0, /^5 /], [1, /^8 /]] as const) {
    const service = "x".repeat(LIMITS.grpcOpenMessageBytesMax - 3 + more);
    const message = messageBytes(HEALTH_FILE.service.methods.Check.request, { service });
    const packed = gzipSync(message);
    for (const body of [framed(message), Uint8Array.of(1, ...uint32(packed.length), ...packed)]) {
      await startCall("/grpc.health.v1.Health/Check", message, { body, metadata: [["grpc-encoding", "gzip"]] });
      while (statusIn(frames.lines, lastId()) === "no status") await drain();
      match(statusIn(frames.lines, lastId()), status);
    }
  }
});

test("GrpcSession counts a compressed message at its decompressed size and rejects it if memory is full", async () => {
  for (const isFull of [false, true]) {
    const { session, broker, memory, frames, drain, startCall } = open();
    const produceRecords = broker.produceRecords.bind(broker);
    let heldBytes = 0;
    broker.produceRecords = (...args) => {
      heldBytes = memory.heldBytes;
      return produceRecords(...args);
    };
    const message = messageBytes(PRODUCE_REQUEST, { topic: "t", records: [{ value: new Uint8Array(500_000) }] });
    const packed = gzipSync(message);
    const body = Uint8Array.of(1, ...uint32(packed.length), ...packed);
    memory.isFull = isFull;
    await startCall(`${SENTINEL}Produce`, message, { body, metadata: [["grpc-encoding", "gzip"]] });
    while (statusIn(frames.lines, 1) === "no status") await drain();
    match(statusIn(frames.lines, 1), isFull ? /request memory limit reached/ : /^0$/);
    equal(heldBytes > message.length, !isFull);
    equal(session.heldBytes, 0);
  }
});

test("GrpcSession counts the headers of a non-gRPC request until it ends", async () => {
  const { send, memory } = open();
  await send(
    headers(1, [[":method", "POST"], [":scheme", "http"], [":path", "/"], ...Array(50).fill(["x", "y".repeat(100)])]),
  );
  ok(memory.heldBytes > 5_000);
  await send(frame("data", 1, 1, []));
  equal(memory.heldBytes, 0);
});

test("GrpcSession limits a stream's queued messages and counts their memory", async () => {
  const message = messageBytes(REFLECTION_REQUEST, { host: "x".repeat(200) });
  for (const [more, status] of [[-1, /^no status/], [0, /^no status/], [1, /waiting for a response/]] as const) {
    // The client's window is zero, so no response can be sent.
    const { startCall, frames, memory, session, drain } = open({}, [0, 4, ...uint32(0)]);
    const count = LIMITS.grpcWaitingMessagesMax + more;
    const body = concatBytes(Array(count).fill(framed(message)));
    await startCall("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", message, { body, isOpen: true });
    match(statusIn(frames.lines, 1), status);
    equal(memory.heldBytes > count * message.length, more <= 0);
    session.close();
    await drain();
    equal(session.heldBytes, 0);
  }
});

test("GrpcSession accepts gzip and rejects other message encodings", async () => {
  const { startCall, broker, frames, lastId, drain } = open();
  /** Polls for the status, because decompression runs on another thread. */
  const status = async (): Promise<string> => {
    while (statusIn(frames.lines, lastId()) === "no status") await drain();
    return statusIn(frames.lines, lastId());
  };
  const plain = messageBytes(PRODUCE_REQUEST, { topic: "t", records: [{ value: new Uint8Array(5_000) }] });
  const body = framed(gzipSync(plain), 1);
  await startCall(`${SENTINEL}Produce`, plain, { body, metadata: [["grpc-encoding", "gzip"]] });
  equal(await status(), "0");
  equal(broker.counters.recordsProduced, 1);
  await startCall(`${SENTINEL}Produce`, plain, { body, metadata: [["grpc-encoding", "snappy"]] });
  match(await status(), /^12 .*snappy/);
  const bomb = framed(gzipSync(new Uint8Array(LIMITS.grpcMessageBytesMax + 1)), 1);
  await startCall(`${SENTINEL}Produce`, plain, { body: bomb, metadata: [["grpc-encoding", "gzip"]] });
  match(await status(), /^8 /);
});

test("GrpcSession rejects an invalid call with a descriptive status", async () => {
  const { startCall, send, frames, lastId, bugs } = open();
  const status = async (path: string, body: Uint8Array): Promise<string> => {
    await startCall(path, new Uint8Array(0), { body });
    return statusIn(frames.lines, lastId());
  };
  equal(await status(`${SENTINEL}Nope`, framed(new Uint8Array(0))), `12 unknown method ${SENTINEL}Nope`);
  match(await status(`${SENTINEL}Produce`, framed(Uint8Array.of(255, 255))), /^3 ProduceRequest: /);
  equal(await status(`${SENTINEL}Produce`, new Uint8Array(0)), "3 missing request message");
  equal(await status(`${SENTINEL}Produce`, framed(new Uint8Array(9)).subarray(0, 9)), "3 truncated request message");
  equal(await status(`${SENTINEL}Produce`, framed(new Uint8Array(0), 2)), "3 invalid compressed flag 2");
  const limit = LIMITS.grpcMessageBytesMax;
  const tooLarge = Uint8Array.from([0, ...uint32(limit + 1)]);
  equal(
    await status(`${SENTINEL}Produce`, tooLarge),
    `8 message of ${limit + 1} bytes exceeds the limit of ${limit}`,
  );
  const id = lastId() + 2;
  const long = headers(id, requestFields(`${SENTINEL}Produce`, [["x", "y".repeat(16_100)]]));
  await send(long, frame("data", 1, id, framed(new Uint8Array(0))));
  match(statusIn(frames.lines, id), /^8 metadata of \d+ bytes exceeds the limit of 16384/);
  deepEqual(await send(headers(id + 2, [[":method", "GET"], [":scheme", "http"], [":path", "/"]], 5)), [
    `headers ${id + 2} :status=415 content-type=text/plain`,
    `data ${id + 2} 89`,
    `data ${id + 2} END 0`,
  ]);
  deepEqual(bugs, []);
});

test("GrpcSession opens the window for a large message in steps while memory is available", async () => {
  const { startCall, send, memory, drain, broker, frames } = open();
  const value = new Uint8Array(400_000);
  const body = framed(messageBytes(PRODUCE_REQUEST, { topic: "t", records: [{ value }] }));
  memory.isFull = true;
  const headersOnly = await startCall(`${SENTINEL}Produce`, value, { body: body.subarray(0, 16_384), isOpen: true });
  deepEqual(headersOnly, []);
  memory.isFull = false;
  memory.wake();
  let window = 65_535 - 16_384;
  let at = 16_384;
  let lines = await drain();
  while (at < body.length) {
    for (const line of lines) if (line.startsWith("windowUpdate 1")) window += Number(line.split(" ")[2]);
    const size = Math.min(window, 16_384, body.length - at);
    ok(size > 0, `the window is exhausted at ${at}`);
    ok(window <= LIMITS.http2WindowStepBytes, `a window of ${window} bytes exceeds one step`);
    window -= size;
    lines = await send(frame("data", at + size === body.length ? 1 : 0, 1, body.subarray(at, at += size)));
  }
  equal(statusIn(frames.lines, 1), "0");
  equal(broker.counters.recordsProduced, 1);
  equal(memory.heldBytes, 0);
});

test("GrpcSession ends a call whose message is not fully received in time", async () => {
  const { startCall, clock, session, drain, frames, memory } = open();
  await startCall(`${SENTINEL}Produce`, new Uint8Array(0), {
    body: framed(new Uint8Array(100)).subarray(0, 50),
    isOpen: true,
  });
  clock.advance(LIMITS.frameReadMsMax);
  session.checkTimeouts(clock.monotonicMs());
  deepEqual(await drain(), []);
  clock.advance(1);
  session.checkTimeouts(clock.monotonicMs());
  await drain();
  match(statusIn(frames.lines, 1), /^4 request message not fully received/);
  equal(memory.heldBytes, 0);
});

test("Consume drops a stalled client's read-ahead and delivers all records when it resumes", async () => {
  // The initial stream window is zero.
  const { broker, startCall, send, memory, clock, session, messages, drain } = open({}, [
    0,
    4,
    0,
    0,
    0,
    0,
  ]);
  const records = Array.from(
    { length: 100 },
    (_, at) => ({ key: null, value: new Uint8Array(10_000).fill(at), headers: [] }),
  );
  for (let at = 0; at < 100; at += 50) {
    broker.append("t", 0, buildRecordBatch(records.slice(at, at + 50), { nowMs: 1 }));
  }
  await startCall(`${SENTINEL}Consume`, messageBytes(CONSUME_REQUEST, { topic: "t" }));
  ok(memory.heldBytes > 900_000, `${memory.heldBytes} bytes are held`);
  clock.advance(1_001);
  session.checkTimeouts(clock.monotonicMs());
  ok(memory.heldBytes < 100_000, `${memory.heldBytes} bytes are held`);
  await send(frame("windowUpdate", 0, 1, uint32(2_000_000)), frame("windowUpdate", 0, 0, uint32(2_000_000)));
  await drain();
  deepEqual(messages(RECORD).map(({ offset, value }) => [offset, value[0]]), records.map((_, at) => [BigInt(at), at]));
  equal(memory.heldBytes, 0);
});

test("Consume calls wait to read while other calls use up the connection's memory budget", async () => {
  const { broker, startCall, memory, session, send } = open({}, [0, 4, 0, 0, 0, 0]);
  const value = new Uint8Array(9 * 1024 * 1024);
  broker.append("t", 0, buildRecordBatch([{ key: null, value, headers: [] }], { nowMs: 1 }));
  for (let count = 0; count < 4; count++) {
    await startCall(`${SENTINEL}Consume`, messageBytes(CONSUME_REQUEST, { topic: "t" }));
  }
  // A record is held twice (as read and as encoded), so the first call alone exceeds the limit.
  ok(memory.heldBytes < LIMITS.connectionBytesMax + 2 * value.length, `${memory.heldBytes} bytes are held`);
  equal(session.callCount, 4);
  for (let id = 1; id < 8; id += 2) await send(frame("reset", 0, id, uint32(8)));
  deepEqual([memory.heldBytes, session.callCount], [0, 0]);
});
