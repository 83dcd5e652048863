/** Committed reads, each checked against the history, and the other requests that change what they return. */
import { asSentinelError } from "../../../src/base/errors.ts";
import type { BrokerApi } from "../../../src/broker/broker_api.ts";
import type { FetchPartition } from "../../../src/partitions/types.ts";
import { QueueClient } from "../cluster/queue/queue_client.ts";
import type { CommittedRead } from "./partition_ledger.ts";
import { EVENTS, PARTITIONS, TABLE } from "./transaction_model.ts";
import { recordOf } from "./transactional_producer.ts";
import type { TransactionsWorld } from "./transactions_world.ts";
import { committedRead } from "./watch_logs.ts";

/** Every protocol reads through this operation. Throws the partition's error. */
export async function fetchCommitted(
  world: TransactionsWorld,
  broker: BrokerApi,
  request: FetchPartition,
  waitMs: number,
): Promise<CommittedRead> {
  const [fetched] = await broker.fetch({ partitions: [request], minBytes: 1, waitMs, maxBytes: request.maxBytes })
    .result;
  const { error, offset, batches, lastStable, highWatermark } = fetched!;
  if (error !== undefined) throw error;
  const ledger = world.model.ledger(request.topic, request.partition);
  const read = committedRead(offset, batches);
  await world.guard(async () => ledger.checkRead(read));
  if (lastStable > Math.min(highWatermark, ledger.lastStableOffset)) {
    world.violate("I24", `${ledger.name} reported a last stable offset of ${lastStable}, which is too high`);
  }
  return read;
}

/** Follows every partition, and sometimes starts over. */
export async function readCommitted(world: TransactionsWorld, name: string): Promise<void> {
  const client = new QueueClient(world, name);
  const { random } = client;
  const positions = new Map<object, number>();
  for (let step = 0; !world.isEnding; step++) {
    await world.sleep(random.below(world.configuration.thinkMs));
    const partition = random.pick(PARTITIONS);
    if (!world.decides(`${name} ${step}`, `reads ${partition.topic}`)) continue;
    const offset = random.chance(1, 4) ? "earliest" : positions.get(partition) ?? "earliest";
    const request = { ...partition, offset, maxBytes: random.pick([1, 500, 100_000]) } as const;
    const read = await client.attempt((broker) => fetchCommitted(world, broker, request, random.pick([0, 100])));
    if (read === null) positions.delete(partition);
    else positions.set(partition, read.value.next);
    world.probes.sometimes("a committed record was read", read !== null && read.value.records.length > 0);
  }
}

/** Writes records outside transactions, and deletes records up to any offset, even inside an open transaction. */
export async function interfere(world: TransactionsWorld): Promise<void> {
  const client = new QueueClient(world, "plain");
  const { random } = client;
  for (let step = 0; !world.isEnding; step++) {
    await world.sleep(random.below(6 * world.configuration.thinkMs));
    const deletes = random.chance(1, 3);
    if (!world.decides(`plain ${step}`, deletes ? "deletes records" : "writes a record")) continue;
    if (deletes) {
      const before = Math.max(0, world.model.ledger(EVENTS, 0).endOffset - random.below(12));
      // A tiered partition throws the disk's own error, which protocol handlers convert in the same way.
      await client.attempt((broker) =>
        broker.deleteRecords(EVENTS, 0, before, 300).catch((thrown) => Promise.reject(asSentinelError(thrown)))
      );
    } else {
      const [topic, record] = [random.pick([EVENTS, TABLE]), recordOf(`key ${random.below(4)}`, `plain ${step}`)];
      await client.attempt((broker) => broker.produceRecords(topic, [{ record }], { acks: "all" }));
    }
  }
}
