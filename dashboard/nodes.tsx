import type { Cluster, NodeState } from "./api_types.ts";
import { type Fact, Facts, Fault, Mark, ViewHead } from "./parts.tsx";
import { linkTo } from "./route.ts";
import { node, useCluster, useLeaders } from "./state.ts";
import { Table } from "./table.tsx";
import { bytesText, countText, durationText } from "./format.ts";
import { TryIt } from "./try_it.tsx";

export function Nodes() {
  const { value: cluster, fault } = useCluster();
  const leaders = useLeaders().value;
  const own = node.value;
  return (
    <>
      <ViewHead title="Nodes" />
      <Fault fault={fault} />
      {own !== null && <ThisNode state={own} />}
      <section>
        <h2>All nodes</h2>
        <Table
          label="Nodes"
          rows={[...cluster?.nodes ?? [], ...cluster?.down ?? []].sort((left, right) => left.id - right.id)}
          keyOf={({ id }) => String(id)}
          empty="Loading…"
          columns={[
            { title: "Node", show: ({ id }) => id === own?.id ? `${id} (this one)` : id },
            { title: "State", show: ({ id }) => <NodeMark id={id} cluster={cluster!} /> },
            {
              title: "Kafka, gRPC, native frames",
              isExtra: true,
              show: ({ host, port }) => <code>{`${host}:${port}`}</code>,
            },
            {
              title: "HTTP",
              show: ({ http }) => http === null ? "–" : <a href={`${http}/${linkTo("nodes")}`}>{http}</a>,
            },
            {
              title: "Partitions led",
              isNumber: true,
              isExtra: true,
              show: ({ id }) => leaders === undefined ? "–" : countText(leaders.filter((each) => each === id).length),
            },
          ]}
        />
      </section>
      <TryIt />
    </>
  );
}

function NodeMark({ id, cluster }: { id: number; cluster: Cluster }) {
  if (cluster.down.some((each) => each.id === id)) return <Mark kind="bad">Down</Mark>;
  return <Mark kind="good">{cluster.controller === id ? "Up, controller" : "Up"}</Mark>;
}

function ThisNode({ state }: { state: NodeState }) {
  const { disk: { path, totalBytes, usableBytes } } = state;
  const facts: readonly Fact[] = [
    {
      name: `Node ${state.id} is up for`,
      value: durationText(Date.now() - state.startedAt),
      note: `Sentinel ${state.version}, ${state.runtime}`,
    },
    { name: "Connections", value: countText(state.connections) },
    { name: "Memory", value: state.memoryBytes === null ? "–" : bytesText(state.memoryBytes) },
    {
      name: "Free disk",
      value: usableBytes === null ? "–" : bytesText(usableBytes),
      note: totalBytes === null ? path : `of ${bytesText(totalBytes)}, ${path}`,
    },
    {
      name: "Event loop delay",
      value: state.eventLoopDelayMs === null ? "–" : durationText(state.eventLoopDelayMs),
      note: "the longest of the last ten seconds",
    },
  ];
  return <Facts label={`Node ${state.id}`} facts={facts} />;
}
