import { deepEqual, equal, match, ok } from "node:assert/strict";
import { test } from "node:test";
import { SentinelError } from "../../src/base/errors.ts";
import { LIMITS } from "../../src/base/limits.ts";
import type { RequestAuthenticator } from "../../src/broker/authenticator.ts";
import { concatBytes } from "../../src/bytes/concat.ts";
import { GrpcSession } from "../../src/protocols/grpc/grpc_session.ts";
import { messageBytes } from "../../src/protocols/grpc/protobuf/write_message.ts";
import { CONSUME_REQUEST, PRODUCE_REQUEST } from "../../src/protocols/grpc/sentinel_proto.ts";
import { buildRecordBatch } from "../../src/records/build_batch.ts";
import { BinaryConnection, type ProtocolSession } from "../../src/server/binary_connection.ts";
import { MemoryBudget } from "../../src/server/memory_budget.ts";
import { currentPlatform } from "../adapters/current.ts";
import { FakeBroker } from "../protocols/fake_broker.ts";
import { frame, framed, greeting, headers, requestFields, ServerFrames } from "../protocols/grpc/http2_peer.ts";
import { FakeConnection, ManualClock, turns } from "./fake_connection.ts";
import { deepTest } from "../test_size.ts";

const platform = currentPlatform({ memory: true });
const FOLLOW = [["sentinel-follow", "true"]] as const;

const noSession = (): ProtocolSession => {
  throw new Error("No other protocol was spoken");
};

function serve(budget = new MemoryBudget(new ManualClock(), LIMITS.binaryBytesMax), authRequired = false) {
  const connection = new FakeConnection();
  const clock = new ManualClock();
  const broker = new FakeBroker({ nowMs: () => clock.nowMs() });
  const lines: string[] = [];
  const brokerFor: RequestAuthenticator["brokerFor"] = ({ authorization }) => {
    if (authorization !== "good") throw new SentinelError("unauthenticated", "The token is wrong");
    return broker;
  };
  const gate = authRequired ? { broker, brokerFor } : { broker };
  const served = new BinaryConnection(connection, {
    clock,
    budget,
    openNativeSession: noSession,
    openKafkaSession: noSession,
    openGrpcSession: (hooks) => new GrpcSession({ ...gate, clock, compression: platform.compression, ...hooks }),
    log: (level, message) => lines.push(`${level} ${message}`),
  });
  const done = served.run();
  const frames = new ServerFrames();
  /** Returns the frames that the server wrote since the last call. */
  const responses = async (): Promise<string[]> => {
    await turns();
    return frames.add(Uint8Array.from(connection.written.splice(0)));
  };
  const begin = (
    id: number,
    method: string,
    message: Uint8Array,
    metadata: readonly (readonly [string, string])[] = [],
  ) =>
    connection.send(concatBytes([
      headers(id, requestFields(`/sentinel.Sentinel/${method}`, metadata)),
      frame("data", 1, id, framed(message)),
    ]));
  connection.send(greeting());
  return { connection, clock, broker, lines, served, done, responses: responses, begin, budget };
}

const PRODUCE = messageBytes(PRODUCE_REQUEST, { topic: "t", records: [{}] });
const CONSUME = messageBytes(CONSUME_REQUEST, { topic: "t" });

test("BinaryConnection serves gRPC to a client that sends the HTTP/2 preface", async () => {
  const { responses, begin, connection, done, lines, budget } = serve();
  deepEqual((await responses()).length, 3);
  begin(1, "Produce", PRODUCE);
  match((await responses()).at(-1)!, /^headers 1 END grpc-status=0/);
  connection.send(null);
  await done;
  deepEqual([connection.closed, lines, budget.heldBytes], ["closed", [], 0]);
});

test("GrpcConnection sends GOAWAY, logs and closes on an HTTP/2 protocol error", async () => {
  const { connection, lines, done, responses } = serve();
  connection.send(frame("data", 0, 0, [1]));
  await done;
  match((await responses()).at(-1)!, /^goAway 0 PROTOCOL_ERROR/);
  match(lines[0]!, /^warn Closed connection from .*: .*stream 0/);
  equal(connection.closed, "closed");
});

test("GrpcConnection.finish() ends streams with UNAVAILABLE and then closes", async () => {
  const { served, broker, begin, responses, done, connection } = serve();
  await broker.createTopic("t");
  begin(1, "Consume", CONSUME, FOLLOW);
  await responses();
  served.finish();
  deepEqual(await responses(), [
    "goAway 0 NO_ERROR",
    "headers 1 END grpc-status=14 grpc-message=The broker is shutting down",
  ]);
  await done;
  equal(connection.closed, "closed");
});

