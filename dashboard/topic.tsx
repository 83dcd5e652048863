import type { Partition, Setting, Topic } from "./api_types.ts";
import { call } from "./api.ts";
import { TopicConsumers } from "./groups.tsx";
import { Action, ErrorMessage, Status, ViewHeader } from "./parts.tsx";
import { usePolling } from "./use_polling.ts";
import { Records } from "./records.tsx";
import { linkTo } from "./route.ts";
import { node } from "./state.ts";
import { Table } from "./table.tsx";
import { formatBytes, formatConfig, formatInteger, plural } from "./format.ts";

const TABS = [["records", "Records"], ["consumers", "Consumers"], ["partitions", "Partitions"], [
  "settings",
  "Settings",
]] as const;

export function TopicView({ name, tab }: { name: string; tab: string }) {
  const path = `v1/topics/${encodeURIComponent(name)}`;
  const { value: topic, error, reload } = usePolling((signal) => call<Topic>(path, { signal }), 5_000, [name]);
  const partitions = topic?.partitions ?? [];
  const records = partitions.reduce((sum, { start, highWatermark }) => sum + highWatermark - start, 0);
  const bytes = partitions.reduce((sum, each) => sum + each.bytes, 0);
  return (
    <>
      <ViewHeader
        title={
          <>
            <a href={linkTo("topics")}>Topics</a> / {name}
          </>
        }
      >
        {node.value?.dashboardWrite && topic !== undefined && (
          <TopicActions
            path={path}
            topic={topic}
            onDone={reload}
          />
        )}
      </ViewHeader>
      <nav class="tabs" aria-label="Topic sections">
        {TABS.map(([id, title]) => (
          <a key={id} href={linkTo("topics", name, id)} aria-current={tab === id ? "page" : undefined}>{title}</a>
        ))}
        {topic !== undefined && (
          <span class="quiet extra">
            {plural(partitions.length, "partition")}, {plural(records, "record")}, {formatBytes(bytes)}
          </span>
        )}
      </nav>
      <ErrorMessage error={error} />
      {tab === "consumers" && <TopicConsumers topic={name} />}
      {tab === "partitions" && <Partitions partitions={partitions} />}
      {tab === "settings" && <Settings path={path} />}
      {tab === "records" && topic !== undefined && (
        <Records
          key={topic.topicId}
          path={path}
          count={partitions.length}
        />
      )}
    </>
  );
}

function TopicActions({ path, topic, onDone }: { path: string; topic: Topic; onDone: () => void }) {
  const produce = async (form: FormData): Promise<void> => {
    const [key, value, partition] = ["key", "value", "partition"].map((name) => String(form.get(name)));
    const record = {
      value,
      ...(key === "" ? {} : { key }),
      ...(partition === "" ? {} : { partition: Number(partition) }),
    };
    await call(`${path}/records`, { method: "POST", body: { records: [record] } });
    onDone();
  };
  const remove = async (form: FormData): Promise<void> => {
    if (form.get("name") !== topic.name) throw new Error(`Type ${topic.name} to confirm the deletion`);
    await call(path, { method: "DELETE" });
    location.hash = linkTo("topics");
  };
  return (
    <>
      <Action title="Produce" run={produce}>
        <label>
          Key<input name="key" placeholder="none" />
        </label>
        <label>
          Value<textarea name="value" rows={6} />
        </label>
        <label>
          Partition<input
            name="partition"
            type="number"
            min={0}
            max={topic.partitions.length - 1}
            placeholder="by key"
          />
        </label>
      </Action>
      <Action title="Delete topic" isDangerous run={remove}>
        <p>This permanently deletes all records of {topic.name} for every application that uses it.</p>
        <label>
          Type the topic name to confirm<input name="name" required autoComplete="off" />
        </label>
      </Action>
    </>
  );
}

function Partitions({ partitions }: { partitions: readonly Partition[] }) {
  return (
    <section>
      <Table
        label="Partitions"
        rows={partitions}
        keyOf={({ partition }) => String(partition)}
        empty="Loading…"
        columns={[
          { title: "Partition", isNumber: true, sortKey: (row) => -row.partition, render: (row) => row.partition },
          { title: "Start offset", isNumber: true, isOptional: true, render: ({ start }) => formatInteger(start) },
          {
            title: "High watermark",
            isNumber: true,
            sortKey: ({ highWatermark }) => highWatermark,
            render: ({ highWatermark, lastStable }) =>
              formatInteger(highWatermark) +
              (lastStable === undefined ? "" : ` (open transaction at ${formatInteger(lastStable)})`),
          },
          { title: "Size", isNumber: true, sortKey: ({ bytes }) => bytes, render: ({ bytes }) => formatBytes(bytes) },
          { title: "Leader", isNumber: true, isOptional: true, render: ({ leader }) => leader < 0 ? "–" : leader },
          { title: "Replicas", isOptional: true, render: ({ replicas }) => replicas.join(", ") },
          { title: "In sync", isOptional: true, render: ({ isr, replicas }) => `${isr.length} of ${replicas.length}` },
          { title: "State", render: (row) => <PartitionState partition={row} /> },
        ]}
      />
    </section>
  );
}

function PartitionState({ partition: { offline, corruption, isr, replicas } }: { partition: Partition }) {
  if (offline !== undefined) return <Status kind="bad">Offline: {offline}</Status>;
  if (corruption !== undefined) return <Status kind="bad">Corrupt: {corruption}</Status>;
  const outOfSync = replicas.filter((id) => !isr.includes(id));
  if (outOfSync.length > 0) return <Status kind="warn">Out of sync: node {outOfSync.join(", ")}</Status>;
  return <Status kind="good">OK</Status>;
}

function SettingValue({ setting: { name, value, source } }: { setting: Setting }) {
  const formatted = formatConfig(name, value);
  const text = formatted ?? (value || "none");
  return (
    <div class="setting">
      {source === "topic" ? <b>{text}</b> : <span class="quiet">{text}</span>}
      {formatted !== null && <small>{value}</small>}
    </div>
  );
}

function Settings({ path }: { path: string }) {
  const load = async (signal: AbortSignal): Promise<readonly Setting[]> =>
    (await call<{ settings: readonly Setting[] }>(`${path}/config`, { signal })).settings;
  const { value: settings, error, reload } = usePolling(load, 30_000, [path]);
  const change = async (name: string, value: string | null): Promise<void> => {
    await call(path, { method: "PATCH", body: { config: { [name]: value } } });
    reload();
  };
  return (
    <section>
      <ErrorMessage error={error} />
      <Table
        label="Settings"
        rows={[...settings ?? []].sort((left, right) =>
          Number(right.source === "topic") - Number(left.source === "topic")
        )}
        keyOf={({ name }) => name}
        empty="Loading…"
        columns={[
          {
            title: "Setting",
            render: ({ name, documentation }) => (
              <>
                <code>{name}</code>
                <small>{documentation}</small>
              </>
            ),
          },
          {
            title: "Value",
            render: (setting) => <SettingValue setting={setting} />,
          },
          ...(node.value?.dashboardWrite
            ? [{
              title: "Change",
              render: ({ name, value, source }: Setting) => (
                <span class="actions">
                  <Action title="Set" run={(form) => change(name, String(form.get("value")))}>
                    <label>
                      {name}
                      <input key={value} name="value" defaultValue={value ?? ""} required />
                    </label>
                  </Action>
                  {source === "topic" && (
                    <Action title="Reset" run={() => change(name, null)}>
                      <p>{name} will be reset to its default value.</p>
                    </Action>
                  )}
                </span>
              ),
            }]
            : []),
        ]}
      />
    </section>
  );
}
