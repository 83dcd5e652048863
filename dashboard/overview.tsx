import type { Cluster, GroupRow, NodeState } from "./api_types.ts";
import { Chart, minutes } from "./chart.tsx";
import { type Alert, type Stat, Stats, Status, ViewHeader } from "./parts.tsx";
import { isQueue, queueAlerts, unfinishedJobs } from "./queue.tsx";
import { linkTo } from "./route.ts";
import { type LiveTopic, node, useCluster, useGroups, useTopics } from "./state.ts";
import { Table } from "./table.tsx";
import { formatAge, formatBytes, formatCount, formatDuration, formatRate, plural } from "./format.ts";
import { TryIt } from "./try_it.tsx";

const ROWS = 8;
const WINDOWS = [5, 15, 60] as const;
/**
 * A group is reported as stalled if it has members and lag but its committed offsets have not advanced for this long.
 */
const STALLED_MS = 60_000;
/** A group without members may belong to a batch job, so it is reported only as a warning, and only above this lag. */
const UNATTENDED_LAG_MIN = 1_000;
const DISK_PERCENT_MAX = 85;
const EVENT_LOOP_MS_MAX = 1_000;

/** The overview page: alerts, throughput, the busiest topics and the groups with the largest backlogs. */
export function Overview() {
  const topics = useTopics();
  const groups = useGroups();
  const state = node.value;
  const cluster = useCluster().value;
  const isCluster = cluster !== undefined && cluster.nodes.length + cluster.down.length > 1;
  return (
    <>
      <ViewHeader title="Overview">
        <div class="choice" role="group" aria-label="Chart time range">
          {WINDOWS.map((count) => (
            <button
              type="button"
              key={count}
              aria-pressed={minutes.value === count}
              onClick={() => minutes.value = count}
            >
              {count === 60 ? "1 h" : `${count} min`}
            </button>
          ))}
        </div>
      </ViewHeader>
      <Alerts
        alerts={[
          ...clusterAlerts(cluster, topics.value ?? []),
          ...resourceAlerts(state, topics.value ?? [], groups.value ?? []),
        ]}
        isKnown={topics.value !== undefined}
      />
      {state !== null && topics.value !== undefined && (
        <Stats
          label="Summary"
          stats={[
            ...summaryStats(topics.value, groups.value ?? []),
            ...streamStats(state, isCluster),
            ...isCluster ? clusterStats(cluster, topics.value) : nodeStats(state),
          ]}
        />
      )}
      {state !== null && <Charts state={state} titleSuffix={isCluster ? `, node ${state.id}` : ""} />}
      {topics.value?.length === 0 ? <TryIt /> : (
        <div class="columns">
          <section>
            <h2>Busiest topics</h2>
            <BusiestTopics topics={topics.value} />
          </section>
          <section>
            <h2>Largest backlogs</h2>
            <LaggingGroups groups={groups.value} />
          </section>
        </div>
      )}
    </>
  );
}

function sum(topics: readonly LiveTopic[], name: Exclude<keyof LiveTopic, "name" | "topicId">): number {
  return topics.reduce((all, topic) => all + (topic[name] ?? 0), 0);
}

function summaryStats(topics: readonly LiveTopic[], groups: readonly GroupRow[]): readonly Stat[] {
  return [
    { name: "Topics", value: formatCount(topics.length), note: plural(sum(topics, "partitions"), "partition") },
    {
      name: "Stored",
      value: formatBytes(sum(topics, "bytes")),
      note: plural(sum(topics, "records"), "record"),
    },
    {
      name: "Consumer groups",
      value: formatCount(groups.length),
      note: `total backlog ${formatCount(groups.reduce((all, group) => all + backlogOf(group), 0))}`,
    },
  ];
}

/** Empty on a node that has no durable streams. */
function streamStats({ id, streams: { count, readers, appends } }: NodeState, isCluster: boolean): readonly Stat[] {
  if (count === 0 && appends === 0) return [];
  const note = `${plural(readers, "live reader")}, ${plural(appends, "append")}`;
  return [{ name: isCluster ? `Streams on node ${id}` : "Streams", value: formatCount(count), note }];
}

