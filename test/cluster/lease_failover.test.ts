import { setImmediate as nextPartition } from "node:timers/promises";
import type { NodeId } from "../../src/base/ids.ts";
import type { ErrorCode, SentinelError } from "../../src/base/errors.ts";
import type { Broker } from "../../src/broker/broker.ts";
import { OFFSETS_TOPIC } from "../../src/metadata/internal_topics.ts";
import type { LeaseMode } from "../../src/coordinator/group/lease/types.ts";
import { MovingWorkers, type WorkersWorld } from "../coordinator/group/lease/failover_workers.ts";
import { HANG_MS_MAX } from "../test_timeout.ts";
import { SeededRandom } from "../seeded_random.ts";
import { LEASE_GROUP, LEASE_TOPIC } from "../simulation/lease_model.ts";
import { bySize, deepTest } from "../test_size.ts";
import { TestCluster } from "./cluster_fixture.ts";

const MOVES = bySize(4, 4, 100);
const LEASE_MS = 200;
const SETTINGS = { offsetsTopicPartitions: 1, partitions: 1 };

/** Whoever was asked leads no longer, or has ended. */
const MOVED: ReadonlySet<ErrorCode> = new Set(["not_coordinator", "not_leader", "shutting_down", "storage_error"]);

class Clients implements WorkersWorld {
  readonly random = new SeededRandom(12);
  readonly #cluster: TestCluster;
  isOver = false;

  constructor(cluster: TestCluster) {
    this.#cluster = cluster;
  }

  coordinator(): Broker {
    return this.#told((broker) => broker.groups.coordinatorOf(LEASE_GROUP));
  }

  leader(): Broker {
    return this.#told((broker) => broker.describeTopic(LEASE_TOPIC)?.partitions[0]?.leader ?? null);
  }

  isExpected({ code }: SentinelError): boolean {
    return MOVED.has(code);
  }

  async pause(turnsMax: number): Promise<void> {
    for (let turns = this.random.below(turnsMax); turns >= 0 && !this.isOver; turns--) await nextPartition();
  }

  /** Any node is asked who it is. Now and then a client still holds another one for it. */
  #told(find: (broker: Broker) => NodeId | null): Broker {
    const { brokers } = this.#cluster;
    const asked = brokers[this.random.below(brokers.length)]!;
    if (this.random.below(10) === 0) return asked;
    return this.#cluster.find(find(asked)) ?? asked;
  }
}

for (const mode of ["ordered", "share"] satisfies LeaseMode[]) {
  deepTest(`leases in mode ${mode} are done once while nodes hand their group over and lose their power`, async () => {
    await using cluster = await TestCluster.start(3, SETTINGS);
    await cluster.createTopic(LEASE_TOPIC);
    await cluster.controller.groups.prepare(LEASE_GROUP);
    await cluster.until(() => cluster.brokers.every((broker) => broker.partitionCount(OFFSETS_TOPIC) === 1));
    const clients = new Clients(cluster);
    const workers = new MovingWorkers(clients, mode, LEASE_MS);
    const { seen } = workers;
    const running = Promise.all([workers.produce(), workers.work(), workers.work()]);
    const coordinator = (): NodeId | null => {
      const [node, ...others] = cluster.brokers.map(({ groups }) => groups.coordinatorOf(LEASE_GROUP));
      return others.every((other) => other === node) ? node! : null;
    };
    for (let move = 0; move < MOVES || seen.refused === 0 || seen.again === 0; move += 1) {
      const { acknowledged } = { ...seen };
      await Promise.race([
        running,
        cluster.until(() => seen.acknowledged > acknowledged + 10 && coordinator() !== null),
      ]);
      const node = coordinator()!;
      if (clients.random.below(3) > 0) await cluster.broker(node).transferLeadership(HANG_MS_MAX);
      else {
        await cluster.crashNode(node, "lost", clients.random);
        await cluster.startNode(node);
      }
    }
    clients.isOver = true;
    await running;
    while (workers.left > 0) {
      await nextPartition();
      for (const lease of await workers.take(LEASE_MS)) await workers.acknowledge(lease);
    }
  });
}
