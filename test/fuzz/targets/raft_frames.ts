/** Verifies that every Raft message decoded from an arbitrary frame is well-formed and round-trips. */
import assert from "node:assert/strict";
import { decodeRaftFrame, RaftFrameWriter } from "../../../src/cluster/raft_frames.ts";
import type { RaftMessage } from "../../../src/raft/messages.ts";
import { buildRecordBatch } from "../../../src/records/build_batch.ts";
import { joined } from "../../cluster/memory_peers.ts";
import type { SeededRandom } from "../../seeded_random.ts";
import type { FuzzTarget } from "../fuzz_target.ts";
import { mutate, randomBytes } from "../mutation.ts";

function anyMessage(random: SeededRandom): RaftMessage {
  const epoch = random.below(9);
  const [endOffset, startOffset, round] = [random.uint32(), random.below(9), random.below(9)];
  const condition = random.below(2) === 0;
  const input = { key: null, value: randomBytes(random, random.below(30)), headers: [] };
  const batches = condition ? [] : [buildRecordBatch([input], { nowMs: 1, baseOffset: endOffset })];
  const offsets = { prevOffset: endOffset, prevEpoch: epoch, commitOffset: 0, startOffset, minMatchOffset: 0 };
  const diverging = condition ? null : { epoch, endOffset };
  const messages: RaftMessage[] = [
    { kind: "AppendEntries", epoch, ...offsets, batches, round },
    { kind: "AppendReply", epoch, matchOffset: 0, endOffset, startOffset, round, isFull: condition, diverging },
    { kind: "RequestVote", epoch, lastEpoch: epoch, endOffset, isPreVote: condition, isTransfer: !condition },
    { kind: "VoteReply", epoch, isPreVote: condition, isGranted: !condition },
    { kind: "TimeoutNow", epoch },
    { kind: "Present" },
  ];
  return random.pick(messages);
}

export const raftFrames: FuzzTarget = {
  name: "raft_frames",
  weight: 20,
  inputsPerSubject: 1_000_000,
  open: async () => ({
    generate(random) {
      const frame = new RaftFrameWriter();
      for (let count = random.below(4); count >= 0; count -= 1) {
        const message = anyMessage(random);
        frame.add({ group: `t-${count}`, fromIncarnation: 0, toIncarnation: random.below(3), message });
      }
      const bytes = joined(frame.take());
      return random.below(6) === 0 ? bytes : mutate(random, bytes);
    },
    check(input) {
      const messages = decodeRaftFrame(input);
      const frame = new RaftFrameWriter();
      for (const message of messages) frame.add(message);
      assert.deepEqual(decodeRaftFrame(joined(frame.take())), messages);
    },
  }),
};
