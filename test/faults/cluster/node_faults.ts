/** Faults and operator actions that can be applied to the nodes of a cluster. */
import assert from "node:assert/strict";
import { readFile, rm, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { EXIT_REMOVED } from "../../../src/cli/exit_codes.ts";
import type { NativeClient } from "../../../src/client/native/native_client.ts";
import { KAFKA_ERRORS } from "../../../src/protocols/kafka/wire/error_codes.ts";
import { electLeadersApi } from "../../../src/protocols/kafka/wire/messages/elect_leaders.ts";
import { fetchApi } from "../../../src/protocols/kafka/wire/messages/fetch.ts";
import { produceApi } from "../../../src/protocols/kafka/wire/messages/produce.ts";
import { buildRecordBatch } from "../../../src/records/build_batch.ts";
import { ROOT } from "../../../tools/paths.mjs";
import type { NodeProcess } from "../../processes/cluster_processes.ts";
import { KafkaConnection } from "../kafka_connection.ts";
import { waitForJournal } from "../small_disk.ts";
import { STUCK_MS_MAX } from "./recorded_topic.ts";
import { command, type Testbed, TOPIC } from "./testbed.ts";

const POLL_INTERVAL_MS = 100;

/** The context of one fault injection. */
export interface Injection extends Testbed {
  /** The partition whose unavailability is measured. */
  readonly partition: number;
  /** The leader of that partition. `nodeIndex` is its index in the cluster. */
  readonly node: NodeProcess;
  readonly nodeIndex: number;
  /** The number of faults already injected into this cluster. */
  readonly cycle: number;
  /** Waits until another node leads the partition and all clients receive acknowledgements. */
  waitForFailover(): Promise<void>;
}

export interface NodeFault {
  readonly name: string;
  /** Injects the fault, then heals it. */
  readonly run: (injection: Injection) => Promise<void>;
}

/** Builds a fault that disables the leader, waits for failover, and then heals the old leader. */
function leaderFault(
  name: string,
  inject: (injection: Injection) => unknown,
  heal: (injection: Injection) => unknown,
): NodeFault {
  const run = async (injection: Injection): Promise<void> => {
    await inject(injection);
    await injection.waitForFailover();
    await heal(injection);
  };
  return { name, run };
}

export const KILL = leaderFault("SIGKILL", ({ node }) => node.process.kill(), ({ node }) => node.start());
export const STOP = leaderFault("SIGTERM", ({ node }) => node.process.stop(), ({ node }) => node.start());
export const FREEZE = leaderFault(
  "SIGSTOP",
  ({ node }) => node.process.signal("SIGSTOP"),
  ({ node }) => node.process.signal("SIGCONT"),
);

/** Partitions the leader from the other nodes. Clients can still reach it. */
function networkPartition(
  name: string,
  { canReceive, canSend }: { readonly canReceive: boolean; readonly canSend: boolean },
): NodeFault {
  const inject = ({ cluster, links, nodeIndex }: Injection): void => {
    for (const other of cluster.nodes.keys()) {
      if (!canSend && other !== nodeIndex) links.cut(nodeIndex, other);
      if (!canReceive && other !== nodeIndex) links.cut(other, nodeIndex);
    }
  };
  return leaderFault(name, inject, ({ links }) => links.heal());
}

export const NETWORK_PARTITIONS = [
  networkPartition("a network partition", { canReceive: false, canSend: false }),
  networkPartition("an inbound partition", { canReceive: false, canSend: true }),
  networkPartition("an outbound partition", { canReceive: true, canSend: false }),
];

/** Delays all peer traffic to and from the leader, which may or may not lose its leadership. */
export function delayOf(delayMs: number): NodeFault {
  const run = async ({ cluster: { proxies }, topic, nodeIndex }: Injection): Promise<void> => {
    proxies.delay(nodeIndex, delayMs);
    await topic.waitForAcks(20);
    proxies.heal();
  };
  return { name: `a delay of ${delayMs} ms`, run };
}

/**
 * Kills `count` nodes. Without a quorum the survivors must return a retriable error, and the cluster must recover as
 * soon as it has a quorum again.
 */
export function killOf(count: number): NodeFault {
  const run = async (injection: Injection): Promise<void> => {
    const { cluster: { nodes }, topic, nodeIndex, partition, random } = injection;
    // The leader is either killed or left among the survivors without a quorum.
    const neededForQuorum = Math.max(0, count - Math.floor((nodes.length - 1) / 2));
    const first = nodeIndex + (neededForQuorum === 0 ? 0 : random.below(2));
    const killed = [...nodes.slice(first), ...nodes].slice(0, count);
    await Promise.all(killed.map(({ process }) => process.kill()));
    if (neededForQuorum === 0) await injection.waitForFailover();
    else {for (const node of nodes.filter((each) => !killed.includes(each))) {
        await assertRejectsRequests(node, partition);
      }}
    await Promise.all(killed.slice(0, neededForQuorum).map((node) => node.start()));
    await topic.waitForAcks(20);
    await topic.waitForConsumers();
    await Promise.all(killed.slice(neededForQuorum).map((node) => node.start()));
  };
  return { name: `SIGKILL of ${count}`, run };
}

async function assertRejectsRequests({ address }: NodeProcess, partition: number): Promise<void> {
  const connection = await KafkaConnection.open(address);
  await until("a node without a quorum does not reject fetches with NOT_LEADER_OR_FOLLOWER", async () => {
    const topics = [{ topic: TOPIC, partitions: [{ partition, fetchOffset: 0, partitionMaxBytes: 1 }] }];
    const { responses } = await connection.call(fetchApi, 11, {
      maxWaitMs: 0,
      minBytes: 0,
      topics,
      forgottenTopicsData: [],
    });
    return responses[0]!.partitions[0]!.errorCode === KAFKA_ERRORS.NOT_LEADER_OR_FOLLOWER;
  });
  const { bytes: records } = buildRecordBatch([{ key: null, value: new Uint8Array(1), headers: [] }], {
    nowMs: Date.now(),
  });
  const topicData = [{ name: TOPIC, partitionData: [{ index: partition, records }] }];
  const { responses } = await connection.call(produceApi, 9, { acks: -1, timeoutMs: 1_000, topicData });
  connection.close();
  assert.equal(responses[0]!.partitionResponses[0]!.errorCode, KAFKA_ERRORS.NOT_LEADER_OR_FOLLOWER);
}

export const POWER_LOSS: NodeFault = {
  name: "a power loss on all nodes",
  async run({ cluster: { nodes }, disks }) {
    for (const { dataPath } of disks) await waitForJournal(dataPath);
    await Promise.all(nodes.map(({ process }) => process.kill()));
    for (const disk of disks) {
      const witness = `${disk.dataPath}.unsynced`;
      await writeFile(witness, "never synced", { flag: "a" });
      disk.losePower();
      assert.notEqual(
        await readFile(witness, "utf8").catch(() => ""),
        "never synced",
        "Unsynced data survived the power loss",
      );
    }
    await Promise.all(nodes.map((node) => node.start()));
  },
};

export const FULL_DISK = leaderFault(
  "a full disk",
  ({ disks, nodeIndex }) => disks[nodeIndex]!.fill(),
  async (injection) => {
    await injection.disks[injection.nodeIndex]!.release();
    await waitForFullReplication(injection);
  },
);

const STALL_FAILOVER_MS_MAX = 10_000;

/** Freezes the leader's file system. Another node must acknowledge writes in time, and the node must heal by itself. */
export const STALLED_DISK: NodeFault = {
  name: "a stalled disk",
  async run(injection) {
    const { disks, node, nodeIndex } = injection;
    const statusOf = async (path: string): Promise<number> => {
      const response = await fetch(`${node.process.http}${path}`, { signal: AbortSignal.timeout(STUCK_MS_MAX) });
      await response.arrayBuffer();
      return response.status;
    };
    disks[nodeIndex]!.freeze();
    try {
      const frozenMs = performance.now();
      await injection.waitForFailover();
      const elapsedMs = Math.round(performance.now() - frozenMs);
      assert.ok(elapsedMs <= STALL_FAILOVER_MS_MAX, `A new leader acknowledged writes only after ${elapsedMs} ms`);
      assert.deepEqual([await statusOf("/readyz"), await statusOf("/metrics")], [503, 200]);
    } finally {
      disks[nodeIndex]!.thaw();
    }
    await until("the node stays unready after its disk has returned", async () => await statusOf("/readyz") === 200);
    await waitForFullReplication(injection);
  },
};

/** Flips a bit in old records of the preferred replica, then reads them from it. The replica must end up repaired. */
export const FLIPPED_BIT: NodeFault = {
  name: "a flipped bit",
  async run(injection) {
    const { topic, partition, random, cycle } = injection;
    const node = await electPreferredLeader(injection);
    const path = join(node.options.dataPath, `${TOPIC}-${partition}`, `${"0".repeat(20)}.log`);
    await node.process.stop();
    const bytes = await readFile(path);
    const at = random.below(bytes.length >> 1);
    const original = bytes[at]!;
    bytes[at] = original ^ (1 << random.below(8));
    await writeFile(path, bytes);
    await node.start();
    await electPreferredLeader(injection);
    topic.consume(`after flip ${cycle}`);
    await topic.waitForConsumers();
    // The read detects any corruption that startup missed. If the node reports it, repair the replica as an operator
    // would.
    const { problems } = await withClient(node, (client) => client.placement.status());
    if (problems.some(({ detail }) => detail.includes(path))) {
      await node.process.stop();
      await rm(dirname(path), { recursive: true });
      await node.start();
    }
    await until(
      `byte ${at} of ${path} was not repaired`,
      async () => (await readFile(path).catch(() => []))[at] === original,
    );
    await waitForFullReplication(injection);
  },
};

async function electPreferredLeader({ cluster, topic, partition }: Injection): Promise<NodeProcess> {
  const { topics } = await withClient(cluster.nodes[0]!, (client) => client.metadata([TOPIC]));
  const node = cluster.nodes[topics[0]!.partitions[partition]!.replicas[0]! - 1]!;
  const connection = await KafkaConnection.open(node.address);
  await until("the preferred leader was not elected", async () => {
    const topicPartitions = [{ topic: TOPIC, partitions: [partition] }];
    await connection.call(electLeadersApi, 2, { electionType: 0, topicPartitions, timeoutMs: 5_000 });
    return topic.leaders.addressOf(partition) === node.address;
  });
  connection.close();
  return node;
}

/** One step of a rolling restart: restarts the next node with the code of this checkout and waits until it is ready. */
export const RESTART: NodeFault = {
  name: "a restart",
  async run({ cluster: { nodes }, kind, cycle }) {
    const node = nodes[cycle % nodes.length]!;
    await node.process.stop();
    await node.change({ kind, root: ROOT }).start();
  },
};

export const EXPAND: NodeFault = {
  name: "expanding to three nodes",
  async run(injection) {
    const { cluster, topic, node } = injection;
    await node.process.stop();
    await node.change({ cluster: node.address }).start();
    for (const { address } of await Promise.all([cluster.add(), cluster.add()])) void topic.leaders.watch(address);
    await waitForFullReplication(injection);
  },
};

export const ADD_AND_REMOVE: NodeFault = {
  name: "add, balance and remove",
  async run(injection) {
    const { cluster, topic, node } = injection;
    const { address } = await cluster.add();
    void topic.leaders.watch(address);
    assert.match(
      await command(`cluster balance -broker ${address}`),
      /Started reassignments:[^]*Partitions are balanced/,
    );
    await command(`cluster remove ${await idOf(node)} -broker ${node.address}`);
    assert.equal((await node.process.stop({ signalSent: true })).code, EXIT_REMOVED);
    await assert.rejects(node.start(), /was removed from cluster \S+ To join again/);
    cluster.nodes = cluster.nodes.filter((each) => each !== node);
    await waitForFullReplication(injection);
  },
};

export const REPLACE: NodeFault = {
  name: "a lost disk",
  async run(injection) {
    const { cluster, node } = injection;
    const id = await idOf(node);
    await node.process.kill();
    await rm(node.options.dataPath, { recursive: true });
    await injection.waitForFailover();
    // The empty node is not ready until it has replaced the old one.
    const started = node.change({ cluster: cluster.addresses.join(",") }).start();
    const other = cluster.nodes.find((each) => each !== node)!;
    await until("the empty node did not join", async () => {
      const { nodes } = await withClient(other, (client) => client.placement.status());
      return nodes.length > cluster.nodes.length;
    });
    await Promise.all([started, command(`cluster remove ${id} -broker ${other.address}`)]);
    await waitForFullReplication(injection);
  },
};

/** Replaces every node with an empty one, as an upgrade of a node pool does: it waits only for readiness. */
export const REPLACE_ALL: NodeFault = {
  name: "replacing every node",
  async run({ cluster }) {
    for (const node of cluster.nodes) {
      await node.process.kill();
      await rm(node.options.dataPath, { recursive: true });
      await node.start();
    }
  },
};

async function idOf(node: NodeProcess): Promise<number> {
  return (await withClient(node, (client) => client.metadata([]))).brokers[0]!.id;
}

/** Waits until every node has an intact, in-sync replica of every partition. */
function waitForFullReplication({ cluster: { nodes } }: Testbed): Promise<void> {
  return withClient(nodes[0]!, (client) =>
    until("the topic stays under-replicated", async () => {
      const { topics: [topic] } = await client.metadata([TOPIC]);
      const { moves, problems } = await client.placement.status();
      return moves.length + problems.length === 0 && topic!.partitions.every(({ isr }) => isr.length === nodes.length);
    }));
}

async function withClient<Result>(
  { process }: NodeProcess,
  use: (client: NativeClient) => Promise<Result>,
): Promise<Result> {
  const client = await process.connect();
  return await use(client).finally(() => client.close());
}

async function until(failure: string, condition: () => Promise<boolean>): Promise<void> {
  const untilMs = performance.now() + STUCK_MS_MAX;
  while (!await condition()) {
    assert.ok(performance.now() < untilMs, failure);
    await pause(POLL_INTERVAL_MS);
  }
}
