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
  /** Collects the server's pending frames, taking at most `bytesMax` bytes at a time. */
  const drain = (bytesMax = 1_000_000): string[] => {
    const lines: string[] = [];
    for (let slices = connection.output.take(bytesMax); slices.length > 0; slices = connection.output.take(bytesMax)) {
      lines.push(...frames.add(concatBytes(slices)));
    }
    return lines;
  };
  const send = (...parts: Uint8Array[]): string[] => {
    connection.receive(concatBytes(parts));
    return drain();
  };
  send(greeting(settings));
  return { connection, streams, events, frames, drain, send, pass: (ms: number) => void (nowMs += ms) };
}

test("Http2Connection serves a request that arrives byte by byte", async () => {
  const { connection, streams, events, drain } = open();
  const bytes = concatBytes([headers(1, requestFields("/a")), frame("data", FLAGS.endStream, 1, [1, 2, 3])]);
  for (const byte of bytes) connection.receive(Uint8Array.of(byte));
  deepEqual(events, ["1 data 3", "1 end"]);
  streams[0]!.respond([[":status", "200"]]);
  const sent = streams[0]!.send(new Uint8Array(7));
  deepEqual(drain(), ["headers 1 :status=200", "data 1 7"]);
  equal(await sent, true);
  streams[0]!.end([["grpc-status", "0"]]);
  deepEqual(drain(), ["headers 1 END grpc-status=0"]);
  equal(connection.streamCount, 0);
});

test("Http2Connection respects the peer's flow-control windows and resumes when they grow", async () => {
  // The initial stream window is 10 bytes, and the connection window is 65,535.
  const { streams, drain, send } = open({}, [0, 4, ...uint32(10)]);
  send(headers(1, requestFields("/a"), END), headers(3, requestFields("/a"), END));
  const sent = streams[0]!.send(new Uint8Array(100_000));
  deepEqual(drain(), ["data 1 10"]);
  deepEqual(send(frame("windowUpdate", 0, 1, uint32(5))), ["data 1 5"]);
  // A larger initial window also applies to open streams. Bun's own HTTP/2 stalls in this case.
  deepEqual(send(frame("settings", 0, 0, [0, 4, ...uint32(30)])), ["settings 0 ACK", "data 1 20"]);
  // A smaller initial window can make a stream's window negative.
  deepEqual(send(frame("settings", 0, 0, [0, 4, ...uint32(0)]), frame("windowUpdate", 0, 1, uint32(30))), [
    "settings 0 ACK",
  ]);
  deepEqual(send(frame("windowUpdate", 0, 1, uint32(1))), ["data 1 1"]);
  const rest = send(frame("windowUpdate", 0, 1, uint32(200_000)));
  deepEqual(rest, ["data 1 16384", "data 1 16384", "data 1 16384", "data 1 16347"], "limited by the connection window");
  const last = send(frame("windowUpdate", 0, 0, uint32(100_000)));
  equal(last.reduce((sum, line) => sum + Number(line.split(" ")[2]), 0), 100_000 - 65_535);
  equal(await sent, true);
});

test("Http2Connection interleaves streams and sends trailers after a partially sent message", async () => {
  const { streams, frames, send, connection, drain } = open();
  send(headers(1, requestFields("/a"), END), headers(3, requestFields("/a"), END));
  const first = streams[0]!.send(new Uint8Array(20_000));
  const second = streams[1]!.send(new Uint8Array(20_000));
  deepEqual(frames.add(concatBytes(connection.output.take(17_000))), ["data 1 16384", "data 3 616"]);
  for (const stream of streams) stream.end([["grpc-status", "14"]]);
  const rest = drain(1_000_000);
  deepEqual(rest.filter((line) => line.startsWith("headers")), [
    "headers 1 END grpc-status=14",
    "headers 3 END grpc-status=14",
  ]);
  deepEqual([await first, await second], [true, true]);
});

