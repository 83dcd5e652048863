import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../src/base/limits.ts";
import { decodeCbor, isCborError } from "../../src/cbor/decode_cbor.ts";
import { encodeCbor } from "../../src/cbor/encode_cbor.ts";
import {
  type DecodedRecord,
  isFieldError,
  recordFromCbor,
  recordFromJson,
  recordToCbor,
  recordToJson,
} from "../../src/records/record_encoding.ts";
import { findRawValue } from "../../src/records/raw_json.ts";
import type { StoredRecord } from "../../src/records/record.ts";
import { SeededRandom } from "../seeded_random.ts";
import { bySize } from "../test_size.ts";

const ROUNDS = bySize(5_000, 50_000, 1_000_000);

const bytesOf = (text: string) => new TextEncoder().encode(text);

function fromJson(json: string): DecodedRecord {
  const read = recordFromJson(JSON.parse(json), "/records/3", () => findRawValue(bytesOf(json)));
  if (isFieldError(read)) throw new Error(`${read.pointer}: ${read.detail}`);
  return read;
}

/** Returns the error's pointer relative to the record, or null. */
function jsonError(json: string): string | null {
  const read = recordFromJson(JSON.parse(json), "/records/3", () => findRawValue(bytesOf(json)));
  return isFieldError(read) ? read.pointer.slice("/records/3".length) : null;
}

function cborError(value: unknown): string | null {
  const read = recordFromCbor(value, "/records/3");
  return isFieldError(read) ? read.pointer.slice("/records/3".length) : null;
}

const valueOf = (json: string) => new TextDecoder().decode(fromJson(json).record.value!);

test("record decoders reject unknown fields, and dedupId outside the HTTP API", () => {
  assert.equal(jsonError('{"value":"a","dedupID":"x"}'), "/dedupID");
  assert.equal(jsonError('{"value":"a","a/b":1}'), "/a~1b");
  assert.equal(jsonError('{"value":"a","dedupId":"x"}'), "/dedupId");
  assert.equal(cborError({ value: "a", keyB64: "AA" }), "/keyB64");
  assert.equal(cborError({ value: "a", dedupId: "x" }), "/dedupId");
});

test("recordFromJson() reads every field", () => {
  assert.deepEqual(
    fromJson(
      '{"key":"u1","value":"é","headers":[["t","abc"],["t",{"b64":"/w"}],["n",null]],"timestamp":5,"partition":7,"offset":9}',
    ),
    {
      record: {
        key: bytesOf("u1"),
        value: bytesOf("é"),
        headers: [
          { key: "t", value: bytesOf("abc") },
          { key: "t", value: Uint8Array.of(0xff) },
          { key: "n", value: null },
        ],
        timestamp: 5,
      },
      partition: 7,
    },
  );
  assert.deepEqual(fromJson('{"value":null}'), { record: { key: null, value: null, headers: [] } });
  assert.deepEqual(fromJson('{"key":null,"value":""}').record, { key: null, value: new Uint8Array(0), headers: [] });
  assert.deepEqual(fromJson('{"keyB64":"AAE=","valueB64":"3q2-7w"}').record, {
    key: Uint8Array.of(0, 1),
    value: Uint8Array.of(0xde, 0xad, 0xbe, 0xef),
    headers: [],
  });
});

test("recordFromJson() preserves the raw JSON of a non-string value, without whitespace between tokens", () => {
  assert.equal(
    valueOf('{"value": {"b": [1, 2.50, -0.1E-7],\n\t"a b" : "é \\" } "} }'),
    '{"b":[1,2.50,-0.1E-7],"a b":"é \\" } "}',
  );
  const kept = ["[]", "9007199254740993", "19.999999999999999999", "1.0", "6.02e23", "1e400", "-0", "false"];
  for (const text of kept) assert.equal(valueOf(`{"value": ${text} , "key":"a"}`), text);
  assert.equal(valueOf('{"value":{"2":0,"1":0,"a":1,"a":2}}'), '{"2":0,"1":0,"a":1,"a":2}');
  assert.equal(valueOf('{"value": {"__proto__":{"x":1},"toJSON":2}}'), '{"__proto__":{"x":1},"toJSON":2}');
  assert.equal(valueOf('{"value":[1],"v\\u0061lue":[2]}'), "[2]");
});

