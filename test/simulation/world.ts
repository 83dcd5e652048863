/** The single-broker world: the broker's disk, the clients, their model and the checkers. */
import { SimulatedRandom } from "../../adapters/simulation/random.ts";
import { Volume } from "../../adapters/simulation/volume.ts";
import { BrokerNode } from "./broker_node.ts";
import { noAckedLoss } from "./checkers/no_acked_loss.ts";
import { consecutiveReads } from "./checkers/consecutive_reads.ts";
import { newestOfKey } from "./checkers/newest_of_key.ts";
import { newestPerKey } from "./checkers/newest_per_key.ts";
import { noPhantom } from "./checkers/no_phantom.ts";
import { oneRecordPerOffset } from "./checkers/one_record_per_offset.ts";
import { sendOrder } from "./checkers/send_order.ts";
import { watermarks } from "./checkers/watermarks.ts";
import type { RetryingSender } from "./idempotent_actions.ts";
import { GroupModel } from "./group_model.ts";
import { LeaseModel } from "./lease_model.ts";
import { Model } from "./model.ts";
import type { Checker, Observation } from "./observation.ts";
import { runBroker } from "./run_broker.ts";
import { PROBES, Probes } from "./probes.ts";
import { ScrubWatch } from "./scrub_watch.ts";
import type { Script } from "./script.ts";
import { SimulatedRun } from "./simulated_run.ts";
import { checkState } from "./state_checks.ts";
import { drawConfiguration } from "./swarm.ts";
import type { SwarmConfiguration } from "./swarm.ts";

const CHECKERS: readonly Checker[] = [
  noPhantom,
  consecutiveReads,
  newestPerKey,
  newestOfKey,
  oneRecordPerOffset,
  sendOrder,
  watermarks,
  noAckedLoss,
];

export class World extends SimulatedRun {
  readonly configuration: SwarmConfiguration;
  readonly model = new Model();
  readonly probes = new Probes(PROBES);
  readonly groups = new GroupModel();
  readonly leases = new LeaseModel();
  readonly node: BrokerNode;
  readonly scrub: ScrubWatch = new ScrubWatch(this);
  /** The contents of the disk. A power loss replaces this volume. */
  volume = new Volume();
  /** Senders that retry until acknowledged. */
  readonly retryingSenders: RetryingSender[] = [];
  readonly producerIds = new Set<bigint>();

  constructor(script: Script) {
    const random = new SimulatedRandom(script.seed).stream(script.scenario);
    const configuration = drawConfiguration(random.stream("swarm"), script.scenario);
    super(script, random, configuration.networkTiming);
    this.configuration = configuration;
    this.node = new BrokerNode(this);
    for (let slot = 0; slot < configuration.topicSlots; slot++) this.model.addSlot();
  }

  get faults(): SwarmConfiguration["faults"] {
    return this.configuration.faults;
  }

  run(): Promise<void> {
    return runBroker(this);
  }

  checkInvariants(): void {
    checkState(this);
  }

  end(): void {
    this.node.process?.halt(0);
  }

  /** Runs `assertion`, and fails the run if it throws. */
  check(assertion: (world: World) => void): void {
    try {
      assertion(this);
    } catch (thrown) {
      this.fail(thrown);
    }
  }

  observe(observation: Observation): void {
    try {
      for (const check of CHECKERS) check(observation, this.model);
    } catch (thrown) {
      this.fail(thrown);
    }
  }
}
