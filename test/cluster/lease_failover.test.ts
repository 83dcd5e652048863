import { setImmediate as nextTick } from "node:timers/promises";
import type { NodeId } from "../../src/base/ids.ts";
import type { ErrorCode, SentinelError } from "../../src/base/errors.ts";
import type { Broker } from "../../src/broker/broker.ts";
import { OFFSETS_TOPIC } from "../../src/metadata/internal_topics.ts";
import type { LeaseMode } from "../../src/coordinator/group/lease/types.ts";
import { FailoverWorkers, type WorkersEnvironment } from "../coordinator/group/lease/failover_workers.ts";
import { HANG_MS_MAX } from "../test_timeout.ts";
import { SeededRandom } from "../seeded_random.ts";
import { LEASE_GROUP, LEASE_TOPIC } from "../simulation/lease_model.ts";
import { bySize, deepTest } from "../test_size.ts";
import { TestCluster } from "./cluster_fixture.ts";

const FAILOVERS = bySize(4, 4, 100);
const LEASE_MS = 200;
const SETTINGS = { offsetsTopicPartitions: 1, partitions: 1 };

/** Errors from a node that is no longer the leader or coordinator, or that has stopped. */
const FAILOVER_ERRORS: ReadonlySet<ErrorCode> = new Set([
  "not_coordinator",
  "not_leader",
  "shutting_down",
  "storage_error",
]);

class Clients implements WorkersEnvironment {
  readonly random = new SeededRandom(12);
  readonly #cluster: TestCluster;
  isOver = false;

  constructor(cluster: TestCluster) {
    this.#cluster = cluster;
  }

  coordinator(): Broker {
    return this.#lookUp((broker) => broker.groups.coordinatorOf(LEASE_GROUP));
  }

  leader(): Broker {
    return this.#lookUp((broker) => broker.describeTopic(LEASE_TOPIC)?.partitions[0]?.leader ?? null);
  }

  isExpected({ code }: SentinelError): boolean {
    return FAILOVER_ERRORS.has(code);
  }

  async pause(ticksMax: number): Promise<void> {
    for (let ticks = this.random.below(ticksMax); ticks >= 0 && !this.isOver; ticks--) await nextTick();
  }

  /** Runs the lookup on a random node. Occasionally returns that node itself, to simulate a stale client. */
  #lookUp(find: (broker: Broker) => NodeId | null): Broker {
    const { brokers } = this.#cluster;
    const contacted = brokers[this.random.below(brokers.length)]!;
    if (this.random.below(10) === 0) return contacted;
    return this.#cluster.find(find(contacted)) ?? contacted;
  }
}

for (const mode of ["ordered", "share"] satisfies LeaseMode[]) {
  deepTest(`leases (${mode}): records are completed once across leadership transfers and power losses`, async () => {
    await using cluster = await TestCluster.start(3, SETTINGS);
    await cluster.createTopic(LEASE_TOPIC);
    await cluster.controller.groups.prepare(LEASE_GROUP);
    await cluster.until(() => cluster.brokers.every((broker) => broker.partitionCount(OFFSETS_TOPIC) === 1));
    const clients = new Clients(cluster);
    const workers = new FailoverWorkers(clients, mode, LEASE_MS);
    const { seen } = workers;
    const running = Promise.all([workers.produce(), workers.work(), workers.work()]);
    const coordinator = (): NodeId | null => {
      const [node, ...others] = cluster.brokers.map(({ groups }) => groups.coordinatorOf(LEASE_GROUP));
      return others.every((other) => other === node) ? node! : null;
    };
    for (let failover = 0; failover < FAILOVERS || seen.rejected === 0 || seen.redelivered === 0; failover += 1) {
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
    while (workers.remaining > 0) {
      await nextTick();
      for (const lease of await workers.acquire(LEASE_MS)) await workers.acknowledge(lease);
    }
  });
}
