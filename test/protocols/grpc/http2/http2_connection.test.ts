import { deepEqual, equal, match, ok } from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../../../src/base/limits.ts";
import { concatBytes } from "../../../../src/bytes/concat.ts";
import { Http2Connection, type Http2Limits } from "../../../../src/protocols/grpc/http2/http2_connection.ts";
import { FLAGS } from "../../../../src/protocols/grpc/http2/http2_frame.ts";
import type { Http2Stream } from "../../../../src/protocols/grpc/http2/http2_stream.ts";
import { frame, greeting, headers, requestFields, ServerFrames, uint32 } from "../http2_peer.ts";

const END = FLAGS.endHeaders | FLAGS.endStream;

function open(limits: Partial<Http2Limits> = {}, settings: Iterable<number> = []) {
  const streams: Http2Stream[] = [];
  const events: string[] = [];
  const frames = new ServerFrames();
  let nowMs = 0;
  const connection = new Http2Connection({
    limits: { ...LIMITS, ...limits },
    monotonicMs: () => nowMs,
    onOutput: () => {},
    onRequest(stream) {
      streams.push(stream);
      stream.receiver = {
        onData: (bytes) => void events.push(`${stream.id} data ${bytes.length}`),
        onEnd: () => void events.push(`${stream.id} end`),
        onAbort: () => void events.push(`${stream.id} gone`),
      };
      return true;
    },
  });
  /** What the server says next, at most `bytesMax` of it a time. */
  const answers = (bytesMax = 1_000_000): string[] => {
    const lines: string[] = [];
    for (let slices = connection.output.take(bytesMax); slices.length > 0; slices = connection.output.take(bytesMax)) {
      lines.push(...frames.add(concatBytes(slices)));
    }
    return lines;
  };
  const send = (...parts: Uint8Array[]): string[] => {
    connection.receive(concatBytes(parts));
    return answers();
  };
  send(greeting(settings));
  return { connection, streams, events, frames, answers, send, pass: (ms: number) => void (nowMs += ms) };
}

test("Http2Connection serves a request whose bytes come one by one", async () => {
  const { connection, streams, events, answers } = open();
  const bytes = concatBytes([headers(1, requestFields("/a")), frame("data", FLAGS.endStream, 1, [1, 2, 3])]);
  for (const byte of bytes) connection.receive(Uint8Array.of(byte));
  deepEqual(events, ["1 data 3", "1 end"]);
  streams[0]!.respond([[":status", "200"]]);
  const sent = streams[0]!.send(new Uint8Array(7));
  deepEqual(answers(), ["headers 1 :status=200", "data 1 7"]);
  equal(await sent, true);
  streams[0]!.end([["grpc-status", "0"]]);
  deepEqual(answers(), ["headers 1 END grpc-status=0"]);
  equal(connection.streamCount, 0);
});

test("Http2Connection sends what the peer's windows allow, and goes on when they grow", async () => {
  // The stream's first window is 10 bytes, the connection's 65,535.
  const { streams, answers, send } = open({}, [0, 4, ...uint32(10)]);
  send(headers(1, requestFields("/a"), END), headers(3, requestFields("/a"), END));
  const sent = streams[0]!.send(new Uint8Array(100_000));
  deepEqual(answers(), ["data 1 10"]);
  deepEqual(send(frame("windowUpdate", 0, 1, uint32(5))), ["data 1 5"]);
  // A larger first window counts for streams that are open, too: the case at which Bun's own HTTP/2 stalls.
  deepEqual(send(frame("settings", 0, 0, [0, 4, ...uint32(30)])), ["settings 0 ACK", "data 1 20"]);
  // A smaller one may take a window below nothing.
  deepEqual(send(frame("settings", 0, 0, [0, 4, ...uint32(0)]), frame("windowUpdate", 0, 1, uint32(30))), [
    "settings 0 ACK",
  ]);
  deepEqual(send(frame("windowUpdate", 0, 1, uint32(1))), ["data 1 1"]);
  const rest = send(frame("windowUpdate", 0, 1, uint32(200_000)));
  deepEqual(rest, ["data 1 16384", "data 1 16384", "data 1 16384", "data 1 16347"], "the connection's window ends it");
  const last = send(frame("windowUpdate", 0, 0, uint32(100_000)));
  equal(last.reduce((sum, line) => sum + Number(line.split(" ")[2]), 0), 100_000 - 65_535);
  equal(await sent, true);
});

