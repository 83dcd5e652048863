import { useState } from "preact/hooks";
import { call } from "./api.ts";
import { Action, Fault, Mark, Search, ViewHead } from "./parts.tsx";
import { linkTo } from "./route.ts";
import { node, useTopics } from "./state.ts";
import { Table } from "./table.tsx";
import { bytesText, countText, plural, rateText } from "./format.ts";

export function Topics() {
  const { value: topics, fault, reload } = useTopics();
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
      <ViewHead title="Topics">
        <Search label="Find a topic" value={text} onInput={setText} />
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
      </ViewHead>
      <Fault fault={fault} />
      <section>
        <p class="quiet">
          {topics === undefined
            ? "Loading…"
            : `${plural(shown.length, "topic")}, ${bytesText(shown.reduce((sum, { bytes }) => sum + bytes, 0))}`}
        </p>
        {topics !== undefined && (
          <Table
            label="Topics"
            rows={shown}
            keyOf={({ topicId }) => topicId}
            sortedBy="Name"
            empty={wanted === "" ? "There are no topics yet." : `No topic has “${text}” in its name.`}
            columns={[
              {
                title: "Name",
                by: ({ name }) => name,
                show: ({ name }) => <a href={linkTo("topics", name)}>{name}</a>,
              },
              { title: "Records/s", isNumber: true, by: ({ rate }) => rate ?? 0, show: ({ rate }) => rateText(rate) },
              {
                title: "Records",
                isNumber: true,
                by: ({ records }) => records,
                show: ({ records }) => countText(records),
              },
              { title: "Size", isNumber: true, by: ({ bytes }) => bytes, show: ({ bytes }) => bytesText(bytes) },
              {
                title: "Partitions",
                isNumber: true,
                isExtra: true,
                by: ({ partitions }) => partitions,
                show: ({ partitions }) => countText(partitions),
              },
              {
                title: "State",
                isExtra: true,
                by: ({ unhealthy }) => -unhealthy,
                show: ({ unhealthy, underReplicated }) =>
                  unhealthy === 0
                    ? <Mark kind="good">OK</Mark>
                    : unhealthy === underReplicated
                    ? <Mark kind="warn">Lacks replicas</Mark>
                    : <Mark kind="bad">{plural(unhealthy, "fault")}</Mark>,
              },
            ]}
          />
        )}
      </section>
    </>
  );
}
