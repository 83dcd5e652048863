import assert from "node:assert/strict";
import { test } from "node:test";
import { ANOMALIES, type Anomaly, findAnomalies, type HistoryEvent } from "./history.ts";

const partition = "t-0";

function send(producer: string, values: string, outcome: number | "unknown"): HistoryEvent {
  return { kind: "send", producer, partition, values: values.split(" "), outcome };
}

/** Builds a poll event: `poll("c", "0a 1b")` returns `a` at offset 0 and `b` at offset 1. */
function poll(consumer: string, text: string): HistoryEvent {
  const records = text.split(" ").map((record) => ({
    offset: Number.parseInt(record),
    value: record.replace(/\d+/, ""),
  }));
  return { kind: "poll", consumer, partition, records };
}

const seek = (consumer: string): HistoryEvent => ({ kind: "seek", consumer, partition });

const found = (...history: HistoryEvent[]): string[] =>
  findAnomalies(history).map(({ kind, value, offsets }) => `${kind}: ${value} ${offsets}`);

test("findAnomalies accepts control batches, unknown outcomes and a consumer that seeks backwards", () => {
  assert.deepEqual(
    found(
      send("p", "a b", 0),
      send("q", "c", 2),
      poll("c", "0a 1b 2c"),
      // Offset 3 is a control batch.
      send("p", "d", 4),
      send("q", "e", "unknown"),
      send("p", "f", "unknown"),
      poll("c", "4d 5e"),
      seek("c"),
      poll("c", "1b 2c 4d"),
      poll("all", "0a 1b 2c 4d 5e"),
    ),
    [],
  );
});

/** For each anomaly kind: histories, each with the exact list of anomalies expected in it. */
const CASES: Readonly<Record<Anomaly["kind"], readonly (readonly [readonly string[], readonly HistoryEvent[]])[]>> = {
  "lost write": [
    [["lost write: b 1"], [send("p", "a b", 0), send("p", "c", 2), poll("c", "0a"), poll("d", "2c")]],
  ],
  "unseen": [[["unseen: b 1"], [send("p", "a b", 0), poll("c", "0a")]]],
  "duplicate": [
    [["duplicate: a 0,1"], [send("p", "a", 0), poll("c", "0a 1a")]],
    [["duplicate: a 1,0"], [send("p", "a", 1), poll("c", "0a")]],
  ],
  "inconsistent offset": [
    [
      ["inconsistent offset: a 0", "inconsistent offset: b 0"],
      [send("p", "a", "unknown"), send("q", "b", "unknown"), poll("c", "0a"), poll("d", "0b")],
    ],
    [
      ["inconsistent offset: a 0", "inconsistent offset: b 0", "lost write: a 0"],
      [send("p", "a", 0), send("q", "b", 0), poll("c", "0b")],
    ],
  ],
  "reordered": [[["reordered: b 0"], [send("p", "a", 1), send("p", "b", "unknown"), poll("c", "0b 1a")]]],
  "nonmonotonic send": [
    [["nonmonotonic send: b 0", "reordered: b 0"], [send("p", "a", 1), send("p", "b", 0), poll("c", "0b 1a")]],
  ],
  "poll skip": [[["poll skip: b 1"], [send("p", "a b c", 0), poll("d", "0a 1b 2c"), poll("c", "0a"), poll("c", "2c")]]],
  "nonmonotonic poll": [
    [["nonmonotonic poll: a 0"], [send("p", "a b", 0), poll("c", "0a 1b"), poll("c", "0a")]],
    [["nonmonotonic poll: b 1"], [send("p", "a b", 0), poll("c", "0a 1b"), poll("c", "1b")]],
  ],
  "phantom": [[["phantom: a 0"], [poll("c", "0a")]]],
};

for (const kind of Object.keys(ANOMALIES) as Anomaly["kind"][]) {
  test(`findAnomalies detects: ${kind}`, () => {
    for (const [expected, history] of CASES[kind]) assert.deepEqual(found(...history), expected);
  });
}

test("findAnomalies checks each partition independently", () => {
  const here = [send("p", "a", 0), poll("c", "0a")];
  const there = here.map((event) => ({ ...event, partition: "t-1" }));
  assert.deepEqual(found(...here, ...there), []);
});
