/** A world of several hosts, each with a disk of its own and a node of one cluster, and clients that know all of them. */
import { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import { Broker } from "../../../src/broker/broker.ts";
import { Probes } from "../probes.ts";
import type { Script } from "../script.ts";
import { HostsRun } from "../hosts/hosts_run.ts";
import { CLUSTER_PROBES } from "./cluster_probes.ts";
import { type ClusterConfiguration, drawCluster } from "./cluster_swarm.ts";
import { EqualTables } from "./checkers/metadata_convergence.ts";
import { Membership } from "./checkers/membership.ts";
import { ReplicaLives } from "./checkers/replica_lifecycle.ts";
import { NodeHost } from "./node_host.ts";
import type { ClusterObservation } from "./cluster_observation.ts";
import { oneRecordPerOffset } from "./checkers/one_record_per_offset.ts";
import { nothingMissing } from "./checkers/nothing_missing.ts";
import { playCluster } from "./run_cluster.ts";
import type { TopicHistory } from "./history.ts";

const CHECKERS = [oneRecordPerOffset, nothingMissing] as const;

/** How often the nodes are held against each other. */
const LOOK_US = 100_000;

export class ClusterWorld extends HostsRun {
  readonly configuration: ClusterConfiguration;
  readonly probes = new Probes(CLUSTER_PROBES);
  readonly hosts: readonly NodeHost[];
  /** Those that clients use now. */
  readonly topics: TopicHistory[] = [];
  /** Settings that every topic gets. */
  readonly topicConfig: Readonly<Record<string, string>> = {};
  /** The host whose files are corrupted in this run. */
  victim: NodeHost | null = null;
  lives = new ReplicaLives();
  membership = new Membership();
  readonly #tables = new EqualTables();
  #nextLookUs = 0;

  constructor(script: Script) {
    const random = new SimulatedRandom(script.seed).stream(script.scenario);
    const configuration = drawCluster(random.stream("swarm"), script.scenario);
    super(script, random, configuration.networkTiming);
    this.configuration = configuration;
    const names = Array.from({ length: configuration.nodes }, (_, at) => `n${at + 1}`);
    this.hosts = names.map((name) => new NodeHost(this, name, names));
  }

  async play(): Promise<void> {
    await playCluster(this);
    this.isDone = true;
  }

  openBroker(...args: Parameters<typeof Broker.open>): ReturnType<typeof Broker.open> {
    return Broker.open(...args);
  }

  closeBroker(broker: Broker): Promise<void> {
    return broker.close();
  }

  look(): void {
    const { scheduler, hosts, probes } = this;
    if (scheduler.nowUs < this.#nextLookUs) return;
    this.#nextLookUs = scheduler.nowUs + LOOK_US;
    for (const { name, broker } of hosts) {
      if (broker === null) continue;
      const isEqual = this.#tables.look(name, broker.metadataOffset, topicsOf(broker));
      probes.sometimes("two nodes had equal tables", isEqual);
    }
  }

  /** The ids that the running nodes know for a topic's name; null where there is no such topic. */
  idsOf(topic: string): (string | null)[] {
    return this.hosts.flatMap(({ broker }) => broker === null ? [] : [broker.describeTopic(topic)?.topicId ?? null]);
  }

  isKnownToMost(topic: string, topicId: string | null): boolean {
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

/** All that a node knows of topics, as text. */
function topicsOf(broker: Broker): string {
  return broker.topicNames({ withInternal: true }).map((name) => {
    const { topicId, config, partitions } = broker.describeTopic(name)!;
    return `${name} ${topicId} ${partitions.length} ${JSON.stringify(config)}`;
  }).join("\n");
}
