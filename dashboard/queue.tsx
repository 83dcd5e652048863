/** The parts of the group views that are specific to job queues. */
import { useState } from "preact/hooks";
import type { DeadLetterPage, Group, LogRecord, QueueSettings, QueueSummary } from "./api_types.ts";
import { call, withQuery } from "./api.ts";
import { formatAge, formatCount, formatDuration, formatInteger, formatInterval, plural } from "./format.ts";
import { ValuePreview } from "./json_text.tsx";
import { Action, type Alert, ErrorMessage, Stats, Status } from "./parts.tsx";
import { formatValue } from "./records.tsx";
import { linkTo } from "./route.ts";
import { node } from "./state.ts";
import { Table } from "./table.tsx";
import { usePolling } from "./use_polling.ts";

/** A queue has no worker if its ready jobs have waited this long. It exceeds the one-minute period of a cron job. */
const UNATTENDED_MS = 90_000;
/** If a job has waited this long although workers are busy, they are not keeping up. */
const BEHIND_MS = 300_000;
const DEAD_LETTERS_SHOWN = 20;

/** Whether workers lease the group's records. Its lag is then meaningless, because it includes finished jobs. */
export function isQueue<Row extends Partial<QueueSummary>>(group: Row): group is Row & QueueSummary {
  return group.depth !== undefined;
}

export function unfinishedJobs({ depth }: QueueSummary): number {
  return depth.ready + depth.inFlight + depth.delayed;
}

function isUnattended({ depth, oldestReadyMs, paused }: QueueSummary): boolean {
  return !paused && depth.inFlight === 0 && depth.delayed === 0 && (oldestReadyMs ?? 0) >= UNATTENDED_MS;
}

function isBehind({ oldestReadyMs, paused }: QueueSummary): boolean {
  return !paused && (oldestReadyMs ?? 0) >= BEHIND_MS;
}

export function queueAlerts(name: string, queue: QueueSummary): Alert[] {
  const { depth, expired, oldestReadyMs, paused, problem } = queue;
  const alerts: Alert[] = [];
  const add = (kind: "bad" | "warn", text: string) => alerts.push({ kind, text, link: linkTo("groups", name) });
  const waiting = `${plural(depth.ready, "job")} waiting for up to ${formatDuration(oldestReadyMs ?? 0)}`;
  if (problem !== null) add("bad", `${name}: ${problem}`);
  if (isUnattended(queue)) add("bad", `${name} has ${waiting}, and no active worker`);
  else if (isBehind(queue)) add("warn", `${name} has ${waiting}`);
  else if (paused && depth.ready > 0) add("warn", `${name} is paused, with ${waiting}`);
  if (depth.dead > 0) add("warn", `${name} has ${plural(depth.dead, "dead letter")}`);
  if (expired > 0) add("warn", `${name} has lost ${plural(expired, "unfinished job")} to retention`);
  return alerts;
}

export function QueueState({ queue }: { queue: QueueSummary }) {
  if (queue.problem !== null) return <Status kind="bad">Problem</Status>;
  if (queue.paused) return <Status kind="warn">Paused</Status>;
  if (isUnattended(queue)) return <Status kind="bad">No worker</Status>;
  if (isBehind(queue)) return <Status kind="warn">Behind</Status>;
  if (queue.depth.inFlight > 0) return <Status kind="good">Working</Status>;
  return <Status kind="good">{unfinishedJobs(queue) === 0 ? "Up to date" : "Waiting"}</Status>;
}

export function QueueTable({ queues }: { queues: readonly (QueueSummary & { readonly group: string })[] }) {
  const count = (title: string, name: keyof QueueSummary["depth"], isOptional: boolean) => ({
    title,
    isNumber: true,
    isOptional,
    sortKey: ({ depth }: QueueSummary) => depth[name],
    render: ({ depth }: QueueSummary) => formatCount(depth[name]),
  });
  return (
    <Table
      label="Queues"
      rows={queues}
      keyOf={({ group }) => group}
      sortedBy="Ready"
      empty=""
      columns={[
        {
          title: "Group",
          sortKey: ({ group }) => group,
          render: ({ group }) => <a href={linkTo("groups", group)}>{group}</a>,
        },
        count("Ready", "ready", false),
        count("In flight", "inFlight", true),
        count("Delayed", "delayed", true),
        count("Dead", "dead", false),
        {
          title: "Oldest ready",
          isNumber: true,
          isOptional: true,
          sortKey: ({ oldestReadyMs }) => oldestReadyMs ?? 0,
          render: ({ oldestReadyMs }) => oldestReadyMs ? formatDuration(oldestReadyMs) : "–",
        },
        { title: "State", render: (queue) => <QueueState queue={queue} /> },
      ]}
    />
  );
}

export function QueueDepth({ queue: { depth, oldestReadyMs } }: { queue: QueueSummary }) {
  const age = oldestReadyMs ? `for up to ${formatDuration(oldestReadyMs)}` : "waiting for a worker";
  return (
    <Stats
      label="Queue depth"
      stats={[
        { name: "Ready", value: formatCount(depth.ready), note: age },
        { name: "In flight", value: formatCount(depth.inFlight), note: "held by workers" },
        { name: "Delayed", value: formatCount(depth.delayed), note: "waiting for a retry" },
        { name: "Dead", value: formatCount(depth.dead), note: "failed permanently" },
      ]}
    />
  );
}

