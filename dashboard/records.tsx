import { useEffect, useRef, useState } from "preact/hooks";
import type { LogRecord, SearchAnswer } from "./api_types.ts";
import { call, withQuery } from "./api.ts";
import { Fault } from "./parts.tsx";
import { RecordDetail } from "./record_detail.tsx";
import { bytesText, exactText, plural, timeText } from "./format.ts";

/** What is searched for; what is undefined or empty does not count. */
interface Query {
  readonly text?: string;
  readonly key?: string;
  readonly value?: string;
  readonly partition?: string;
  readonly from?: string;
  readonly to?: string;
}

interface Shown {
  readonly records: readonly LogRecord[];
  /** Where older records begin; undefined: there are none. */
  readonly before: string | undefined;
  readonly after: string | undefined;
  readonly searched: { readonly records: number; readonly bytes: number };
  /** More came than can be shown. */
  readonly hasGaps: boolean;
  readonly problem: string | null;
}

const NOTHING: Shown = {
  records: [],
  before: undefined,
  after: undefined,
  searched: { records: 0, bytes: 0 },
  hasGaps: false,
  problem: null,
};
const PAGE = 50;
const LIVE_EVERY_MS = 1_000;
/** While records come, older ones make room for them. */
const LIVE_ROWS_MAX = 200;
/** As in the style: below it, what is rarely needed is folded up. */
const NARROW = 640;

/** The newest records of a topic, as they come, or those that a search finds. */
export function Records({ path, count }: { path: string; count: number }) {
  const [query, setQuery] = useState<Query>({});
  const [isLive, setLive] = useState(true);
  const [shown, setShown] = useState(NOTHING);
  const [fault, setFault] = useState<Error | null>(null);
  const [isBusy, setBusy] = useState(true);
  const [opened, setOpened] = useState<string | null>(null);
  const after = useRef<string | undefined>(undefined);
  const search = (more: Readonly<Record<string, string | number | undefined>>, signal?: AbortSignal) =>
    call<SearchAnswer>(withQuery(`${path}/search`, { ...query, limit: PAGE, ...more }), signal ? { signal } : {});

  useEffect(() => {
    const aborter = new AbortController();
    after.current = undefined;
    setShown(NOTHING);
    setOpened(null);
    setBusy(true);
    search({}, aborter.signal).then((answer) => {
      after.current = answer.after;
      setShown(withOlder(NOTHING, answer));
      setFault(null);
    }).catch((thrown) => !aborter.signal.aborted && setFault(thrown)).finally(() =>
      !aborter.signal.aborted && setBusy(false)
    );
    return () => aborter.abort();
  }, [query]);

  useEffect(() => {
    if (!isLive || query.to !== undefined) return;
    const aborter = new AbortController();
    const look = async (): Promise<void> => {
      if (document.hidden || after.current === undefined) return;
      try {
        const answer = await search({ after: after.current, limit: LIVE_ROWS_MAX }, aborter.signal);
        after.current = answer.after;
        setFault(null);
        if (answer.records.length > 0) setShown((old) => withNewer(old, answer));
      } catch (thrown) {
        if (!aborter.signal.aborted) setFault(thrown as Error);
      }
    };
    let timer = 0;
    const again = async (): Promise<void> => {
      await look();
      if (!aborter.signal.aborted) timer = setTimeout(again, LIVE_EVERY_MS);
    };
    timer = setTimeout(again, LIVE_EVERY_MS);
    return () => {
      aborter.abort();
      clearTimeout(timer);
    };
  }, [query, isLive]);

  const showOlder = async (): Promise<void> => {
    setBusy(true);
    setLive(false);
    try {
      const answer = await search({ before: shown.before });
      setShown((old) => withOlder(old, answer));
    } catch (thrown) {
      setFault(thrown as Error);
    }
    setBusy(false);
  };
  const open = (name: string): void => {
    // What is being read must not move away.
    if (opened !== name) setLive(false);
    setOpened(opened === name ? null : name);
  };
  return (
    <section>
      <SearchForm count={count} onSearch={setQuery}>
        {query.to === undefined && (
          <button
            type="button"
            class="live"
            aria-pressed={isLive}
            onClick={() => setLive(!isLive)}
          >
            {isLive ? "Live" : "Paused"}
          </button>
        )}
      </SearchForm>
      <Fault fault={fault} />
      {shown.problem !== null && <p class="fault" role="alert">{shown.problem}</p>}
      {shown.hasGaps && <p class="quiet">More records come than can be shown: these are some of the newest.</p>}
      {shown.records.length > 0 && <RecordTable records={shown.records} path={path} opened={opened} onOpen={open} />}
      <div class="found" role="status">
        {isBusy ? "Searching…" : summaryOf(shown)}
        {!isBusy && shown.before !== undefined && (
          <button type="button" onClick={showOlder}>Search older records</button>
        )}
      </div>
    </section>
  );
}

