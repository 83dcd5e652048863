/** Sends requests with an idempotency key to one node after another, as a function behind a load balancer does. */
import { ClusterClient } from "./cluster_client.ts";
import type { ClusterWorld } from "./cluster_world.ts";
import type { PartitionHistory } from "./history.ts";
import { failureOf } from "./sequenced_producer.ts";

/** The checkers of all reads find a record that was stored twice. Nobody may delete the partition's topic. */
export async function callWithKeys(world: ClusterWorld, partition: PartitionHistory): Promise<void> {
  const client = new ClusterClient(world, "keys", true);
  const { random } = client;
  for (let turn = 0, request = 0; !world.isEnding; turn++) {
    await world.sleep(random.below(6 * world.configuration.thinkMs));
    const key = `request-${request}`;
    if (!world.decides(`keys ${turn}`, key)) continue;
    partition.sent.add(key);
    const record = { key: null, value: new TextEncoder().encode(key), headers: [] };
    const records = [{ record, partition: partition.partition }];
    try {
      const { outcomes: [outcome] } = await client.call(
        random.pick(world.hosts),
        (broker) => broker.produceIdempotent(partition.topic, key, records, { acks: "all" }),
      );
      if (outcome?.ok !== true) continue;
      world.observe({ kind: "acknowledged", partition, first: outcome.ack.first, values: [key] });
      world.probes.sometimes("a request with a key was answered");
      if (random.chance(3, 4)) request += 1;
    } catch (thrown) {
      failureOf(thrown);
    }
  }
}
