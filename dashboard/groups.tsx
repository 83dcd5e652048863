import { useState } from "preact/hooks";
import type { Group, GroupOffset, Lease, Topic } from "./api_types.ts";
import { call, withQuery } from "./api.ts";
import { Action, Fault, Mark, Search, ViewHead } from "./parts.tsx";
import { usePolled } from "./use_polling.ts";
import { linkTo } from "./route.ts";
import { node, useGroups } from "./state.ts";
import { Table } from "./table.tsx";
import { agoText, countText, durationText, exactText, plural, timeText } from "./format.ts";

export function Groups() {
  const { value: groups, fault } = useGroups();
  const [text, setText] = useState("");
  const wanted = text.trim().toLowerCase();
  const shown = (groups ?? []).filter(({ group, topics }) =>
    [group, ...topics].some((name) => name.toLowerCase().includes(wanted))
  );
  return (
    <>
      <ViewHead title="Consumer groups">
        <Search label="Find a group or topic" value={text} onInput={setText} />
      </ViewHead>
      <Fault fault={fault} />
      <section>
        <p class="quiet">{groups === undefined ? "Loading…" : plural(shown.length, "group")}</p>
        {groups !== undefined && (
          <Table
            label="Consumer groups"
            rows={shown}
            keyOf={({ group }) => group}
            sortedBy="Lag"
            empty={wanted === "" ? "There are no consumer groups." : `No group or topic has “${text}” in its name.`}
            columns={[
              {
                title: "Group",
                by: ({ group }) => group,
                show: ({ group }) => <a href={linkTo("groups", group)}>{group}</a>,
              },
              { title: "Lag", isNumber: true, by: ({ lag }) => lag, show: ({ lag }) => countText(lag) },
              {
                title: "Last progress",
                isNumber: true,
                by: ({ advancedAt }) => advancedAt ?? 0,
                show: ({ advancedAt }) => agoText(advancedAt),
              },
              {
                title: "Members",
                isNumber: true,
                by: ({ members }) => members,
                show: ({ members }) => countText(members),
              },
              { title: "Topics", isExtra: true, show: ({ topics }) => <TopicLinks names={topics} /> },
              {
                title: "State",
                isExtra: true,
                by: ({ state }) => state,
                show: ({ state }) => <GroupState state={state} />,
              },
            ]}
          />
        )}
      </section>
    </>
  );
}

const TOPICS_SHOWN = 3;

function TopicLinks({ names }: { names: readonly string[] }) {
  const rest = names.length - TOPICS_SHOWN;
  return (
    <>
      {names.slice(0, TOPICS_SHOWN).map((name, index) => (
        <span key={name}>
          {index > 0 && ", "}
          <a href={linkTo("topics", name)}>{name}</a>
        </span>
      ))}
      {rest > 0 && `, ${rest} more`}
    </>
  );
}

function GroupState({ state }: { state: string }) {
  if (state === "Stable") return <Mark kind="good">Stable</Mark>;
  if (state === "Empty") return <Mark kind="quiet">No members</Mark>;
  return <Mark kind="warn">{state === "Dead" ? "Deleted" : "Rebalancing"}</Mark>;
}

interface GroupAndOffsets {
  readonly group: Group;
  readonly offsets: readonly GroupOffset[];
}

export function GroupView({ name }: { name: string }) {
  const path = `v1/groups/${encodeURIComponent(name)}`;
  const load = async (signal: AbortSignal): Promise<GroupAndOffsets> => {
    const [group, { offsets }] = await Promise.all([
      call<Group>(path, { signal }),
      call<{ offsets: GroupOffset[] }>(`${path}/offsets`, { signal }),
    ]);
    return { group, offsets };
  };
  const { value, fault, reload } = usePolled(load, 3_000, [name]);
  return (
    <>
      <ViewHead
        title={
          <>
            <a href={linkTo("groups")}>Groups</a> / {name}
          </>
        }
      >
        {value !== undefined && <GroupState state={value.group.state} />}
        {value !== undefined && node.value?.dashboardWrite && <Reset path={path} value={value} onDone={reload} />}
      </ViewHead>
      <Fault fault={fault} />
      <section>
        <h2>Offsets</h2>
        <Offsets value={value} />
      </section>
      <section>
        <h2>Members</h2>
        <Members value={value} />
      </section>
      {value !== undefined && value.group.leases.length > 0 && (
        <section>
          <h2>Leases</h2>
          <Leases leases={value.group.leases} />
        </section>
      )}
    </>
  );
}

function Offsets({ value }: { value: GroupAndOffsets | undefined }) {
  return (
    <Table
      label="Offsets"
      rows={value?.offsets ?? []}
      keyOf={({ topic, partition }) => `${topic}-${partition}`}
      sortedBy="Lag"
      empty={value === undefined ? "Loading…" : "The group has committed nothing."}
      columns={[
        {
          title: "Topic",
          by: ({ topic }) => topic,
          show: ({ topic }) => <a href={linkTo("topics", topic)}>{topic}</a>,
        },
        { title: "Partition", isNumber: true, by: (row) => -row.partition, show: (row) => row.partition },
        {
          title: "Committed",
          isNumber: true,
          isExtra: true,
          by: ({ offset }) => offset,
          show: ({ offset }) => exactText(offset),
        },
        {
          title: "End",
          isNumber: true,
          isExtra: true,
          by: ({ end }) => end ?? 0,
          show: ({ end }) => end === undefined ? "–" : exactText(end),
        },
        {
          title: "Lag",
          isNumber: true,
          by: ({ lag }) => lag ?? 0,
          show: ({ lag }) => lag === undefined ? "–" : exactText(lag),
        },
        {
          title: "Behind",
          isNumber: true,
          by: ({ lagMs }) => lagMs ?? 0,
          show: ({ lag, lagMs }) => lag === 0 || lagMs === undefined ? "–" : durationText(lagMs),
        },
        {
          title: "Last progress",
          isNumber: true,
          by: ({ advancedAt }) => advancedAt ?? 0,
          show: ({ advancedAt }) => agoText(advancedAt),
        },
      ]}
    />
  );
}

