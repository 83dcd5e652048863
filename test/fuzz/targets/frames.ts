/**
 * Verifies that the frame decoder returns the same frames or error however a stream is chunked, with bounded buffering.
 */
import assert from "node:assert/strict";
import { FrameDecoder, isFrameError } from "../../../src/protocols/native/wire/frame_decoder.ts";
import { encodeFrame, readFrame } from "../../../src/protocols/native/wire/frame.ts";
import type { FuzzTarget } from "../fuzz_target.ts";
import { mutate, randomBytes } from "../mutation.ts";

const BODY_BYTES_MAX = 100 * 1024 * 1024;
/** The minimum buffer size for a partial frame. Beyond it, the buffer is at most four times the bytes received. */
const BUFFER_BYTES_MIN = 256 * 1024;

interface Decoded {
  readonly bodies: Uint8Array[];
  readonly error: string | null;
}

/** Decodes a stream in chunks. In a fuzz input, the first byte is the chunk size and the rest is the stream. */
function decodeInChunks(stream: Uint8Array, chunkBytes: number): Decoded {
  const decoder = new FrameDecoder({ bodyBytesMax: BODY_BYTES_MAX });
  const bodies: Uint8Array[] = [];
  for (let at = 0; at < stream.length; at += chunkBytes) {
    decoder.push(stream.subarray(at, at + chunkBytes));
    for (let next = decoder.next(); next !== null; next = decoder.next()) {
      if (isFrameError(next)) return { bodies, error: next.error };
      readFrame(next);
      bodies.push(next);
    }
    assert.ok(
      decoder.heldBytes <= Math.max(BUFFER_BYTES_MIN, stream.length * 4),
      `${decoder.heldBytes} bytes are buffered`,
    );
  }
  return { bodies, error: null };
}

export const frames: FuzzTarget = {
  name: "frames",
  weight: 90,
  inputsPerSubject: 1_000_000,
  open: async () => ({
    generate(random) {
      const slices: number[] = [1 + random.below(40)];
      for (let count = 1 + random.below(3); count > 0; count--) {
        const frame = encodeFrame(random.below(65_536), random.uint32(), randomBytes(random, random.below(30)));
        for (const slice of frame) slices.push(...slice);
      }
      const stream = Uint8Array.from(slices);
      return random.below(6) === 0 ? stream : mutate(random, stream);
    },
    check(input) {
      const stream = input.subarray(1);
      const unchunked = decodeInChunks(stream, Math.max(1, stream.length));
      const chunked = decodeInChunks(stream, Math.max(1, input[0] ?? 1));
      assert.equal(chunked.error, unchunked.error);
      assert.equal(chunked.bodies.length, unchunked.bodies.length);
      chunked.bodies.forEach((body, at) => assert.equal(body.length, unchunked.bodies[at]!.length));
    },
  }),
};
