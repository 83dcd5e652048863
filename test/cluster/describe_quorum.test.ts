import { deepEqual, equal } from "node:assert/strict";
import { test } from "node:test";
import { describeQuorumHandler } from "../../src/protocols/kafka/handlers/describe_quorum.ts";
import type { DescribeQuorumResponse } from "../../src/protocols/kafka/wire/messages/describe_quorum.ts";
import { OperatorFixture } from "./operator_fixture.ts";

test("DescribeQuorum on any node reports the controller and the lag of each voter", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap("n1,n2,n3");
  const { controller } = nodes[1].broker.describeCluster();
  const [asked, stopped] = ([1, 2, 3] as const).filter((id) => id !== controller);
  const { broker } = nodes[asked!];
  await world.stop(nodes[stopped!]);
  await world.pass(4_000);
  await world.done(broker.createTopic("orders"));
  const describe = (topicName: string): Promise<DescribeQuorumResponse> => {
    const request = { topics: [{ topicName, partitions: [{ partitionIndex: 0 }] }] };
    return world.done(describeQuorumHandler.handle(request as never, { broker } as never) as never);
  };
  const { leaderId, highWatermark, currentVoters } = (await describe("__cluster_metadata")).topics![0]!.partitions![0]!;
  const lagging = currentVoters!.filter(({ logEndOffset }) => logEndOffset! < highWatermark!);
  deepEqual([leaderId, currentVoters!.length, lagging.map(({ replicaId }) => replicaId)], [controller, 3, [stopped]]);
  equal((await describe("orders")).errorCode, 3);
});
