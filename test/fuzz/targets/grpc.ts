/** Fuzzes HTTP/2 framing in isolation, and gRPC calls against a fake broker. */
import assert from "node:assert/strict";
import { LIMITS } from "../../../src/base/limits.ts";
import { compareBytes } from "../../../src/bytes/compare_bytes.ts";
import { concatBytes } from "../../../src/bytes/concat.ts";
import { GRPC_METHODS } from "../../../src/protocols/grpc/grpc_methods.ts";
import { GrpcSession } from "../../../src/protocols/grpc/grpc_session.ts";
import { encodeHeaders, type HeaderField } from "../../../src/protocols/grpc/http2/hpack.ts";
import { Http2Connection } from "../../../src/protocols/grpc/http2/http2_connection.ts";
import {
  FRAME_TYPES,
  type FrameTypeName,
  Http2FrameReader,
  isHttp2Error,
} from "../../../src/protocols/grpc/http2/http2_frame.ts";
import type { Http2Stream } from "../../../src/protocols/grpc/http2/http2_stream.ts";
import {
  type Field,
  type FieldKind,
  isMessage,
  type MessageInput,
  type MessageType,
} from "../../../src/protocols/grpc/protobuf/message_type.ts";
import { messageBytes } from "../../../src/protocols/grpc/protobuf/write_message.ts";
import { currentPlatform } from "../../adapters/current.ts";
import { ManualClock } from "../../manual_clock.ts";
import { FakeBroker } from "../../protocols/fake_broker.ts";
import {
  frame,
  framed,
  greeting,
  headers,
  requestFields,
  ServerFrames,
  uint32,
} from "../../protocols/grpc/http2_peer.ts";
import type { SeededRandom } from "../../seeded_random.ts";
import { countIn, type Coverage } from "../coverage.ts";
import type { FuzzTarget } from "../fuzz_target.ts";
import { mutate, randomBytes } from "../mutation.ts";

const TYPES = Object.keys(FRAME_TYPES) as FrameTypeName[];
const GREETING = greeting();
const WINDOWS = [0, 1, 10, 65_535, 0x7fff_ffff, 0x8000_0000, 0xffff_ffff] as const;
const NAMES = ["a", "te", "grpc-timeout", "content-length", "A", ":path", "connection", "", "x-long"] as const;
const VALUES = ["", "1", "5", "trailers", "1S", "99999999H", "/", "y".repeat(200)] as const;

/** Generates a mostly valid frame for a connection on which `streamId` is open or could be opened. */
function anyFrame(random: SeededRandom, streamId: number): Uint8Array {
  const type = random.pick([...TYPES, "headers", "headers", "data", "data", "windowUpdate", "settings"] as const);
  const id = random.below(12) === 0 ? random.below(9) : streamId;
  const flags = random.below(10) === 0 ? random.below(256) : random.pick([0, 1, 4, 5, 5]);
  const number = uint32(random.pick(WINDOWS));
  switch (type) {
    case "headers":
    case "continuation":
      return frame(type, flags | 4, id, headerBlock(random));
    case "data":
      return frame(type, flags & 9, id, randomBytes(random, random.below(40)));
    case "reset":
      return frame(type, 0, id, number);
    case "windowUpdate":
      return frame(type, 0, random.pick([0, id]), number);
    case "settings":
      return frame(type, 0, 0, [0, 1 + random.below(7), ...number]);
    case "ping":
      return frame(type, flags & 1, 0, randomBytes(random, 8));
    default:
      return frame(type, flags, random.pick([0, id]), randomBytes(random, random.pick([5, 8, random.below(20)])));
  }
}

function headerBlock(random: SeededRandom): Uint8Array {
  const fields: HeaderField[] = requestFields("/a");
  for (let count = random.below(3); count > 0; count--) fields.push([random.pick(NAMES), random.pick(VALUES)]);
  const block = encodeHeaders(fields);
  // Some blocks add an entry to the HPACK dynamic table and then reference it.
  return random.below(3) === 0 ? concatBytes([Uint8Array.of(0x40, 1, 0x62, 1, 0x63, 0xbe), block]) : block;
}

/** Returns everything that the server sends when the input arrives in chunks of `chunkBytes`. */
function serverOutput(stream: Uint8Array, chunkBytes: number): Uint8Array {
  const connection = new Http2Connection({
    limits: LIMITS,
    monotonicMs: () => 0,
    onOutput: () => {},
    onRequest: (request) => {
      request.receiver = {
        onData: () => request.allow(LIMITS.http2WindowBytes),
        onEnd: () => respond(request),
        onAbort: () => {},
      };
      return true;
    },
  });
  for (let at = 0; at < stream.length; at += chunkBytes) {
    connection.receive(stream.slice(at, at + chunkBytes));
    const bytesMax = LIMITS.http2FrameBytesMax + LIMITS.http2HeaderBlockBytesMax + 2 * chunkBytes;
    assert.ok(connection.heldBytes <= bytesMax, `${connection.heldBytes} bytes are buffered`);
  }
  const output: Uint8Array[] = [];
  for (let slices = connection.output.take(1_000); slices.length > 0; slices = connection.output.take(1_000)) {
    output.push(...slices);
  }
  connection.close();
  return concatBytes(output);
}

function respond(request: Http2Stream): void {
  request.respond([[":status", "200"]]);
  void request.send(new Uint8Array(100 * (request.id % 50)));
  if (request.id % 4 === 1) request.end([["grpc-status", "0"]]);
}

