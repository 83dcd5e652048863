import { deepEqual, equal, match } from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../src/base/limits.ts";
import { encodeFrame, readFrame } from "../../src/protocols/native/wire/frame.ts";
import { BinaryConnection, type ConnectionLimits, type ProtocolSession } from "../../src/server/binary_connection.ts";
import { MemoryBudget } from "../../src/server/memory_budget.ts";
import { BinaryListener, type BinaryListenerOptions } from "../../src/server/binary_listener.ts";
import type { Connection, Network } from "../../src/platform/network.ts";
import { FakeConnection, ManualClock, turns } from "./fake_connection.ts";

/** A session that responds only when the test calls `respond`. */
class HeldSession implements ProtocolSession {
  readonly held: { id: number; respond: () => void; fail: () => void }[] = [];
  readonly repliesInOrder: boolean;
  waitsEnded = 0;
  /** Bytes of each reply's payload. */
  replyBytes = 1;

  constructor(repliesInOrder = false) {
    this.repliesInOrder = repliesInOrder;
  }

  handle(body: Uint8Array): Promise<readonly Uint8Array[]> {
    const { type, correlationId } = readFrame(body);
    return new Promise((resolve, reject) => {
      this.held.push({
        id: correlationId,
        respond: () => resolve(encodeFrame(type, correlationId, new Uint8Array(this.replyBytes))),
        fail: () => reject(new Error("broken session")),
      });
    });
  }

  endWaits(): void {
    this.waitsEnded += 1;
  }

  /** Responds to the requests with these correlation IDs, in this order. */
  respond(...ids: number[]): void {
    for (const id of ids) this.held.find((one) => one.id === id)!.respond();
  }
}

function serve(
  limits: Partial<ConnectionLimits> = {},
  options: { kafka?: ProtocolSession; budget?: MemoryBudget; authRequired?: boolean } = {},
) {
  const connection = new FakeConnection();
  const clock = new ManualClock();
  const session = new HeldSession();
  const lines: string[] = [];
  const served = new BinaryConnection(connection, {
    clock,
    limits,
    openNativeSession: () => session,
    openKafkaSession: () => options.kafka ?? session,
    authRequired: options.authRequired ?? false,
    ...(options.budget === undefined ? {} : { budget: options.budget }),
    log: (level, message) => lines.push(`${level} ${message}`),
  });
  let isDone = false;
  const done = served.run().then(() => void (isDone = true));
  return { connection, clock, session, lines, served, done, isDone: () => isDone };
}

const request = (id: number, type = 0x5308, payloadBytes = 1) =>
  new Uint8Array(encodeFrame(type, id, new Uint8Array(payloadBytes)).flatMap((slice) => [...slice]));

/** Correlation ids of the replies in what was written. */
function replyIds(written: readonly number[]): number[] {
  const ids: number[] = [];
  const view = new DataView(new Uint8Array(written).buffer);
  for (let at = 0; at < written.length; at += 4 + view.getUint32(at)) ids.push(view.getUint32(at + 6));
  return ids;
}

test("BinaryConnection stops reading from a throttled client and resumes after the throttle time", async () => {
  class PausingSession extends HeldSession {
    pausedUntilMs = -Infinity;
  }
  const kafka = new PausingSession(true);
  const { clock, connection, served, done } = serve({}, { kafka });
  const send = async (id: number) => {
    connection.send(request(id, 3));
    await turns();
  };
  const ids = () => kafka.held.map(({ id }) => id);
  await send(1);
  kafka.pausedUntilMs = clock.monotonicMs() + 1_000;
  await send(2);
  // Responses are still sent.
  kafka.respond(1);
  await turns();
  deepEqual([ids(), replyIds(connection.written), served.isReading], [[1], [1], false]);
  await clock.pass(900);
  deepEqual(ids(), [1]);
  await clock.pass(100);
  deepEqual([ids(), served.isReading], [[1, 2], true]);
  kafka.respond(2);

  // Shutdown does not wait for the throttle time, and a request that was not started gets no response.
  await turns();
  kafka.pausedUntilMs = Infinity;
  await send(3);
  served.finish();
  await done;
  deepEqual([ids(), replyIds(connection.written)], [[1, 2], [1, 2]]);
});

