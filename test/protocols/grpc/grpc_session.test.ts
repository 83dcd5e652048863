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

test("Produce answers with the first offset and the time, and Consume gives every field back", async () => {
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

test("Produce passes the caller's acks on, and none by default", async () => {
  const { produce, broker } = open();
  for (const acks of [0, 1, 2]) await produce({ topic: "t", records: [{}], acks });
  deepEqual(broker.produceCalls.map((call) => call.acks), ["none", "leader", "all"]);
  equal((await produce({ topic: "t", records: [{}], acks: 3 })).status, "3 acks 3 is none of 0, 1 and 2");
});

test("Produce without records answers with the next offset", async () => {
  const { produce } = open();
  deepEqual((await produce({ topic: "t" })).replies[0]?.base_offset, 0n);
  await produce({ topic: "t", records: [{}, {}] });
  deepEqual((await produce({ topic: "t", partition: -1 })).replies[0]?.base_offset, 2n);
});

test("Produce refuses what is wrong with the seed's codes and texts, and leaves no topic behind", async () => {
  const { produce, broker } = open();
  equal((await produce({ records: [{}] })).status, "3 topic is required");
  equal((await produce({ topic: "t", partition: -2 })).status, "3 partition -2 does not exist");
  equal((await produce({ topic: "t", partition: 7 })).status, "3 partition 7 does not exist");
  deepEqual(broker.topicNames(), []);
  broker.produceFault = new SentinelError("storage_error", "the disk is full");
  equal((await produce({ topic: "t", records: [{}] })).status, "13 failed to write: the disk is full");
  const closed = open({ autoCreate: false });
  equal((await closed.produce({ topic: "grün", records: [{}] })).status, "5 topic grün not found");
});

test("Consume begins where it is asked to, and ends at the log's end", async () => {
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
  equal((await consume({ topic: "t", offset: -2n })).status, "3 offset -2 is below -1");
});

test("Consume follows when the metadata asks for it, until its caller leaves", async () => {
  const { produce, begin, broker, answers, messages, session, send, memory } = open();
  await produce({ topic: "t", records: [{ value: bytes("old") }] });
  const opened = await begin(`${SENTINEL}Consume`, messageBytes(CONSUME_REQUEST, { topic: "t", offset: -1n }), FOLLOW);
  deepEqual(opened, ["headers 3 :status=200 content-type=application/grpc grpc-accept-encoding=identity,gzip"]);
  equal(broker.waits, 1);
  broker.append("t", 0, buildRecordBatch([{ key: null, value: bytes("new"), headers: [] }], { nowMs: 1 }));
  await answers();
  deepEqual(messages(RECORD).map((record) => text(record.value)), ["new"]);
  equal(broker.waits, 1);
  deepEqual(await send(frame("reset", 0, 3, uint32(8))), []);
  deepEqual([broker.waits, session.callCount, memory.heldBytes], [0, 0, 0]);
});

test("A call ends at its deadline, and the wait behind it, too", async () => {
  const { begin, broker, clock, answers, frames, lastId } = open();
  await broker.createTopic("t");
  const metadata = [...FOLLOW.metadata, ["grpc-timeout", "500m"]] as const;
  await begin(`${SENTINEL}Consume`, messageBytes(CONSUME_REQUEST, { topic: "t" }), { metadata });
  clock.advance(499);
  deepEqual(await answers(), []);
  clock.advance(1);
  await answers();
  equal(statusIn(frames.lines, lastId()), "4 deadline exceeded");
  equal(broker.waits, 0);
});

test("A stop ends open streams with UNAVAILABLE, and lets requests in work finish", async () => {
  const { begin, broker, session, answers, frames } = open();
  await broker.createTopic("t");
  let release = (): void => {};
  broker.produceGate = new Promise((resolve) => release = resolve);
  await begin(`${SENTINEL}Consume`, messageBytes(CONSUME_REQUEST, { topic: "t" }), FOLLOW);
  await begin("/grpc.health.v1.Health/Watch", new Uint8Array(0));
  await begin(`${SENTINEL}Produce`, messageBytes(PRODUCE_REQUEST, { topic: "t", records: [{}] }));
  session.finish();
  await answers();
  deepEqual([1, 3, 5].map((id) => statusIn(frames.lines, id)), [
    "14 the broker is stopping",
    "14 the broker is stopping",
    "no status",
  ]);
  equal(session.isOver, false);
  release();
  await answers();
  equal(statusIn(frames.lines, 5), "0");
  equal(session.isOver, true);
});

test("A broker that ends all waits ends those who follow, before their connection is told", async () => {
  await using opened = await openBroker();
  await opened.broker.createTopic("t");
  const { begin, answers, frames } = open({ view: opened.broker });
  await begin(`${SENTINEL}Consume`, messageBytes(CONSUME_REQUEST, { topic: "t" }), FOLLOW);
  opened.broker.endWaits();
  await answers();
  equal(statusIn(frames.lines, 1), "14 the broker is stopping");
});

test("FetchMetadata names nodes, topics in order, and those that do not exist", async () => {
  const { call, broker } = open({ partitions: 2 });
  await broker.createTopic("b");
  await broker.createTopic("a");
  const ask = (topics: string[]) => call(`${SENTINEL}FetchMetadata`, FetchMetadata, { topics });
  const all = (await ask([])).replies[0]!;
  deepEqual([all.controller_id, all.brokers], [1, [{ id: 1, host: "127.0.0.1", port: 9092 }]]);
  deepEqual(all.topics.map(({ name, partitions }) => [name, partitions.length]), [["a", 2], ["b", 2]]);
  deepEqual(all.topics[0]!.partitions[1], { partition_id: 1, leader: 1, replicas: [1], isr: [1], error: undefined });
  const some = (await ask(["x", "a", "x"])).replies[0]!;
  deepEqual(some.topics.map(({ name, error }) => [name, error]), [
    ["a", undefined],
    ["x", { code: 3, message: "topic x not found" }],
  ]);
});

test("Health and reflection answer", async () => {
  const { call, begin, messages, broker } = open();
  const { Check } = HEALTH_FILE.service.methods;
  const check = (service: string) => call("/grpc.health.v1.Health/Check", Check, { service });
  deepEqual(await check("sentinel.Sentinel"), { replies: [{ status: 1 }], status: "0" });
  broker.isReady = false;
  deepEqual((await check("")).replies, [{ status: 2 }]);
  equal((await check("x")).status, "5 service x is not known");
  for (const version of ["v1", "v1alpha"]) {
    const path = `/grpc.reflection.${version}.ServerReflection/ServerReflectionInfo`;
    await begin(path, messageBytes(REFLECTION_REQUEST, { list_services: "" }));
    deepEqual(messages(REFLECTION_RESPONSE)[0]?.list_services_response?.service.map(({ name }) => name), [
      "sentinel.Sentinel",
      "grpc.health.v1.Health",
      "grpc.reflection.v1.ServerReflection",
      "grpc.reflection.v1alpha.ServerReflection",
    ]);
    await begin(path, messageBytes(REFLECTION_REQUEST, { file_containing_symbol: "x" }));
    deepEqual(messages(REFLECTION_RESPONSE)[0]?.error_response, { error_code: 5, error_message: "x is not known" });
  }
});

test("Health takes only small messages, compressed or not: anybody may call it", async () => {
  const { begin, frames, lastId, answers } = open();
  for (const [more, status] of [[-1, /^5 /], [0, /^5 /], [1, /^8 /]] as const) {
    const service = "x".repeat(LIMITS.grpcOpenMessageBytesMax - 3 + more);
    const message = messageBytes(HEALTH_FILE.service.methods.Check.request, { service });
    const packed = gzipSync(message);
    for (const body of [framed(message), Uint8Array.of(1, ...uint32(packed.length), ...packed)]) {
      await begin("/grpc.health.v1.Health/Check", message, { body, metadata: [["grpc-encoding", "gzip"]] });
      while (statusIn(frames.lines, lastId()) === "no status") await answers();
      match(statusIn(frames.lines, lastId()), status);
    }
  }
});

test("A compressed message counts with its opened size, and needs room", async () => {
  for (const isFull of [false, true]) {
    const { session, broker, memory, frames, answers, begin } = open();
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
    await begin(`${SENTINEL}Produce`, message, { body, metadata: [["grpc-encoding", "gzip"]] });
    while (statusIn(frames.lines, 1) === "no status") await answers();
    match(statusIn(frames.lines, 1), isFull ? /memory for requests is full/ : /^0$/);
    equal(heldBytes > message.length, !isFull);
    equal(session.heldBytes, 0);
  }
});

test("The headers of a request that is no gRPC count until it ends", async () => {
  const { send, memory } = open();
  await send(
    headers(1, [[":method", "POST"], [":scheme", "http"], [":path", "/"], ...Array(50).fill(["x", "y".repeat(100)])]),
  );
  ok(memory.heldBytes > 5_000);
  await send(frame("data", 1, 1, []));
  equal(memory.heldBytes, 0);
});

test("Requests that wait in a stream are few, and count as held", async () => {
  const message = messageBytes(REFLECTION_REQUEST, { host: "x".repeat(200) });
  for (const [more, status] of [[-1, /^no status/], [0, /^no status/], [1, /wait for their answers/]] as const) {
    // The client's window is zero: it takes no answer.
    const { begin, frames, memory, session, answers } = open({}, [0, 4, ...uint32(0)]);
    const count = LIMITS.grpcWaitingMessagesMax + more;
    const body = concatBytes(Array(count).fill(framed(message)));
    await begin("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", message, { body, isOpen: true });
    match(statusIn(frames.lines, 1), status);
    equal(memory.heldBytes > count * message.length, more <= 0);
    session.close();
    await answers();
    equal(session.heldBytes, 0);
  }
});

test("Messages may come compressed with gzip, and no other way", async () => {
  const { begin, broker, frames, lastId, answers } = open();
  /** It is opened in another thread. */
  const status = async (): Promise<string> => {
    while (statusIn(frames.lines, lastId()) === "no status") await answers();
    return statusIn(frames.lines, lastId());
  };
  const plain = messageBytes(PRODUCE_REQUEST, { topic: "t", records: [{ value: new Uint8Array(5_000) }] });
  const body = framed(gzipSync(plain), 1);
  await begin(`${SENTINEL}Produce`, plain, { body, metadata: [["grpc-encoding", "gzip"]] });
  equal(await status(), "0");
  equal(broker.counters.recordsProduced, 1);
  await begin(`${SENTINEL}Produce`, plain, { body, metadata: [["grpc-encoding", "snappy"]] });
  match(await status(), /^12 .*snappy/);
  const bomb = framed(gzipSync(new Uint8Array(LIMITS.grpcMessageBytesMax + 1)), 1);
  await begin(`${SENTINEL}Produce`, plain, { body: bomb, metadata: [["grpc-encoding", "gzip"]] });
  match(await status(), /^8 /);
});

test("An unknown call is refused with a status that says why", async () => {
  const { begin, send, frames, lastId, bugs } = open();
  const status = async (path: string, body: Uint8Array): Promise<string> => {
    await begin(path, new Uint8Array(0), { body });
    return statusIn(frames.lines, lastId());
  };
  equal(await status(`${SENTINEL}Nope`, framed(new Uint8Array(0))), `12 unknown method ${SENTINEL}Nope`);
  match(await status(`${SENTINEL}Produce`, framed(Uint8Array.of(255, 255))), /^3 ProduceRequest: /);
  equal(await status(`${SENTINEL}Produce`, new Uint8Array(0)), "3 there is no message");
  equal(await status(`${SENTINEL}Produce`, framed(new Uint8Array(9)).subarray(0, 9)), "3 a message is cut off");
  equal(await status(`${SENTINEL}Produce`, framed(new Uint8Array(0), 2)), "3 a message begins with the flag 2");
  const limit = LIMITS.grpcMessageBytesMax;
  const tooLarge = Uint8Array.from([0, ...uint32(limit + 1)]);
  equal(
    await status(`${SENTINEL}Produce`, tooLarge),
    `8 a message of ${limit + 1} bytes is above the limit of ${limit}`,
  );
  const id = lastId() + 2;
  const long = headers(id, requestFields(`${SENTINEL}Produce`, [["x", "y".repeat(16_100)]]));
  await send(long, frame("data", 1, id, framed(new Uint8Array(0))));
  match(statusIn(frames.lines, id), /^8 metadata of \d+ bytes is above the limit of 16384/);
  deepEqual(await send(headers(id + 2, [[":method", "GET"], [":scheme", "http"], [":path", "/"]], 5)), [
    `headers ${id + 2} :status=415 content-type=text/plain`,
    `data ${id + 2} 95`,
    `data ${id + 2} END 0`,
  ]);
  deepEqual(bugs, []);
});

test("A large message is let in step by step, while there is room", async () => {
  const { begin, send, memory, answers, broker, frames } = open();
  const value = new Uint8Array(400_000);
  const body = framed(messageBytes(PRODUCE_REQUEST, { topic: "t", records: [{ value }] }));
  memory.isFull = true;
  const headersOnly = await begin(`${SENTINEL}Produce`, value, { body: body.subarray(0, 16_384), isOpen: true });
  deepEqual(headersOnly, []);
  memory.isFull = false;
  memory.wake();
  let window = 65_535 - 16_384;
  let at = 16_384;
  let lines = await answers();
  while (at < body.length) {
    for (const line of lines) if (line.startsWith("windowUpdate 1")) window += Number(line.split(" ")[2]);
    const size = Math.min(window, 16_384, body.length - at);
    ok(size > 0, `the window is used up at ${at}`);
    ok(window <= LIMITS.http2WindowStepBytes, `${window} bytes are let in at once`);
    window -= size;
    lines = await send(frame("data", at + size === body.length ? 1 : 0, 1, body.subarray(at, at += size)));
  }
  equal(statusIn(frames.lines, 1), "0");
  equal(broker.counters.recordsProduced, 1);
  equal(memory.heldBytes, 0);
});

test("A message that does not arrive whole in its time ends the call", async () => {
  const { begin, clock, session, answers, frames, memory } = open();
  await begin(`${SENTINEL}Produce`, new Uint8Array(0), {
    body: framed(new Uint8Array(100)).subarray(0, 50),
    isOpen: true,
  });
  clock.advance(LIMITS.frameReadMsMax);
  session.checkTimeouts(clock.monotonicMs());
  deepEqual(await answers(), []);
  clock.advance(1);
  session.checkTimeouts(clock.monotonicMs());
  await answers();
  match(statusIn(frames.lines, 1), /^4 a message did not arrive whole/);
  equal(memory.heldBytes, 0);
});

test("A reader that takes nothing costs some records, and gets all records when it goes on", async () => {
  // Streams begin without a window.
  const { broker, begin, send, memory, clock, session, messages, answers } = open({}, [0, 4, 0, 0, 0, 0]);
  const records = Array.from(
    { length: 100 },
    (_, at) => ({ key: null, value: new Uint8Array(10_000).fill(at), headers: [] }),
  );
  for (let at = 0; at < 100; at += 50) {
    broker.append("t", 0, buildRecordBatch(records.slice(at, at + 50), { nowMs: 1 }));
  }
  await begin(`${SENTINEL}Consume`, messageBytes(CONSUME_REQUEST, { topic: "t" }));
  ok(memory.heldBytes > 900_000, `${memory.heldBytes} bytes are held`);
  clock.advance(1_001);
  session.checkTimeouts(clock.monotonicMs());
  ok(memory.heldBytes < 100_000, `${memory.heldBytes} bytes are held`);
  await send(frame("windowUpdate", 0, 1, uint32(2_000_000)), frame("windowUpdate", 0, 0, uint32(2_000_000)));
  await answers();
  deepEqual(messages(RECORD).map(({ offset, value }) => [offset, value[0]]), records.map((_, at) => [BigInt(at), at]));
  equal(memory.heldBytes, 0);
});

test("Calls of one connection wait with reading a log while others fill its memory", async () => {
  const { broker, begin, memory, session, send } = open({}, [0, 4, 0, 0, 0, 0]);
  const value = new Uint8Array(9 * 1024 * 1024);
  broker.append("t", 0, buildRecordBatch([{ key: null, value, headers: [] }], { nowMs: 1 }));
  for (let count = 0; count < 4; count++) {
    await begin(`${SENTINEL}Consume`, messageBytes(CONSUME_REQUEST, { topic: "t" }));
  }
  // One record is held as it was read and as it is sent: the first call passes the bound.
  ok(memory.heldBytes < LIMITS.connectionBytesMax + 2 * value.length, `${memory.heldBytes} bytes are held`);
  equal(session.callCount, 4);
  for (let id = 1; id < 8; id += 2) await send(frame("reset", 0, id, uint32(8)));
  deepEqual([memory.heldBytes, session.callCount], [0, 0]);
});
