import type { Cluster, GroupRow, NodeState } from "./api_types.ts";
import { Chart, minutes } from "./chart.tsx";
import { type Fact, Facts, Mark, ViewHead } from "./parts.tsx";
import { linkTo } from "./route.ts";
import { type LiveTopic, node, useCluster, useGroups, useTopics } from "./state.ts";
import { Table } from "./table.tsx";
import { agoText, bytesText, countText, durationText, plural, rateText } from "./format.ts";
import { TryIt } from "./try_it.tsx";

const ROWS = 8;
const WINDOWS = [5, 15, 60] as const;
/** A group with members that has records to read and has committed nothing new for so long needs a look. */
const STUCK_MS = 60_000;
const DISK_PERCENT_MAX = 85;
const EVENT_LOOP_MS_MAX = 1_000;

/** What an operator looks at all day: what is wrong, how much goes in and out, who is busy and who is behind. */
export function Overview() {
  const topics = useTopics();
  const groups = useGroups();
  const state = node.value;
  const cluster = useCluster().value;
  const isCluster = cluster !== undefined && cluster.nodes.length + cluster.down.length > 1;
  return (
    <>
      <ViewHead title="Overview">
        <div class="choice" role="group" aria-label="Time that the charts show">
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
      </ViewHead>
      <Attention
        faults={[
          ...clusterFaultsOf(cluster, topics.value ?? []),
          ...problemsOf(state, topics.value ?? [], groups.value ?? []),
        ]}
        isKnown={topics.value !== undefined}
      />
      {state !== null && topics.value !== undefined && (
        <Facts
          label="In all"
          facts={[
            ...factsOf(topics.value, groups.value ?? []),
            ...isCluster ? clusterFactsOf(cluster, topics.value) : nodeFactsOf(state),
          ]}
        />
      )}
      {state !== null && <Charts state={state} where={isCluster ? `, node ${state.id}` : ""} />}
      {topics.value?.length === 0 ? <TryIt /> : (
        <div class="columns">
          <section>
            <h2>Busiest topics</h2>
            <BusiestTopics topics={topics.value} />
          </section>
          <section>
            <h2>Groups furthest behind</h2>
            <LastGroups groups={groups.value} />
          </section>
        </div>
      )}
    </>
  );
}

function sum(topics: readonly LiveTopic[], name: Exclude<keyof LiveTopic, "name" | "topicId">): number {
  return topics.reduce((all, topic) => all + (topic[name] ?? 0), 0);
}

function factsOf(topics: readonly LiveTopic[], groups: readonly GroupRow[]): readonly Fact[] {
  return [
    { name: "Topics", value: countText(topics.length), note: plural(sum(topics, "partitions"), "partition") },
    {
      name: "Stored",
      value: bytesText(sum(topics, "bytes")),
      note: plural(sum(topics, "records"), "record"),
    },
    {
      name: "Consumer groups",
      value: countText(groups.length),
      note: `${countText(groups.reduce((all, { lag }) => all + lag, 0))} behind in all`,
    },
  ];
}

function clusterFactsOf({ nodes, down, controller }: Cluster, topics: readonly LiveTopic[]): readonly Fact[] {
  const all = sum(topics, "partitions");
  return [
    {
      name: "Records a second",
      value: rateText(topics.every(({ rate }) => rate === undefined) ? undefined : sum(topics, "rate")),
      note: "written, on all nodes",
    },
    {
      name: "Nodes up",
      value: `${nodes.length} of ${nodes.length + down.length}`,
      note: controller < 0 ? "no controller" : `node ${controller} is the controller`,
    },
    { name: "In sync", value: `${countText(all - sum(topics, "unhealthy"))} of ${countText(all)}`, note: "partitions" },
  ];
}

function nodeFactsOf(state: NodeState): readonly Fact[] {
  const { disk: { usableBytes }, memoryBytes, connections, history } = state;
  return [
    { name: "Connections", value: countText(connections), note: `${rateText(history.errors.at(-1))} errors a second` },
    { name: "Memory", value: memoryBytes === null ? "–" : bytesText(memoryBytes), note: "of the process" },
    {
      name: "Free disk",
      value: usableBytes === null ? "–" : bytesText(usableBytes),
      note: `up for ${durationText(Date.now() - state.startedAt)}`,
    },
  ];
}

