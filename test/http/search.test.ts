/** Verifies `GET /v1/topics/{topic}/search`: ordering, filters, cursors and resource limits. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SentinelError } from "../../src/base/errors.ts";
import { LIMITS } from "../../src/base/limits.ts";
import { buildRecordBatch } from "../../src/records/build_batch.ts";
import type { RecordInput } from "../../src/records/record.ts";
import { SeededRandom } from "../seeded_random.ts";
import { bySize } from "../test_size.ts";
import { expectProblem, type Json, type TestApp, testApp } from "./test_app.ts";

const SEARCH = "/v1/topics/orders/search";
const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);

function append(
  { broker }: TestApp,
  partition: number,
  ...records: (Partial<RecordInput> & { text?: string })[]
): void {
  const inputs = records.map(({ text, ...record }) => ({
    key: null,
    value: text === undefined ? null : bytes(text),
    headers: [],
    ...record,
  }));
  broker.append("orders", partition, buildRecordBatch(inputs, { nowMs: 1 }));
}

const valuesOf = (result: Json): string[] => result.records.map((record: Json) => record.value);

test("search returns the newest records first across partitions, and pages with `before`", async () => {
  const app = testApp();
  await app.broker.createTopic("orders", { partitions: 3 });
  for (let time = 1; time <= 30; time++) append(app, time % 3, { text: `r${time}`, timestamp: time });
  const first = await app.json(`${SEARCH}?limit=4`);
  assert.deepEqual(valuesOf(first), ["r30", "r29", "r28", "r27"]);
  assert.deepEqual(first.records[0], { partition: 0, offset: 9, timestamp: 30, value: "r30", headers: [] });
  const second = await app.json(`${SEARCH}?limit=25&before=${first.before}`);
  assert.deepEqual(valuesOf(second), Array.from({ length: 25 }, (_, at) => `r${26 - at}`));
  const last = await app.json(`${SEARCH}?limit=25&before=${second.before}`);
  assert.deepEqual(valuesOf(last), ["r1"]);
  assert.equal("before" in last, false);
  append(app, 1, { text: "new", timestamp: 31 });
  assert.deepEqual(valuesOf(await app.json(`${SEARCH}?after=${first.after}`)), ["new"]);
  assert.equal(app.broker.counters.recordsConsumed, 0);
});

test("search matches text, key and value case-insensitively within offset and time ranges", async () => {
  const app = testApp();
  await app.broker.createTopic("orders");
  append(app, 0, { key: bytes("User-1"), text: '{"city":"Berlin"}', timestamp: 10 });
  append(app, 0, { key: bytes("u2"), text: "user 7", timestamp: 20 }, { text: "nothing", timestamp: 30 });
  append(app, 0, { key: bytes("user"), timestamp: 40 });
  const offsets = async (query: string) =>
    (await app.json(`${SEARCH}?${query}`)).records.map(({ offset }: Json) => offset);
  assert.deepEqual(await offsets("text=USER"), [3, 1, 0]);
  assert.deepEqual(await offsets("key=user"), [3, 0]);
  assert.deepEqual(await offsets("value=user"), [1]);
  assert.deepEqual(await offsets("key=u&value=berlin"), [0]);
  assert.deepEqual(await offsets("from=1&to=3"), [2, 1]);
  assert.deepEqual(await offsets("from=@20"), [3, 2, 1]);
  assert.deepEqual(await offsets("to=@20"), [0]);
  assert.deepEqual(await offsets("from=9"), []);
});

test("search returns each match once and in order, for any page size, batching and byte limit", async () => {
  const random = new SeededRandom(11);
  for (let round = 0; round < bySize(8, 100, 2_000); round++) {
    const partitions = 1 + random.below(4);
    const app = testApp({ limits: { httpSearchBytesMax: random.pick([1, 500, 5_000, 64 << 20]) } });
    await app.broker.createTopic("orders", { partitions });
    const expected = new Map<string, boolean>();
    const next = new Array(partitions).fill(0);
    for (let batch = 0; batch < 40; batch++) {
      const partition = random.below(partitions);
      const records = Array.from({ length: 1 + random.below(6) }, () => {
        const text = random.pick(["yes", "no"]);
        expected.set(`${partition}-${next[partition]++}`, text === "yes");
        return { text, timestamp: random.below(1_000) };
      });
      append(app, partition, ...records);
    }
    const filter = random.pick(["", "&text=yes"]);
    const found: string[] = [];
    const lowest = new Array(partitions).fill(Infinity);
    for (let before = ""; before !== undefined;) {
      const page = await app.json(`${SEARCH}?limit=${1 + random.below(20)}${filter}${before}`);
      for (const { partition, offset } of page.records) {
        assert.ok(offset < lowest[partition], `round ${round}: ${partition}-${offset}`);
        lowest[partition] = offset;
        found.push(`${partition}-${offset}`);
      }
      if (page.before === undefined) break;
      before = `&before=${page.before}`;
    }
    const wanted = [...expected].filter(([, isYes]) => filter === "" || isYes).map(([name]) => name);
    assert.deepEqual(found.sort(), wanted.sort(), `round ${round}`);
  }
});

test("search truncates previews at a character boundary and reports the full size in valueBytes", async () => {
  const app = testApp();
  await app.broker.createTopic("orders");
  append(app, 0, { text: "aäb" }, { text: "abc" });
  const { records } = await app.json(`${SEARCH}?preview=2`);
  assert.deepEqual(records.map(({ value, valueBytes }: Json) => [value, valueBytes]), [["ab", 3], ["a", 4]]);
  assert.equal((await app.json(`${SEARCH}?preview=4`)).records[1].valueBytes, undefined);
  assert.equal((await app.call(`${SEARCH}?preview=${LIMITS.httpSearchPreviewBytesMax}`)).status, 200);
  const above = app.call(`${SEARCH}?preview=${LIMITS.httpSearchPreviewBytesMax + 1}`);
  await expectProblem(above, 422, "invalid_parameter");
});

test("search returns partial results and a cursor after httpSearchMsMax", async () => {
  let nowMs = 0;
  const clock = {
    nowMs: () => nowMs,
    monotonicMs: () => nowMs++,
    after: (_delayMs: number, run: () => void) => (queueMicrotask(run), () => {}),
  };
  const searched = async (httpSearchMsMax: number) => {
    const app = testApp({ clock, limits: { httpSearchMsMax } });
    await app.broker.createTopic("orders", { partitions: 20 });
    for (let partition = 0; partition < 20; partition++) append(app, partition, { text: "a" });
    const { before, searched: { records } } = await app.json(`${SEARCH}?text=nothing`);
    return { isComplete: before === undefined, records };
  };
  assert.deepEqual(await searched(1_000), { isComplete: true, records: 20 });
  const partial = await searched(10);
  assert.equal(partial.isComplete, false);
  assert.ok(partial.records > 0 && partial.records < 20, `${partial.records} records`);
});

test("search returns 429 above httpSearchesMax concurrent searches", async () => {
  const app = testApp({ limits: { httpSearchesMax: 2 } });
  await app.broker.createTopic("orders");
  const statuses = async (count: number) =>
    (await Promise.all(Array.from({ length: count }, () => app.call(SEARCH)))).map(({ status }) => status);
  assert.deepEqual(await statuses(2), [200, 200]);
  assert.deepEqual(await statuses(3), [200, 200, 429]);
  assert.deepEqual(await statuses(2), [200, 200]);
});

test("search reports an unreadable partition alongside the results from other partitions", async () => {
  const app = testApp();
  await app.broker.createTopic("orders", { partitions: 2 });
  append(app, 0, { text: "a" });
  append(app, 1, { text: "b" });
  app.broker.faults.set(1, new SentinelError("storage_error", "the disk failed"));
  const result = await app.json(SEARCH);
  assert.deepEqual(valuesOf(result), ["a"]);
  assert.equal(result.problems[0].code, "storage_error");
  await expectProblem(app.call(`${SEARCH}?partition=1`), 503, "storage_error");
});

test("search rejects invalid requests with a specific error code", async () => {
  const app = testApp();
  await expectProblem(app.call(SEARCH), 404, "unknown_topic");
  await app.broker.createTopic("orders");
  await expectProblem(app.call(`${SEARCH}?partition=1`), 404, "unknown_partition");
  const text = "x".repeat(LIMITS.httpSearchTextCharsMax);
  assert.equal((await app.call(`${SEARCH}?text=${text}`)).status, 200);
  for (const query of [`text=${text}x`, "from=latest", "before=x", "after=x", "limit=0", "limit=1001", "q=1"]) {
    await expectProblem(app.call(`${SEARCH}?${query}`), 422, "invalid_parameter");
  }
});
