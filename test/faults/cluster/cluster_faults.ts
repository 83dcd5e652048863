/**
 * Injects node faults into a cluster of real processes while clients produce and consume. Each fault targets the leader
 * of a random partition. The cluster must stay available while it has a quorum, and the client history must contain no
 * anomalies.
 */
import { join } from "node:path";
import { BUN, ROOT } from "../../../tools/paths.mjs";
import { SeededRandom } from "../../seeded_random.ts";
import { CannotRun, type Fault, type FaultRun, type FaultStats } from "../fault.ts";
import {
  ADD_AND_REMOVE,
  delayOf,
  EXPAND,
  FLIPPED_BIT,
  FREEZE,
  FULL_DISK,
  KILL,
  killOf,
  NETWORK_PARTITIONS,
  type NodeFault,
  POWER_LOSS,
  REPLACE,
  REPLACE_ALL,
  RESTART,
  STALLED_DISK,
  STOP,
} from "./node_faults.ts";
import type { ProducerCommand } from "./producer_program.ts";
import { openTestbed, PARTITIONS, type Testbed, type TestbedOptions } from "./testbed.ts";

/** Acknowledgements to wait for from each partition before, during and after a fault. */
const ACKS = 20;

const KAFKAJS: ProducerCommand = {
  name: "kafkajs",
  command: BUN,
  args: [join(ROOT, "test/interop/programs/kafkajs_producer.mjs")],
};

export interface ClusterFaultOptions extends TestbedOptions {
  /** Injected in round-robin order. */
  readonly faults: readonly NodeFault[];
  /**
   * Cycles after which a fresh cluster is started, because the final check reads the topic from the beginning. Default:
   * 25.
   */
  readonly cyclesPerCluster?: number;
  /** Third-party producers to run alongside the built-in ones. */
  readonly programs?: readonly ProducerCommand[];
}

export const clusterFaults: readonly Fault[] = [
  clusterFault("cluster", "kill, stop and freeze a leader in rotation, in a mixed Bun and Deno cluster", {
    cycles: 60,
    faults: [KILL, STOP, FREEZE],
    isMixed: true,
  }),
  clusterFault("cluster-kill", "kill -9 a leader and measure how long its partition is unavailable", {
    cycles: 50,
    faults: [KILL],
  }),
  clusterFault("cluster-stop", "like cluster-kill, with SIGTERM", { cycles: 50, faults: [STOP] }),
  clusterFault("cluster-freeze", "like cluster-kill, with SIGSTOP, then SIGCONT after failover", {
    cycles: 50,
    faults: [FREEZE],
  }),
  clusterFault("cluster-outage", "kill -9 two or all of three nodes: quorum is lost until they restart", {
    cycles: 20,
    faults: [killOf(2), killOf(3)],
  }),
  clusterFault("cluster-of-five", "kill -9 two of five nodes (quorum is kept), then three (quorum is lost)", {
    cycles: 20,
    faults: [killOf(2), killOf(3)],
    nodes: 5,
  }),
  clusterFault("cluster-cut", "partition a leader from the other nodes, both ways and one way", {
    cycles: 30,
    faults: NETWORK_PARTITIONS,
    network: "proxies",
  }),
  clusterFault("cluster-machines", "nft partitions and kill -9, in network namespaces with a secret and TLS", {
    cycles: 20,
    faults: [...NETWORK_PARTITIONS, KILL],
    network: "machines",
    isMixed: true,
  }),
  clusterFault(
    "cluster-delay",
    "delay a leader's peer traffic by less and by more than the election timeout",
    {
      cycles: 12,
      faults: [50, 400, 1_500].map(delayOf),
      network: "proxies",
    },
  ),
  clusterFault(
    "cluster-power",
    "cut power to all nodes twice, on ext4; then kill, stop and freeze a leader",
    {
      cycles: 20,
      faults: [POWER_LOSS, POWER_LOSS, KILL, STOP, FREEZE],
      cyclesPerCluster: 10,
      hasDisks: true,
    },
  ),
  clusterFault("cluster-enospc", "fill a leader's disk and free the space again; then kill a leader", {
    cycles: 12,
    faults: [FULL_DISK, KILL],
    cyclesPerCluster: 6,
    hasDisks: true,
  }),
  clusterFault("cluster-stall", "freeze a leader's file system: another node acknowledges writes within 10 s", {
    cycles: 6,
    faults: [STALLED_DISK],
    cyclesPerCluster: 3,
    hasDisks: true,
  }),
  clusterFault("cluster-flips", "flip a bit in one replica: no client receives it, and the replica is rebuilt", {
    cycles: 10,
    faults: [FLIPPED_BIT],
    cyclesPerCluster: 5,
  }),
  clusterFault("cluster-members", "expand one broker to three; then add, remove, replace and kill a node", {
    cycles: 12,
    faults: [EXPAND, ADD_AND_REMOVE, REPLACE, KILL],
    cyclesPerCluster: 4,
    nodes: 1,
  }),
  clusterFault("cluster-replace", "replace all three nodes with empty ones in turn, waiting only for readiness", {
    cycles: 3,
    faults: [REPLACE_ALL],
    flags: ["--replace-node-after-ms", "1000"],
  }),
  clusterFault(
    "cluster-restart",
    "rolling restart, waiting for each node to be ready: kafkajs reports no error",
    {
      cycles: 12,
      faults: [RESTART],
      programs: [KAFKAJS],
    },
  ),
  clusterFault(
    "cluster-upgrade",
    "rolling upgrade from the previous commit, or SENTINEL_UPGRADE_FROM, to this checkout",
    {
      cycles: 3,
      faults: [RESTART],
      cyclesPerCluster: 3,
      programs: [KAFKAJS],
      startsOnOldVersion: true,
    },
  ),
];

