import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { test } from "node:test";
import { concatBytes } from "../../../src/bytes/concat.ts";
import { decodeHex } from "../../bytes/hex.ts";
import {
  CloseConnection,
  defineHandler,
  HandlerRegistry,
  type HandlerResult,
  type KafkaHandler,
} from "../../../src/protocols/kafka/handler.ts";
import { apiVersionsHandler } from "../../../src/protocols/kafka/handlers/api_versions.ts";
import { KafkaSession } from "../../../src/protocols/kafka/kafka_session.ts";
import { KAFKA_ERRORS } from "../../../src/protocols/kafka/wire/error_codes.ts";
import { apiVersionsApi, apiVersionsResponse } from "../../../src/protocols/kafka/wire/messages/api_versions.ts";
import { heartbeatApi, type HeartbeatResponse } from "../../../src/protocols/kafka/wire/messages/heartbeat.ts";
import { produceApi, type ProduceResponse } from "../../../src/protocols/kafka/wire/messages/produce.ts";
import { isSchemaError } from "../../../src/schema/message_schema.ts";
import { ManualClock } from "../../manual_clock.ts";
import { FakeBroker } from "../fake_broker.ts";
import { requestFrame } from "./request_frame.ts";

/** Handlers that block until the test responds. Requests are identified by their group id or transactional id. */
class BlockingHandlers {
  readonly started: string[] = [];
  readonly #resolvers = new Map<string, (response: HandlerResult<HeartbeatResponse & ProduceResponse>) => void>();

  readonly heartbeat = defineHandler(heartbeatApi, {
    handle: (request) => this.#hold(request.groupId),
    fail: (_request, { errorCode }) => ({ errorCode }),
  });
  readonly produce = defineHandler(produceApi, {
    pipelined: true,
    handle: (request) => this.#hold(request.transactionalId ?? "?"),
    fail: () => ({ responses: [] }),
  });

  respond(name: string, respond: HandlerResult<HeartbeatResponse> = { errorCode: 0 }): void {
    this.#resolvers.get(name)!(
      respond === null || respond instanceof CloseConnection ? respond : { ...respond, responses: [] },
    );
  }

  #hold(name: string): Promise<HandlerResult<HeartbeatResponse & ProduceResponse>> {
    this.started.push(name);
    return new Promise((resolve) => this.#resolvers.set(name, resolve));
  }
}

function open(handlers: readonly KafkaHandler[]) {
  const internal: string[] = [];
  const session = new KafkaSession(
    {
      broker: new FakeBroker(),
      clock: new ManualClock(),
      nodeId: 1,
      onInternalError: (error) => internal.push(String(error.cause)),
    },
    new HandlerRegistry(handlers),
    "127.0.0.1:5",
  );
  return { session, internal };
}

const heartbeat = (groupId: string) =>
  requestFrame(heartbeatApi, 4, { groupId, generationId: 1, memberId: "m" }).subarray(4);
const produce = (transactionalId: string) =>
  requestFrame(produceApi, 9, { transactionalId, acks: -1, timeoutMs: 1, topicData: [] }).subarray(4);
const hex = (text: string) => decodeHex(text.replaceAll(" ", ""))!;

test("KafkaSession runs one request at a time and starts the next after responding", async () => {
  const held = new BlockingHandlers();
  const { session } = open([held.heartbeat]);
  const replies = ["a", "b", "c"].map((name) => session.handle(heartbeat(name)));
  deepEqual(held.started, ["a"]);
  held.respond("a");
  await replies[0];
  deepEqual(held.started, ["a", "b"]);
  held.respond("b");
  await replies[1];
  deepEqual(held.started, ["a", "b", "c"]);
});

test("KafkaSession pipelines Produce requests in order, and other requests wait for them", async () => {
  const held = new BlockingHandlers();
  const { session } = open([held.heartbeat, held.produce]);
  const replies = [produce("1"), produce("2"), heartbeat("a"), produce("3"), produce("4")].map((body) =>
    session.handle(body)
  );
  deepEqual(held.started, ["1", "2"]);
  held.respond("2");
  await replies[1];
  deepEqual(held.started, ["1", "2"]);
  held.respond("1");
  await replies[0];
  deepEqual(held.started, ["1", "2", "a"]);
  // A new request must not overtake the queued ones.
  const last = session.handle(produce("5"));
  held.respond("a");
  await replies[2];
  deepEqual(held.started, ["1", "2", "a", "3", "4", "5"]);
  for (const name of ["3", "4", "5"]) held.respond(name);
  await last;
});

