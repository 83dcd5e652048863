/** `GET /v1/topics/{topic}/search`: order, filters, cursors, and the bounds of its work. */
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

const valuesOf = (answer: Json): string[] => answer.records.map((record: Json) => record.value);

test("the newest records come first, over all partitions, and `before` goes on", async () => {
  const opened = testApp();
  await opened.broker.createTopic("orders", { partitions: 3 });
  for (let time = 1; time <= 30; time++) append(opened, time % 3, { text: `r${time}`, timestamp: time });
  const first = await opened.json(`${SEARCH}?limit=4`);
  assert.deepEqual(valuesOf(first), ["r30", "r29", "r28", "r27"]);
  assert.deepEqual(first.records[0], { partition: 0, offset: 9, timestamp: 30, value: "r30", headers: [] });
  const second = await opened.json(`${SEARCH}?limit=25&before=${first.before}`);
  assert.deepEqual(valuesOf(second), Array.from({ length: 25 }, (_, at) => `r${26 - at}`));
  const last = await opened.json(`${SEARCH}?limit=25&before=${second.before}`);
  assert.deepEqual(valuesOf(last), ["r1"]);
  assert.equal("before" in last, false);
  append(opened, 1, { text: "new", timestamp: 31 });
  assert.deepEqual(valuesOf(await opened.json(`${SEARCH}?after=${first.after}`)), ["new"]);
  assert.equal(opened.broker.counters.recordsConsumed, 0);
});

test("text, key and value are looked for in any case; offsets and times bound the search", async () => {
  const opened = testApp();
  await opened.broker.createTopic("orders");
  append(opened, 0, { key: bytes("User-1"), text: '{"city":"Berlin"}', timestamp: 10 });
  append(opened, 0, { key: bytes("u2"), text: "user 7", timestamp: 20 }, { text: "nothing", timestamp: 30 });
  append(opened, 0, { key: bytes("user"), timestamp: 40 });
  const offsets = async (query: string) =>
    (await opened.json(`${SEARCH}?${query}`)).records.map(({ offset }: Json) => offset);
  assert.deepEqual(await offsets("text=USER"), [3, 1, 0]);
  assert.deepEqual(await offsets("key=user"), [3, 0]);
  assert.deepEqual(await offsets("value=user"), [1]);
  assert.deepEqual(await offsets("key=u&value=berlin"), [0]);
  assert.deepEqual(await offsets("from=1&to=3"), [2, 1]);
  assert.deepEqual(await offsets("from=@20"), [3, 2, 1]);
  assert.deepEqual(await offsets("to=@20"), [0]);
  assert.deepEqual(await offsets("from=9"), []);
});

test("each record is found once and in order, whatever the pages, the batches and what a search may read", async () => {
  const random = new SeededRandom(11);
  for (let round = 0; round < bySize(8, 100, 2_000); round++) {
    const partitions = 1 + random.below(4);
    const opened = testApp({ limits: { httpSearchBytesMax: random.pick([1, 500, 5_000, 64 << 20]) } });
    await opened.broker.createTopic("orders", { partitions });
    const expected = new Map<string, boolean>();
    const next = new Array(partitions).fill(0);
    for (let batch = 0; batch < 40; batch++) {
      const partition = random.below(partitions);
      const records = Array.from({ length: 1 + random.below(6) }, () => {
        const text = random.pick(["yes", "no"]);
        expected.set(`${partition}-${next[partition]++}`, text === "yes");
        return { text, timestamp: random.below(1_000) };
      });
      append(opened, partition, ...records);
    }
    const filter = random.pick(["", "&text=yes"]);
    const found: string[] = [];
    const lowest = new Array(partitions).fill(Infinity);
    for (let before = ""; before !== undefined;) {
      const page = await opened.json(`${SEARCH}?limit=${1 + random.below(20)}${filter}${before}`);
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

test("preview cuts values, and no character; valueBytes says how long they are", async () => {
  const opened = testApp();
  await opened.broker.createTopic("orders");
  append(opened, 0, { text: "aäb" }, { text: "abc" });
  const { records } = await opened.json(`${SEARCH}?preview=2`);
  assert.deepEqual(records.map(({ value, valueBytes }: Json) => [value, valueBytes]), [["ab", 3], ["a", 4]]);
  assert.equal((await opened.json(`${SEARCH}?preview=4`)).records[1].valueBytes, undefined);
  assert.equal((await opened.call(`${SEARCH}?preview=${LIMITS.httpSearchPreviewBytesMax}`)).status, 200);
  const above = opened.call(`${SEARCH}?preview=${LIMITS.httpSearchPreviewBytesMax + 1}`);
  await expectProblem(above, 422, "invalid_parameter");
});

test("httpSearchMsMax: a search that takes long answers with how far it came", async () => {
  let nowMs = 0;
  const clock = {
    nowMs: () => nowMs,
    monotonicMs: () => nowMs++,
    after: (_delayMs: number, run: () => void) => (queueMicrotask(run), () => {}),
  };
  const searched = async (httpSearchMsMax: number) => {
    const opened = testApp({ clock, limits: { httpSearchMsMax } });
    await opened.broker.createTopic("orders", { partitions: 20 });
    for (let partition = 0; partition < 20; partition++) append(opened, partition, { text: "a" });
    const { before, searched: { records } } = await opened.json(`${SEARCH}?text=nothing`);
    return { isComplete: before === undefined, records };
  };
  assert.deepEqual(await searched(1_000), { isComplete: true, records: 20 });
  const cut = await searched(10);
  assert.equal(cut.isComplete, false);
  assert.ok(cut.records > 0 && cut.records < 20, `${cut.records} records`);
});

test("httpSearchesMax: so many searches run at once", async () => {
  const opened = testApp({ limits: { httpSearchesMax: 2 } });
  await opened.broker.createTopic("orders");
  const statuses = async (count: number) =>
    (await Promise.all(Array.from({ length: count }, () => opened.call(SEARCH)))).map(({ status }) => status);
  assert.deepEqual(await statuses(2), [200, 200]);
  assert.deepEqual(await statuses(3), [200, 200, 429]);
  assert.deepEqual(await statuses(2), [200, 200]);
});

test("a partition that cannot be read is a problem beside what the others have", async () => {
  const opened = testApp();
  await opened.broker.createTopic("orders", { partitions: 2 });
  append(opened, 0, { text: "a" });
  append(opened, 1, { text: "b" });
  opened.broker.faults.set(1, new SentinelError("storage_error", "the disk is gone"));
  const answer = await opened.json(SEARCH);
  assert.deepEqual(valuesOf(answer), ["a"]);
  assert.equal(answer.problems[0].code, "storage_error");
  await expectProblem(opened.call(`${SEARCH}?partition=1`), 503, "storage_error");
});

test("an invalid search is refused with its reason", async () => {
  const opened = testApp();
  await expectProblem(opened.call(SEARCH), 404, "unknown_topic");
  await opened.broker.createTopic("orders");
  await expectProblem(opened.call(`${SEARCH}?partition=1`), 404, "unknown_partition");
  const text = "x".repeat(LIMITS.httpSearchTextCharsMax);
  assert.equal((await opened.call(`${SEARCH}?text=${text}`)).status, 200);
  for (const query of [`text=${text}x`, "from=latest", "before=x", "after=x", "limit=0", "limit=1001", "q=1"]) {
    await expectProblem(opened.call(`${SEARCH}?${query}`), 422, "invalid_parameter");
  }
});
