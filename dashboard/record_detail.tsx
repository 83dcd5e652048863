import { useEffect, useState } from "preact/hooks";
import type { LogRecord } from "./api_types.ts";
import { call, withQuery } from "./api.ts";
import { JsonText } from "./json_text.tsx";
import { Action, ErrorMessage } from "./parts.tsx";
import { formatKey } from "./records.tsx";
import { node } from "./state.ts";
import { formatBytes } from "./format.ts";
import { Copy } from "./try_it.tsx";
import { bytesOf, formatAs, formatsOf, type ValueFormat } from "./value_formats.ts";

/** Values up to this size are loaded automatically, and larger values on demand. */
const AUTO_LOAD_BYTES_MAX = 1_000_000;

/** Shows a record's key, headers and value. The value's display format defaults to the most readable one. */
export function RecordDetail({ path, record: found }: { path: string; record: LogRecord }) {
  const [record, setRecord] = useState(found);
  const [error, setError] = useState<Error | null>(null);
  const [chosen, setFormat] = useState<ValueFormat | null>(null);
  const isTruncated = record.valueBytes !== undefined;
  const load = async (): Promise<void> => {
    try {
      const recordsPath = `${path}/partitions/${found.partition}/records`;
      const query = { from: found.offset, to: found.offset + 1, limit: 1, peek: "true" };
      const [complete] = (await call<{ records: LogRecord[] }>(withQuery(recordsPath, query))).records;
      if (complete === undefined) {
        throw new Error("The record no longer exists: it was deleted by retention or compaction");
      }
      setRecord(complete);
    } catch (thrown) {
      setError(thrown as Error);
    }
  };
  useEffect(() => {
    if (isTruncated && found.valueBytes! <= AUTO_LOAD_BYTES_MAX) void load();
  }, []);
  const text = record.valueB64 === undefined ? record.value ?? null : null;
  const bytes = bytesOf(record.value, record.valueB64);
  const formats = formatsOf(text);
  const format = chosen ?? formats[0]!;
  const shown = formatAs(format, text, bytes);
  const produceAgain = async (): Promise<void> => {
    const { timestamp: _, offset: _offset, ...copy } = record;
    await call(`${path}/records`, { method: "POST", body: { records: [copy] } });
  };
  return (
    <div class="detail">
      <dl>
        <dt>Key</dt>
        <dd>
          <code>{formatKey(record)}</code>
        </dd>
        {record.headers.map(([name, value], index) => [
          <dt key={`${index}-name`}>{name}</dt>,
          <dd key={`${index}-value`}>
            <code>{value === null ? "null" : typeof value === "string" ? value : `base64 ${value.b64}`}</code>
          </dd>,
        ])}
        <dt>Value</dt>
        <dd>
          {record.value === null ? "null (tombstone)" : formatBytes(record.valueBytes ?? bytes.length)}
        </dd>
      </dl>
      {record.value !== null && (
        <>
          <div class="actions">
            <div class="choice" role="group" aria-label="Value format">
              {formats.map((each) => (
                <button
                  type="button"
                  key={each}
                  aria-pressed={format === each}
                  onClick={() => setFormat(each)}
                >
                  {each}
                </button>
              ))}
            </div>
            {isTruncated && <button type="button" onClick={load}>Load full value</button>}
            {!isTruncated && text !== null && <Copy text={text} />}
            {!isTruncated && <button type="button" onClick={() => download(record, bytes)}>Download</button>}
            {!isTruncated && node.value?.dashboardWrite && (
              <Action title="Produce again" run={produceAgain}>
                <p>Appends a record with the same key, headers and value to partition {record.partition}.</p>
              </Action>
            )}
          </div>
          <pre tabIndex={0}>{format === "JSON" ? <JsonText text={shown} /> : shown}</pre>
        </>
      )}
      <ErrorMessage error={error} />
    </div>
  );
}

function download({ partition, offset }: LogRecord, bytes: Uint8Array<ArrayBuffer>): void {
  const url = URL.createObjectURL(new Blob([bytes]));
  const link = document.createElement("a");
  link.href = url;
  link.download = `record-${partition}-${offset}`;
  link.click();
  URL.revokeObjectURL(url);
}