test("recordFromJson() rejects lone surrogates in every string", () => {
  assert.equal(jsonError('{"value":"\\ud800"}'), "/value");
  assert.equal(jsonError('{"value":{"a":"\\udc00"}}'), "/value/a");
  assert.equal(jsonError('{"value":{"\\ud800":1}}'), "/value");
  assert.equal(jsonError('{"value":{"a":"\\ud800","a":[]}}'), "/value");
  assert.equal(jsonError('{"value":["\\ud83d\\ude00","\\\\ud800","\\u00e9","\\n"]}'), null);
  assert.equal(jsonError('{"value":["\\ud83d\\ud83d\\ude00"]}'), "/value/0");
  assert.equal(jsonError('{"key":"\\ud800","value":""}'), "/key");
  assert.equal(jsonError('{"value":"","headers":[["\\ud800",""]]}'), "/headers/0/0");
  assert.equal(jsonError('{"value":"","headers":[["a","\\ud800"]]}'), "/headers/0/1");
  assert.equal(jsonError('{"value":"\\ud83d\\ude00"}'), null);
});

test("recordFromJson() requires one of value and valueB64, and at most one of key and keyB64", () => {
  assert.equal(jsonError("{}"), "");
  assert.equal(jsonError('{"value":"a","valueB64":"YQ"}'), "");
  assert.equal(jsonError('{"value":null,"valueB64":"YQ"}'), "");
  assert.equal(jsonError('{"key":"a","keyB64":"YQ","value":""}'), "");
  assert.equal(jsonError('{"valueB64":null}'), "/valueB64");
  assert.equal(jsonError('{"valueB64":"Y Q"}'), "/valueB64");
  assert.equal(jsonError('{"keyB64":7,"value":""}'), "/keyB64");
});

test("recordFromJson() reports the pointer of each invalid field", () => {
  for (const json of ["null", "[]", '"a"', "7"]) assert.equal(jsonError(json), "", json);
  assert.equal(jsonError('{"key":7,"value":""}'), "/key");
  assert.equal(jsonError('{"value":"","headers":{}}'), "/headers");
  assert.equal(jsonError('{"value":"","headers":[["a"]]}'), "/headers/0");
  assert.equal(jsonError('{"value":"","headers":[["a","b","c"]]}'), "/headers/0");
  assert.equal(jsonError('{"value":"","headers":[["a","b"],[7,"b"]]}'), "/headers/1/0");
  assert.equal(jsonError('{"value":"","headers":[["a",7]]}'), "/headers/0/1");
  assert.equal(jsonError('{"value":"","headers":[["a",{"b64":"*"}]]}'), "/headers/0/1/b64");
});

test("recordFromJson() requires integer timestamps and partitions within range", () => {
  for (const bad of ["-1", "1.5", "9007199254740992", '"5"', "null"]) {
    assert.equal(jsonError(`{"value":"","timestamp":${bad}}`), "/timestamp", bad);
    assert.equal(jsonError(`{"value":"","partition":${bad}}`), "/partition", bad);
  }
  assert.equal(jsonError('{"value":"","partition":2147483648}'), "/partition");
  assert.equal(fromJson('{"value":"","partition":2147483647}').partition, 2147483647);
  assert.equal(fromJson('{"value":"","timestamp":9007199254740991}').record.timestamp, Number.MAX_SAFE_INTEGER);
  assert.equal(fromJson('{"value":"","timestamp":0}').record.timestamp, 0);
});

test("recordFromJson() enforces the header count limit exactly", () => {
  const withHeaders = (count: number) => JSON.stringify({ value: "", headers: Array(count).fill(["a", "b"]) });
  assert.equal(jsonError(withHeaders(LIMITS.recordHeadersMax - 1)), null);
  assert.equal(jsonError(withHeaders(LIMITS.recordHeadersMax)), null);
  assert.equal(jsonError(withHeaders(LIMITS.recordHeadersMax + 1)), "/headers");
});

test("recordFromCbor() accepts bytes, strings, null and omitted fields, and ignores unknown fields", () => {
  const value = Uint8Array.of(0xff);
  const read = recordFromCbor({
    key: "é",
    value,
    headers: [["a", "b"], ["c", value], ["d", null]],
    timestamp: 1,
    partition: 0,
    offset: 4,
  }, "");
  assert.ok(!isFieldError(read));
  assert.deepEqual(read, {
    record: {
      key: bytesOf("é"),
      value,
      headers: [{ key: "a", value: bytesOf("b") }, { key: "c", value }, { key: "d", value: null }],
      timestamp: 1,
    },
    partition: 0,
  });
  assert.equal(read.record.value, value, "a byte string is not copied");
  assert.deepEqual(recordFromCbor({ value: null }, ""), { record: { key: null, value: null, headers: [] } });
});

