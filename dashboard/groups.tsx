import { useState } from "preact/hooks";
import type { Group, GroupOffset, GroupRow, Lease, QueueSummary, Topic } from "./api_types.ts";
import { call, withQuery } from "./api.ts";
import { Action, ErrorMessage, Search, Status, ViewHeader } from "./parts.tsx";
import { usePolling } from "./use_polling.ts";
import {
  DeadLetters,
  isQueue,
  PauseButton,
  queueAlerts,
  QueueDepth,
  QueueSettingsList,
  QueueState,
  QueueTable,
} from "./queue.tsx";
import { linkTo } from "./route.ts";
import { node, useGroups } from "./state.ts";
import { Table } from "./table.tsx";
import { formatAge, formatCount, formatDuration, formatInteger, formatTime, plural } from "./format.ts";

export function Groups() {
  const { value: groups, error } = useGroups();
  const [text, setText] = useState("");
  const wanted = text.trim().toLowerCase();
  const shown = (groups ?? []).filter(({ group, topics }) =>
    [group, ...topics].some((name) => name.toLowerCase().includes(wanted))
  );
  return (
    <>
      <ViewHeader title="Consumer groups">
        <Search label="Filter by group or topic" value={text} onInput={setText} />
      </ViewHeader>
      <ErrorMessage error={error} />
      <p class="quiet">{groups === undefined ? "Loading…" : plural(shown.length, "group")}</p>
      {groups !== undefined && (
        <GroupTables
          groups={shown}
          empty={wanted === "" ? "No consumer groups." : `No group or topic name contains “${text}”.`}
        />
      )}
    </>
  );
}

/** The groups that consume a topic. Their counts also include their other topics. */
export function TopicConsumers({ topic }: { topic: string }) {
  const { value: groups, error } = useGroups();
  if (groups === undefined) return error === null ? <p class="quiet">Loading…</p> : <ErrorMessage error={error} />;
  const shown = groups.filter(({ topics }) => topics.includes(topic));
  return (
    <>
      <ErrorMessage error={error} />
      <GroupTables groups={shown} empty="No group has committed an offset in this topic." />
      {shown.some(({ topics }) => topics.length > 1) && <p class="quiet">The counts cover all topics of each group.</p>}
    </>
  );
}

function GroupTables({ groups, empty }: { groups: readonly GroupRow[]; empty: string }) {
  const queues = groups.filter(isQueue);
  const others = groups.filter((group) => !isQueue(group));
  return (
    <>
      {groups.length === 0 && (
        <section>
          <p class="quiet">{empty}</p>
        </section>
      )}
      {queues.length > 0 && (
        <section>
          <h2>Queues</h2>
          <QueueTable queues={queues} />
        </section>
      )}
      {others.length > 0 && (
        <section>
          <h2>Consumers</h2>
          <ConsumerTable groups={others} />
        </section>
      )}
    </>
  );
}