function clusterFault(name: string, summary: string, options: ClusterFaultOptions & Pick<Fault, "cycles">): Fault {
  return { name, summary, cycles: options.cycles, run: (run) => runClusterFaults(run, options) };
}

/** Injects one fault per cycle. The returned statistics say how long partitions were unavailable to clients. */
export async function runClusterFaults(
  { kind, cycles, seed, onProgress }: FaultRun,
  options: ClusterFaultOptions,
): Promise<FaultStats> {
  const { faults, cyclesPerCluster = 25, programs = [] } = options;
  const random = new SeededRandom(seed);
  const gaps: Gap[] = [];
  let records = 0;
  for (let done = 0; done < cycles;) {
    await using cleanup = new AsyncDisposableStack();
    const testbed = await openTestbed(options, kind, random, cleanup);
    const { cluster, topic } = testbed;
    try {
      for (const program of programs) topic.produceWith(program, cluster.addresses);
      topic.consume("early");
      await topic.waitForAcks(ACKS);
      for (let cycle = 0; cycle < cyclesPerCluster && done < cycles; cycle += 1) {
        const found = await injectOnce(testbed, faults[done % faults.length]!, cycle);
        gaps.push(...found);
        onProgress(++done, `unavailable for ${found.map(({ ms, label }) => `${ms} ms ${label}`).join(", ")}`);
      }
      records += await topic.check();
    } catch (thrown) {
      if (thrown instanceof CannotRun) throw thrown;
      const reason = thrown instanceof Error ? thrown.message : String(thrown);
      throw new Error(`${reason}\n${cluster.recentOutput()}`, { cause: thrown });
    }
  }
  const stats = [...Map.groupBy(gaps, ({ label }) => label)].map(([label, samples]) => {
    samples.sort((one, other) => one.ms - other.ms);
    const at = (share: number): number => samples[Math.ceil(share * samples.length) - 1]!.ms;
    return { [`ms p50 ${label}`]: at(0.5), [`ms p99 ${label}`]: at(0.99) };
  });
  return Object.assign({ faults: cycles, records }, ...stats);
}

/**
 * The longest time without an acknowledgement, measured until failover or, without a failover, until the fault was
 * healed.
 */
interface Gap {
  readonly label: string;
  readonly ms: number;
}

async function injectOnce(testbed: Testbed, { name, run }: NodeFault, cycle: number): Promise<readonly Gap[]> {
  const { cluster, topic, random } = testbed;
  const partition = random.below(PARTITIONS);
  const leader = topic.leaders.addressOf(partition)!;
  const nodeIndex = cluster.addresses.indexOf(leader);
  const takeGaps = (): Gap[] => [
    { label: `after ${name}`, ms: Math.round(topic.takeGapMs(partition)) },
    ...topic.programs.map((program) => ({
      label: `for ${program.name} after ${name}`,
      ms: Math.round(program.takeGapMs()),
    })),
  ];
  let gaps: Gap[] | undefined;
  const waitForFailover = async (): Promise<void> => {
    await topic.waitForNewLeader(partition, leader);
    await topic.waitForAcks(ACKS);
    gaps = takeGaps();
  };
  takeGaps();
  await run({ ...testbed, partition, node: cluster.nodes[nodeIndex]!, nodeIndex, cycle, waitForFailover });
  await topic.waitForAcks(ACKS);
  return gaps ?? takeGaps();
}