function countFrames(stream: Uint8Array, coverage: Coverage): void {
  const reader = new Http2FrameReader(LIMITS.http2FrameBytesMax);
  reader.push(stream);
  for (let next = reader.next(); next !== null && !isHttp2Error(next); next = reader.next()) {
    countIn(coverage, `frame ${next.type < TYPES.length ? TYPES[next.type] : "other"}`, "seen");
  }
}

/** The first byte of the input is the chunk size. */
export const http2Frames: FuzzTarget = {
  name: "http2_frames",
  weight: 60,
  inputsPerSubject: 100_000,
  open: async () => {
    const coverage: Coverage = new Map();
    return {
      coverage,
      generate(random) {
        const frames = [Uint8Array.of(1 + random.below(60)), GREETING];
        let streamId = 1;
        for (let count = 1 + random.below(12); count > 0; count--) {
          frames.push(anyFrame(random, streamId));
          if (random.below(3) === 0) streamId += 2;
        }
        const stream = concatBytes(frames);
        return random.below(2) === 0 ? stream : mutate(random, stream);
      },
      check(input) {
        const stream = input.subarray(1);
        countFrames(stream, coverage);
        const unchunked = serverOutput(stream, Math.max(1, stream.length));
        const chunked = serverOutput(stream, Math.max(1, input[0] ?? 1));
        assert.ok(compareBytes(unchunked, chunked) === 0, "The response depends on how the input is chunked");
        new ServerFrames().add(unchunked);
      },
    };
  },
};

const TOPICS = ["t", "t", "t", "", "x", "a/b", "grün"] as const;
const INTEGERS = [0, 0, 0, 1, 2, -1, -2, 77, 0x7fff_ffff, -0x8000_0000] as const;

function anyValue(random: SeededRandom, kind: FieldKind): unknown {
  if (isMessage(kind)) return anyMessage(random, kind);
  if (kind === "string") return random.pick(TOPICS);
  if (kind === "bytes") return randomBytes(random, random.below(20));
  if (kind === "bool") return random.below(2) === 0;
  return kind === "int64"
    ? BigInt(random.pick(INTEGERS)) * BigInt(random.pick([1, 1, 1_000_000_007]))
    : random.pick(INTEGERS);
}

function anyMessage(random: SeededRandom, type: MessageType): MessageInput<Record<string, Field>> {
  const fields = type.list.filter(() => random.below(4) > 0);
  return Object.fromEntries(fields.map(([name, { kind, rule }]) => [
    name,
    rule === "many" ? Array.from({ length: random.below(4) }, () => anyValue(random, kind)) : anyValue(random, kind),
  ])) as MessageInput<Record<string, Field>>;
}

const METHODS = [...GRPC_METHODS];

function anyCall(random: SeededRandom, streamId: number): Uint8Array {
  const [path, { type }] = random.pick(METHODS);
  const metadata: HeaderField[] = random.below(3) === 0 ? [["sentinel-follow", random.pick(["true", "no"])]] : [];
  if (random.below(4) === 0) metadata.push(["grpc-encoding", random.pick(["gzip", "identity", "x"])]);
  const message = messageBytes(type.request, anyMessage(random, type.request));
  const body = framed(random.below(4) === 0 ? mutate(random, message) : message, random.below(12) === 0 ? 1 : 0);
  const parts = [
    headers(streamId, requestFields(path, metadata)),
    frame("data", random.below(6) === 0 ? 0 : 1, streamId, body),
  ];
  if (random.below(6) === 0) parts.push(frame("reset", 0, streamId, uint32(8)));
  return concatBytes(parts);
}

export const grpcCalls: FuzzTarget = {
  name: "grpc_calls",
  weight: 6,
  inputsPerSubject: 2_000,
  open: async () => {
    const platform = currentPlatform({ memory: true });
    const broker = new FakeBroker({ nowMs: () => 1_000, partitions: 2 });
    return {
      generate(random) {
        const calls = Array.from({ length: 1 + random.below(4) }, (_, at) => anyCall(random, 2 * at + 1));
        const stream = concatBytes([GREETING, ...calls]);
        return random.below(4) === 0 ? mutate(random, stream) : stream;
      },
      async check(input) {
        const bugs: unknown[] = [];
        let heldBytes = 0;
        const session = new GrpcSession({
          broker,
          clock: new ManualClock(),
          compression: platform.compression,
          memory: {
            isFull: false,
            responses: { reserve: (bytes) => bytes, release: () => {}, waitForCapacity: () => null, change: () => {} },
            hold: (requestBytes, responseBytes) => void (heldBytes = requestBytes + responseBytes),
            mayRead: () => true,
            waitForCapacity: () => Promise.resolve(),
          },
          onInternalError: (error) => void bugs.push(error.cause ?? error),
          onOutput: () => {},
          onProtocolError: () => {},
        });
        const frames = new ServerFrames();
        const tick = () => new Promise((resolve) => setTimeout(resolve, 0));
        session.receive(input.slice());
        for (let round = 0; round < 3; round++) {
          await tick();
          frames.add(concatBytes([new Uint8Array(0), ...session.take(1_000_000)]));
        }
        session.finish();
        session.close();
        // Decompression on another thread may complete after its call has ended.
        while (session.callCount > 0) await tick();
        session.take(1_000_000);
        if (bugs.length > 0) throw bugs[0];
        assert.equal(session.heldBytes, 0, "Finished calls still hold memory");
        assert.ok(heldBytes <= input.length, `${heldBytes} bytes are still reserved after close`);
        assert.equal(broker.waits, 0, "A finished call is still waiting for records");
      },
    };
  },
};