test("Http2Connection lets streams take turns, and sends trailers behind a message that was begun", async () => {
  const { streams, frames, send, connection, answers } = open();
  send(headers(1, requestFields("/a"), END), headers(3, requestFields("/a"), END));
  const first = streams[0]!.send(new Uint8Array(20_000));
  const second = streams[1]!.send(new Uint8Array(20_000));
  deepEqual(frames.add(concatBytes(connection.output.take(17_000))), ["data 1 16384", "data 3 616"]);
  for (const stream of streams) stream.end([["grpc-status", "14"]]);
  const rest = answers(1_000_000);
  deepEqual(rest.filter((line) => line.startsWith("headers")), [
    "headers 1 END grpc-status=14",
    "headers 3 END grpc-status=14",
  ]);
  deepEqual([await first, await second], [true, true]);
});

test("Http2Connection drops a message of which nothing was sent when its stream ends", async () => {
  const { streams, answers, send } = open({}, [0, 4, 0, 0, 0, 0]);
  send(headers(1, requestFields("/a")));
  const sent = streams[0]!.send(new Uint8Array(10));
  streams[0]!.end([["grpc-status", "4"]]);
  equal(await sent, false);
  deepEqual(answers(), ["headers 1 END grpc-status=4", "reset 1 NO_ERROR"]);
});

test("Http2Connection tells the receiver when the peer gives up or leaves", async () => {
  const { connection, events, send, streams } = open();
  send(headers(1, requestFields("/a"), END), headers(3, requestFields("/a"), END));
  const sent = streams[0]!.send(new Uint8Array(10));
  connection.receive(frame("reset", 0, 1, uint32(8)));
  equal(await sent, false);
  connection.close();
  deepEqual(events, ["1 end", "3 end", "1 gone", "3 gone"]);
});

test("Http2Connection takes no more than a stream's window, which its receiver opens", () => {
  const { streams, events, send } = open({ http2WindowBytes: 10 });
  deepEqual(send(headers(1, requestFields("/a")), frame("data", 0, 1, new Uint8Array(10))), []);
  streams[0]!.allow(4);
  deepEqual(send(frame("data", 0, 1, new Uint8Array(4))), ["windowUpdate 1 4"]);
  deepEqual(send(frame("data", 0, 1, new Uint8Array(1))), ["reset 1 FLOW_CONTROL_ERROR"]);
  deepEqual(events, ["1 data 10", "1 data 4", "1 gone"]);
});

test("Http2Connection refuses streams above the limit, and when it finishes", () => {
  const { connection, streams, send, answers } = open({ grpcCallsMax: 2 });
  const begin = (id: number) => send(headers(id, requestFields("/a"), END));
  deepEqual([...begin(1), ...begin(3)], []);
  deepEqual(begin(5), ["reset 5 REFUSED_STREAM"]);
  streams[0]!.end([["grpc-status", "0"]]);
  answers();
  deepEqual(begin(7), []);
  connection.finish();
  deepEqual(answers(), ["goAway 0 NO_ERROR"]);
  deepEqual(begin(9), ["reset 9 REFUSED_STREAM"]);
  equal(connection.isOver, false);
  for (const stream of streams) stream.end([["grpc-status", "0"]]);
  equal(connection.isOver, true);
});

test("Http2Connection ends when more streams are reset than the limit, and not at it", () => {
  const { connection, send, pass } = open({ http2ResetsMax: 3, http2ResetsMs: 1_000 });
  let id = -1;
  const giveUp = () => send(headers(id += 2, requestFields("/a"), END), frame("reset", 0, id, uint32(8)));
  for (let count = 0; count < 3; count++) deepEqual(giveUp(), []);
  pass(1_000);
  for (let count = 0; count < 3; count++) deepEqual(giveUp(), []);
  match(giveUp()[0]!, /^goAway 0 ENHANCE_YOUR_CALM More than 3 streams/);
  ok(connection.isOver);
});

