import assert from "node:assert/strict";
import { test } from "node:test";
import { ClusterView } from "../../src/cluster/cluster_view.ts";

test("ClusterView announces its leaderships to a node that connected before it was in the metadata", async () => {
  const peer = (id: number) => ({ id, address: { host: `n${id}`, port: 9094 } });
  const joined = new ClusterView(4, [peer(1)], { send: () => {}, isUp: () => true });
  const send = (to: number, [frame]: readonly Uint8Array[]): void => void (to === 4 && joined.receive(1, frame!));
  const leader = new ClusterView(1, [peer(2)], { send, isUp: () => true });
  leader.sendFullState(4);
  leader.lead("orders", 0, 7);
  await null;
  leader.setOthers([peer(2), peer(4)]);
  assert.deepEqual(joined.leaderOf("orders", 0), { node: 1, epoch: 7 });
});