test("BinaryConnection limits the bytes and time of an unauthenticated client", async () => {
  const limits = { authBytesMax: 100, authMsMax: 10_000 };
  const open = () => serve(limits, { authRequired: true });
  const frame = request(1, 0x5308, 90);
  equal(frame.length, 100);
  const full = open();
  full.connection.send(frame);
  await turns();
  deepEqual(full.lines, []);
  full.connection.send(new Uint8Array(1));
  await turns();
  match(full.lines.join(), /more than 100 bytes before authenticating/);

  const slow = open();
  const openedMs = slow.clock.monotonicMs();
  slow.served.checkTimeouts(openedMs + 10_000);
  await turns();
  equal(slow.isDone(), false);
  slow.served.checkTimeouts(openedMs + 10_001);
  await slow.done;
  match(slow.lines.join(), /did not authenticate within 10000 ms/);

  const known = open();
  Object.assign(known.session, { isSignedIn: true });
  known.connection.send(frame);
  await turns();
  known.connection.send(frame);
  await turns();
  known.served.checkTimeouts(openedMs + 10_001);
  deepEqual([known.lines, known.session.held.length], [[], 2]);
});

test("BinaryConnection keeps unauthenticated clients from exhausting memory but lets them authenticate", async () => {
  const budget = new MemoryBudget(new ManualClock(), 4_000);
  const send = async (bytes: number, sentBytes = bytes): Promise<string> => {
    const client = serve({ authBytesMax: 1_000, authBytesUnderLoadMax: 100 }, { authRequired: true, budget });
    client.connection.send(request(1, 0x5308, bytes - 10).slice(0, sentBytes));
    await turns();
    return client.lines.join();
  };
  for (let count = 0; count < 10; count++) await send(1_000, 5);
  equal(budget.isFull, false);
  deepEqual([await send(99), await send(100)], ["", ""]);
  match(await send(101), /more than 100 bytes before authenticating/);
});

test("BinaryConnection sends native responses as they complete, so a slow request blocks no other", async () => {
  const { connection, session } = serve();
  connection.send(new Uint8Array([...request(1), ...request(2), ...request(3)]));
  await turns();
  session.respond(3, 2);
  await turns();
  deepEqual(replyIds(connection.written), [3, 2]);
  session.respond(1);
  await turns();
  deepEqual(replyIds(connection.written), [3, 2, 1]);
});

test("BinaryConnection sends responses in request order when the protocol requires it", async () => {
  const kafka = new HeldSession(true);
  const { connection } = serve({}, { kafka });
  connection.send(new Uint8Array([...request(1, 18), ...request(2, 18), ...request(3, 18)]));
  await turns();
  kafka.respond(3, 2);
  await turns();
  deepEqual(replyIds(connection.written), []);
  kafka.respond(1);
  await turns();
  deepEqual(replyIds(connection.written), [1, 2, 3]);
});

test("BinaryConnection serves Kafka and native frames on one connection", async () => {
  const kafka = new HeldSession(true);
  const { connection, session } = serve({}, { kafka });
  connection.send(new Uint8Array([...request(1, 18), ...request(2, 0x5300), ...request(3, 0x52ff)]));
  await turns();
  deepEqual([kafka.held.map((one) => one.id), session.held.map((one) => one.id)], [[1, 3], [2]]);
});

test("BinaryConnection sends only the earlier responses and closes when a request fails without a response", async () => {
  const kafka = new HeldSession(true);
  const { connection, lines, done } = serve({}, { kafka });
  connection.send(new Uint8Array([...request(1, 18), ...request(2, 18), ...request(3, 18)]));
  await turns();
  kafka.held.find((one) => one.id === 2)!.fail();
  kafka.respond(3);
  await turns();
  equal(connection.closed, "no");
  kafka.respond(1);
  await done;
  deepEqual(replyIds(connection.written), [1]);
  equal(connection.closed, "closed");
  match(lines[0]!, /error .*broken session/);
  equal(lines.length, 1);
});

