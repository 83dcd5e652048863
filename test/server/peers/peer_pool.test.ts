/** Connections between nodes over a simulated network: what others hear, and what they hear when a node is gone. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../../src/base/limits.ts";
import { SPOILED } from "../../../src/bytes/buffer_pool.ts";
import { type PeerEvents, RpcError } from "../../../src/cluster/peers.ts";
import { bytesOf, textOf } from "./recording_peer.ts";
import { PeerWorld } from "./peer_world.ts";

const LIST = "n1,n2,n3";

/** The answer, or why there is none. */
async function outcome(result: Promise<Uint8Array>): Promise<string> {
  try {
    return textOf(await result);
  } catch (thrown) {
    if (!(thrown instanceof RpcError)) throw thrown;
    return `${thrown.wasSent ? "sent" : "not sent"}: ${thrown.message}`;
  }
}

/** What `work` gives while time passes. */
async function during<Value>(world: PeerWorld, work: Promise<Value>): Promise<Value> {
  let isDone = false;
  const note = (): void => void (isDone = true);
  work.then(note, note);
  await world.until(() => isDone);
  return await work;
}

test("frames arrive in their order, and questions are answered, in both directions", async () => {
  const world = new PeerWorld();
  const [one, two] = await world.form(LIST);
  for (let at = 0; at < 100; at += 1) one!.node.peers.send(2, [bytesOf("frame "), bytesOf(String(at))]);
  two!.node.peers.send(1, [bytesOf("back")]);
  await world.until(() => two!.heard.frames.length === 100 && one!.heard.frames.length === 1);
  assert.deepEqual(two!.heard.frames, Array.from({ length: 100 }, (_, at) => `1: frame ${at}`));
  const large = "x".repeat(3_000_000);
  const answers = [one!.node.peers.call(2, bytesOf(large), 10_000), two!.node.peers.call(1, bytesOf("small"), 10_000)];
  assert.deepEqual(await during(world, Promise.all(answers.map(({ result }) => outcome(result)))), [large, "small"]);
  assert.equal(await outcome(one!.node.peers.call(7, bytesOf("?"), 10).result), "not sent: Node 7 is not known");
});

test("the memory of a frame is free when it has left, and where it came unless it is held", async () => {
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
  assert.deepEqual([...sent, ...came].map((bytes) => bytes.at(-1)), [0, 0, 0, 1, 2, SPOILED]);
});

test("a question that is cancelled is answered with what there is; one without an answer fails after its time", async () => {
  const world = new PeerWorld();
  const [one, two] = await world.form(LIST);
  const late = one!.node.peers.call(2, bytesOf("late"), 60_000);
  await world.until(() => two!.heard.questions.length === 1);
  late.cancel();
  assert.equal(await during(world, outcome(late.result)), "what there was");
  const never = one!.node.peers.call(2, bytesOf("never"), 500);
  assert.match(await during(world, outcome(never.result)), /^sent: n2:9094 did not answer within 500 ms$/);
  // The other node need not go on for nobody.
  await world.until(() => two!.heard.cancelled.includes("never"));
});

