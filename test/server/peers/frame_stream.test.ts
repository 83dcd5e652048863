import assert from "node:assert/strict";
import { test } from "node:test";
import { systemClock } from "../../../adapters/node/clock.ts";
import { BufferPool } from "../../../src/bytes/buffer_pool.ts";
import { concatBytes } from "../../../src/bytes/concat.ts";
import type { Connection } from "../../../src/platform/network.ts";
import { FrameStream } from "../../../src/server/peers/frame_stream.ts";
import { PauseAwareClock } from "../../../src/server/peers/pause_aware_clock.ts";

test("FrameStream: the frames of one tick share a write, and are read without further waiting", async () => {
  const writes: Uint8Array[] = [];
  const connection: Connection = {
    peer: "peer",
    tls: null,
    read: async () => writes.shift() ?? null,
    write: async (slices) => void writes.push(concatBytes(slices)),
    recycle: () => {},
    close: () => {},
  };
  const open = () => new FrameStream(connection, systemClock, new PauseAwareClock(systemClock), new BufferPool());
  const [sender, receiver] = [open(), open()];
  for (const id of [1, 2, 3]) {
    sender.send(1, id);
    for (let microtask = 0; microtask < 10; microtask++) await undefined;
  }
  await sender.finish();
  assert.equal(writes.length, 1);
  const frames = [receiver.nextBuffered(), await receiver.next(), receiver.nextBuffered(), receiver.nextBuffered()];
  assert.deepEqual(frames.map((frame) => frame?.correlationId), [undefined, 1, 2, 3]);
  assert.equal(receiver.nextBuffered(), null);
});