function withOlder(old: Shown, { records, before, after, searched, problems }: SearchAnswer): Shown {
  return {
    records: [...old.records, ...records],
    before,
    after,
    searched: { records: old.searched.records + searched.records, bytes: old.searched.bytes + searched.bytes },
    hasGaps: old.hasGaps,
    problem: problems?.[0]?.detail ?? null,
  };
}

function withNewer(old: Shown, { records, before, problems }: SearchAnswer): Shown {
  return {
    ...old,
    records: [...records, ...old.records].slice(0, LIVE_ROWS_MAX),
    hasGaps: old.hasGaps || before !== undefined,
    problem: problems?.[0]?.detail ?? null,
  };
}

function summaryOf({ records, before, searched }: Shown): string {
  const last = records.at(-1);
  if (last === undefined) {
    const where = `${plural(searched.records, "record")} (${bytesText(searched.bytes)})`;
    return before === undefined ? "No record was found." : `Nothing was found yet in the newest ${where}.`;
  }
  return before === undefined ? "These are all." : `Back to ${timeText(last.timestamp)}.`;
}

const PLACES = [["text", "Key or value"], ["key", "Key"], ["value", "Value"]] as const;

function SearchForm(
  { count, onSearch, children }: {
    count: number;
    onSearch: (query: Query) => void;
    children: preact.ComponentChildren;
  },
) {
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    const form = new FormData(event.currentTarget as HTMLFormElement);
    const field = (name: string): string => String(form.get(name) ?? "").trim();
    const time = (name: string): string => field(name) === "" ? "" : `@${new Date(field(name)).getTime()}`;
    const offset = field("offset");
    const to = offset === "" ? time("to") : String(Number(offset) + 1);
    onSearch({
      ...(field("text") === "" ? {} : { [field("place")]: field("text") }),
      ...(field("partition") === "" ? {} : { partition: field("partition") }),
      ...(field("from") === "" ? {} : { from: time("from") }),
      ...(to === "" ? {} : { to }),
    });
  };
  return (
    <form class="search" onSubmit={submit}>
      <select name="place" aria-label="Where to look">
        {PLACES.map(([place, title]) => <option key={place} value={place}>{title}</option>)}
      </select>
      <input type="search" name="text" aria-label="Text to find" placeholder="contains…" />
      <button type="submit" class="main">Search</button>
      {children}
      <details open={innerWidth > NARROW}>
        <summary>Partition, offset, time</summary>
        {count > 1 && (
          <label>
            Partition<input type="number" name="partition" min={0} max={count - 1} placeholder="all" />
          </label>
        )}
        <label>
          Up to offset<input type="number" name="offset" min={0} placeholder="newest" />
        </label>
        <label>
          From<input type="datetime-local" name="from" step={1} />
        </label>
        <label>
          to<input type="datetime-local" name="to" step={1} />
        </label>
      </details>
    </form>
  );
}

interface RecordTableProps {
  readonly records: readonly LogRecord[];
  readonly path: string;
  readonly opened: string | null;
  readonly onOpen: (name: string) => void;
}

function RecordTable({ records, path, opened, onOpen }: RecordTableProps) {
  return (
    <div class="scroll" role="region" aria-label="Records" tabIndex={0}>
      <table class="records">
        <thead>
          <tr>
            <th scope="col">Time</th>
            <th scope="col" class="number extra">Partition</th>
            <th scope="col" class="number">Offset</th>
            <th scope="col">Key</th>
            <th scope="col">Value</th>
          </tr>
        </thead>
        <tbody>
          {records.map((record) => {
            const name = `${record.partition}-${record.offset}`;
            const isOpen = opened === name;
            return [
              <tr key={name}>
                <td class="time">{timeText(record.timestamp)}</td>
                <td class="number extra">{record.partition}</td>
                <td class="number">{exactText(record.offset)}</td>
                <td>
                  <code>{keyText(record)}</code>
                </td>
                <td>
                  <button type="button" class="value" aria-expanded={isOpen} onClick={() => onOpen(name)}>
                    <code>{valueText(record)}</code>
                  </button>
                </td>
              </tr>,
              isOpen && (
                <tr key={`${name}-open`} class="open">
                  <td colSpan={5}>
                    <RecordDetail path={path} record={record} />
                  </td>
                </tr>
              ),
            ];
          })}
        </tbody>
      </table>
    </div>
  );
}

export function keyText({ key, keyB64 }: LogRecord): string {
  return key ?? (keyB64 === undefined ? "–" : `base64 ${keyB64}`);
}

function valueText({ value, valueB64 }: LogRecord): string {
  if (valueB64 !== undefined) return `base64 ${valueB64}`;
  return value === null ? "deleted (tombstone)" : value === "" ? "empty" : value ?? "";
}
