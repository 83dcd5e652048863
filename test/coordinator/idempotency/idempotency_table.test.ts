import { deepEqual, equal, ok, throws } from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../../src/base/limits.ts";
import { requestHash } from "../../../src/coordinator/idempotency/idempotent_request.ts";
import {
  decodeIdempotencyRecord,
  encodeIdempotencyRecord,
} from "../../../src/coordinator/idempotency/idempotency_records.ts";
import type {
  IdempotencyRecord,
  IdempotencyValue,
  Intent,
  StoredResult,
} from "../../../src/coordinator/idempotency/idempotency_records.ts";
import { IdempotencyTable } from "../../../src/coordinator/idempotency/idempotency_table.ts";
import type { ProducerRecord } from "../../../src/partitions/types.ts";
import { SeededRandom } from "../../seeded_random.ts";

const result = (hash: string): StoredResult => (
  { type: "answer", hash, route: [[0, 2], [3, 1]], pieces: [[0, 7, 2], [3, 1, 1]], durability: "fsync" }
);
const intent = (hash: string): Intent => (
  { type: "intent", hash, producerId: 12n, epoch: 3, route: [[0, 2]], runs: [[0, 5, 2]], landed: [] }
);
const completed = (hash: string) => ({ state: "completed", result: result(hash) }) as const;

test("IdempotencyTable tracks a key from its first request to its result", () => {
  const table = new IdempotencyTable();
  equal(table.find("k", "h", 0), null);
  table.begin("k", "h", 2, 0);
  throws(() => table.find("k", "h", 0), { code: "request_in_flight" });
  throws(() => table.begin("k", "h", 2, 0), { code: "request_in_flight" });
  throws(() => table.find("k", "other", 0), { code: "idempotency_mismatch" });
  table.end("k", completed("h"), 1);
  deepEqual(table.find("k", "h", 1), completed("h"));
  throws(() => table.find("k", "other", 1), { code: "idempotency_mismatch" });
  table.release("k");
  equal(table.find("k", "other", 1), null);
});

test("IdempotencyTable rejects new keys when full, evicts nothing, and still accepts known keys", () => {
  const steps = 2 * 5;
  const bytesOfTwo = 2 * (400 + 2 * 2 + 80 * steps);
  for (const options of [{ keysMax: 2 }, { bytesMax: bytesOfTwo }]) {
    const table = new IdempotencyTable(options);
    table.begin("k1", "h", steps, 0);
    table.begin("k2", "h", steps, 0);
    throws(() => table.begin("k3", "h", steps, 0), { code: "overloaded" });
    table.end("k1", { state: "interrupted", intent: intent("h"), landed: [] }, 0);
    table.begin("k1", "h", steps, 0);
    table.release("k2");
    table.begin("k3", "h", steps, 0);
    equal(table.size, 2);
  }
});

test("IdempotencyTable keeps a result for the retention period, and an in-flight key indefinitely", () => {
  const table = new IdempotencyTable({ keysMax: 2 });
  table.begin("k1", "h", 1, 0);
  table.begin("k2", "h", 1, 0);
  table.end("k2", completed("h"), 5);
  ok(table.find("k2", "h", 4 + LIMITS.idempotencyRetentionMs) !== null);
  throws(() => table.begin("k3", "h", 1, 4 + LIMITS.idempotencyRetentionMs), { code: "overloaded" });
  equal(table.find("k2", "other", 5 + LIMITS.idempotencyRetentionMs), null);
  table.begin("k3", "h", 1, 5 + LIMITS.idempotencyRetentionMs);
  throws(() => table.find("k1", "h", 9 * LIMITS.idempotencyRetentionMs), { code: "request_in_flight" });
});

test("IdempotencyTable replay applies the latest record of each key", () => {
  const table = new IdempotencyTable();
  const replay = (scopedKey: string, timestamp: number, value: IdempotencyValue | null) =>
    table.replay({ scopedKey, timestamp, value });
  replay("k1", 0, intent("h"));
  replay("k2", 0, intent("h"));
  replay("k3", 0, intent("h"));
  replay("k1", 1, result("h"));
  replay("k2", 1, null);
  deepEqual(table.find("k1", "h", 2), completed("h"));
  equal(table.find("k2", "h", 2), null);
  deepEqual([...table.interrupted()].map(({ scopedKey }) => scopedKey), ["k3"]);
  table.setStoredRanges("k3", [[0, 9, 1]]);
  deepEqual(table.find("k3", "h", 2), { state: "interrupted", intent: intent("h"), landed: [[0, 9, 1]] });
});

test("decodeIdempotencyRecord() round-trips valid records and rejects invalid bytes", () => {
  const random = new SeededRandom(1);
  for (const value of [intent("hash"), result("hash"), null]) {
    const record: IdempotencyRecord = { scopedKey: "id key", timestamp: 5, value };
    const encoded = encodeIdempotencyRecord(record);
    deepEqual(decodeIdempotencyRecord({ ...encoded, timestamp: 5, offset: 0 }), record);
    for (let count = 0; count < 5_000 && encoded.value !== null; count++) {
      const decoded = decodeIdempotencyRecord({
        ...encoded,
        value: random.mutate(encoded.value),
        timestamp: 5,
        offset: 0,
      });
      // Any accepted record must round-trip.
      if (decoded === null) continue;
      const again = encodeIdempotencyRecord(decoded);
      deepEqual(decodeIdempotencyRecord({ ...again, timestamp: 5, offset: 0 }), decoded);
    }
  }
});

test("requestHash() depends on every field of the request", () => {
  const bytes = (text: string) => new TextEncoder().encode(text);
  const base: ProducerRecord = {
    record: { key: bytes("k"), value: bytes("v"), headers: [{ key: "h", value: bytes("x") }] },
  };
  const requests: ProducerRecord[][] = [
    [],
    [base],
    [base, base],
    [{ ...base, partition: 0 }],
    [{ ...base, partition: 1 }],
    [{ record: { ...base.record, key: null } }],
    [{ record: { ...base.record, key: bytes("") } }],
    [{ record: { ...base.record, key: bytes("kv"), value: bytes("") } }],
    [{ record: { ...base.record, value: null } }],
    [{ record: { ...base.record, headers: [] } }],
    [{ record: { ...base.record, headers: [{ key: "h", value: null }] } }],
    [{ record: { ...base.record, headers: [{ key: "hx", value: bytes("") }] } }],
    [{ record: { ...base.record, timestamp: 5 } }],
  ];
  const hashes = requests.flatMap((records) => [requestHash(records, undefined), requestHash(records, 3)]);
  equal(new Set(hashes).size, hashes.length);
  equal(requestHash([base], undefined), requestHash([structuredClone(base)], undefined));
  // The SHA-256 of the int64 −1: no expected offset and no records.
  equal(requestHash([], undefined), "EqOuRFZhzl3ueNBlDTM2LewpxPgq8F5+V/tZW7us8Mo=");
});