test("KafkaSession writes tagged fields in flexible response headers, except for ApiVersions", async () => {
  const held = new BlockingHandlers();
  const { session } = open([held.heartbeat, apiVersionsHandler]);
  const reply = session.handle(hex("000c 0004 00000007 0001 63 00  02 67 00000001 02 6d 00 00"));
  held.respond("g", { errorCode: KAFKA_ERRORS.REBALANCE_IN_PROGRESS });
  deepEqual(concatBytes((await reply)!), hex("0000000c 00000007 00 00000000 001b 00"));
  const versions = await session.handle(hex("0012 0003 00000008 ffff 00  02 61 02 31 00"));
  // The length is omitted, and so are the tagged fields of the body, which list the features.
  const start = hex("00000008 0000 03 000c 0000 0004 00 0012 0000 0004 00 00000000");
  deepEqual(concatBytes(versions!).slice(4, 4 + start.length), start);
  const body = apiVersionsResponse.decode(concatBytes(versions!).subarray(8), 3);
  ok(!isSchemaError(body));
  equal(body.finalizedFeatures.find(({ name }) => name === "group.version")?.maxVersionLevel, 1);
});

test("ApiVersions returns UNSUPPORTED_VERSION as v0 for a newer version, and INVALID_REQUEST for a bad name", async () => {
  const { session } = open([apiVersionsHandler]);
  // The body of an unknown version must not be parsed.
  const future = await session.handle(hex("0012 0009 00000001 0001 63 00 ffffffffff"));
  deepEqual(concatBytes(future!), hex("00000010 00000001 0023 00000001 0012 0000 0004"));
  const named = await session.handle(
    requestFrame(apiVersionsApi, 3, { clientSoftwareName: "-x", clientSoftwareVersion: "1" }).subarray(4),
  );
  const value = apiVersionsResponse.decode(concatBytes(named!).subarray(8), 3);
  ok(!isSchemaError(value));
  deepEqual([value.errorCode, value.apiKeys], [42, []]);
});

test("KafkaSession closes the connection on an unknown API, an unsupported version or a malformed body", async () => {
  const held = new BlockingHandlers();
  for (
    const [body, expected] of [
      ["0063 0000 00000001 ffff", /API key 99/],
      ["000c 0005 00000001 ffff", /version 5 of Heartbeat/],
      ["000c 0000 00000001 ffff 0001", /Heartbeat v0/],
      ["000c 0000 0000", /Request header/],
    ] as const
  ) {
    const { session } = open([held.heartbeat]);
    await rejects(session.handle(hex(body)), expected);
    await rejects(session.handle(heartbeat("after")), expected);
  }
  deepEqual(held.started, []);
});

test("KafkaSession still serves the requests that precede an invalid one", async () => {
  const held = new BlockingHandlers();
  const { session } = open([held.heartbeat]);
  const [first, second] = [session.handle(heartbeat("a")), session.handle(heartbeat("b"))];
  const bad = rejects(session.handle(hex("0063 0000 00000001 ffff")), /API key 99/);
  await bad;
  held.respond("a");
  await first;
  held.respond("b");
  ok(await second !== null);
});

test("KafkaSession lets a handler send no response, or close the connection and fail queued requests", async () => {
  const held = new BlockingHandlers();
  const { session } = open([held.heartbeat, held.produce]);
  const none = session.handle(produce("1"));
  held.respond("1", null);
  equal(await none, null);
  const replies = [session.handle(produce("2")), session.handle(heartbeat("a"))];
  held.respond("2", new CloseConnection("acks 0 failed"));
  await rejects(replies[0]!, /acks 0 failed/);
  await rejects(replies[1]!, /acks 0 failed/);
  deepEqual(held.started, ["1", "2"]);
});

test("KafkaSession turns a handler's exception into an error response and reports it as an internal error", async () => {
  const broken = defineHandler(heartbeatApi, {
    handle: () => {
      throw new TypeError("secret");
    },
    fail: (_request, { errorCode }) => ({ errorCode }),
  });
  const { session, internal } = open([broken]);
  const reply = concatBytes((await session.handle(heartbeat("a")))!);
  deepEqual([...reply.subarray(-3)], [0xff, 0xff, 0]);
  deepEqual(internal, ["TypeError: secret"]);
});

test("KafkaSession cancels the waits of in-flight and queued requests", async () => {
  const canceled: string[] = [];
  const waiting = defineHandler(heartbeatApi, {
    handle: (request, context) =>
      new Promise((resolve) => {
        const wait = { cancel: () => (canceled.push(request.groupId), resolve({ errorCode: 0 })) };
        context.track(wait);
      }),
    fail: (_request, { errorCode }) => ({ errorCode }),
  });
  const { session } = open([waiting]);
  const replies = [session.handle(heartbeat("a")), session.handle(heartbeat("b"))];
  session.endWaits();
  await Promise.all(replies);
  deepEqual(canceled, ["a", "b"]);
});