test("BinaryConnection aborts on an invalid frame length", async () => {
  for (const [length, expected] of [[5, /below the minimum of 6/], [101, /exceeds the limit of 100/]] as const) {
    const { connection, lines, done } = serve({ frameBytesMax: 100 });
    connection.send(new Uint8Array([0, 0, 0, length]));
    await done;
    equal(connection.closed, "aborted");
    match(lines[0]!, expected);
  }
});

test("BinaryConnection stops reading at the in-flight request limit and resumes when a request completes", async () => {
  const { connection, session, served } = serve({ connectionRequestsInFlightMax: 2 });
  for (const id of [1, 2, 3, 4]) connection.send(request(id));
  await turns();
  deepEqual(session.held.map((one) => one.id), [1, 2]);
  equal(served.isReading, false);
  equal(connection.unread.length, 2);
  session.respond(2);
  await turns();
  deepEqual(session.held.map((one) => one.id), [1, 2, 3]);
  session.respond(1, 3);
  await turns();
  equal(served.isReading, true);
});

test("BinaryConnection stops reading at its byte limit but accepts one frame of any size", async () => {
  const { connection, session, served } = serve({ connectionBytesMax: 1_000 });
  connection.send(request(1, 0x5302, 993)); // A body of 999 bytes, just below the limit.
  await turns();
  equal(served.isReading, true);
  connection.send(request(2));
  connection.send(request(3));
  await turns();
  equal(served.isReading, false);
  equal(session.held.length, 2);
  session.respond(1);
  await turns();
  equal(session.held.length, 3);
  equal(served.isReading, true);
  connection.send(request(4, 0x5302, 5_000));
  await turns();
  deepEqual(session.held.map((one) => one.id), [1, 2, 3, 4]);
});

test("BinaryConnection counts unsent responses against its byte limit", async () => {
  const { connection, session, served } = serve({ connectionBytesMax: 1_000 });
  connection.isStalled = true;
  session.replyBytes = 2_000;
  connection.send(request(1));
  await turns();
  session.respond(1);
  connection.send(request(2));
  connection.send(request(3));
  await turns();
  equal(served.isReading, false);
  deepEqual(connection.unread.length + session.held.length, 3);
});

test("BinaryConnection calls onSent only for completely written responses", async () => {
  const sent: (readonly Uint8Array[])[] = [];
  const reply = encodeFrame(0x5308, 1, new Uint8Array(600_000));
  const kafka: ProtocolSession = {
    handle: () => Promise.resolve(reply),
    onSent: (slices) => void sent.push(slices),
    endWaits: () => {},
  };
  const { connection, done } = serve({}, { kafka });
  const writes: (() => void)[] = [];
  connection.write = () => new Promise((resolve) => writes.push(resolve));
  connection.send(request(1, 0x0001));
  await turns();
  // The response takes three writes of at most 256 KiB.
  for (let piece = 0; piece < 3; piece += 1) {
    deepEqual(sent.length, 0);
    writes[piece]!();
    await turns();
  }
  deepEqual(sent.length, 1);
  equal(sent[0], reply);
  connection.send(request(2, 0x0001));
  await turns();
  connection.send(null);
  connection.write = () => Promise.reject(new Error("broken"));
  writes[3]!();
  await done;
  deepEqual(sent.length, 1);
});

test("BinaryConnection aborts a peer that does not read its responses", async () => {
  const { connection, clock, session, served, lines, done } = serve({ connectionWriteStallMsMax: 500 });
  connection.isStalled = true;
  connection.send(request(1));
  await turns();
  session.respond(1);
  await turns();
  await clock.pass(500);
  served.checkTimeouts(clock.monotonicMs());
  equal(connection.closed, "no");
  await clock.pass(100);
  served.checkTimeouts(clock.monotonicMs());
  await done;
  equal(connection.closed, "aborted");
  match(lines[0]!, /did not read its responses for 500 ms/);
});