test("Http2Connection bounds header blocks, continuations and settings", () => {
  const field = (bytes: number) => requestFields("/a", [["x", "y".repeat(bytes)]]);
  const inParts = (count: number, bytes: number) => [
    frame("headers", 0, 1, []),
    ...Array.from(
      { length: count },
      (_, at) => frame("continuation", at === count - 1 ? 4 : 0, 1, new Uint8Array(bytes)),
    ),
  ];
  const limits = { http2ContinuationsMax: 3, http2HeaderBlockBytesMax: 90, http2SettingsMax: 2 };
  // Zeros are fields without a name: a fault of the stream alone.
  deepEqual(open(limits).send(...inParts(3, 30)), ["reset 1 PROTOCOL_ERROR"]);
  match(open(limits).send(...inParts(4, 3))[0]!, /ENHANCE_YOUR_CALM/);
  match(open(limits).send(...inParts(3, 33))[0]!, /ENHANCE_YOUR_CALM/);
  deepEqual(open(limits).send(frame("settings", 0, 0, new Uint8Array(12))), ["settings 0 ACK"]);
  match(open(limits).send(frame("settings", 0, 0, new Uint8Array(18)))[0]!, /ENHANCE_YOUR_CALM/);
  // A long list is the call's matter: gRPC has a status for it.
  const { streams, send } = open({ http2HeaderListBytesMax: 400 });
  deepEqual(send(headers(1, field(500), END)), []);
  ok(streams[0]!.headerBytes > 400);
});

test("Http2Connection answers a fault with GOAWAY or a reset that names it", () => {
  const badRequests: readonly (readonly [string, Uint8Array[], RegExp])[] = [
    ["a frame that is too long", [Uint8Array.of(0, 0x40, 1, 0, 0, 0, 0, 0, 1)], /^goAway 0 FRAME_SIZE_ERROR/],
    ["DATA on no stream", [frame("data", 0, 0, [1])], /^goAway 0 PROTOCOL_ERROR/],
    ["DATA on a stream that was not opened", [frame("data", 0, 5, [1])], /^goAway 0 PROTOCOL_ERROR/],
    ["an even stream", [headers(2, requestFields("/a"))], /^goAway 0 PROTOCOL_ERROR/],
    ["a stream that depends on itself", [frame("priority", 0, 1, [0, 0, 0, 1, 0])], /^goAway 0 PROTOCOL_ERROR/],
    [
      "a block that is not continued",
      [headers(1, requestFields("/a"), 0), frame("ping", 0, 0, new Uint8Array(8))],
      /^goAway 0 PROTOCOL/,
    ],
    ["a block that is no HPACK", [frame("headers", 4, 1, [0x80])], /^goAway 0 COMPRESSION_ERROR/],
    ["PUSH_PROMISE", [frame("pushPromise", 4, 1, [])], /^goAway 0 PROTOCOL_ERROR/],
    ["a short ping", [frame("ping", 0, 0, [1])], /^goAway 0 FRAME_SIZE_ERROR/],
    ["a window that is too large", [frame("windowUpdate", 0, 0, uint32(0x7fff_ffff))], /^goAway 0 FLOW_CONTROL_ERROR/],
    ["padding that is too long", [headers(1, requestFields("/a")), frame("data", 8, 1, [5, 0])], /^goAway 0 PROTOCOL/],
    ["no path", [headers(1, [[":method", "POST"], [":scheme", "http"]])], /^reset 1 PROTOCOL_ERROR/],
    ["a name in upper case", [headers(1, requestFields("/a", [["X", "1"]]))], /^reset 1 PROTOCOL_ERROR/],
    [
      "another length than declared",
      [headers(1, requestFields("/a", [["content-length", "1"]]), END)],
      /^reset 1 PROTOCOL/,
    ],
    ["DATA behind the end", [headers(1, requestFields("/a"), END), frame("data", 0, 1, [1])], /^reset 1 STREAM_CLOSED/],
  ];
  for (const [what, parts, expected] of badRequests) match(open().send(...parts)[0] ?? "nothing", expected, what);
});

test("Http2Connection answers pings, and ignores frames that it does not know", () => {
  const { send } = open();
  const unknown = Uint8Array.of(0, 0, 1, 200, 255, 0, 0, 0, 9, 1);
  deepEqual(send(unknown, frame("ping", 0, 0, new Uint8Array(8)), frame("ping", 1, 0, new Uint8Array(8))), [
    "ping 0 ACK",
  ]);
});

test("Http2Connection refuses a connection that is not HTTP/2", () => {
  const { connection } = open();
  const other = new Http2Connection({
    limits: LIMITS,
    monotonicMs: () => 0,
    onOutput: () => {},
    onRequest: () => true,
  });
  other.receive(new TextEncoder().encode("POST / HTTP/1.1\r\n"));
  equal(other.isOver, true);
  equal(connection.isOver, false);
});