function ConsumerTable({ groups }: { groups: readonly GroupRow[] }) {
  return (
    <Table
      label="Consumer groups"
      rows={groups}
      keyOf={({ group }) => group}
      sortedBy="Lag"
      empty=""
      columns={[
        {
          title: "Group",
          sortKey: ({ group }) => group,
          render: ({ group }) => <a href={linkTo("groups", group)}>{group}</a>,
        },
        { title: "Lag", isNumber: true, sortKey: ({ lag }) => lag, render: ({ lag }) => formatCount(lag) },
        {
          title: "Last progress",
          isNumber: true,
          sortKey: ({ advancedAt }) => advancedAt ?? 0,
          render: ({ advancedAt }) => formatAge(advancedAt),
        },
        {
          title: "Members",
          isNumber: true,
          sortKey: ({ members }) => members,
          render: ({ members }) => formatCount(members),
        },
        { title: "Topics", isOptional: true, render: ({ topics }) => <TopicLinks names={topics} /> },
        { title: "Protocol", isOptional: true, sortKey: ({ type }) => type, render: ({ type }) => type },
        {
          title: "State",
          isOptional: true,
          sortKey: ({ state }) => state,
          render: ({ state }) => <GroupState state={state} />,
        },
      ]}
    />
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
  if (state === "Stable") return <Status kind="good">Stable</Status>;
  if (state === "Empty") return <Status kind="quiet">No members</Status>;
  return <Status kind="warn">{state === "Dead" ? "Deleted" : "Rebalancing"}</Status>;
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
  const { value, error, reload } = usePolling(load, 3_000, [name]);
  const queue = value !== undefined && isQueue(value.group) ? value.group : undefined;
  return (
    <>
      <ViewHeader
        title={
          <>
            <a href={linkTo("groups")}>Groups</a> / {name}
          </>
        }
      >
        {queue !== undefined
          ? <QueueState queue={queue} />
          : value !== undefined && <GroupState state={value.group.state} />}
        {value !== undefined && node.value?.dashboardWrite && (
          <div class="actions">
            {queue !== undefined && <PauseButton path={path} paused={queue.paused} onDone={reload} />}
            <ResetOffsets path={path} value={value} onDone={reload} />
          </div>
        )}
      </ViewHeader>
      <ErrorMessage error={error} />
      {queue !== undefined ? <QueueSections path={path} queue={queue} onDone={reload} /> : (
        <>
          <section>
            <h2>Offsets</h2>
            <Offsets value={value} />
          </section>
          <section>
            <h2>Members</h2>
            <Members value={value} />
          </section>
        </>
      )}
    </>
  );
}

function QueueSections({ path, queue, onDone }: { path: string; queue: Group & QueueSummary; onDone: () => void }) {
  const alerts = queueAlerts(queue.group, queue);
  return (
    <>
      {alerts.length > 0 && (
        <ul class="attention">
          {alerts.map(({ text, kind = "bad" }) => (
            <li key={text}>
              <Status kind={kind}>{text}</Status>
            </li>
          ))}
        </ul>
      )}
      <QueueDepth queue={queue} />
      {queue.topics?.filter(({ depth }) => depth.dead > 0).map(({ topic, depth }) => (
        <DeadLetters key={topic} path={path} topic={topic} count={depth.dead} onDone={onDone} />
      ))}
      {queue.leases.length > 0 && (
        <section>
          <h2>Leases</h2>
          <Leases leases={queue.leases} />
        </section>
      )}
      <QueueSettingsList group={queue} />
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
      empty={value === undefined ? "Loading…" : "The group has no committed offsets."}
      columns={[
        {
          title: "Topic",
          sortKey: ({ topic }) => topic,
          render: ({ topic }) => <a href={linkTo("topics", topic)}>{topic}</a>,
        },
        { title: "Partition", isNumber: true, sortKey: (row) => -row.partition, render: (row) => row.partition },
        {
          title: "Committed",
          isNumber: true,
          isOptional: true,
          sortKey: ({ offset }) => offset,
          render: ({ offset }) => formatInteger(offset),
        },
        {
          title: "End offset",
          isNumber: true,
          isOptional: true,
          sortKey: ({ end }) => end ?? 0,
          render: ({ end }) => end === undefined ? "–" : formatInteger(end),
        },
        {
          title: "Lag",
          isNumber: true,
          sortKey: ({ lag }) => lag ?? 0,
          render: ({ lag }) => lag === undefined ? "–" : formatInteger(lag),
        },
        {
          title: "Time lag",
          isNumber: true,
          sortKey: ({ lagMs }) => lagMs ?? 0,
          render: ({ lag, lagMs }) => lag === 0 || lagMs === undefined ? "–" : formatDuration(lagMs),
        },
        {
          title: "Last progress",
          isNumber: true,
          sortKey: ({ advancedAt }) => advancedAt ?? 0,
          render: ({ advancedAt }) => formatAge(advancedAt),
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
      empty={value === undefined ? "Loading…" : "The group has no active members."}
      columns={[
        { title: "Client", sortKey: ({ clientId }) => clientId, render: ({ clientId }) => clientId },
        { title: "Address", sortKey: ({ host }) => host, render: ({ host }) => host },
        {
          title: "Partitions",
          isNumber: true,
          sortKey: ({ partitions }) => partitions.length,
          render: ({ partitions }) => formatCount(partitions.length),
        },
        {
          title: "Last progress",
          isNumber: true,
          sortKey: ({ advancedAt }) => advancedAt ?? 0,
          render: ({ advancedAt }) => formatAge(advancedAt),
        },
        { title: "Protocol", isOptional: true, sortKey: ({ type }) => type, render: ({ type }) => type },
        { title: "Member ID", isOptional: true, render: ({ memberId }) => <code>{memberId}</code> },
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
        { title: "Topic", isOptional: true, sortKey: ({ topic }) => topic, render: ({ topic }) => topic },
        {
          title: "Partition",
          isNumber: true,
          isOptional: true,
          sortKey: (row) => -row.partition,
          render: (row) => row.partition,
        },
        {
          title: "Offsets",
          isNumber: true,
          render: ({ first, last }) =>
            first === last ? formatInteger(first) : `${formatInteger(first)} to ${formatInteger(last)}`,
        },
        {
          title: "Jobs",
          isNumber: true,
          sortKey: ({ records }) => records,
          render: ({ records }) => formatCount(records),
        },
        { title: "Attempt", isNumber: true, sortKey: ({ attempt }) => attempt, render: ({ attempt }) => attempt },
        { title: "State", sortKey: ({ state }) => state, render: ({ state }) => <LeaseState state={state} /> },
        { title: "Deadline", isOptional: true, render: ({ untilMs }) => formatTime(untilMs) },
      ]}
    />
  );
}

function LeaseState({ state }: Pick<Lease, "state">) {
  if (state === "leased") return <Status kind="good">Leased</Status>;
  if (state === "returned") return <Status kind="warn">Awaiting retry</Status>;
  return <Status kind="bad">Attempts exhausted</Status>;
}

interface ResetOffsetsProps {
  readonly path: string;
  readonly value: GroupAndOffsets;
  readonly onDone: () => void;
}

function ResetOffsets({ path, value: { group, offsets }, onDone }: ResetOffsetsProps) {
  const [target, setTarget] = useState("earliest");
  const topics = [...new Set(offsets.map(({ topic }) => topic))];
  const run = async (form: FormData): Promise<void> => {
    const topic = String(form.get("topic"));
    const partitionFilter = String(form.get("partition") ?? "");
    const timestamp = target === "time" ? `@${new Date(String(form.get("time"))).getTime()}` : target;
    const { partitions } = await call<Topic>(`v1/topics/${encodeURIComponent(topic)}`);
    const wanted = partitions.filter(({ partition }) =>
      partitionFilter === "" || partition === Number(partitionFilter)
    );
    const newOffsets = await Promise.all(wanted.map(async ({ partition, start, highWatermark }) => {
      const offset = target === "earliest"
        ? start
        : target === "latest"
        ? highWatermark
        : target === "offset"
        ? Math.min(Math.max(Number(form.get("offset")), start), highWatermark)
        : await offsetAt(topic, partition, timestamp);
      return { topic, partition, offset };
    }));
    await call(`${path}/offsets`, { method: "PUT", body: { offsets: newOffsets } });
    onDone();
  };
  return (
    <Action title="Reset offsets" isDangerous run={run}>
      {group.state === "Empty"
        ? <p>Consumers resume from the new offsets when they rejoin the group.</p>
        : <p>Stop all consumers first. Offsets can be reset only while the group is empty.</p>}
      <label>
        Topic
        <select name="topic">{topics.map((topic) => <option key={topic}>{topic}</option>)}</select>
      </label>
      <label>
        Partition<input type="number" name="partition" min={0} placeholder="all" />
      </label>
      <label>
        Reset to
        <select value={target} onChange={(event) => setTarget(event.currentTarget.value)}>
          <option value="earliest">Earliest</option>
          <option value="latest">Latest</option>
          <option value="time">Timestamp</option>
          <option value="offset">Specific offset</option>
        </select>
      </label>
      {target === "time" && (
        <label>
          Time<input type="datetime-local" name="time" step={1} required />
        </label>
      )}
      {target === "offset" && (
        <label>
          Offset<input type="number" name="offset" min={0} required />
        </label>
      )}
    </Action>
  );
}

/** Returns the offset of the first record at or after the timestamp `from`, or the end offset if there is none. */
async function offsetAt(topic: string, partition: number, from: string): Promise<number> {
  const path = `v1/topics/${encodeURIComponent(topic)}/partitions/${partition}/records`;
  const page = await call<{ records: { offset: number }[]; next: number }>(
    withQuery(path, { from, limit: 1, peek: "true" }),
  );
  return page.records[0]?.offset ?? page.next;
}
