/** Verifies by fuzzing that every acknowledged write to an internal log loads after a restart and on a follower. */
import { deepEqual } from "node:assert/strict";
import { test } from "node:test";
import { SentinelError } from "../../../src/base/errors.ts";
import { TestCluster } from "../../cluster/cluster_fixture.ts";
import { SeededRandom } from "../../seeded_random.ts";
import { bySize, deepTest } from "../../test_size.ts";
import { openBroker } from "../../broker/broker_fixture.ts";
import { HostileClient, metadataOf, PARTITIONS, TOPIC } from "./hostile_client.ts";

const SETTINGS = { offsetsTopicPartitions: 3, groupInitialRebalanceDelayMs: 0, secretFile: "secret" };
const WRITE_KINDS = new Set(["offset", "group", "lease", "idempotency key", "topic", "access"]);

for (let seed = 1; seed <= bySize(1, 20, 500); seed++) {
  test(`internal logs load all acknowledged writes after a restart (seed ${seed})`, async () => {
    const client = new HostileClient(new SeededRandom(seed));
    const invalid: string[] = [];
    const onError = ({ code, message }: SentinelError): void => {
      if (code === "storage_error" || code === "internal") invalid.push(message);
    };
    let opened = await openBroker({ ...SETTINGS, onError });
    try {
      await opened.broker.createTopic(TOPIC, { partitions: PARTITIONS });
      for (let round = 0; round < 2; round++) {
        for (let step = 0; step < bySize(100, 200); step++) await client.step(opened.broker);
        const before = [await client.verify(opened.broker), metadataOf(opened.broker)];
        const image = opened.disk.crash("kill");
        await opened.broker.close();
        opened = await openBroker({ ...SETTINGS, onError }, image);
        deepEqual([await client.verify(opened.broker), metadataOf(opened.broker)], before);
        deepEqual(invalid, []);
      }
      deepEqual(client.acknowledged, WRITE_KINDS);
    } finally {
      await opened.broker.close();
    }
  });
}

for (let seed = 1; seed <= bySize(0, 2, 50); seed++) {
  deepTest(`internal logs load all acknowledged writes on followers (seed ${seed})`, async () => {
    const random = new SeededRandom(seed);
    const client = new HostileClient(random, { hasLoneSurrogates: false });
    await using cluster = await TestCluster.start(3, SETTINGS);
    await cluster.controller.createTopic(TOPIC, { partitions: PARTITIONS });
    const verify = async (): Promise<unknown> => {
      while (true) {
        try {
          return await client.verify(cluster.brokers[0]!.routed);
        } catch (thrown) {
          // An election may still be in progress.
          if (!(thrown instanceof SentinelError) || !["not_leader", "timed_out"].includes(thrown.code)) throw thrown;
        }
      }
    };
    // Each node stops once, so every partition is loaded by a node that replicated it as a follower.
    for (const node of [1, 2, 3]) {
      for (let step = 0; step < 70; step++) await client.step(random.pick(cluster.brokers).routed);
      const before = await verify();
      const offset = Math.max(...cluster.brokers.map(({ metadataOffset }) => metadataOffset));
      await Promise.all(cluster.brokers.map((broker) => broker.whenMetadata(offset)));
      const metadata = metadataOf(cluster.broker(node));
      await cluster.broker(node).transferLeadership(1_000);
      await cluster.stopNode(node);
      deepEqual(await verify(), before);
      const restarted = await cluster.startNode(node);
      await restarted.whenReady();
      await restarted.whenMetadata(offset);
      for (const broker of cluster.brokers) deepEqual(metadataOf(broker), metadata);
    }
    deepEqual(client.acknowledged, WRITE_KINDS);
  });
}
