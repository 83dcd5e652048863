/** Tests peer connections and failure detection over a simulated network. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../../src/base/limits.ts";
import { POISON_BYTE } from "../../../src/bytes/buffer_pool.ts";
import { type PeerEvents, RpcError } from "../../../src/cluster/peers.ts";
import { bytesOf, textOf } from "./recording_peer.ts";
import { PeerWorld } from "./peer_world.ts";

const LIST = "n1,n2,n3";

/** Returns the response as text, or a description of the failure. */
async function outcome(result: Promise<Uint8Array>): Promise<string> {
  try {
    return textOf(await result);
  } catch (thrown) {
    if (!(thrown instanceof RpcError)) throw thrown;
    return `${thrown.wasSent ? "sent" : "not sent"}: ${thrown.message}`;
  }
}

/** Advances virtual time until `work` settles, and returns its result. */
async function during<Value>(world: PeerWorld, work: Promise<Value>): Promise<Value> {
  let isDone = false;
  const note = (): void => void (isDone = true);
  work.then(note, note);
  await world.until(() => isDone);
  return await work;
}

test("PeerPool delivers frames in order and completes RPCs in both directions", async () => {
  const world = new PeerWorld();
  const [one, two] = await world.form(LIST);
  for (let at = 0; at < 100; at += 1) one!.node.peers.send(2, [bytesOf("frame "), bytesOf(String(at))]);
  two!.node.peers.send(1, [bytesOf("back")]);
  await world.until(() => two!.heard.frames.length === 100 && one!.heard.frames.length === 1);
  assert.deepEqual(two!.heard.frames, Array.from({ length: 100 }, (_, at) => `1: frame ${at}`));
  const large = "x".repeat(3_000_000);
  const calls = [one!.node.peers.call(2, bytesOf(large), 10_000), two!.node.peers.call(1, bytesOf("small"), 10_000)];
  assert.deepEqual(await during(world, Promise.all(calls.map(({ result }) => outcome(result)))), [large, "small"]);
  assert.equal(await outcome(one!.node.peers.call(7, bytesOf("?"), 10).result), "not sent: Node 7 is not known");
});

test("PeerPool releases frame memory after sending, and after receiving unless it is retained", async () => {
  const world = new PeerWorld();
  const [one, two] = await world.form(LIST);
  const came: Uint8Array[] = [];
  const events: PeerEvents = two!.heard;
  events.onFrame = (_, frame, lease) => {
    if (came.push(frame) < 3) lease!.hold();
  };
  const sent = [1, 2, 3].map((byte) => new Uint8Array(600_000).fill(byte));
  for (const bytes of sent) one!.node.peers.send(2, [bytes], () => bytes.fill(0));
  await world.until(() => came.length === 3);
  assert.deepEqual([...sent, ...came].map((bytes) => bytes.at(-1)), [0, 0, 0, 1, 2, POISON_BYTE]);
});

test("PeerPool returns the partial result of a canceled RPC and times out an RPC without a response", async () => {
  const world = new PeerWorld();
  const [one, two] = await world.form(LIST);
  const late = one!.node.peers.call(2, bytesOf("late"), 60_000);
  await world.until(() => two!.heard.questions.length === 1);
  late.cancel();
  assert.equal(await during(world, outcome(late.result)), "what there was");
  const never = one!.node.peers.call(2, bytesOf("never"), 500);
  assert.match(await during(world, outcome(never.result)), /^sent: n2:9094 did not respond within 500 ms$/);
  // The timeout also cancels the request on the other node.
  await world.until(() => two!.heard.cancelled.includes("never"));
});

test("PeerPool reports a crashed node as stopped, fails its RPCs and reconnects after a restart", async () => {
  const world = new PeerWorld();
  const [one, two, three] = await world.form(LIST);
  await world.pass(2_000);
  const open = one!.node.peers.call(2, bytesOf("never"), 60_000);
  await world.until(() => two!.heard.questions.length === 1);
  const disk = world.crash(two!);
  assert.match(await during(world, outcome(open.result)), /^sent: Connection closed/);
  await world.until(() => one!.heard.stopped.length === 1 && three!.heard.stopped.length === 1);
  assert.deepEqual([one!.heard.stopped, three!.heard.stopped], [[2], [2]]);
  assert.match(await outcome(one!.node.peers.call(2, bytesOf("x"), 10).result), /^not sent: Node 2 cannot be reached/);
  await world.pass(LIMITS.peerUpMsMax);
  assert.deepEqual([one!.node.peers.isUp(2), one!.node.peers.isUp(3), one!.node.peers.isUp(1)], [false, true, true]);
  const back = world.start("n2", LIST, { disk });
  await world.until(() => back.heard.connected.length === 2 && one!.heard.connected.length === 3);
  assert.equal(await during(world, outcome(one!.node.peers.call(2, bytesOf("again"), 10_000).result)), "again");
  assert.equal(one!.node.peers.isUp(2), true);
  assert.deepEqual(one!.heard.stopped, [2]);
});

test("PeerPool reports a stop even if the node restarts before a connection is refused", async () => {
  const world = new PeerWorld();
  const [one, two] = await world.form(LIST);
  const disk = world.crash(two!);
  const back = world.start("n2", LIST, { disk });
  await world.until(() => back.heard.connected.length === 2 && one!.heard.connected.length === 3);
  assert.deepEqual(one!.heard.stopped, [2]);
});

