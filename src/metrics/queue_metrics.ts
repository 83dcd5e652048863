/** The depth and the delivery outcomes of the queues that this node coordinates. */
import { LIMITS } from "../base/limits.ts";
import type { QueueStatus } from "../coordinator/group/lease/leases_api.ts";
import { counters, gauges, type Labels } from "./prometheus_format.ts";

type Row = readonly [Labels, number];

const STATES = { ready: "ready", inFlight: "in_flight", delayed: "delayed", dead: "dead" } as const;
const OUTCOMES = { acked: "acked", nacked: "nacked", released: "released", deadLettered: "dead_lettered" } as const;

export function queueFamilies(queues: readonly QueueStatus[]): string {
  const topics = queues.flatMap(({ groupId: group, topics }) =>
    topics.map((depth) => ({ labels: { group, topic: depth.topic }, depth }))
  ).slice(0, LIMITS.metricsLagSeriesMax);
  return gauges(
    "sentinel_queue_jobs",
    "Jobs of a queue by state: ready, in_flight, delayed or dead",
    topics.flatMap(({ labels, depth }) => rowsOf(labels, "state", STATES, depth)),
  ) + gauges(
    "sentinel_queue_oldest_ready_seconds",
    "Age of the oldest job that is ready for a worker, or 0 if there is none",
    topics.flatMap(({ labels, depth: { oldestReadyMs: ms } }): Row[] => ms === null ? [] : [[labels, ms / 1_000]]),
  ) + counters(
    "sentinel_queue_expired_total",
    "Unfinished jobs that were deleted from their topic",
    topics.map(({ labels, depth }) => [labels, depth.expired]),
  ) + counters(
    "sentinel_queue_deliveries_total",
    "Jobs by outcome: acked, nacked, released or dead_lettered",
    queues.flatMap(({ groupId, deliveries }) => rowsOf({ group: groupId }, "outcome", OUTCOMES, deliveries)),
  ) + gauges(
    "sentinel_queue_paused",
    "1 if the queue is paused",
    queues.map(({ groupId, isPaused }) => [{ group: groupId }, isPaused ? 1 : 0]),
  ) + gauges(
    "sentinel_queue_problem",
    "1 if the description of the group reports a problem",
    queues.map(({ groupId, problem }) => [{ group: groupId }, problem === null ? 0 : 1]),
  );
}

/** Returns one row per field of `names`, which maps the fields to the values of `label`. */
function rowsOf<Field extends string>(
  labels: Labels,
  label: string,
  names: Readonly<Record<Field, string>>,
  values: Readonly<Record<NoInfer<Field>, number>>,
): Row[] {
  return (Object.keys(names) as Field[]).map((field) => [{ ...labels, [label]: names[field] }, values[field]]);
}
