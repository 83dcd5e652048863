import { deepEqual, equal, ok } from "node:assert/strict";
import { test } from "node:test";
import { encodeFrame, readFrame } from "../../../../src/protocols/native/wire/frame.ts";
import { BufferPool, POISON_BYTE } from "../../../../src/bytes/buffer_pool.ts";
import { RefCount } from "../../../../src/bytes/ref_count.ts";
import { FrameDecoder, isFrameError } from "../../../../src/protocols/native/wire/frame_decoder.ts";

function joined(...slices: Uint8Array[]): Uint8Array {
  const result = new Uint8Array(slices.reduce((sum, slice) => sum + slice.length, 0));
  let at = 0;
  for (const slice of slices) {
    result.set(slice, at);
    at += slice.length;
  }
  return result;
}

/** Decodes a stream that arrives in these pieces. Returns the bodies, followed by the error if there is one. */
function decode(pieces: readonly Uint8Array[], bodyBytesMax = 1_000_000): (number[] | string)[] {
  const decoder = new FrameDecoder({ bodyBytesMax });
  const found: (number[] | string)[] = [];
  for (const piece of pieces) {
    decoder.push(piece.slice());
    for (let body = decoder.next(); body !== null; body = decoder.next()) {
      if (isFrameError(body)) return [...found, body.error];
      found.push([...body]);
    }
  }
  return found;
}

const STREAM = joined(
  ...encodeFrame(0x5308, 1, new Uint8Array([0xa0])),
  ...encodeFrame(0x5302, 0xffffffff, new Uint8Array(20).map((_, index) => index)),
  ...encodeFrame(0x0012, 7, new Uint8Array(0)),
);

test("encodeFrame() writes length, type and correlation id big-endian before the payload", () => {
  const [frame] = encodeFrame(0x5302, 0xfffffffe, new Uint8Array([1, 2]));
  deepEqual([...frame!], [0, 0, 0, 8, 0x53, 0x02, 0xff, 0xff, 0xff, 0xfe, 1, 2]);
});

test("encodeFrame() does not copy a large payload", () => {
  const payload = new Uint8Array(100_000);
  equal(encodeFrame(0x5382, 1, payload)[1], payload);
});

test("readFrame() round-trips encodeFrame()", () => {
  const frame = readFrame(joined(...encodeFrame(0x5302, 0xfffffffe, new Uint8Array([1, 2]))).subarray(4));
  deepEqual({ ...frame, payload: [...frame.payload] }, { type: 0x5302, correlationId: 0xfffffffe, payload: [1, 2] });
});

test("FrameDecoder decodes the same frames wherever the stream is split", () => {
  const expected = decode([STREAM]);
  equal(expected.length, 3);
  for (let split = 0; split <= STREAM.length; split++) {
    deepEqual(decode([STREAM.subarray(0, split), STREAM.subarray(split)]), expected, `split at ${split}`);
  }
});

test("FrameDecoder decodes a stream that arrives byte by byte", () => {
  deepEqual(decode([...STREAM].map((byte) => new Uint8Array([byte]))), decode([STREAM]));
});

test("FrameDecoder reassembles a frame from many chunks", () => {
  const payload = new Uint8Array(700_000).map((_, index) => index % 251);
  const stream = joined(...encodeFrame(0x5302, 1, payload));
  const pieces = Array.from(
    { length: Math.ceil(stream.length / 9_999) },
    (_, index) => stream.subarray(index * 9_999, (index + 1) * 9_999),
  );
  const [body] = decode(pieces);
  deepEqual(body!.slice(6), [...payload]);
});

