/** Round-trips a web server log byte for byte, through CLI pipes and through the HTTP API with CBOR. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { decode, encode } from "cborg";
import { ROOT } from "../../tools/paths.mjs";
import { accessLog } from "../../tools/access_log.mjs";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { bySize, deepTest } from "../test_size.ts";
import { type BrokerProcess, startBroker } from "./broker_process.ts";
import { ownKind, shell, shellWord } from "./sentinel_command.ts";

const LINES = bySize(5_000, 100_000, 1_000_000);
const SEED = 3;
const LF = 0x0a;
/** The per-request limits that `GET /v1/limits` reports. */
const REQUEST_RECORDS_MAX = 1_000;
const REQUEST_BYTES_MAX = 4 * 1024 * 1024;
/** The CBOR overhead of a record in addition to its value. */
const RECORD_FORM_BYTES = 64;

deepTest(`produce and consume round-trip a log of ${LINES} lines byte for byte`, async () => {
  await using directory = await createTemporaryDirectory();
  await using broker = await startBroker({ dataPath: join(directory.path, "data") });
  const input = join(directory.path, "input.log");
  const output = join(directory.path, "output.log");
  const program = shellWord(ownKind);
  const generator = `node '${join(ROOT, "tools/access_log.mjs")}' --lines ${LINES} --seed ${SEED}`;
  const produced = await shell(
    `${generator} | tee '${input}' | ${program} produce -topic access -broker ${broker.binary}`,
  );
  assert.equal(produced.out, `✓ Produced ${LINES} record(s) to access (offset: 0)\n`);
  assert.deepEqual([produced.code, produced.errors], [0, ""]);
  const consumed = await shell(`${program} consume -topic access --raw -broker ${broker.binary} > '${output}'`);
  assert.deepEqual([consumed.code, consumed.errors], [0, ""]);
  const [sent, received] = await Promise.all([readFile(input), readFile(output)]);
  assert.ok(sent.at(-1) !== LF, "the log's last line is to have no LF");
  // `consume` appends an LF to every value, including the last.
  assert.ok(received.at(-1) === LF && sent.equals(received.subarray(0, -1)), "what came back is not what was sent");
});

test(`HTTP API round-trips a log of ${LINES} lines in CBOR byte for byte`, async () => {
  await using directory = await createTemporaryDirectory();
  await using broker = await startBroker({ dataPath: join(directory.path, "data") });
  const input = join(directory.path, "input.log");
  await writeFile(input, accessLog(LINES, SEED));
  const sent = await readFile(input);
  assert.equal(await produceByHttp(broker, sent), LINES);
  await readByHttp(broker, sent);
});

/** Returns the number of lines. */
async function produceByHttp(broker: BrokerProcess, log: Uint8Array): Promise<number> {
  let records: { readonly value: Uint8Array }[] = [];
  let bytes = 0;
  let sentCount = 0;
  const send = async (): Promise<void> => {
    const response = await fetch(`${broker.http}/v1/topics/access/records`, {
      method: "POST",
      headers: { "content-type": "application/cbor", accept: "application/cbor" },
      body: encode({ records }),
    });
    const body = await cborOf(response);
    assert.equal(response.status, 200, body.detail);
    assert.deepEqual(body.acks, [{ partition: 0, first: sentCount, count: records.length }]);
    assert.equal(body.durability, "fsync");
    sentCount += records.length;
    records = [];
    bytes = 0;
  };
  for (let at = 0; at < log.length;) {
    const end = log.indexOf(LF, at) < 0 ? log.length : log.indexOf(LF, at);
    const value = log.subarray(at, end);
    if (records.length === REQUEST_RECORDS_MAX || bytes + value.length + RECORD_FORM_BYTES > REQUEST_BYTES_MAX) {
      await send();
    }
    records.push({ value: new Uint8Array(value) });
    bytes += value.length + RECORD_FORM_BYTES;
    at = end + 1;
  }
  await send();
  return sentCount;
}

async function readByHttp(broker: BrokerProcess, log: Uint8Array): Promise<void> {
  let next = 0;
  let at = 0;
  while (at < log.length) {
    const query = `from=${next}&limit=${REQUEST_RECORDS_MAX}&maxBytes=${REQUEST_BYTES_MAX}`;
    const response = await fetch(`${broker.http}/v1/topics/access/partitions/0/records?${query}`, {
      headers: { accept: "application/cbor" },
    });
    const page = await cborOf(response);
    assert.equal(response.status, 200, page.detail);
    assert.ok(page.records.length > 0, `no more records at ${next} of ${page.tail}`);
    for (const { offset, value } of page.records) {
      // A million `assert.equal` calls would dominate the run time.
      if (offset !== next) assert.fail(`record ${next} came with offset ${offset}`);
      const line = log.subarray(at, at + value.length);
      if (Buffer.compare(line, value) !== 0) assert.fail(`record ${offset} is not what was sent`);
      at += value.length;
      // Detect a truncated value, which would end before the line does.
      if (at < log.length && log[at] !== LF) assert.fail(`record ${offset} is shorter than its line`);
      at += 1;
      next += 1;
    }
    assert.equal(page.next, next);
  }
  assert.equal(next, LINES);
}

async function cborOf(response: Response) {
  assert.match(response.headers.get("content-type") ?? "", /^application\/(problem\+)?cbor/);
  return decode(new Uint8Array(await response.arrayBuffer()));
}
