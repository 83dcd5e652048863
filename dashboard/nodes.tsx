import type { Cluster, NodeState } from "./api_types.ts";
import { ErrorMessage, type Stat, Stats, Status, ViewHeader } from "./parts.tsx";
import { linkTo } from "./route.ts";
import { node, useCluster, useLeaders } from "./state.ts";
import { Table } from "./table.tsx";
import { formatBytes, formatCount, formatDuration } from "./format.ts";
import { TryIt } from "./try_it.tsx";

export function Nodes() {
  const { value: cluster, error } = useCluster();
  const leaders = useLeaders().value;
  const localNode = node.value;
  return (
    <>
      <ViewHeader title="Nodes" />
      <ErrorMessage error={error} />
      {localNode !== null && <ThisNode state={localNode} />}
      <section>
        <h2>All nodes</h2>
        <Table
          label="Nodes"
          rows={[...cluster?.nodes ?? [], ...cluster?.down ?? []].sort((left, right) => left.id - right.id)}
          keyOf={({ id }) => String(id)}
          empty="Loading…"
          columns={[
            { title: "Node", render: ({ id }) => id === localNode?.id ? `${id} (this node)` : id },
            { title: "State", render: ({ id }) => <NodeMark id={id} cluster={cluster!} /> },
            {
              title: "Kafka, gRPC and native protocol",
              isOptional: true,
              render: ({ host, port }) => <code>{`${host}:${port}`}</code>,
            },
            {
              title: "HTTP",
              render: ({ http }) => http === null ? "–" : <a href={`${http}/${linkTo("nodes")}`}>{http}</a>,
            },
            {
              title: "Leader partitions",
              isNumber: true,
              isOptional: true,
              render: ({ id }) =>
                leaders === undefined ? "–" : formatCount(leaders.filter((each) => each === id).length),
            },
          ]}
        />
      </section>
      <TryIt />
    </>
  );
}

function NodeMark({ id, cluster }: { id: number; cluster: Cluster }) {
  if (cluster.down.some((each) => each.id === id)) return <Status kind="bad">Down</Status>;
  return <Status kind="good">{cluster.controller === id ? "Up, controller" : "Up"}</Status>;
}

function ThisNode({ state }: { state: NodeState }) {
  const { disk: { path, totalBytes, usableBytes } } = state;
  const stats: readonly Stat[] = [
    {
      name: `Node ${state.id} uptime`,
      value: formatDuration(Date.now() - state.startedAt),
      note: `Sentinel ${state.version}, ${state.runtime}`,
    },
    { name: "Connections", value: formatCount(state.connections) },
    { name: "Memory", value: state.memoryBytes === null ? "–" : formatBytes(state.memoryBytes) },
    {
      name: "Free disk space",
      value: usableBytes === null ? "–" : formatBytes(usableBytes),
      note: totalBytes === null ? path : `of ${formatBytes(totalBytes)}, ${path}`,
    },
    {
      name: "Event loop delay",
      value: state.eventLoopDelayMs === null ? "–" : formatDuration(state.eventLoopDelayMs),
      note: "maximum over the last 10 seconds",
    },
  ];
  return <Stats label={`Node ${state.id}`} stats={stats} />;
}