function clusterStats({ nodes, down, controller }: Cluster, topics: readonly LiveTopic[]): readonly Stat[] {
  const all = sum(topics, "partitions");
  return [
    {
      name: "Records per second",
      value: formatRate(topics.every(({ rate }) => rate === undefined) ? undefined : sum(topics, "rate")),
      note: "produced, all nodes",
    },
    {
      name: "Nodes up",
      value: `${nodes.length} of ${nodes.length + down.length}`,
      note: controller < 0 ? "no controller" : `node ${controller} is the controller`,
    },
    {
      name: "In sync",
      value: `${formatCount(all - sum(topics, "unhealthy"))} of ${formatCount(all)}`,
      note: "partitions",
    },
  ];
}

function nodeStats(state: NodeState): readonly Stat[] {
  const { disk: { usableBytes }, memoryBytes, connections, history } = state;
  return [
    {
      name: "Connections",
      value: formatCount(connections),
      note: `${formatRate(history.errors.at(-1))} errors per second`,
    },
    { name: "Memory", value: memoryBytes === null ? "–" : formatBytes(memoryBytes), note: "broker process" },
    {
      name: "Free disk space",
      value: usableBytes === null ? "–" : formatBytes(usableBytes),
      note: `uptime ${formatDuration(Date.now() - state.startedAt)}`,
    },
  ];
}

/** Throughput and latency charts for the partitions that this node leads. */
function Charts({ state: { history }, titleSuffix }: { state: NodeState; titleSuffix: string }) {
  const { times } = history;
  return (
    <div class="charts">
      <Chart
        title={`Records per second${titleSuffix}`}
        times={times}
        text={formatRate}
        lines={[{ name: "in", values: history.recordsIn }, { name: "out", values: history.recordsOut }]}
      />
      <Chart
        title={`Bytes per second${titleSuffix}`}
        times={times}
        text={formatBytes}
        lines={[{ name: "in", values: history.bytesIn }, { name: "out", values: history.bytesOut }]}
      />
      <Chart
        title={`Produce latency (p99)${titleSuffix}`}
        times={times}
        text={formatDuration}
        lines={[{ name: "produce", values: history.produceMs }]}
      />
    </div>
  );
}

function BusiestTopics({ topics }: { topics: readonly LiveTopic[] | undefined }) {
  if (topics === undefined) return <p class="quiet">Loading…</p>;
  const busiest = [...topics].sort((left, right) => (right.rate ?? 0) - (left.rate ?? 0) || right.end - left.end);
  return (
    <Table
      label="Busiest topics"
      rows={busiest.slice(0, ROWS)}
      keyOf={({ topicId }) => topicId}
      empty="No topics."
      columns={[
        { title: "Topic", render: ({ name }) => <a href={linkTo("topics", name)}>{name}</a> },
        { title: "Records/s", isNumber: true, render: ({ rate }) => formatRate(rate) },
        { title: "Records", isNumber: true, render: ({ records }) => formatCount(records) },
        { title: "Size", isNumber: true, isOptional: true, render: ({ bytes }) => formatBytes(bytes) },
      ]}
    />
  );
}

/** The unfinished jobs of a queue, or the lag of any other group. */
function backlogOf(group: GroupRow): number {
  return isQueue(group) ? unfinishedJobs(group) : group.lag;
}

