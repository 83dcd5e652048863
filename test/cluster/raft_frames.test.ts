import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeRaftFrame, type GroupMessage, RaftFrameWriter } from "../../src/cluster/raft_frames.ts";
import { RaftOutbox } from "../../src/cluster/raft_driver.ts";
import type { RaftMessage } from "../../src/raft/messages.ts";
import { buildRecordBatch } from "../../src/records/build_batch.ts";
import type { LogSnapshot } from "../../src/storage/log_snapshot.ts";
import { joined } from "./memory_peers.ts";

const BATCH = buildRecordBatch([{ key: null, value: new Uint8Array(9), headers: [] }], { nowMs: 1, baseOffset: 7 });
const HEARTBEAT = {
  kind: "AppendEntries",
  epoch: 3,
  prevOffset: 7,
  prevEpoch: 2,
  batches: [],
  commitOffset: 5,
  startOffset: 1,
  minMatchOffset: 4,
  round: Number.MAX_SAFE_INTEGER,
} as const satisfies RaftMessage;
const REPLY = {
  kind: "AppendReply",
  epoch: 3,
  matchOffset: 5,
  endOffset: 9,
  startOffset: 0,
  round: 6,
  isFull: true,
  diverging: null,
} as const satisfies RaftMessage;
const MESSAGES: readonly RaftMessage[] = [
  HEARTBEAT,
  REPLY,
  { ...REPLY, diverging: { epoch: 2, endOffset: 8 } },
  {
    kind: "InstallSnapshot",
    epoch: 3,
    round: 2,
    snapshot: { startOffset: 4, epoch: 2, voters: [{ node: 2, incarnation: 7 }], producers: [] } as LogSnapshot,
    onlyAtEnd: null,
  },
  { kind: "RequestVote", epoch: 4, lastEpoch: 3, endOffset: 9, isPreVote: true, isTransfer: false },
  { kind: "VoteReply", epoch: 4, isPreVote: false, isGranted: true },
  { kind: "TimeoutNow", epoch: 3 },
  { kind: "Present" },
  { kind: "SuspectVote", epoch: 4, isPreVote: true },
  { kind: "RepairRequest", epoch: 4, id: 2 ** 32 - 1 },
  { kind: "RepairReply", epoch: 4, id: 5, endOffset: 9 },
];

function inGroups(messages: readonly RaftMessage[]): GroupMessage[] {
  return messages.map((message, at) => ({ group: `topic-${at}`, fromIncarnation: at, toIncarnation: 0, message }));
}

function frameOf(messages: readonly GroupMessage[]): Uint8Array {
  const frame = new RaftFrameWriter();
  for (const message of messages) frame.add(message);
  return joined(frame.take());
}

test("Raft frames round-trip every message kind for many groups", () => {
  const messages = inGroups(Array.from({ length: 40 }, () => MESSAGES).flat());
  assert.deepEqual(decodeRaftFrame(frameOf(messages)), messages);
});

test("decodeRaftFrame returns the batches of an append and the message after it", () => {
  const messages = inGroups([{ ...HEARTBEAT, batches: [BATCH] }, REPLY]);
  const [append, reply] = decodeRaftFrame(frameOf(messages));
  assert.ok(append!.message.kind === "AppendEntries");
  assert.deepEqual(append!.message.batches.map(({ baseOffset, endOffset }) => [baseOffset, endOffset]), [[7, 8]]);
  assert.deepEqual(reply, messages[1]);
});

test("decodeRaftFrame returns only the intact messages of a corrupt frame", () => {
  const messages = inGroups([{ ...HEARTBEAT, batches: [BATCH] }, REPLY, REPLY]);
  const frame = frameOf(messages);
  const corruptFrame = frame.slice();
  corruptFrame[frame.indexOf(BATCH.bytes.at(-1)!, 150)]! ^= 1;
  assert.deepEqual(decodeRaftFrame(corruptFrame), messages.slice(1));
  assert.deepEqual(decodeRaftFrame(frame.subarray(0, -1)).slice(1), messages.slice(1, 2));
  assert.deepEqual(decodeRaftFrame(Uint8Array.of(255, 255, 255, 255, 0)), []);
});

test("RaftOutbox sends one frame per node per tick, and flushes records immediately", async () => {
  const sent: string[] = [];
  const outbox = new RaftOutbox({
    hasCapacity: () => true,
    send: (to, frame) => {
      const messages = decodeRaftFrame(joined(frame));
      sent.push(`${to}: ${messages.map(({ message }) => message.kind).join(" ")}`);
    },
  });
  const [heartbeat, reply, append] = inGroups([HEARTBEAT, REPLY, { ...HEARTBEAT, batches: [BATCH] }]);
  for (const message of [heartbeat!, reply!]) for (const node of [2, 3]) outbox.send(node, message);
  assert.deepEqual(sent, []);
  outbox.send(2, append!);
  assert.deepEqual(sent, ["2: AppendEntries AppendReply AppendEntries"]);
  await Promise.resolve();
  assert.deepEqual(sent.slice(1), ["3: AppendEntries AppendReply"]);
});
