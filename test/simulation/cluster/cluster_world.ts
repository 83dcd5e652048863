/** The cluster world: several hosts, each with its own disk and one node, and clients that know all nodes. */
import { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import { Broker } from "../../../src/broker/broker.ts";
import { Probes } from "../probes.ts";
import type { Script } from "../script.ts";
import { HostsRun } from "../hosts/hosts_run.ts";
import { CLUSTER_PROBES } from "./cluster_probes.ts";
import { type ClusterConfiguration, drawCluster } from "./cluster_swarm.ts";
import { MetadataConvergence } from "./checkers/metadata_convergence.ts";
import { Membership } from "./checkers/membership.ts";
import { ReplicaLifecycle } from "./checkers/replica_lifecycle.ts";
import { NodeHost } from "./node_host.ts";
import type { ClusterObservation } from "./cluster_observation.ts";
import { oneRecordPerOffset } from "./checkers/one_record_per_offset.ts";
import { nothingMissing } from "./checkers/nothing_missing.ts";
import { runCluster } from "./run_cluster.ts";
import type { TopicHistory } from "./history.ts";

const CHECKERS = [oneRecordPerOffset, nothingMissing] as const;

/** How often the metadata of the nodes is compared. */
const CHECK_INTERVAL_US = 100_000;

export class ClusterWorld extends HostsRun {
  readonly configuration: ClusterConfiguration;
  readonly probes = new Probes(CLUSTER_PROBES);
  readonly hosts: readonly NodeHost[];
  /** The topics that clients currently use. */
  readonly topics: TopicHistory[] = [];
  /** Config entries applied to every topic. */
  readonly topicConfig: Readonly<Record<string, string>> = {};
  /** The host whose files are corrupted in this run. */
  victim: NodeHost | null = null;
  replicaLifecycle = new ReplicaLifecycle();
  membership = new Membership();
  readonly #convergence = new MetadataConvergence();
  #nextCheckUs = 0;

  constructor(script: Script) {
    const random = new SimulatedRandom(script.seed).stream(script.scenario);
    const configuration = drawCluster(random.stream("swarm"), script.scenario);
    super(script, random, configuration.networkTiming);
    this.configuration = configuration;
    const names = Array.from({ length: configuration.nodes }, (_, at) => `n${at + 1}`);
    this.hosts = names.map((name) => new NodeHost(this, name, names));
  }

  async run(): Promise<void> {
    await runCluster(this);
    this.isDone = true;
  }

  openBroker(...args: Parameters<typeof Broker.open>): ReturnType<typeof Broker.open> {
    return Broker.open(...args);
  }

  closeBroker(broker: Broker): Promise<void> {
    return broker.close();
  }

  checkInvariants(): void {
    const { scheduler, hosts, probes } = this;
    if (scheduler.nowUs < this.#nextCheckUs) return;
    this.#nextCheckUs = scheduler.nowUs + CHECK_INTERVAL_US;
    for (const { name, broker } of hosts) {
      if (broker === null) continue;
      const isEqual = this.#convergence.observe(name, broker.metadataOffset, topicsOf(broker));
      probes.sometimes("two nodes had equal metadata", isEqual);
    }
  }

  /** Returns the topic id that each running node has for this name, or null for a node that has no such topic. */
  idsOf(topic: string): (string | null)[] {
    return this.hosts.flatMap(({ broker }) => broker === null ? [] : [broker.describeTopic(topic)?.topicId ?? null]);
  }

  isKnownToMajority(topic: string, topicId: string | null): boolean {
    return 2 * this.idsOf(topic).filter((id) => id === topicId).length > this.hosts.length;
  }

  observe(observation: ClusterObservation): void {
    try {
      for (const check of CHECKERS) check(observation);
    } catch (thrown) {
      this.fail(thrown);
    }
  }
}

/** Serializes a node's topic metadata for comparison. */
function topicsOf(broker: Broker): string {
  return broker.topicNames({ withInternal: true }).map((name) => {
    const { topicId, config, partitions } = broker.describeTopic(name)!;
    return `${name} ${topicId} ${partitions.length} ${JSON.stringify(config)}`;
  }).join("\n");
}
