/** What can happen to the nodes of a cluster, and what an operator does to them. */
import assert from "node:assert/strict";
import { readFile, rm, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import type { NativeClient } from "../../../src/client/native/native_client.ts";
import { KAFKA_ERRORS } from "../../../src/protocols/kafka/wire/error_codes.ts";
import { electLeadersApi } from "../../../src/protocols/kafka/wire/messages/elect_leaders.ts";
import { fetchApi } from "../../../src/protocols/kafka/wire/messages/fetch.ts";
import { produceApi } from "../../../src/protocols/kafka/wire/messages/produce.ts";
import { buildRecordBatch } from "../../../src/records/build_batch.ts";
import { ROOT } from "../../../tools/paths.mjs";
import type { NodeProcess } from "../../processes/cluster_processes.ts";
import { KafkaConnection } from "../kafka_connection.ts";
import { STUCK_MS_MAX } from "./recorded_topic.ts";
import { command, type Stage, TOPIC } from "./testbed.ts";

const POLL_INTERVAL_MS = 100;

/** One time that a fault strikes. */
export interface Strike extends Stage {
  /** Its gap is measured. */
  readonly partition: number;
  /** Its leader, and that node's place. */
  readonly node: NodeProcess;
  readonly place: number;
  /** How many faults this cluster has had. */
  readonly turn: number;
  /** Waits until another node leads the partition, and all clients get answers. */
  othersGoOn(): Promise<void>;
}

export interface NodeFault {
  readonly name: string;
  /** Strikes, and heals. */
  readonly run: (strike: Strike) => Promise<void>;
}

/** A fault of the leader, without which the others must go on. */
function ofLeader(name: string, hit: (strike: Strike) => unknown, heal: (strike: Strike) => unknown): NodeFault {
  const run = async (strike: Strike): Promise<void> => {
    await hit(strike);
    await strike.othersGoOn();
    await heal(strike);
  };
  return { name, run };
}

export const KILL = ofLeader("SIGKILL", ({ node }) => node.process.kill(), ({ node }) => node.start());
export const STOP = ofLeader("SIGTERM", ({ node }) => node.process.stop(), ({ node }) => node.start());
export const FREEZE = ofLeader(
  "SIGSTOP",
  ({ node }) => node.process.signal("SIGSTOP"),
  ({ node }) => node.process.signal("SIGCONT"),
);

/** Clients still reach the node, and the other nodes do not. */
function cut(name: string, { hears, isHeard }: { readonly hears: boolean; readonly isHeard: boolean }): NodeFault {
  const hit = ({ cluster, ways, place }: Strike): void => {
    for (const other of cluster.nodes.keys()) {
      if (!isHeard && other !== place) ways.cut(place, other);
      if (!hears && other !== place) ways.cut(other, place);
    }
  };
  return ofLeader(name, hit, ({ ways }) => ways.heal());
}

export const CUTS = [
  cut("a cut", { hears: false, isHeard: false }),
  cut("a cut of what it hears", { hears: false, isHeard: true }),
  cut("a cut of what it says", { hears: true, isHeard: false }),
];

/** Of all that the leader says and hears. It may go on leading, or not. */
export function delayOf(delayMs: number): NodeFault {
  const run = async ({ cluster: { proxies }, topic, place }: Strike): Promise<void> => {
    proxies.delay(place, delayMs);
    await topic.moreAnswers(20);
    proxies.heal();
  };
  return { name: `a delay of ${delayMs} ms`, run };
}

/** Without a majority the others refuse in a way that clients retry, and all goes on as soon as there is one again. */
export function killOf(count: number): NodeFault {
  const run = async (strike: Strike): Promise<void> => {
    const { cluster: { nodes }, topic, place, partition, random } = strike;
    // The leader is among them, or is one of those that are left without a majority.
    const lacking = Math.max(0, count - Math.floor((nodes.length - 1) / 2));
    const first = place + (lacking === 0 ? 0 : random.below(2));
    const struck = [...nodes.slice(first), ...nodes].slice(0, count);
    await Promise.all(struck.map(({ process }) => process.kill()));
    if (lacking === 0) await strike.othersGoOn();
    else for (const node of nodes.filter((each) => !struck.includes(each))) await assertRefuses(node, partition);
    await Promise.all(struck.slice(0, lacking).map((node) => node.start()));
    await topic.moreAnswers(20);
    await topic.allRead();
    await Promise.all(struck.slice(lacking).map((node) => node.start()));
  };
  return { name: `SIGKILL of ${count}`, run };
}

async function assertRefuses({ address }: NodeProcess, partition: number): Promise<void> {
  const connection = await KafkaConnection.open(address);
  await until("a node without a majority does not refuse reads with NOT_LEADER_OR_FOLLOWER", async () => {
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
  name: "a power loss of all",
  async run({ cluster: { nodes }, disks }) {
    await Promise.all(nodes.map(({ process }) => process.kill()));
    for (const disk of disks) {
      const witness = `${disk.dataPath}.unsynced`;
      await writeFile(witness, "never synced", { flag: "a" });
      disk.losePower();
      assert.notEqual(await readFile(witness, "utf8").catch(() => ""), "never synced", "That was no power loss");
    }
    await Promise.all(nodes.map((node) => node.start()));
  },
};

export const FULL_DISK = ofLeader("a full disk", ({ disks, place }) => disks[place]!.fill(), async (strike) => {
  await strike.disks[strike.place]!.release();
  await whenWhole(strike);
});

/** In old records of the replica that should lead. It is asked for them, and must be whole again afterwards. */
export const FLIPPED_BIT: NodeFault = {
  name: "a flipped bit",
  async run(strike) {
    const { topic, partition, random, turn } = strike;
    const node = await leadPreferred(strike);
    const path = join(node.options.dataPath, `${TOPIC}-${partition}`, `${"0".repeat(20)}.log`);
    await node.process.stop();
    const bytes = await readFile(path);
    const at = random.below(bytes.length >> 1);
    const sound = bytes[at]!;
    bytes[at] = sound ^ (1 << random.below(8));
    await writeFile(path, bytes);
    await node.start();
    await leadPreferred(strike);
    topic.consume(`after flip ${turn}`);
    await topic.allRead();
    // What a start has not found, the read has. Then it is for the operator.
    const { problems } = await ask(node, (client) => client.placement.status());
    if (problems.some(({ detail }) => detail.includes(path))) {
      await node.process.stop();
      await rm(dirname(path), { recursive: true });
      await node.start();
    }
    await until(`byte ${at} of ${path} stays wrong`, async () => (await readFile(path).catch(() => []))[at] === sound);
    await whenWhole(strike);
  },
};

async function leadPreferred({ cluster, topic, partition }: Strike): Promise<NodeProcess> {
  const { topics } = await ask(cluster.nodes[0]!, (client) => client.metadata([TOPIC]));
  const node = cluster.nodes[topics[0]!.partitions[partition]!.replicas[0]! - 1]!;
  const connection = await KafkaConnection.open(node.address);
  await until("the preferred leader is not elected", async () => {
    const topicPartitions = [{ topic: TOPIC, partitions: [partition] }];
    await connection.call(electLeadersApi, 2, { electionType: 0, topicPartitions, timeoutMs: 5_000 });
    return topic.leaders.addressOf(partition) === node.address;
  });
  connection.close();
  return node;
}

/** Of each node in turn, the next when the last is ready. From then on it runs the program of this tree. */
export const RESTART: NodeFault = {
  name: "a restart",
  async run({ cluster: { nodes }, kind, turn }) {
    const node = nodes[turn % nodes.length]!;
    await node.process.stop();
    await node.change({ kind, root: ROOT }).start();
  },
};

export const GROWTH: NodeFault = {
  name: "one broker became three",
  async run(strike) {
    const { cluster, topic, node } = strike;
    await node.process.stop();
    await node.change({ cluster: node.address }).start();
    for (const { address } of await Promise.all([cluster.add(), cluster.add()])) void topic.leaders.watch(address);
    await whenWhole(strike);
  },
};

export const ADD_AND_REMOVE: NodeFault = {
  name: "add, balance and remove",
  async run(strike) {
    const { cluster, topic, node } = strike;
    const { address } = await cluster.add();
    void topic.leaders.watch(address);
    assert.match(
      await command(`cluster balance -broker ${address}`),
      /Started reassignments:[^]*Partitions are balanced/,
    );
    await command(`cluster remove ${await idOf(node)} -broker ${node.address}`);
    assert.equal((await node.process.stop({ signalSent: true })).code, 1);
    await assert.rejects(node.start(), /was removed from cluster \S+ Empty the directory/);
    cluster.nodes = cluster.nodes.filter((each) => each !== node);
    await whenWhole(strike);
  },
};

export const REPLACE: NodeFault = {
  name: "a lost disk",
  async run(strike) {
    const { cluster, node } = strike;
    const id = await idOf(node);
    await node.process.kill();
    await rm(node.options.dataPath, { recursive: true });
    await strike.othersGoOn();
    await node.change({ cluster: cluster.addresses.join(",") }).start();
    await command(`cluster remove ${id} -broker ${node.address}`);
    await whenWhole(strike);
  },
};

async function idOf(node: NodeProcess): Promise<number> {
  return (await ask(node, (client) => client.metadata([]))).brokers[0]!.id;
}

/** Waits until each node has a sound replica of each partition. */
function whenWhole({ cluster: { nodes } }: Stage): Promise<void> {
  return ask(nodes[0]!, (client) =>
    until("replicas stay missing", async () => {
      const { topics: [topic] } = await client.metadata([TOPIC]);
      const { moves, problems } = await client.placement.status();
      return moves.length + problems.length === 0 && topic!.partitions.every(({ isr }) => isr.length === nodes.length);
    }));
}

async function ask<Answer>({ process }: NodeProcess, use: (client: NativeClient) => Promise<Answer>): Promise<Answer> {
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
