/**
 * Faults of nodes in a cluster of processes, while clients produce and consume. Each strikes the leader of some
 * partition. The cluster must go on as long as it has a majority, and the clients' history must have no anomaly.
 */
import { join } from "node:path";
import { BUN, ROOT } from "../../../tools/paths.mjs";
import { SeededRandom } from "../../seeded_random.ts";
import { CannotRun, type Fault, type FaultFigures, type FaultRun } from "../fault.ts";
import {
  ADD_AND_REMOVE,
  CUTS,
  delayOf,
  FLIPPED_BIT,
  FREEZE,
  FULL_DISK,
  GROWTH,
  KILL,
  killOf,
  type NodeFault,
  POWER_LOSS,
  REPLACE,
  RESTART,
  STOP,
} from "./node_faults.ts";
import type { ProducerCommand } from "./producer_program.ts";
import { openStage, PARTITIONS, type Stage, type StageOptions } from "./testbed.ts";

/** Answers from each partition before, during and after a fault. */
const ANSWERS = 20;

const KAFKAJS: ProducerCommand = {
  name: "kafkajs",
  command: BUN,
  args: [join(ROOT, "test/interop/programs/kafkajs_producer.mjs")],
};

export interface ClusterFaultOptions extends StageOptions {
  /** In turn. */
  readonly faults: readonly NodeFault[];
  /** A fresh cluster after so many: a consumer reads from the beginning at the end. Default: 25. */
  readonly cyclesPerCluster?: number;
  /** Other people's producers beside ours. */
  readonly programs?: readonly ProducerCommand[];
}

export const clusterFaults: readonly Fault[] = [
  clusterFault("cluster", "a leader is killed, stopped or frozen in turn, in a cluster of Bun and Deno", {
    cycles: 60,
    faults: [KILL, STOP, FREEZE],
    isMixed: true,
  }),
  clusterFault("cluster-kill", "kill -9 of a leader, and how long its partition gives no answer", {
    cycles: 50,
    faults: [KILL],
  }),
  clusterFault("cluster-stop", "the same with SIGTERM", { cycles: 50, faults: [STOP] }),
  clusterFault("cluster-freeze", "the same with SIGSTOP, and SIGCONT after others have taken over", {
    cycles: 50,
    faults: [FREEZE],
  }),
  clusterFault("cluster-outage", "kill -9 of two of three nodes, or of all at once: no majority until they are back", {
    cycles: 20,
    faults: [killOf(2), killOf(3)],
  }),
  clusterFault("cluster-of-five", "kill -9 of two of five nodes, without which the others go on, and of three", {
    cycles: 20,
    faults: [killOf(2), killOf(3)],
    nodes: 5,
  }),
  clusterFault("cluster-cut", "a leader is cut off from the other nodes, in both directions and in each", {
    cycles: 30,
    faults: CUTS,
    network: "proxies",
  }),
  clusterFault("cluster-machines", "the same by nft, and kill -9, with nodes in network namespaces, a secret and TLS", {
    cycles: 20,
    faults: [...CUTS, KILL],
    network: "machines",
    isMixed: true,
  }),
  clusterFault(
    "cluster-delay",
    "all that a leader says and hears is late, by less than an election timeout and by more",
    {
      cycles: 12,
      faults: [50, 400, 1_500].map(delayOf),
      network: "proxies",
    },
  ),
  clusterFault(
    "cluster-power",
    "all nodes lose their power twice, on ext4; then a leader is killed, stopped and frozen",
    {
      cycles: 20,
      faults: [POWER_LOSS, POWER_LOSS, KILL, STOP, FREEZE],
      cyclesPerCluster: 10,
      hasDisks: true,
    },
  ),
  clusterFault("cluster-enospc", "a leader's disk is full, and has room again; then a leader is killed", {
    cycles: 12,
    faults: [FULL_DISK, KILL],
    cyclesPerCluster: 6,
    hasDisks: true,
  }),
  clusterFault("cluster-flips", "a bit flips in one replica: nobody gets it, and the replica is made again", {
    cycles: 10,
    faults: [FLIPPED_BIT],
    cyclesPerCluster: 5,
  }),
  clusterFault("cluster-members", "one broker becomes three; a node is added, one removed, one replaced, one killed", {
    cycles: 12,
    faults: [GROWTH, ADD_AND_REMOVE, REPLACE, KILL],
    cyclesPerCluster: 4,
    nodes: 1,
  }),
  clusterFault(
    "cluster-restart",
    "each node is restarted in turn, the next when the last is ready: kafkajs hears of no error",
    {
      cycles: 12,
      faults: [RESTART],
      programs: [KAFKAJS],
    },
  ),
  clusterFault("cluster-upgrade", "the same from the commit before, or from SENTINEL_UPGRADE_FROM, to this tree", {
    cycles: 3,
    faults: [RESTART],
    cyclesPerCluster: 3,
    programs: [KAFKAJS],
    isOld: true,
  }),
];