test("BinaryConnection aborts a peer that sends a frame too slowly", async () => {
  const { connection, clock, served, lines, done } = serve({ frameReadMsMax: 500 });
  connection.send(request(1).subarray(0, 5));
  await turns();
  await clock.pass(400);
  connection.send(request(1).subarray(5, 6));
  await turns();
  served.checkTimeouts(clock.monotonicMs());
  equal(connection.closed, "no");
  await clock.pass(200);
  served.checkTimeouts(clock.monotonicMs());
  await done;
  match(lines[0]!, /was still incomplete after 500 ms/);
});

test("BinaryConnection aborts an idle peer, but not one that is waiting for a response", async () => {
  const { connection, clock, session, served, done } = serve({ connectionIdleMsMax: 500 });
  connection.send(request(1));
  await turns();
  await clock.pass(10_000);
  served.checkTimeouts(clock.monotonicMs());
  equal(connection.closed, "no");
  session.respond(1);
  await turns();
  await clock.pass(500);
  served.checkTimeouts(clock.monotonicMs());
  equal(connection.closed, "no");
  await clock.pass(100);
  served.checkTimeouts(clock.monotonicMs());
  await done;
  equal(connection.closed, "aborted");
});

test("BinaryConnection completes requests in flight after the peer half-closes", async () => {
  const { connection, session, done, isDone } = serve();
  connection.send(request(1));
  connection.send(null);
  await turns();
  equal(session.waitsEnded, 1);
  equal(isDone(), false);
  session.respond(1);
  await done;
  deepEqual(replyIds(connection.written), [1]);
  equal(connection.closed, "closed");
});

test("BinaryConnection aborts when a native session fails without a response", async () => {
  const { connection, session, lines, done } = serve();
  connection.send(request(1));
  await turns();
  session.held[0]!.fail();
  await done;
  equal(connection.closed, "aborted");
  match(lines[0]!, /error .*broken session/);
});

/** A network whose connections the test creates. */
function fakeNetwork() {
  let accept: (connection: Connection) => void = () => {};
  let isListening = true;
  const network: Network = {
    listen: (address, onConnection) => {
      accept = onConnection;
      return Promise.resolve({
        address,
        close: () => {
          isListening = false;
          return Promise.resolve();
        },
      });
    },
    connect: () => Promise.reject(new Error("not used")),
    resolve: () => Promise.reject(new Error("not used")),
    localAddresses: () => [],
  };
  return { network, connect: (connection: Connection) => accept(connection), isListening: () => isListening };
}

async function listen(
  connectionsMax = 10,
  connectionsPerIpMax = connectionsMax,
  more: Partial<BinaryListenerOptions> = {},
) {
  const { network, connect, isListening } = fakeNetwork();
  const clock = new ManualClock();
  const session = new HeldSession();
  const lines: string[] = [];
  const listener = await BinaryListener.open({
    network,
    clock,
    address: { host: "127.0.0.1", port: 9092 },
    connectionsMax,
    connectionsPerIpMax,
    ...more,
    openNativeSession: () => session,
    openKafkaSession: () => session,
    log: (level, message) => lines.push(`${level} ${message}`),
  });
  const open = (peer?: string) => {
    const connection = new FakeConnection(peer);
    connect(connection);
    return connection;
  };
  return { listener, clock, session, lines, open, isListening };
}

test("MemoryBudget pauses all connections while exhausted and resumes them when memory is freed", async () => {
  const budget = new MemoryBudget(new ManualClock(), 100);
  const [first, second] = [serve({}, { budget }), serve({}, { budget })];
  first.connection.send(request(1, 0x5308, 200));
  await turns();
  equal(budget.heldBytes, 206);
  second.connection.send(request(2));
  await turns();
  // A read that was already pending completes, and the next one waits.
  second.connection.send(request(3));
  await turns();
  equal(second.served.isReading, false);
  equal(second.connection.unread.length, 1);
  first.session.respond(1);
  await turns();
  equal(second.served.isReading, true);
  deepEqual(second.session.held.map((one) => one.id), [2, 3]);
  second.session.respond(2, 3);
  await turns();
  equal(budget.heldBytes, 0);
});

