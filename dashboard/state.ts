/** State shared by several views: the node, the cluster, topics and groups. */
import { signal } from "@preact/signals";
import type { Cluster, GroupRow, History, NodeState, TopicRow } from "./api_types.ts";
import { call, withQuery } from "./api.ts";
import { type PollResult, usePolling } from "./use_polling.ts";

const HISTORY_MS = 60 * 60_000;

/** The last known state of the node that served this page. */
export const node = signal<NodeState | null>(null);

/** Refreshes `node`, requesting only the history samples that are newer than the last known one. */
export async function loadNode(abort: AbortSignal): Promise<void> {
  const known = node.value;
  const after = known?.history.times.at(-1);
  const response = await call<NodeState>(withQuery("v1/node", { after }), { signal: abort });
  if (known === null) node.value = response;
  // The node restarted, or a load balancer chose another node: reload the complete history.
  else if (known.startedAt !== response.startedAt) node.value = await call<NodeState>("v1/node", { signal: abort });
  else node.value = { ...response, history: mergeHistory(known.history, response.history) };
}

function mergeHistory(old: History, fresh: History): History {
  const firstMs = (fresh.times.at(-1) ?? old.times.at(-1) ?? 0) - HISTORY_MS;
  const from = old.times.findIndex((time) => time > firstMs);
  const kept = from < 0 ? old.times.length : from;
  const names = Object.keys(old) as (keyof History)[];
  return Object.fromEntries(
    names.map((name) => [name, [...old[name].slice(kept), ...fresh[name]]]),
  ) as unknown as History;
}

/**
 * A topic with its produce rate in records per second since the previous poll. The rate is undefined on the first poll.
 */
export interface LiveTopic extends TopicRow {
  readonly rate: number | undefined;
}

let lastTopics = new Map<string, { readonly end: number; readonly timeMs: number }>();

export function useTopics(): PollResult<readonly LiveTopic[]> {
  return usePolling(loadTopics, 5_000);
}

async function loadTopics(abort: AbortSignal): Promise<readonly LiveTopic[]> {
  const rows = await loadPages<TopicRow>("v1/topics", "topics", abort);
  const timeMs = performance.now();
  const seen = new Map<string, { readonly end: number; readonly timeMs: number }>();
  const topics = rows.map((row): LiveTopic => {
    const last = lastTopics.get(row.topicId);
    seen.set(row.topicId, { end: row.end, timeMs });
    if (last === undefined || timeMs - last.timeMs < 500) return { ...row, rate: undefined };
    return { ...row, rate: Math.max(0, row.end - last.end) / ((timeMs - last.timeMs) / 1_000) };
  });
  lastTopics = seen;
  return topics;
}

export function useGroups(): PollResult<readonly GroupRow[]> {
  return usePolling((abort) => loadPages<GroupRow>("v1/groups", "groups", abort), 5_000);
}

export function useCluster(): PollResult<Cluster> {
  return usePolling((signal) => call<Cluster>("v1/cluster?limit=1", { signal }), 2_000);
}

/** Polls the leader node id of every partition of every topic. */
export function useLeaders(): PollResult<readonly number[]> {
  const load = (abort: AbortSignal) => loadPages<{ leaders: number[] }>("v1/cluster", "leaders", abort);
  return usePolling(async (abort) => (await load(abort)).flatMap(({ leaders }) => leaders), 5_000);
}

async function loadPages<Row>(path: string, field: string, abort: AbortSignal): Promise<Row[]> {
  const rows: Row[] = [];
  let pageToken: string | undefined;
  do {
    const page = await call<Record<string, unknown>>(withQuery(path, { pageToken }), { signal: abort });
    for (const row of page[field] as Row[]) rows.push(row);
    pageToken = page["nextPageToken"] as string | undefined;
  } while (pageToken !== undefined);
  return rows;
}