test("FrameDecoder accepts lengths at the limits and rejects lengths outside them", () => {
  const bytes = (length: number) => new Uint8Array([0, 0, length >>> 8, length & 0xff, ...new Array(length).fill(1)]);
  equal(decode([bytes(6)], 300)[0]!.length, 6);
  equal(decode([bytes(300)], 300)[0]!.length, 300);
  deepEqual(decode([bytes(5)], 300), ["frame of 5 bytes is below the minimum of 6"]);
  deepEqual(decode([bytes(0)], 300), ["frame of 0 bytes is below the minimum of 6"]);
  deepEqual(decode([bytes(301)], 300), ["frame of 301 bytes exceeds the limit of 300"]);
  deepEqual(decode([new Uint8Array([255, 255, 255, 255])], 300), [
    "frame of 4294967295 bytes exceeds the limit of 300",
  ]);
});

test("FrameDecoder keeps returning its error after further input", () => {
  const decoder = new FrameDecoder({ bodyBytesMax: 100 });
  decoder.push(new Uint8Array([0, 0, 0, 1, 9, 9]));
  ok(isFrameError(decoder.next()));
  decoder.push(STREAM);
  ok(isFrameError(decoder.next()));
});

test("FrameDecoder allocates for the bytes received, not for the declared length", () => {
  const decoder = new FrameDecoder({ bodyBytesMax: 100 * 1024 * 1024 });
  decoder.push(new Uint8Array([6, 0, 0, 0, 1, 2, 3]));
  equal(decoder.next(), null);
  ok(decoder.isInsideFrame);
  ok(decoder.heldBytes <= 256 * 1024, `${decoder.heldBytes} bytes are held for 3`);
});

/** Copies a chunk into a buffer that is poisoned when its last reference is released. */
function refCounted(chunk: Uint8Array): { readonly chunk: Uint8Array; readonly refCount: RefCount } {
  const own = chunk.slice();
  return { chunk: own, refCount: new RefCount(() => own.fill(POISON_BYTE)) };
}

test("FrameDecoder holds one reference to a chunk while reading it, and one for each body in it", () => {
  const frames = [1, 2].map((id) => joined(...encodeFrame(0x5302, id, new Uint8Array(1_000).fill(id))));
  const { chunk, refCount } = refCounted(joined(...frames));
  const decoder = new FrameDecoder({ bodyBytesMax: 2_000 });
  decoder.push(chunk, refCount);
  const first = decoder.next() as Uint8Array;
  const firstRefCount = decoder.refCount;
  const second = decoder.next() as Uint8Array;
  const secondRefCount = decoder.refCount;
  equal(decoder.next(), null);
  deepEqual([first, second].map((body) => body.slice()), frames.map((frame) => frame.slice(4)));
  firstRefCount!.release();
  deepEqual(second.slice(), frames[1]!.slice(4));
  secondRefCount!.release();
  ok(chunk.every((byte) => byte === POISON_BYTE));
});

test("FrameDecoder releases a chunk once it is copied, and a body's buffer with its last reference", () => {
  const payload = new Uint8Array(900_000).map((_, index) => index % 251);
  const stream = joined(...encodeFrame(0x5302, 1, payload), ...encodeFrame(0x5302, 2, payload));
  const buffers = new BufferPool({ poisons: true });
  const decoder = new FrameDecoder({ bodyBytesMax: 1_000_000, buffers });
  const bodies: { body: Uint8Array; refCount: RefCount }[] = [];
  let poisoned = 0;
  for (let at = 0; at < stream.length; at += 99_999) {
    const chunk = stream.slice(at, at + 99_999);
    decoder.push(chunk, new RefCount(() => (chunk.fill(POISON_BYTE), poisoned += 1)));
    for (let body = decoder.next(); body !== null; body = decoder.next()) {
      if (!isFrameError(body)) bodies.push({ body, refCount: decoder.refCount! });
    }
  }
  equal(poisoned, Math.ceil(stream.length / 99_999));
  equal(bodies.length, 2);
  for (const { body } of bodies) deepEqual(body.slice(6), payload);
  bodies[0]!.refCount.release();
  ok(bodies[0]!.body.every((byte) => byte === POISON_BYTE));
  deepEqual(bodies[1]!.body.slice(6), payload);
});