test("Http2Connection drops an unsent message when its stream ends", async () => {
  const { streams, drain, send } = open({}, [0, 4, 0, 0, 0, 0]);
  send(headers(1, requestFields("/a")));
  const sent = streams[0]!.send(new Uint8Array(10));
  streams[0]!.end([["grpc-status", "4"]]);
  equal(await sent, false);
  deepEqual(drain(), ["headers 1 END grpc-status=4", "reset 1 NO_ERROR"]);
});

test("Http2Connection notifies the receiver when the peer resets the stream or disconnects", async () => {
  const { connection, events, send, streams } = open();
  send(headers(1, requestFields("/a"), END), headers(3, requestFields("/a"), END));
  const sent = streams[0]!.send(new Uint8Array(10));
  connection.receive(frame("reset", 0, 1, uint32(8)));
  equal(await sent, false);
  connection.close();
  deepEqual(events, ["1 end", "3 end", "1 gone", "3 gone"]);
});

test("Http2Connection enforces a stream's receive window, which the receiver can raise", () => {
  const { streams, events, send } = open({ http2WindowBytes: 10 });
  deepEqual(send(headers(1, requestFields("/a")), frame("data", 0, 1, new Uint8Array(10))), []);
  streams[0]!.allow(4);
  deepEqual(send(frame("data", 0, 1, new Uint8Array(4))), ["windowUpdate 1 4"]);
  deepEqual(send(frame("data", 0, 1, new Uint8Array(1))), ["reset 1 FLOW_CONTROL_ERROR"]);
  deepEqual(events, ["1 data 10", "1 data 4", "1 gone"]);
});

test("Http2Connection rejects streams above the limit and during shutdown", () => {
  const { connection, streams, send, drain } = open({ grpcCallsMax: 2 });
  const startCall = (id: number) => send(headers(id, requestFields("/a"), END));
  deepEqual([...startCall(1), ...startCall(3)], []);
  deepEqual(startCall(5), ["reset 5 REFUSED_STREAM"]);
  streams[0]!.end([["grpc-status", "0"]]);
  drain();
  deepEqual(startCall(7), []);
  connection.finish();
  deepEqual(drain(), ["goAway 0 NO_ERROR"]);
  deepEqual(startCall(9), ["reset 9 REFUSED_STREAM"]);
  equal(connection.isOver, false);
  for (const stream of streams) stream.end([["grpc-status", "0"]]);
  equal(connection.isOver, true);
});

test("Http2Connection closes the connection only when resets exceed the limit", () => {
  const { connection, send, pass } = open({ http2ResetsMax: 3, http2ResetsMs: 1_000 });
  let id = -1;
  const openAndReset = () => send(headers(id += 2, requestFields("/a"), END), frame("reset", 0, id, uint32(8)));
  for (let count = 0; count < 3; count++) deepEqual(openAndReset(), []);
  pass(1_000);
  for (let count = 0; count < 3; count++) deepEqual(openAndReset(), []);
  match(openAndReset()[0]!, /^goAway 0 ENHANCE_YOUR_CALM More than 3 streams/);
  ok(connection.isOver);
});

test("Http2Connection limits header blocks, CONTINUATION frames and settings", () => {
  const field = (bytes: number) => requestFields("/a", [["x", "y".repeat(bytes)]]);
  const inParts = (count: number, bytes: number) => [
    frame("headers", 0, 1, []),
    ...Array.from(
      { length: count },
      (_, at) => frame("continuation", at === count - 1 ? 4 : 0, 1, new Uint8Array(bytes)),
    ),
  ];
  const limits = { http2ContinuationsMax: 3, http2HeaderBlockBytesMax: 90, http2SettingsMax: 2 };
  // Zeros decode to fields with empty names, which is only a stream error.
  deepEqual(open(limits).send(...inParts(3, 30)), ["reset 1 PROTOCOL_ERROR"]);
  match(open(limits).send(...inParts(4, 3))[0]!, /ENHANCE_YOUR_CALM/);
  match(open(limits).send(...inParts(3, 33))[0]!, /ENHANCE_YOUR_CALM/);
  deepEqual(open(limits).send(frame("settings", 0, 0, new Uint8Array(12))), ["settings 0 ACK"]);
  match(open(limits).send(frame("settings", 0, 0, new Uint8Array(18)))[0]!, /ENHANCE_YOUR_CALM/);
  // An oversized header list is left to the gRPC layer, which has a status for it.
  const { streams, send } = open({ http2HeaderListBytesMax: 400 });
  deepEqual(send(headers(1, field(500), END)), []);
  ok(streams[0]!.headerBytes > 400);
});

