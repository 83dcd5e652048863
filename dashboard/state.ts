/** What several views show: this node, its topics, its groups. */
import { signal } from "@preact/signals";
import type { Cluster, GroupRow, History, NodeState, TopicRow } from "./api_types.ts";
import { call, withQuery } from "./api.ts";
import { type Polled, usePolled } from "./use_polling.ts";

const HISTORY_MS = 60 * 60_000;

/** The node that served this page, as it was last seen. */
export const node = signal<NodeState | null>(null);

/** Brings `node` up to date: only what is new of its history is asked for. */
export async function loadNode(abort: AbortSignal): Promise<void> {
  const known = node.value;
  const after = known?.history.times.at(-1);
  const answer = await call<NodeState>(withQuery("v1/node", { after }), { signal: abort });
  if (known === null) node.value = answer;
  // Behind a load balancer it may be another node, with a past of its own.
  else if (known.startedAt !== answer.startedAt) node.value = await call<NodeState>("v1/node", { signal: abort });
  else node.value = { ...answer, history: joined(known.history, answer.history) };
}

function joined(old: History, fresh: History): History {
  const firstMs = (fresh.times.at(-1) ?? old.times.at(-1) ?? 0) - HISTORY_MS;
  const from = old.times.findIndex((time) => time > firstMs);
  const kept = from < 0 ? old.times.length : from;
  const names = Object.keys(old) as (keyof History)[];
  return Object.fromEntries(
    names.map((name) => [name, [...old[name].slice(kept), ...fresh[name]]]),
  ) as unknown as History;
}

/** A topic, with the records that were written to it each second since the last look; undefined at the first one. */
export interface LiveTopic extends TopicRow {
  readonly rate: number | undefined;
}

let lastTopics = new Map<string, { readonly end: number; readonly timeMs: number }>();

export function useTopics(): Polled<readonly LiveTopic[]> {
  return usePolled(loadTopics, 5_000);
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

export function useGroups(): Polled<readonly GroupRow[]> {
  return usePolled((abort) => loadPages<GroupRow>("v1/groups", "groups", abort), 5_000);
}

export function useCluster(): Polled<Cluster> {
  return usePolled((signal) => call<Cluster>("v1/cluster?limit=1", { signal }), 2_000);
}

/** The node that leads each partition of each topic. */
export function useLeaders(): Polled<readonly number[]> {
  const load = (abort: AbortSignal) => loadPages<{ leaders: number[] }>("v1/cluster", "leaders", abort);
  return usePolled(async (abort) => (await load(abort)).flatMap(({ leaders }) => leaders), 5_000);
}

async function loadPages<Row>(path: string, member: string, abort: AbortSignal): Promise<Row[]> {
  const rows: Row[] = [];
  let pageToken: string | undefined;
  do {
    const page = await call<Record<string, unknown>>(withQuery(path, { pageToken }), { signal: abort });
    for (const row of page[member] as Row[]) rows.push(row);
    pageToken = page["nextPageToken"] as string | undefined;
  } while (pageToken !== undefined);
  return rows;
}
