/** Verifies that every node reports the leader's ISR, and that the log records changes to replication. */
import { deepEqual, equal, match } from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../src/base/limits.ts";
import { IsrView } from "../../src/cluster/isr_view.ts";
import type { Replica } from "../../src/cluster/replica.ts";
import { Progress } from "../../src/raft/progress.ts";
import { type OperatedNode, OperatorFixture } from "./operator_fixture.ts";

const isrOn = ({ broker }: OperatedNode): string => String(broker.describeTopic("orders")!.partitions[0]!.isr);

test("a connected follower that stores nothing leaves the ISR on every node, and rejoins afterward", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap("n1,n2,n3,n4");
  await world.done(nodes[1].broker.createTopic("orders", { assignment: [[1, 2, 3]] }));
  await world.send(nodes[1], "orders", "a");
  const isrs = (): string[] => [nodes[1], nodes[2], nodes[3], nodes[4]].map(isrOn);
  deepEqual(isrs(), Array(4).fill("1,2,3"));

  const { promise: stalled, resolve: resume } = Promise.withResolvers<void>();
  nodes[3].disk.before = () => stalled;
  await world.send(nodes[1], "orders", "b");
  await world.pass(LIMITS.replicaLagMsMax + 2_000);
  deepEqual(isrs(), Array(4).fill("1,2"));
  match(nodes[1].lines.join("\n"), /^Node 3 left the ISR of \d partitions?: .*orders-0 \(ISR 1,2\)/m);

  resume();
  await world.until(() => isrs().every((isr) => isr === "1,2,3"), "node 3 to rejoin the ISR");
  match(nodes[1].lines.join("\n"), /^Node 3 joined the ISR of/m);
});

test("the log records a new controller, elections and reassignments in a few lines", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap("n1,n2,n3");
  await world.done(nodes[1].broker.createTopic("orders", { assignment: Array(8).fill([1, 2, 3]) }));
  await world.pass(1_000);
  match(nodes[1].lines.join("\n"), /^This node was elected leader of \d+ partitions: .* and \d+ more$/m);
  for (const id of [2, 3] as const) nodes[id].lines.length = 0;
  world.crash(nodes[1], "kill");
  await world.pass(5_000);
  await world.done(nodes[2].broker.placement.reassign("orders", [[0, [2, 3]]]));
  await world.placed(nodes[2], "orders", "2,3");
  await world.pass(1_000);
  const lines = [...nodes[2].lines, ...nodes[3].lines];
  match(lines.join("\n"), /^Node [23] is the controller in epoch \d+$/m);
  match(lines.join("\n"), /^Completed the reassignment of 1 partition: orders-0 \(replicas 2,3\)$/m);
  const elections = lines.filter((line) => line.includes("elected leader"));
  equal(elections.length >= 1 && elections.length <= 4, true, lines.join("\n"));
});

test("Progress keeps a lagging follower out of the ISR after an election or an outage until it catches up", () => {
  const progress = new Progress({ node: 2, incarnation: 0 }, 100, 0);
  progress.matched(50);
  equal(progress.isInSync(50, 10), false);
  progress.matched(100);
  equal(progress.isInSync(5, 10), true);
  progress.replied(LIMITS.peerUpMsMax, 200);
  equal(progress.isInSync(100, LIMITS.peerUpMsMax), false);
});

test("IsrView assumes an ISR only for a leader of an older version, and ignores invalid frames", () => {
  const view = new IsrView(1, [2, 3], { send: () => {}, isUp: (node) => node !== 3 });
  const isrAfter = (frame: string) => {
    view.receive(2, new TextEncoder().encode(frame));
    return [...new Set(view.of("id", { partition: 0 } as Replica, { node: 2, epoch: 5 }, [1, 2, 3]))].sort();
  };
  deepEqual(["[oops", "[]", '[["id",[2,3],[0]]]', '[["id",1]]'].map(isrAfter), [[1, 2], [2], [2, 3], [2, 3]]);
});