test("MemoryBudget lets one connection at a time overdraw to complete its frame", async () => {
  const budget = new MemoryBudget(new ManualClock(), 100);
  const [first, second] = [serve({}, { budget }), serve({}, { budget })];
  const frames = [request(1, 0x5308, 1_000), request(2, 0x5308, 1_000)];
  first.connection.send(frames[0]!.subarray(0, 500));
  second.connection.send(frames[1]!.subarray(0, 500));
  await turns();
  equal(budget.isFull, true);
  deepEqual([first.served.isReading, second.served.isReading], [true, false]);
  first.connection.send(frames[0]!.subarray(500));
  await turns();
  // The first connection has completed its frame, so the second one may overdraw now.
  deepEqual([first.served.isReading, second.served.isReading], [false, true]);
  second.connection.send(frames[1]!.subarray(500));
  await turns();
  first.session.respond(1);
  second.session.respond(2);
  await turns();
  deepEqual([first.served.isReading, second.served.isReading, budget.heldBytes], [true, true, 0]);
});

test("BinaryConnection releases its memory on close, and can close while waiting for memory", async () => {
  const budget = new MemoryBudget(new ManualClock(), 100);
  const [first, second] = [serve({}, { budget }), serve({}, { budget })];
  first.connection.send(request(1, 0x5308, 1_000));
  await turns();
  second.connection.send(request(2));
  await turns();
  second.session.respond(2);
  await turns();
  equal(second.served.isReading, false);
  second.served.finish();
  await second.done;
  first.served.abort("the test says so");
  await first.done;
  // The request of the closed connection is still running, and still refers to its frame.
  equal(budget.heldBytes, 1_006);
  first.session.respond(1);
  await turns();
  equal(budget.heldBytes, 0);
});

test("BinaryConnection aborts a stalled client sooner while others wait for response memory", async () => {
  const budget = new MemoryBudget(new ManualClock(), 2_000_000, 1_000);
  const { connection, clock, served, session, lines, done } = serve({}, { budget });
  connection.isStalled = true;
  session.replyBytes = 5_000;
  connection.send(request(1));
  await turns();
  session.respond(1);
  await turns();
  equal(budget.responses.leftBytes, 0);
  await clock.pass(LIMITS.responseStallMsMax + 1);
  served.checkTimeouts(clock.monotonicMs());
  deepEqual(lines, []);
  const reservation = budget.responses.waitForCapacity(400);
  served.checkTimeouts(clock.monotonicMs());
  await done;
  match(lines[0]!, /did not read its responses for 10000 ms/);
  equal(await reservation?.result, 400);
  equal(budget.heldBytes, 400);
});

test("BinaryListener counts its connections and rejects those above the limit", async () => {
  const { listener, lines, open } = await listen(2);
  const [first, second, third, fourth] = [open(), open(), open(), open()];
  equal(listener.activeConnections, 2);
  deepEqual([first!.closed, second!.closed, third!.closed, fourth!.closed], ["no", "no", "aborted", "aborted"]);
  equal(lines.length, 1);
  first!.send(null);
  await turns();
  equal(listener.activeConnections, 1);
  equal(open().closed, "no");
});

test("BinaryListener evicts unauthenticated connections, when their pool or the listener is full", async () => {
  const { session, lines, open } = await listen(4, 10, { authRequired: true, unauthenticatedConnectionsMax: 2 });
  Object.assign(session, { isSignedIn: true });
  const authenticate = async (): Promise<FakeConnection> => {
    const connection = open();
    connection.send(request(1));
    await turns();
    return connection;
  };
  const known = await authenticate();
  const silent = [open(), open(), open()];
  await turns();
  deepEqual([known, ...silent].map(({ closed }) => closed), ["no", "aborted", "no", "no"]);
  const later = [await authenticate(), await authenticate(), await authenticate()];
  deepEqual([known, ...later, ...silent].map(({ closed }) => closed === "no"), [
    true,
    true,
    true,
    true,
    false,
    false,
    false,
  ]);
  deepEqual(lines, ["warn Evicting unauthenticated connections: 2 are open"]);
  equal(open().closed, "aborted");
});

