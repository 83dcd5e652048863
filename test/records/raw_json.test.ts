import assert from "node:assert/strict";
import { test } from "node:test";
import { findRawValues, hasLoneSurrogate, type ValueLocation } from "../../src/records/raw_json.ts";
import { SeededRandom } from "../seeded_random.ts";
import { deepTest } from "../test_size.ts";

const bytesOf = (text: string) => new TextEncoder().encode(text);
const textsOf = (document: string, place: ValueLocation) =>
  findRawValues(bytesOf(document), place).map((text) => text === null ? null : new TextDecoder().decode(text));

test("findRawValues() extracts values from a list, an envelope, a single record and bare values", () => {
  const list = ' [ {"key":"a","value":{"x": 1}} , {"value":1.0,"value":2.0},{}, 7, {"value":"a b"} ] ';
  const found = ['{"x":1}', "2.0", null, null, '"a b"'];
  assert.deepEqual(textsOf(list, { records: "list", value: "member" }), found);
  const envelope = `{"other":[[]],"records":[{"value":9}],"records" : ${list}}`;
  assert.deepEqual(textsOf(envelope, { records: "member", value: "member" }), found);
  assert.deepEqual(
    textsOf(envelope.replaceAll("records", "r\\u0065cords"), { records: "member", value: "member" }),
    found,
  );
  assert.deepEqual(textsOf(' {"value" : [ 1 ] } ', { records: "document", value: "member" }), ["[1]"]);
  assert.deepEqual(textsOf('[ 1.0 ,"a, b",{"a" : [ ] },[ ]]', { records: "list", value: "record" }), [
    "1.0",
    '"a, b"',
    '{"a":[]}',
    "[]",
  ]);
  assert.deepEqual(textsOf(" 1e5 ", { records: "document", value: "record" }), ["1e5"]);
  for (const empty of ["[]", " [ ] "]) assert.deepEqual(textsOf(empty, { records: "list", value: "record" }), []);
});

deepTest("findRawValues() agrees with JSON.parse on any valid JSON", () => {
  const random = new SeededRandom(51);
  const sample = bytesOf('[{"key":"k\\\\","value":{"a":[1.50,"x\\"y",null],"é":{}}} , {"value":[true,[],"\\u00e9"]}]');
  let compared = 0;
  for (let round = 0; round < 20_000; round++) {
    const bytes = random.mutate(sample);
    let parsed: unknown;
    try {
      parsed = JSON.parse(new TextDecoder("utf-8", { fatal: true }).decode(bytes));
    } catch {
      continue;
    }
    const parse = (text: Uint8Array | null) => text === null ? undefined : JSON.parse(new TextDecoder().decode(text));
    assert.deepEqual(findRawValues(bytes, { records: "document", value: "record" }).map(parse), [parsed]);
    if (!Array.isArray(parsed)) continue;
    assert.deepEqual(findRawValues(bytes, { records: "list", value: "record" }).map(parse), parsed);
    const values = parsed.map((item) => item?.value);
    assert.deepEqual(findRawValues(bytes, { records: "list", value: "member" }).map(parse), values);
    compared += 1;
  }
  assert.ok(compared > 300, `only ${compared} were JSON`);
});

test("hasLoneSurrogate() detects only unpaired surrogate escapes", () => {
  const cases: readonly (readonly [string, boolean])[] = [
    ["\\ud83d\\ude00", false],
    ["\\uD83D\\uDE00\\ud83d\\ude00", false],
    ["\\ud83d", true],
    ["\\ud83d\\n", true],
    ["\\ud83dx\\ude00", true],
    ["\\ude00\\ud83d", true],
    ["\\\\ud83d", false],
    ["\\\\\\ud83d", true],
    ["\\u00e9\\\\", false],
    ["plain", false],
  ];
  for (const [text, expected] of cases) assert.equal(hasLoneSurrogate(bytesOf(`"${text}"`)), expected, text);
});
