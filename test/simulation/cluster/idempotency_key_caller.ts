/** Sends requests with an idempotency key to random nodes, like a serverless function behind a load balancer. */
import { ClusterClient } from "./cluster_client.ts";
import type { ClusterWorld } from "./cluster_world.ts";
import type { PartitionHistory } from "./history.ts";
import { failureOf } from "./sequenced_producer.ts";

/**
 * The read checkers detect any record that is stored twice. The partition's topic must not be deleted during the run.
 */
export async function produceWithIdempotencyKeys(world: ClusterWorld, partition: PartitionHistory): Promise<void> {
  const client = new ClusterClient(world, "keys", true);
  const { random } = client;
  for (let step = 0, request = 0; !world.isEnding; step++) {
    await world.sleep(random.below(6 * world.configuration.thinkMs));
    const key = `request-${request}`;
    if (!world.decides(`keys ${step}`, key)) continue;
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
      world.probes.sometimes("a request with an idempotency key succeeded");
      if (random.chance(3, 4)) request += 1;
    } catch (thrown) {
      failureOf(thrown);
    }
  }
}
