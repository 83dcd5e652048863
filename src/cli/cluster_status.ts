/** What `sentinel cluster status` shows. */
import { formatAddress } from "../base/address.ts";
import { INTERNAL_TOPICS } from "../metadata/internal_topics.ts";
import { REPLICAS_DEFAULT } from "../metadata/replication_factor.ts";
import type { NativeClient } from "../client/native/native_client.ts";
import { METADATA_TOPIC } from "../cluster/partition_store.ts";
import type { ClusterStatusReply } from "../protocols/native/wire/cluster_messages.ts";
import type { MetadataReply, TopicMetadata } from "../protocols/native/wire/replies.ts";
import type { Output } from "./output.ts";
import { writeTable } from "./table.ts";

/** The others are counted. */
const ROWS_MAX = 20;

/** Says whether each partition bears the stop of one more node, as far as it can with its replicas. */
export async function showStatus(output: Output, client: NativeClient): Promise<boolean> {
  const status = await client.placement.status();
  const metadata = await client.metadata();
  const topics = [...(await client.metadata([...INTERNAL_TOPICS])).topics, ...metadata.topics];
  showNodes(output, metadata, status);
  const isSafe = showLacking(output, topics, status);
  showList(
    output,
    "Replicas that do not count now",
    ["TOPIC", "PARTITION", "NODE", "WHY"],
    status.troubles.map(({ topic, partition, node, detail }) => [topic, partition, node, detail]),
  );
  showMoves(output, "Partitions on their way", status.moves);
  if (status.nodes.length >= REPLICAS_DEFAULT) {
    const few = topics.map(({ name, partitions }) =>
      [name, Math.min(...partitions.map(({ replicas }) => replicas.length))] as const
    )
      .filter(([, replicas]) => replicas < REPLICAS_DEFAULT);
    showList(output, "Topics with too few replicas to bear any stop", ["TOPIC", "REPLICAS"], few);
  }
  return isSafe && metadata.controller >= 0 && status.troubles.every(({ topic }) => topic !== METADATA_TOPIC);
}

export function showMoves(output: Output, title: string, moves: ClusterStatusReply["moves"]): void {
  const rows = moves.map(({ topic, partition, before, nodes }) => [topic, partition, before.join(), nodes.join()]);
  showList(output, title, ["TOPIC", "PARTITION", "FROM", "TO"], rows);
}

function showNodes(
  output: Output,
  { clusterId, controller, brokers, down }: MetadataReply,
  { nodes, viewAgeMs }: ClusterStatusReply,
): void {
  const without = `no controller for ${formatAge(viewAgeMs)}: nothing can be changed, and this is what was known then`;
  output.line(`Cluster ${clusterId}, ${controller < 0 || viewAgeMs > 0 ? without : `controller ${controller}`}`);
  const rows = [...brokers, ...down].sort((one, other) => one.id - other.id).map(({ id, http, ...address }) => {
    const { downMs, isLeaving } = nodes.find((node) => node.id === id) ?? {};
    const state = down.some((node) => node.id === id) ? `down for ${formatAge(downMs ?? 0)}` : "up";
    return [String(id), formatAddress(address), http ?? "-", isLeaving === true ? `${state}, leaving` : state];
  });
  writeTable(output, [["NODE", "ADDRESS", "HTTP", "STATE"], ...rows]);
}

function showLacking(
  output: Output,
  topics: readonly TopicMetadata[],
  { troubles, moves }: ClusterStatusReply,
): boolean {
  const troubled = new Set(troubles.map(({ topic, partition, node }) => `${topic} ${partition} ${node}`));
  const before = new Map(moves.map(({ topic, partition, before }) => [`${topic} ${partition}`, before]));
  const partitions = topics.flatMap(({ name: topic, partitions }) =>
    partitions.map(({ partition, leader, replicas, isr }) => {
      const missing = replicas.filter((node) => !isr.includes(node) || troubled.has(`${topic} ${partition} ${node}`));
      return { topic, partition, leader, replicas, missing, voters: before.get(`${topic} ${partition}`) ?? replicas };
    })
  );
  const lacking = partitions.filter(({ leader, missing }) => leader < 0 || missing.length > 0);
  if (lacking.length === 0) output.line(`All replicas of ${partitions.length} partitions are there`);
  showList(
    output,
    `${lacking.length} of ${partitions.length} partitions lack replicas`,
    ["TOPIC", "PARTITION", "LEADER", "REPLICAS", "MISSING"],
    lacking.map((
      { topic, partition, leader, replicas, missing },
    ) => [topic, partition, leader < 0 ? "none" : leader, replicas.join(), missing.join() || "-"]),
  );
  // A majority must stay.
  return lacking.every(({ leader, voters, missing }) =>
    leader >= 0 && voters.filter((node) => !missing.includes(node)).length - 1 > voters.length / 2
  );
}

/** Nothing of an empty one. */
function showList(
  output: Output,
  title: string,
  head: readonly string[],
  rows: readonly (readonly (string | number)[])[],
): void {
  if (rows.length === 0) return;
  output.line(`${title}:`);
  writeTable(output, [head, ...rows.slice(0, ROWS_MAX).map((row) => row.map(String))]);
  if (rows.length > ROWS_MAX) output.line(`and ${rows.length - ROWS_MAX} more`);
}

function formatAge(ageMs: number): string {
  const [seconds, minutes] = [Math.floor(ageMs / 1_000), Math.floor(ageMs / 60_000)];
  return seconds < 120 ? `${seconds} s` : minutes < 120 ? `${minutes} min` : `${Math.floor(minutes / 60)} h`;
}