test("MemoryBudget pauses and then closes only the connections of a principal that exceeds its share", async () => {
  const budget = new MemoryBudget(new ManualClock(), 1_000_000, 500_000, 10_000);
  const send = async (owner: string, payloadBytes: number) => {
    const client = serve({}, { budget });
    Object.assign(client.session, { owner });
    client.connection.send(request(1, 0x5308, payloadBytes));
    await turns();
    return client;
  };
  const [paused, closed, other] = [await send("a", 15_000), await send("a", 15_000), await send("b", 1)];
  deepEqual([paused.served.isReading, closed.connection.closed, other.served.isReading], [false, "aborted", true]);
  for (const { session } of [paused, closed, other]) session.respond(1);
  await turns();
  deepEqual([paused.served.isReading, budget.heldBytes], [true, 0]);
});

test("BinaryListener limits the connections per address", async () => {
  const { listener, lines, open } = await listen(4, 2);
  const [first, second, third] = [open("10.0.0.1:1"), open("10.0.0.1:2"), open("10.0.0.1:3")];
  deepEqual([first!.closed, second!.closed, third!.closed], ["no", "no", "aborted"]);
  deepEqual(lines, ["warn Rejecting new connections: limit reached with 2 from 10.0.0.1 open"]);
  equal(open("[::1]:1").closed, "no");
  first!.send(null);
  await turns();
  equal(open("10.0.0.1:4").closed, "no");
  equal(open("10.0.0.1:5").closed, "aborted");
  equal(listener.activeConnections, 3);
});

test("BinaryListener.stop() lets requests in flight finish", async () => {
  const { listener, session, open, isListening } = await listen();
  const idle = open();
  const busy = open();
  busy.send(request(1));
  await turns();
  const stopped = listener.stop(1_000);
  await turns();
  equal(isListening(), false);
  equal(idle.closed, "closed");
  equal(busy.closed, "no");
  equal(session.waitsEnded, 1);
  session.respond(1);
  await stopped;
  deepEqual(replyIds(busy.written), [1]);
  equal(busy.closed, "closed");
});

test("BinaryListener.stop() aborts a stalled client at the deadline", async () => {
  const { listener, clock, session, open } = await listen();
  const connection = open();
  connection.isStalled = true;
  connection.send(request(1));
  await turns();
  session.respond(1);
  await turns();
  let isStopped = false;
  const stopped = listener.stop(1_000).then(() => void (isStopped = true));
  await turns();
  await clock.pass(900);
  equal(isStopped, false);
  await clock.pass(100);
  await stopped;
  equal(connection.closed, "aborted");
});

test("BinaryListener checks connection timeouts periodically", async () => {
  const { clock, lines, open } = await listen();
  const connection = open();
  connection.send(new Uint8Array([0, 0]));
  await turns();
  await clock.pass(32_000);
  equal(connection.closed, "aborted");
  match(lines[0]!, /was still incomplete/);
});

test("BinaryListener limits the log lines that one address can cause, and reports how many it omitted", async () => {
  const { listener, lines, open } = await listen(1_000);
  for (let port = 0; port < 300; port += 1) open(`10.0.0.1:${port}`).send(new Uint8Array(8).fill(0x7f));
  open("10.0.0.2:1").send(new Uint8Array(8).fill(0x7f));
  await turns();
  equal(lines.length, LIMITS.auditLinesMax / 2 + 1);
  match(lines.at(-1)!, /10\.0\.0\.2/);
  await listener.stop(0);
  match(lines.at(-1)!, /Omitted 50 log lines/);
});