export function PauseButton({ path, paused, onDone }: { path: string; paused: boolean; onDone: () => void }) {
  const run = () => call(`${path}/${paused ? "resume" : "pause"}`, { method: "POST" }).then(onDone);
  return (
    <Action title={paused ? "Resume" : "Pause"} run={run}>
      <p>{paused ? "Workers will receive jobs again." : "Workers will finish their jobs, but receive no new ones."}</p>
    </Action>
  );
}

interface DeadLettersProps {
  readonly path: string;
  readonly topic: string;
  readonly count: number;
  readonly onDone: () => void;
}

export function DeadLetters({ path, topic, count, onDone }: DeadLettersProps) {
  const query = withQuery(`${path}/dead-letters`, { topic, limit: DEAD_LETTERS_SHOWN });
  const { value: page, error, reload } = usePolling((signal) => call<DeadLetterPage>(query, { signal }), 5_000, [
    query,
  ]);
  // Only the dead letters that existed when the dialog opened are affected.
  const [seen, setSeen] = useState({ end: 0, count: 0 });
  const run = (action: string) => async (): Promise<void> => {
    await call(`${path}/${action}`, { method: "POST", body: { topic, upTo: seen.end - 1 } });
    reload();
    onDone();
  };
  const onOpen = () => setSeen({ end: page!.end, count });
  return (
    <section>
      <header class="view">
        <h2>Dead letters of {topic}</h2>
        {node.value?.dashboardWrite && page !== undefined && page.records.length > 0 && (
          <div class="actions">
            <Action title="Redrive" run={run("redrive")} onOpen={onOpen}>
              <p>Delivers {plural(seen.count, "job")} to this group again, starting at attempt 1.</p>
            </Action>
            <Action title="Purge" isDangerous run={run("purge")} onOpen={onOpen}>
              <p>Discards {plural(seen.count, "job")}. They cannot be redriven afterward.</p>
            </Action>
          </div>
        )}
      </header>
      <ErrorMessage error={error} />
      <Table
        label={`Dead letters of ${topic}`}
        rows={page?.records ?? []}
        keyOf={({ offset }) => String(offset)}
        empty={page === undefined ? "Loading…" : "The jobs have not reached the dead-letter topic yet."}
        columns={[
          { title: "Offset", isNumber: true, isOptional: true, render: ({ offset }) => formatInteger(offset) },
          {
            title: "Job",
            render: (record) => (
              <div class="job">
                <ValuePreview text={formatValue(record)} />
              </div>
            ),
          },
          { title: "Reason", render: (record) => <span class="wrap">{headerOf(record, "reason")}</span> },
          { title: "Attempts", isNumber: true, isOptional: true, render: (record) => headerOf(record, "attempts") },
          { title: "Time", isNumber: true, isOptional: true, render: ({ timestamp }) => formatAge(timestamp) },
        ]}
      />
      {page !== undefined && page.records.length > 0 && (
        <p class="quiet">
          {page.next < page.end && `These are the oldest ${page.records.length} of ${formatCount(count)}. `}
          <a class="inline" href={linkTo("topics", page.topic)}>Search the dead-letter topic</a>
          {!node.value?.dashboardWrite && ". To redrive from this page, start the broker with --dashboard-write."}
        </p>
      )}
    </section>
  );
}

function headerOf({ headers }: LogRecord, name: string): string {
  const value = headers.findLast(([each]) => each === `dead-letter-${name}`)?.[1];
  return typeof value === "string" ? value : "–";
}

export function QueueSettingsList({ group: { settings, owner, topics = [] } }: { group: Group }) {
  return (
    <section class="detail">
      <h2>Settings</h2>
      <dl>
        <dt>Topics</dt>
        <dd class="actions">{topics.map(({ topic }) => <a key={topic} href={linkTo("topics", topic)}>{topic}</a>)}</dd>
        {[...settings ? describeSettings(settings) : [["Settings", "Defaults"]], ...owner ? [["Owner", owner]] : []]
          .map(([name, text]) => [<dt key={name}>{name}</dt>, <dd key={`${name}-value`}>{text}</dd>])}
      </dl>
    </section>
  );
}

function describeSettings(settings: QueueSettings): string[][] {
  const { ordering, maxAttempts, backoff, visibilityTimeoutMs, retainUnfinished, push } = settings;
  return [
    ["Ordering", ordering === "none" ? "None" : `By ${ordering}`],
    ["Attempts", maxAttempts === null ? "Unlimited" : `Up to ${maxAttempts}`],
    ["Backoff", `${formatInterval(backoff.initialMs)} to ${formatInterval(backoff.maxMs)}`],
    ["Visibility timeout", formatInterval(visibilityTimeoutMs)],
    ["Unfinished jobs", retainUnfinished ? "Kept beyond retention.ms" : "Deleted after retention.ms"],
    ...push ? [["Push", push.url]] : [],
  ];
}