function Members({ value }: { value: GroupAndOffsets | undefined }) {
  return (
    <Table
      label="Members"
      rows={value?.group.members ?? []}
      keyOf={({ memberId }) => memberId}
      empty={value === undefined ? "Loading…" : "Nobody reads with this group now."}
      columns={[
        { title: "Client", by: ({ clientId }) => clientId, show: ({ clientId }) => clientId },
        { title: "Address", by: ({ host }) => host, show: ({ host }) => host },
        {
          title: "Partitions",
          isNumber: true,
          by: ({ partitions }) => partitions.length,
          show: ({ partitions }) => countText(partitions.length),
        },
        {
          title: "Last progress",
          isNumber: true,
          by: ({ advancedAt }) => advancedAt ?? 0,
          show: ({ advancedAt }) => agoText(advancedAt),
        },
        { title: "Member id", isExtra: true, show: ({ memberId }) => <code>{memberId}</code> },
      ]}
    />
  );
}

function Leases({ leases }: { leases: readonly Lease[] }) {
  return (
    <Table
      label="Leases"
      rows={leases}
      keyOf={({ topic, partition, generation }) => `${topic}-${partition}-${generation}`}
      empty=""
      columns={[
        { title: "Topic", by: ({ topic }) => topic, show: ({ topic }) => topic },
        { title: "Partition", isNumber: true, by: (row) => -row.partition, show: (row) => row.partition },
        { title: "Offsets", isNumber: true, show: ({ first, last }) => `${exactText(first)} to ${exactText(last)}` },
        { title: "Not done", isNumber: true, by: ({ records }) => records, show: ({ records }) => countText(records) },
        { title: "Attempt", isNumber: true, by: ({ attempt }) => attempt, show: ({ attempt }) => attempt },
        { title: "State", by: ({ state }) => state, show: ({ state }) => <LeaseState state={state} /> },
        { title: "Until", isExtra: true, show: ({ untilMs }) => timeText(untilMs) },
      ]}
    />
  );
}

function LeaseState({ state }: Pick<Lease, "state">) {
  if (state === "leased") return <Mark kind="good">In work</Mark>;
  if (state === "returned") return <Mark kind="warn">To be tried again</Mark>;
  return <Mark kind="bad">Given up</Mark>;
}

interface ResetProps {
  readonly path: string;
  readonly value: GroupAndOffsets;
  readonly onDone: () => void;
}

function Reset({ path, value: { group, offsets }, onDone }: ResetProps) {
  const [where, setWhere] = useState("earliest");
  const topics = [...new Set(offsets.map(({ topic }) => topic))];
  const run = async (form: FormData): Promise<void> => {
    const topic = String(form.get("topic"));
    const only = String(form.get("partition") ?? "");
    const place = where === "time" ? `@${new Date(String(form.get("time"))).getTime()}` : where;
    const { partitions } = await call<Topic>(`v1/topics/${encodeURIComponent(topic)}`);
    const wanted = partitions.filter(({ partition }) => only === "" || partition === Number(only));
    const positions = await Promise.all(wanted.map(async ({ partition, start, highWatermark }) => {
      const offset = where === "earliest"
        ? start
        : where === "latest"
        ? highWatermark
        : where === "offset"
        ? Math.min(Math.max(Number(form.get("offset")), start), highWatermark)
        : await offsetAt(topic, partition, place);
      return { topic, partition, offset };
    }));
    await call(`${path}/offsets`, { method: "PUT", body: { offsets: positions } });
    onDone();
  };
  return (
    <Action title="Reset offsets" isDangerous run={run}>
      {group.state === "Empty"
        ? <p>The group's members go on from there when they come back.</p>
        : <p>Stop the members first: only a group without members can be reset.</p>}
      <label>
        Topic
        <select name="topic">{topics.map((topic) => <option key={topic}>{topic}</option>)}</select>
      </label>
      <label>
        Partition<input type="number" name="partition" min={0} placeholder="all" />
      </label>
      <label>
        Go to
        <select value={where} onChange={(event) => setWhere(event.currentTarget.value)}>
          <option value="earliest">the first record</option>
          <option value="latest">the end</option>
          <option value="time">a time</option>
          <option value="offset">an offset</option>
        </select>
      </label>
      {where === "time" && (
        <label>
          Time<input type="datetime-local" name="time" step={1} required />
        </label>
      )}
      {where === "offset" && (
        <label>
          Offset<input type="number" name="offset" min={0} required />
        </label>
      )}
    </Action>
  );
}

/** The first record at or after a time, or the end. */
async function offsetAt(topic: string, partition: number, from: string): Promise<number> {
  const path = `v1/topics/${encodeURIComponent(topic)}/partitions/${partition}/records`;
  const page = await call<{ records: { offset: number }[]; next: number }>(
    withQuery(path, { from, limit: 1, peek: "true" }),
  );
  return page.records[0]?.offset ?? page.next;
}