test("Http2Connection responds to a protocol violation with the matching GOAWAY or RST_STREAM", () => {
  const badRequests: readonly (readonly [string, Uint8Array[], RegExp])[] = [
    ["a frame that is too long", [Uint8Array.of(0, 0x40, 1, 0, 0, 0, 0, 0, 1)], /^goAway 0 FRAME_SIZE_ERROR/],
    ["DATA on stream 0", [frame("data", 0, 0, [1])], /^goAway 0 PROTOCOL_ERROR/],
    ["DATA on a stream that was not opened", [frame("data", 0, 5, [1])], /^goAway 0 PROTOCOL_ERROR/],
    ["an even stream", [headers(2, requestFields("/a"))], /^goAway 0 PROTOCOL_ERROR/],
    ["a stream that depends on itself", [frame("priority", 0, 1, [0, 0, 0, 1, 0])], /^goAway 0 PROTOCOL_ERROR/],
    [
      "a block that is not continued",
      [headers(1, requestFields("/a"), 0), frame("ping", 0, 0, new Uint8Array(8))],
      /^goAway 0 PROTOCOL/,
    ],
    ["invalid HPACK", [frame("headers", 4, 1, [0x80])], /^goAway 0 COMPRESSION_ERROR/],
    ["PUSH_PROMISE", [frame("pushPromise", 4, 1, [])], /^goAway 0 PROTOCOL_ERROR/],
    ["a short ping", [frame("ping", 0, 0, [1])], /^goAway 0 FRAME_SIZE_ERROR/],
    ["a window that is too large", [frame("windowUpdate", 0, 0, uint32(0x7fff_ffff))], /^goAway 0 FLOW_CONTROL_ERROR/],
    ["padding that is too long", [headers(1, requestFields("/a")), frame("data", 8, 1, [5, 0])], /^goAway 0 PROTOCOL/],
    ["no path", [headers(1, [[":method", "POST"], [":scheme", "http"]])], /^reset 1 PROTOCOL_ERROR/],
    ["a name in upper case", [headers(1, requestFields("/a", [["X", "1"]]))], /^reset 1 PROTOCOL_ERROR/],
    [
      "a content-length mismatch",
      [headers(1, requestFields("/a", [["content-length", "1"]]), END)],
      /^reset 1 PROTOCOL/,
    ],
    [
      "DATA after END_STREAM",
      [headers(1, requestFields("/a"), END), frame("data", 0, 1, [1])],
      /^reset 1 STREAM_CLOSED/,
    ],
  ];
  for (const [what, parts, expected] of badRequests) match(open().send(...parts)[0] ?? "nothing", expected, what);
});

test("Http2Connection acknowledges pings and ignores unknown frame types", () => {
  const { send } = open();
  const unknown = Uint8Array.of(0, 0, 1, 200, 255, 0, 0, 0, 9, 1);
  deepEqual(send(unknown, frame("ping", 0, 0, new Uint8Array(8)), frame("ping", 1, 0, new Uint8Array(8))), [
    "ping 0 ACK",
  ]);
});

test("Http2Connection rejects a connection that is not HTTP/2", () => {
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
