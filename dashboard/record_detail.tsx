import { useEffect, useState } from "preact/hooks";
import type { LogRecord } from "./api_types.ts";
import { call, withQuery } from "./api.ts";
import { Action, Fault } from "./parts.tsx";
import { keyText } from "./records.tsx";
import { node } from "./state.ts";
import { bytesText } from "./format.ts";
import { Copy } from "./try_it.tsx";
import { bytesOf, formsOf, showAs, type ValueForm } from "./value_formats.ts";

/** Larger values are loaded when they are asked for. */
const LOADED_BYTES_MAX = 1_000_000;

/** A whole record: its key, its headers, and its value in the form that reads best. */
export function RecordDetail({ path, record: found }: { path: string; record: LogRecord }) {
  const [record, setRecord] = useState(found);
  const [fault, setFault] = useState<Error | null>(null);
  const [chosen, setForm] = useState<ValueForm | null>(null);
  const isTruncated = record.valueBytes !== undefined;
  const load = async (): Promise<void> => {
    try {
      const place = `${path}/partitions/${found.partition}/records`;
      const query = { from: found.offset, to: found.offset + 1, limit: 1, peek: "true" };
      const [whole] = (await call<{ records: LogRecord[] }>(withQuery(place, query))).records;
      if (whole === undefined) throw new Error("The record is gone: retention or compaction has removed it");
      setRecord(whole);
    } catch (thrown) {
      setFault(thrown as Error);
    }
  };
  useEffect(() => {
    if (isTruncated && found.valueBytes! <= LOADED_BYTES_MAX) void load();
  }, []);
  const text = record.valueB64 === undefined ? record.value ?? null : null;
  const bytes = bytesOf(record.value, record.valueB64);
  const forms = formsOf(text);
  const form = chosen ?? forms[0]!;
  const produceAgain = async (): Promise<void> => {
    const { timestamp: _, ...again } = record;
    await call(`${path}/records`, { method: "POST", body: { records: [again] } });
  };
  return (
    <div class="detail">
      <dl>
        <dt>Key</dt>
        <dd>
          <code>{keyText(record)}</code>
        </dd>
        {record.headers.map(([name, value], index) => [
          <dt key={`${index}-name`}>{name}</dt>,
          <dd key={`${index}-value`}>
            <code>{value === null ? "null" : typeof value === "string" ? value : `base64 ${value.b64}`}</code>
          </dd>,
        ])}
        <dt>Value</dt>
        <dd>
          {record.value === null ? "none: the record deletes its key" : bytesText(record.valueBytes ?? bytes.length)}
        </dd>
      </dl>
      {record.value !== null && (
        <>
          <div class="actions">
            <div class="choice" role="group" aria-label="Form of the value">
              {forms.map((each) => (
                <button
                  type="button"
                  key={each}
                  aria-pressed={form === each}
                  onClick={() => setForm(each)}
                >
                  {each}
                </button>
              ))}
            </div>
            {isTruncated && <button type="button" onClick={load}>Load the whole value</button>}
            {!isTruncated && text !== null && <Copy text={text} />}
            {!isTruncated && <button type="button" onClick={() => save(record, bytes)}>Save</button>}
            {!isTruncated && node.value?.dashboardWrite && (
              <Action title="Produce again" run={produceAgain}>
                <p>The same key, headers and value are written at the end of partition {record.partition}.</p>
              </Action>
            )}
          </div>
          <pre tabIndex={0}>{showAs(form, text, bytes)}</pre>
        </>
      )}
      <Fault fault={fault} />
    </div>
  );
}

function save({ partition, offset }: LogRecord, bytes: Uint8Array<ArrayBuffer>): void {
  const url = URL.createObjectURL(new Blob([bytes]));
  const link = document.createElement("a");
  link.href = url;
  link.download = `record-${partition}-${offset}`;
  link.click();
  URL.revokeObjectURL(url);
}