test("GrpcConnection bounds the memory of a stalled client, stops reading and then aborts", async () => {
  const { served, broker, begin, connection, clock, done, lines, budget } = serve();
  const value = new Uint8Array(100_000);
  for (let at = 0; at < 20; at++) {
    broker.append("t", 0, buildRecordBatch([{ key: null, value, headers: [] }], { nowMs: 1 }));
  }
  connection.isStalled = true;
  for (let id = 1; id < 2 * LIMITS.grpcCallsMax; id += 2) begin(id, "Consume", CONSUME);
  await turns(20);
  ok(budget.heldBytes < 2.5 * LIMITS.connectionBytesMax, `${budget.heldBytes} bytes are held`);
  const ping = concatBytes(Array.from({ length: 20_000 }, () => frame("ping", 0, 0, new Uint8Array(8))));
  for (let count = 0; count < 3; count++) connection.send(ping);
  await turns();
  equal(connection.unread.length, 2);
  await clock.pass(LIMITS.connectionWriteStallMsMax + 1);
  served.checkTimeouts(clock.monotonicMs());
  await done;
  match(lines[0]!, /did not read its responses/);
  deepEqual([connection.closed, budget.heldBytes], ["aborted", 0]);
});

deepTest("GrpcConnection keeps many stalled clients within the shared budget plus a minimum each", async () => {
  const budget = new MemoryBudget(new ManualClock(), 4 * 1024 * 1024);
  const value = new Uint8Array(100_000);
  const peers = Array.from({ length: 40 }, () => serve(budget));
  for (const { broker, begin, connection } of peers) {
    const batch = () => buildRecordBatch([{ key: null, value, headers: [] }], { nowMs: 1 });
    for (let at = 0; at < 20; at++) broker.append("t", 0, batch());
    connection.isStalled = true;
    for (let id = 1; id < 9; id += 2) begin(id, "Consume", CONSUME);
  }
  let peakBytes = 0;
  for (let turn = 0; turn < 40; turn++) {
    await turns(1);
    peakBytes = Math.max(peakBytes, budget.heldBytes);
  }
  // Unbounded, each would hold 4 calls of 1 MiB. The minimum per connection is a batch, its record and one write.
  const alwaysBytes = 5 * value.length;
  ok(peakBytes < budget.bytesMax + peers.length * alwaysBytes, `${peakBytes} bytes are held`);
  for (const { served } of peers) served.abort("the test is over");
  await turns();
  equal(budget.heldBytes, 0);
});

deepTest("GrpcConnection pings a silent client and closes an idle connection without calls", async () => {
  const { served, broker, begin, responses, clock, done, connection } = serve();
  await broker.createTopic("t");
  begin(1, "Consume", CONSUME, FOLLOW);
  await responses();
  const pass = async (ms: number) => {
    await clock.pass(ms);
    served.checkTimeouts(clock.monotonicMs());
    return await responses();
  };
  const half = LIMITS.connectionIdleMsMax / 2;
  deepEqual(await pass(half + 1), ["ping 0"]);
  connection.send(frame("ping", 1, 0, new Uint8Array(8)));
  deepEqual(await responses(), []);
  deepEqual(await pass(half), []);
  connection.send(frame("reset", 0, 1, [0, 0, 0, 8]));
  await responses();
  deepEqual(await pass(2 * half + 1), ["goAway 0 NO_ERROR"]);
  await done;
  equal(connection.closed, "closed");
});

test("GrpcConnection serves a small call while response memory is exhausted", async () => {
  const budget = new MemoryBudget(new ManualClock(), LIMITS.binaryBytesMax);
  budget.responses.change(budget.responses.bytesMax);
  for (const bytes of [LIMITS.smallRequestBytesMax, 100]) {
    const { broker, begin, responses, served } = serve(budget);
    broker.append("t", 0, buildRecordBatch([{ key: null, value: new Uint8Array(bytes), headers: [] }], { nowMs: 1 }));
    begin(1, "Consume", CONSUME);
    equal((await responses()).some((line) => line.startsWith("data")), bytes === 100);
    served.abort("the test is over");
  }
});

/** Builds health check calls whose request messages are incomplete. */
function unfinishedChecks(count: number): Uint8Array {
  return concatBytes(
    Array.from({ length: count }, (_, at) => 3 + 2 * at).flatMap((id) => [
      headers(id, requestFields("/grpc.health.v1.Health/Check")),
      frame("data", 0, id, framed(new Uint8Array(1_000)).subarray(0, 10)),
    ]),
  );
}

test("GrpcConnection limits the memory of an unauthenticated client, more strictly under load", async () => {
  for (
    const [othersBytes, count, token, isClosed] of [
      [0, 100, "bad", false],
      [0, 200, "bad", true],
      [LIMITS.binaryBytesMax / 4, 2, "bad", false],
      [LIMITS.binaryBytesMax / 4, 3, "bad", true],
      [LIMITS.binaryBytesMax / 4, 200, "good", false],
    ] as const
  ) {
    const { responses, begin, connection, done, lines, budget } = serve(undefined, true);
    budget.change(othersBytes);
    begin(1, "Produce", PRODUCE, [["authorization", token]]);
    await responses();
    connection.send(unfinishedChecks(count));
    await responses();
    equal(/unauthenticated client used/.test(lines.join()), isClosed, `${count} calls`);
    equal(budget.heldBytes === othersBytes, isClosed);
    connection.send(null);
    await done;
  }
});