/** Of the partitions that this node leads. */
function Charts({ state: { history }, where }: { state: NodeState; where: string }) {
  const { times } = history;
  return (
    <div class="charts">
      <Chart
        title={`Records a second${where}`}
        times={times}
        text={rateText}
        lines={[{ name: "in", values: history.recordsIn }, { name: "out", values: history.recordsOut }]}
      />
      <Chart
        title={`Bytes a second${where}`}
        times={times}
        text={bytesText}
        lines={[{ name: "in", values: history.bytesIn }, { name: "out", values: history.bytesOut }]}
      />
      <Chart
        title={`Time to store (p99)${where}`}
        times={times}
        text={durationText}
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
      empty="There are no topics."
      columns={[
        { title: "Topic", show: ({ name }) => <a href={linkTo("topics", name)}>{name}</a> },
        { title: "Records/s", isNumber: true, show: ({ rate }) => rateText(rate) },
        { title: "Records", isNumber: true, show: ({ records }) => countText(records) },
        { title: "Size", isNumber: true, isExtra: true, show: ({ bytes }) => bytesText(bytes) },
      ]}
    />
  );
}

function LastGroups({ groups }: { groups: readonly GroupRow[] | undefined }) {
  if (groups === undefined) return <p class="quiet">Loading…</p>;
  return (
    <Table
      label="Groups furthest behind"
      rows={[...groups].sort((left, right) => right.lag - left.lag).slice(0, ROWS)}
      keyOf={({ group }) => group}
      empty="There are no consumer groups."
      columns={[
        { title: "Group", show: ({ group }) => <a href={linkTo("groups", group)}>{group}</a> },
        { title: "Lag", isNumber: true, show: ({ lag }) => countText(lag) },
        { title: "Members", isNumber: true, isExtra: true, show: ({ members }) => countText(members) },
        { title: "Last progress", isNumber: true, show: ({ advancedAt }) => agoText(advancedAt) },
      ]}
    />
  );
}

interface FaultLine {
  readonly text: string;
  readonly link: string;
}

function Attention({ faults, isKnown }: { faults: readonly FaultLine[]; isKnown: boolean }) {
  if (!isKnown) return <p class="attention">&nbsp;</p>;
  if (faults.length === 0) {
    return (
      <p class="attention">
        <Mark kind="good">Nothing needs your attention</Mark>
      </p>
    );
  }
  return (
    <ul class="attention">
      {faults.slice(0, ROWS).map(({ text, link }) => (
        <li key={text}>
          <Mark kind="bad">
            <a href={link}>{text}</a>
          </Mark>
        </li>
      ))}
      {faults.length > ROWS && <li>{plural(faults.length - ROWS, "other fault")}</li>}
    </ul>
  );
}

/** A node that is down takes a replica from every topic: that is one line, not one for each. */
function clusterFaultsOf(cluster: Cluster | undefined, topics: readonly LiveTopic[]): FaultLine[] {
  const link = linkTo("nodes");
  const faults = (cluster?.down ?? []).map(({ id }) => ({ text: `Node ${id} is down`, link }));
  if (cluster?.controller === -1) faults.push({ text: "There is no controller: topics cannot be changed", link });
  const lacking = sum(topics, "underReplicated");
  if (lacking > 0) {
    faults.push({ text: `${plural(lacking, "partition")} with too few replicas`, link: linkTo("topics") });
  }
  return faults;
}

function problemsOf(state: NodeState | null, topics: readonly LiveTopic[], groups: readonly GroupRow[]): FaultLine[] {
  const faults: FaultLine[] = [];
  const { totalBytes = null, usableBytes = null } = state?.disk ?? {};
  if (totalBytes !== null && usableBytes !== null) {
    const percent = Math.floor(100 * (1 - usableBytes / totalBytes));
    if (percent >= DISK_PERCENT_MAX) faults.push({ text: `The disk is ${percent} % full`, link: linkTo("nodes") });
  }
  const delayMs = state?.eventLoopDelayMs ?? 0;
  if (delayMs >= EVENT_LOOP_MS_MAX) {
    faults.push({ text: `The node is overloaded: work waits for ${durationText(delayMs)}`, link: linkTo("nodes") });
  }
  for (const { name, unhealthy, underReplicated } of topics) {
    if (unhealthy === underReplicated) continue;
    faults.push({
      text: `${name}: ${plural(unhealthy - underReplicated, "partition")} offline or damaged`,
      link: linkTo("topics", name, "partitions"),
    });
  }
  for (const { group, lag, members, advancedAt } of groups) {
    const stillMs = Date.now() - (advancedAt ?? Date.now());
    if (lag === 0 || members === 0 || stillMs < STUCK_MS) continue;
    const text = `${group} is ${plural(lag, "record")} behind and has not moved for ${durationText(stillMs)}`;
    faults.push({ text, link: linkTo("groups", group) });
  }
  return faults;
}