test("a node that ends is told as stopped, its questions fail, and it is connected again when it is back", async () => {
  const world = new PeerWorld();
  const [one, two, three] = await world.form(LIST);
  await world.pass(2_000);
  const open = one!.node.peers.call(2, bytesOf("never"), 60_000);
  await world.until(() => two!.heard.questions.length === 1);
  const disk = world.crash(two!);
  assert.match(await during(world, outcome(open.result)), /^sent: The connection has ended/);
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

test("a node that was restarted so quickly that nobody was refused has stopped, too", async () => {
  const world = new PeerWorld();
  const [one, two] = await world.form(LIST);
  const disk = world.crash(two!);
  const back = world.start("n2", LIST, { disk });
  await world.until(() => back.heard.connected.length === 2 && one!.heard.connected.length === 3);
  assert.deepEqual(one!.heard.stopped, [2]);
});

test("a node that falls silent is down, and not taken for stopped", async () => {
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

test("questions wait for a node that is still starting; frames for it are lost, and it is told as connected later", async () => {
  const world = new PeerWorld();
  const [one, two] = await world.form("n1,n2");
  const disk = world.crash(two!);
  await world.until(() => one!.heard.stopped.length === 1);
  const starting = world.start("n2", "n1,n2", { disk, begins: false });
  await world.pass(2_000);
  assert.ok(one!.node.peers.isUp(2) && starting.node !== null);
  const early = one!.node.peers.call(2, bytesOf("early"), 60_000);
  one!.node.peers.send(2, [bytesOf("lost")]);
  assert.equal(one!.node.peers.hasRoom(2), false);
  await world.pass(15_000);
  assert.deepEqual([starting.heard.questions, one!.heard.connected], [[], [2]]);
  starting.node!.begin(starting.heard);
  assert.equal(await during(world, outcome(early.result)), "early");
  await world.until(() => one!.heard.connected.length === 2);
  one!.node.peers.send(2, [bytesOf("heard")]);
  await world.until(() => starting.heard.frames.length > 0);
  assert.deepEqual(starting.heard.frames, ["1: heard"]);
});

test("a copy of a node's directory is refused while the node is up", async () => {
  const world = new PeerWorld();
  const [one, two] = await world.form(LIST);
  const copy = world.start("n9", LIST, { disk: two!.disk.crash("kill") });
  await world.pass(5_000);
  assert.deepEqual(copy.heard.connected, []);
  assert.match(
    copy.lines.join("\n"),
    /Node 1 .* cannot be reached: another process runs as node 2: was its data directory/,
  );
  assert.equal(await during(world, outcome(one!.node.peers.call(2, bytesOf("still"), 10_000).result)), "still");
  assert.deepEqual(one!.heard.stopped, []);
  world.crash(two!);
  await world.until(() => copy.heard.connected.length > 0);
});

test("a node of another cluster is refused, and both logs can say why", async () => {
  const world = new PeerWorld();
  const [one, two] = await world.form("n1,n2");
  world.crash(two!);
  const [stranger] = await world.form("n2");
  one!.node.setNodes([{ id: 1, address: { host: "n1", port: 9094 } }, { id: 2, address: { host: "n2", port: 9094 } }]);
  await world.pass(10_000);
  const clusters = [one!, stranger!].map(({ node }) => node.directory.clusterId);
  assert.match(
    one!.lines.join("\n"),
    new RegExp(`cannot be reached: node 1 is in cluster ${clusters[1]}, node 1 in cluster ${clusters[0]}`),
  );
  assert.equal(one!.node.peers.isUp(2), false);
});

test("little waits for a node that takes nothing; the rest is refused", async () => {
  const world = new PeerWorld();
  const [one] = await world.form("n1,n2");
  world.networks.block("n1", "n2");
  const frame = new Uint8Array(1_000_000);
  let sent = 0;
  for (; one!.node.peers.hasRoom(2) && sent < 1_000; sent += 1) one!.node.peers.send(2, [frame]);
  assert.equal(sent, Math.ceil(LIMITS.peerUnsentBytesMax / (frame.length + 10)));
  const questions = Array.from({ length: 100 }, () => one!.node.peers.call(2, frame, 1_000));
  const outcomes = await during(world, Promise.all(questions.map(({ result }) => outcome(result))));
  const refused = outcomes.filter((each) => each.startsWith("not sent: questions of"));
  assert.equal(refused.length, 100 - Math.floor(LIMITS.peerCallsBytesMax / frame.length));
  world.networks.unblockAll();
  await world.until(() => one!.node.peers.hasRoom(2));
});

test("a closed node has closed everything, and the others know at once", async () => {
  const world = new PeerWorld();
  const [one, two] = await world.form("n1,n2");
  await two!.node.close();
  await two!.node.close();
  await world.until(() => one!.heard.stopped.length === 1);
  assert.deepEqual(two!.heard.stopped, []);
});

test("a node replies to a peer that its metadata does not list, at the address in the peer's hello", async () => {
  const world = new PeerWorld();
  const [one] = await world.form(LIST);
  const known = one!.node.founders.filter(({ id }) => id !== 3);
  one!.node.setNodes(known);
  await world.pass(2_000);
  // Replaying older metadata must not close the connection again.
  one!.node.setNodes(known);
  const call = () => during(world, outcome(one!.node.peers.call(3, bytesOf("ping"), 1_000).result));
  assert.equal(await call(), "ping");
  one!.node.setNodes(known, [3]);
  assert.equal(await call(), "not sent: Node 3 is not known");
});
