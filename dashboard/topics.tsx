import { useState } from "preact/hooks";
import { call } from "./api.ts";
import { Action, ErrorMessage, Search, Status, ViewHeader } from "./parts.tsx";
import { linkTo } from "./route.ts";
import { node, useTopics } from "./state.ts";
import { Table } from "./table.tsx";
import { formatBytes, formatCount, formatRate, plural } from "./format.ts";

export function Topics() {
  const { value: topics, error, reload } = useTopics();
  const [text, setText] = useState("");
  const wanted = text.trim().toLowerCase();
  const shown = (topics ?? []).filter(({ name }) => name.toLowerCase().includes(wanted));
  const create = async (form: FormData): Promise<void> => {
    const name = String(form.get("name"));
    const partitions = Number(form.get("partitions"));
    await call(`v1/topics/${encodeURIComponent(name)}`, { method: "PUT", body: { partitions } });
    reload();
  };
  return (
    <>
      <ViewHeader title="Topics">
        <Search label="Filter topics" value={text} onInput={setText} />
        {node.value?.dashboardWrite && (
          <Action title="Create topic" run={create}>
            <label>
              Name<input name="name" required pattern="[a-zA-Z0-9._\-]+" maxLength={249} />
            </label>
            <label>
              Partitions<input name="partitions" type="number" min={1} max={10_000} defaultValue="1" required />
            </label>
          </Action>
        )}
      </ViewHeader>
      <ErrorMessage error={error} />
      <section>
        <p class="quiet">
          {topics === undefined
            ? "Loading…"
            : `${plural(shown.length, "topic")}, ${formatBytes(shown.reduce((sum, { bytes }) => sum + bytes, 0))}`}
        </p>
        {topics !== undefined && (
          <Table
            label="Topics"
            rows={shown}
            keyOf={({ topicId }) => topicId}
            sortedBy="Name"
            empty={wanted === "" ? "No topics yet." : `No topic name contains “${text}”.`}
            columns={[
              {
                title: "Name",
                sortKey: ({ name }) => name,
                render: ({ name }) => <a href={linkTo("topics", name)}>{name}</a>,
              },
              {
                title: "Records/s",
                isNumber: true,
                sortKey: ({ rate }) => rate ?? 0,
                render: ({ rate }) => formatRate(rate),
              },
              {
                title: "Records",
                isNumber: true,
                sortKey: ({ records }) => records,
                render: ({ records }) => formatCount(records),
              },
              {
                title: "Size",
                isNumber: true,
                sortKey: ({ bytes }) => bytes,
                render: ({ bytes }) => formatBytes(bytes),
              },
              {
                title: "Partitions",
                isNumber: true,
                isOptional: true,
                sortKey: ({ partitions }) => partitions,
                render: ({ partitions }) => formatCount(partitions),
              },
              {
                title: "State",
                isOptional: true,
                sortKey: ({ unhealthy }) => -unhealthy,
                render: ({ unhealthy, underReplicated }) =>
                  unhealthy === 0
                    ? <Status kind="good">OK</Status>
                    : unhealthy === underReplicated
                    ? <Status kind="warn">Under-replicated</Status>
                    : <Status kind="bad">{plural(unhealthy, "unhealthy partition")}</Status>,
              },
            ]}
          />
        )}
      </section>
    </>
  );
}