function clusterFault(name: string, summary: string, options: ClusterFaultOptions & Pick<Fault, "cycles">): Fault {
  return { name, summary, cycles: options.cycles, run: (run) => strikeClusters(run, options) };
}

/** A cycle is one fault. The figures say how long clients got no answer. */
export async function strikeClusters(
  { kind, cycles, seed, onProgress }: FaultRun,
  options: ClusterFaultOptions,
): Promise<FaultFigures> {
  const { faults, cyclesPerCluster = 25, programs = [] } = options;
  const random = new SeededRandom(seed);
  const gaps: Gap[] = [];
  let records = 0;
  for (let done = 0; done < cycles;) {
    await using ending = new AsyncDisposableStack();
    const stage = await openStage(options, kind, random, ending);
    const { cluster, topic } = stage;
    try {
      for (const program of programs) topic.produceWith(program, cluster.addresses);
      topic.consume("early");
      await topic.moreAnswers(ANSWERS);
      for (let turn = 0; turn < cyclesPerCluster && done < cycles; turn += 1) {
        const found = await strikeOnce(stage, faults[done % faults.length]!, turn);
        gaps.push(...found);
        onProgress(++done, `no answer for ${found.map(({ ms, what }) => `${ms} ms ${what}`).join(", ")}`);
      }
      records += await topic.check();
    } catch (thrown) {
      if (thrown instanceof CannotRun) throw thrown;
      const reason = thrown instanceof Error ? thrown.message : String(thrown);
      throw new Error(`${reason}\n${cluster.recentOutput()}`, { cause: thrown });
    }
  }
  const figures = [...Map.groupBy(gaps, ({ what }) => what)].map(([what, some]) => {
    some.sort((one, other) => one.ms - other.ms);
    const at = (share: number): number => some[Math.ceil(share * some.length) - 1]!.ms;
    return { [`ms p50 ${what}`]: at(0.5), [`ms p99 ${what}`]: at(0.99) };
  });
  return Object.assign({ faults: cycles, records }, ...figures);
}

/** The longest time without an answer: until others had taken over, or else until all was healed. */
interface Gap {
  readonly what: string;
  readonly ms: number;
}

async function strikeOnce(stage: Stage, { name, run }: NodeFault, turn: number): Promise<readonly Gap[]> {
  const { cluster, topic, random } = stage;
  const partition = random.below(PARTITIONS);
  const leader = topic.leaders.addressOf(partition)!;
  const place = cluster.addresses.indexOf(leader);
  const takeGaps = (): Gap[] => [
    { what: `after ${name}`, ms: Math.round(topic.takeGapMs(partition)) },
    ...topic.programs.map((program) => ({
      what: `for ${program.name} after ${name}`,
      ms: Math.round(program.takeGapMs()),
    })),
  ];
  let gaps: Gap[] | undefined;
  const othersGoOn = async (): Promise<void> => {
    await topic.leaderMoved(partition, leader);
    await topic.moreAnswers(ANSWERS);
    gaps = takeGaps();
  };
  takeGaps();
  await run({ ...stage, partition, node: cluster.nodes[place]!, place, turn, othersGoOn });
  await topic.moreAnswers(ANSWERS);
  return gaps ?? takeGaps();
}