test("PeerPool treats a silent node as down but not as stopped", async () => {
  const world = new PeerWorld();
  const [one, two] = await world.form(LIST);
  for (const other of ["n1", "n3"]) {
    world.networks.block("n2", other);
    world.networks.block(other, "n2");
  }
  await world.until(() => !one!.node.peers.isUp(2));
  await world.pass(20_000);
  assert.deepEqual(one!.heard.stopped, []);
  assert.match(one!.lines.join("\n"), /Node 2 \(n2:9094\) cannot be reached/);
  world.networks.unblockAll();
  await world.until(() => one!.node.peers.isUp(2) && two!.node.peers.isUp(1) && one!.heard.connected.length === 3);
  assert.deepEqual([one!.heard.stopped, two!.heard.stopped], [[], []]);
});

test("PeerPool queues RPCs and drops frames for a starting node, and reports it connected later", async () => {
  const world = new PeerWorld();
  const [one, two] = await world.form("n1,n2");
  const disk = world.crash(two!);
  await world.until(() => one!.heard.stopped.length === 1);
  const starting = world.start("n2", "n1,n2", { disk, begins: false });
  await world.pass(2_000);
  assert.ok(one!.node.peers.isUp(2) && starting.node !== null);
  const early = one!.node.peers.call(2, bytesOf("early"), 60_000);
  one!.node.peers.send(2, [bytesOf("lost")]);
  assert.equal(one!.node.peers.hasCapacity(2), false);
  await world.pass(15_000);
  assert.deepEqual([starting.heard.questions, one!.heard.connected], [[], [2]]);
  starting.node!.begin(starting.heard);
  assert.equal(await during(world, outcome(early.result)), "early");
  await world.until(() => one!.heard.connected.length === 2);
  one!.node.peers.send(2, [bytesOf("heard")]);
  await world.until(() => starting.heard.frames.length > 0);
  assert.deepEqual(starting.heard.frames, ["1: heard"]);
});

test("PeerPool rejects a copy of a node's data directory while the node is up", async () => {
  const world = new PeerWorld();
  const [one, two] = await world.form(LIST);
  const copy = world.start("n9", LIST, { disk: two!.disk.crash("kill") });
  await world.pass(5_000);
  assert.deepEqual(copy.heard.connected, []);
  assert.match(copy.lines.join("\n"), /Node 2 is already running at its registered address n2:9094/);
  assert.equal(await during(world, outcome(one!.node.peers.call(2, bytesOf("still"), 10_000).result)), "still");
  assert.deepEqual(one!.heard.stopped, []);
});

test("PeerPool rejects a node of another cluster and logs the reason", async () => {
  const world = new PeerWorld();
  const [one, two] = await world.form("n1,n2");
  world.crash(two!);
  const [foreign] = await world.form("n2");
  one!.node.setNodes([{ id: 1, address: { host: "n1", port: 9094 } }, { id: 2, address: { host: "n2", port: 9094 } }]);
  await world.pass(10_000);
  const clusters = [one!, foreign!].map(({ node }) => node.directory.clusterId);
  assert.match(
    one!.lines.join("\n"),
    new RegExp(`cannot be reached: node 1 is in cluster ${clusters[1]}, node 1 in cluster ${clusters[0]}`),
  );
  assert.equal(one!.node.peers.isUp(2), false);
});

test("PeerPool bounds the data queued for a stalled node and rejects the rest", async () => {
  const world = new PeerWorld();
  const [one] = await world.form("n1,n2");
  world.networks.block("n1", "n2");
  const frame = new Uint8Array(1_000_000);
  let sent = 0;
  for (; one!.node.peers.hasCapacity(2) && sent < 1_000; sent += 1) one!.node.peers.send(2, [frame]);
  assert.equal(sent, Math.ceil(LIMITS.peerUnsentBytesMax / (frame.length + 10)));
  const questions = Array.from({ length: 100 }, () => one!.node.peers.call(2, frame, 1_000));
  const outcomes = await during(world, Promise.all(questions.map(({ result }) => outcome(result))));
  const rejected = outcomes.filter((each) => each.startsWith("not sent: Too many RPC bytes"));
  assert.equal(rejected.length, 100 - Math.floor(LIMITS.peerCallsBytesMax / frame.length));
  world.networks.unblockAll();
  await world.until(() => one!.node.peers.hasCapacity(2));
});

test("PeerPool.close() is idempotent and the peers detect it immediately", async () => {
  const world = new PeerWorld();
  const [one, two] = await world.form("n1,n2");
  await two!.node.close();
  await two!.node.close();
  await world.until(() => one!.heard.stopped.length === 1);
  assert.deepEqual(two!.heard.stopped, []);
});

test("PeerPool dials an unlisted peer at the address in its hello", async () => {
  const world = new PeerWorld();
  const [one] = await world.form(LIST);
  const known = one!.node.initialVoters.filter(({ id }) => id !== 3);
  one!.node.setNodes(known);
  await world.pass(2_000);
  // Replaying older metadata must not close the connection again.
  one!.node.setNodes(known);
  const call = () => during(world, outcome(one!.node.peers.call(3, bytesOf("ping"), 1_000).result));
  assert.equal(await call(), "ping");
  one!.node.setNodes(known, [3]);
  assert.equal(await call(), "not sent: Node 3 is not known");
});