test("recordFromCbor() reports the pointer of each invalid field", () => {
  for (const bad of [null, 7, "a", [], new Uint8Array(1)]) assert.equal(cborError(bad), "");
  assert.equal(cborError({}), "");
  assert.equal(cborError({ value: 7 }), "/value");
  assert.equal(cborError({ value: {} }), "/value");
  assert.equal(cborError({ value: "\ud800" }), "/value");
  assert.equal(cborError({ value: null, key: true }), "/key");
  assert.equal(cborError({ value: null, headers: [["a", 7]] }), "/headers/0/1");
  assert.equal(cborError({ value: null, headers: [[new Uint8Array(1), "b"]] }), "/headers/0/0");
  assert.equal(cborError({ value: null, timestamp: 1.5 }), "/timestamp");
  assert.equal(cborError({ value: null, partition: -1 }), "/partition");
});

test("recordToJson() writes valid UTF-8 as strings and other bytes as base64", () => {
  const stored: StoredRecord = {
    offset: 7,
    timestamp: 8,
    key: Uint8Array.of(0xff),
    value: bytesOf("\ufeffé"),
    headers: [{ key: "t", value: bytesOf("x") }, { key: "t", value: Uint8Array.of(0xc3) }, { key: "n", value: null }],
  };
  assert.equal(
    JSON.stringify(recordToJson(stored, 2)),
    '{"partition":2,"offset":7,"timestamp":8,"headers":[["t","x"],["t",{"b64":"ww=="}],["n",null]],"keyB64":"/w==","value":"\ufeffé"}',
  );
  assert.deepEqual(recordToJson({ offset: 0, timestamp: -1, key: null, value: null, headers: [] }), {
    offset: 0,
    timestamp: -1,
    value: null,
    headers: [],
  });
  assert.equal(recordToJson({ ...stored, value: Uint8Array.of(0xfe) }).valueB64, "/g==");
});

test("record encodings round-trip a fetched record in JSON and in CBOR", () => {
  const random = new SeededRandom(40);
  const bytesOrNull = () => random.pick([null, random.bytes(random.below(40)), bytesOf("text é"), new Uint8Array(0)]);
  for (let round = 0; round < 2_000; round++) {
    const stored: StoredRecord = {
      offset: random.uint32(),
      timestamp: random.uint32(),
      key: bytesOrNull(),
      value: bytesOrNull(),
      headers: Array.from({ length: random.below(3) }, () => ({ key: random.pick(["a", "é"]), value: bytesOrNull() })),
    };
    const { offset: _, ...record } = stored;
    const partition = random.below(5);
    const expected = { record, partition };
    const shown = JSON.parse(JSON.stringify(recordToJson(stored, partition)));
    assert.deepEqual(recordFromJson(shown, "", () => null), expected);
    const decoded = decodeCbor(encodeCbor(recordToCbor(stored, partition)), { depthMax: 64 });
    assert.ok(!isCborError(decoded));
    assert.deepEqual(recordFromCbor(decoded.value, ""), expected);
  }
});

test(`record decoders handle ${ROUNDS} mutated bodies without throwing`, () => {
  const random = new SeededRandom(41);
  const fields = {
    key: "k",
    valueB64: "AAE=",
    headers: [["a", "b"], ["c", { b64: "AA" }]],
    timestamp: 9,
    partition: 1,
  };
  const json = bytesOf(JSON.stringify(fields));
  const { valueB64: _, ...common } = { ...fields, headers: [["a", "b"], ["c", Uint8Array.of(0)]] };
  const cbor = encodeCbor({ ...common, value: Uint8Array.of(1, 2) });
  let records = 0;
  for (let round = 0; round < ROUNDS; round++) {
    const bytes = random.mutate(round % 2 === 0 ? json : cbor);
    if (round % 2 === 0) {
      let parsed: unknown;
      try {
        parsed = JSON.parse(new TextDecoder().decode(bytes));
      } catch {
        continue;
      }
      if (!isFieldError(recordFromJson(parsed, "", () => findRawValue(bytes)))) records++;
    } else {
      const decoded = decodeCbor(bytes, { depthMax: 64 });
      if (!isCborError(decoded) && !isFieldError(recordFromCbor(decoded.value, ""))) records++;
    }
  }
  assert.ok(records > ROUNDS / 100, `only ${records} bodies held a record`);
});
