import { useEffect, useRef, useState } from "preact/hooks";
import type { LogRecord, SearchResponse } from "./api_types.ts";
import { call, withQuery } from "./api.ts";
import { ValuePreview } from "./json_text.tsx";
import { ErrorMessage } from "./parts.tsx";
import { RecordDetail } from "./record_detail.tsx";
import { formatBytes, formatInteger, formatTime, plural } from "./format.ts";

/** Search filters. Undefined and empty filters are ignored. */
interface Query {
  readonly text?: string;
  readonly key?: string;
  readonly value?: string;
  readonly partition?: string;
  readonly from?: string;
  readonly to?: string;
}

interface Results {
  readonly records: readonly LogRecord[];
  /** The cursor for older records, or undefined if there are none. */
  readonly before: string | undefined;
  readonly after: string | undefined;
  readonly searched: { readonly records: number; readonly bytes: number };
  /** True if records arrived faster than the live view could show them. */
  readonly hasGaps: boolean;
  readonly problem: string | null;
}

const NO_RESULTS: Results = {
  records: [],
  before: undefined,
  after: undefined,
  searched: { records: 0, bytes: 0 },
  hasGaps: false,
  problem: null,
};
const PAGE_SIZE = 50;
const LIVE_INTERVAL_MS = 1_000;
/** In live mode, the oldest rows beyond this limit are dropped. */
const LIVE_ROWS_MAX = 200;
/** The breakpoint of style.css, in pixels. On narrower screens the advanced filters start collapsed. */
const NARROW_WIDTH = 640;

/** Shows a live tail of a topic's newest records, or search results. */
export function Records({ path, count }: { path: string; count: number }) {
  const [query, setQuery] = useState<Query>({});
  const [isLive, setLive] = useState(true);
  const [results, setResults] = useState(NO_RESULTS);
  const [error, setError] = useState<Error | null>(null);
  const [isBusy, setBusy] = useState(true);
  const [opened, setOpened] = useState<string | null>(null);
  const after = useRef<string | undefined>(undefined);
  const search = (more: Readonly<Record<string, string | number | undefined>>, signal?: AbortSignal) =>
    call<SearchResponse>(
      withQuery(`${path}/search`, { ...query, limit: PAGE_SIZE, ...more }),
      signal ? { signal } : {},
    );

  useEffect(() => {
    const aborter = new AbortController();
    after.current = undefined;
    setResults(NO_RESULTS);
    setOpened(null);
    setBusy(true);
    search({}, aborter.signal).then((response) => {
      after.current = response.after;
      setResults(withOlder(NO_RESULTS, response));
      setError(null);
    }).catch((thrown) => !aborter.signal.aborted && setError(thrown)).finally(() =>
      !aborter.signal.aborted && setBusy(false)
    );
    return () => aborter.abort();
  }, [query]);

  useEffect(() => {
    if (!isLive || query.to !== undefined) return;
    const aborter = new AbortController();
    const poll = async (): Promise<void> => {
      if (document.hidden || after.current === undefined) return;
      try {
        const response = await search({ after: after.current, limit: LIVE_ROWS_MAX }, aborter.signal);
        after.current = response.after;
        setError(null);
        if (response.records.length > 0) setResults((old) => withNewer(old, response));
      } catch (thrown) {
        if (!aborter.signal.aborted) setError(thrown as Error);
      }
    };
    let timer = 0;
    const pollLoop = async (): Promise<void> => {
      await poll();
      if (!aborter.signal.aborted) timer = setTimeout(pollLoop, LIVE_INTERVAL_MS);
    };
    timer = setTimeout(pollLoop, LIVE_INTERVAL_MS);
    return () => {
      aborter.abort();
      clearTimeout(timer);
    };
  }, [query, isLive]);

  const showOlder = async (): Promise<void> => {
    setBusy(true);
    setLive(false);
    try {
      const response = await search({ before: results.before });
      setResults((old) => withOlder(old, response));
    } catch (thrown) {
      setError(thrown as Error);
    }
    setBusy(false);
  };
  const open = (name: string): void => {
    // Pause live mode so that the opened record does not scroll away.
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
      <ErrorMessage error={error} />
      {results.problem !== null && <p class="error" role="alert">{results.problem}</p>}
      {results.hasGaps && <p class="quiet">Records are arriving faster than they can be shown. Some are skipped.</p>}
      {results.records.length > 0 && (
        <RecordTable
          records={results.records}
          path={path}
          opened={opened}
          onOpen={open}
        />
      )}
      <div class="found" role="status">
        {isBusy ? "Searching…" : summaryOf(results)}
        {!isBusy && results.before !== undefined && (
          <button type="button" onClick={showOlder}>Search older records</button>
        )}
      </div>
    </section>
  );
}

function withOlder(old: Results, { records, before, after, searched, problems }: SearchResponse): Results {
  return {
    records: [...old.records, ...records],
    before,
    after,
    searched: { records: old.searched.records + searched.records, bytes: old.searched.bytes + searched.bytes },
    hasGaps: old.hasGaps,
    problem: problems?.[0]?.detail ?? null,
  };
}

function withNewer(old: Results, { records, before, problems }: SearchResponse): Results {
  return {
    ...old,
    records: [...records, ...old.records].slice(0, LIVE_ROWS_MAX),
    hasGaps: old.hasGaps || before !== undefined,
    problem: problems?.[0]?.detail ?? null,
  };
}

function summaryOf({ records, before, searched }: Results): string {
  const last = records.at(-1);
  if (last === undefined) {
    const scanned = `${plural(searched.records, "record")} (${formatBytes(searched.bytes)})`;
    return before === undefined ? "No records found." : `No matches so far in the newest ${scanned}.`;
  }
  return before === undefined ? "End of results." : `Showing records since ${formatTime(last.timestamp)}.`;
}

const SEARCH_FIELDS = [["text", "Key or value"], ["key", "Key"], ["value", "Value"]] as const;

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
      <select name="place" aria-label="Search in">
        {SEARCH_FIELDS.map(([place, title]) => <option key={place} value={place}>{title}</option>)}
      </select>
      <input type="search" name="text" aria-label="Search text" placeholder="contains…" />
      <button type="submit" class="main">Search</button>
      {children}
      <details open={innerWidth > NARROW_WIDTH}>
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
          To<input type="datetime-local" name="to" step={1} />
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
                <td class="time">{formatTime(record.timestamp)}</td>
                <td class="number extra">{record.partition}</td>
                <td class="number">{formatInteger(record.offset)}</td>
                <td>
                  <code>{formatKey(record)}</code>
                </td>
                <td>
                  <button type="button" class="value" aria-expanded={isOpen} onClick={() => onOpen(name)}>
                    <ValuePreview text={formatValue(record)} />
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

export function formatKey({ key, keyB64 }: LogRecord): string {
  return key ?? (keyB64 === undefined ? "–" : `base64 ${keyB64}`);
}

export function formatValue({ value, valueB64 }: LogRecord): string {
  if (valueB64 !== undefined) return `base64 ${valueB64}`;
  return value === null ? "deleted (tombstone)" : value === "" ? "empty" : value ?? "";
}