function LaggingGroups({ groups }: { groups: readonly GroupRow[] | undefined }) {
  if (groups === undefined) return <p class="quiet">Loading…</p>;
  return (
    <Table
      label="Largest backlogs"
      rows={[...groups].sort((left, right) => backlogOf(right) - backlogOf(left)).slice(0, ROWS)}
      keyOf={({ group }) => group}
      empty="No consumer groups."
      columns={[
        { title: "Group", render: ({ group }) => <a href={linkTo("groups", group)}>{group}</a> },
        { title: "Backlog", isNumber: true, render: (row) => plural(backlogOf(row), isQueue(row) ? "job" : "record") },
        {
          title: "Members",
          isNumber: true,
          isOptional: true,
          render: (row) => isQueue(row) ? "–" : formatCount(row.members),
        },
        { title: "Last progress", isNumber: true, render: ({ advancedAt }) => formatAge(advancedAt) },
      ]}
    />
  );
}

function Alerts({ alerts, isKnown }: { alerts: readonly Alert[]; isKnown: boolean }) {
  if (!isKnown) return <p class="attention">&nbsp;</p>;
  if (alerts.length === 0) {
    return (
      <p class="attention">
        <Status kind="good">No problems detected</Status>
      </p>
    );
  }
  return (
    <ul class="attention">
      {alerts.toSorted((left, right) => Number(left.kind === "warn") - Number(right.kind === "warn")).slice(0, ROWS)
        .map(({ text, link, kind = "bad" }) => (
          <li key={text}>
            <Status kind={kind}>
              <a href={link}>{text}</a>
            </Status>
          </li>
        ))}
      {alerts.length > ROWS && <li>{plural(alerts.length - ROWS, "more alert")}</li>}
    </ul>
  );
}

/**
 * Returns cluster-wide alerts. A node failure affects many topics, so under-replicated partitions are summed into one
 * alert.
 */
function clusterAlerts(cluster: Cluster | undefined, topics: readonly LiveTopic[]): Alert[] {
  const link = linkTo("nodes");
  const alerts = (cluster?.down ?? []).map(({ id }) => ({ text: `Node ${id} is down`, link }));
  if (cluster?.controller === -1) alerts.push({ text: "No active controller: topics cannot be changed", link });
  const underReplicatedCount = sum(topics, "underReplicated");
  if (underReplicatedCount > 0) {
    alerts.push({ text: plural(underReplicatedCount, "under-replicated partition"), link: linkTo("topics") });
  }
  return alerts;
}

function resourceAlerts(state: NodeState | null, topics: readonly LiveTopic[], groups: readonly GroupRow[]): Alert[] {
  const alerts: Alert[] = [];
  const { totalBytes = null, usableBytes = null } = state?.disk ?? {};
  if (totalBytes !== null && usableBytes !== null) {
    const percent = Math.floor(100 * (1 - usableBytes / totalBytes));
    if (percent >= DISK_PERCENT_MAX) alerts.push({ text: `The disk is ${percent}% full`, link: linkTo("nodes") });
  }
  const delayMs = state?.eventLoopDelayMs ?? 0;
  if (delayMs >= EVENT_LOOP_MS_MAX) {
    alerts.push({
      text: `The node is overloaded: event loop delay is ${formatDuration(delayMs)}`,
      link: linkTo("nodes"),
    });
  }
  for (const { name, unhealthy, underReplicated } of topics) {
    if (unhealthy === underReplicated) continue;
    alerts.push({
      text: `${name}: ${plural(unhealthy - underReplicated, "partition")} offline or corrupt`,
      link: linkTo("topics", name, "partitions"),
    });
  }
  return [...alerts, ...groups.flatMap((group) => isQueue(group) ? queueAlerts(group.group, group) : lagAlerts(group))];
}

function lagAlerts({ group, lag, members, advancedAt }: GroupRow): Alert[] {
  const link = linkTo("groups", group);
  const subject = `${group} has a lag of ${plural(lag, "record")}`;
  const stalledMs = Date.now() - (advancedAt ?? (members === 0 ? 0 : Date.now()));
  if (lag === 0 || stalledMs < STALLED_MS) return [];
  if (members > 0) return [{ text: `${subject} and has been stalled for ${formatDuration(stalledMs)}`, link }];
  return lag < UNATTENDED_LAG_MIN ? [] : [{ text: `${subject} and no members`, link, kind: "warn" }];
}
