/** Generates the values and strings of a hostile or buggy client: syntactically valid, but unexpected. */
import type { CborInput } from "../../src/cbor/encode_cbor.ts";
import type { SeededRandom } from "../seeded_random.ts";
import { randomBytes } from "./mutation.ts";

const NUMBERS = [
  0,
  -0,
  1,
  -1,
  2,
  3,
  0.5,
  -1.5,
  255,
  256,
  1_000,
  10_000,
  10_001,
  65_536,
  2_147_483_647,
  2_147_483_648,
  4_294_967_296,
  -2_147_483_649,
  Number.MAX_SAFE_INTEGER,
  Number.MIN_SAFE_INTEGER,
  1e300,
  5e-324,
  1_048_576,
  52_428_800,
  52_428_801,
] as const;

/** Strings with a special meaning to some layer: paths, prototype properties, terminators and numbers. */
export const TEXTS = [
  "",
  "a",
  "orders",
  "t",
  "0",
  "-1",
  "1e3",
  "__proto__",
  "constructor",
  "toString",
  "..",
  ".",
  "../../etc/passwd",
  "..%2f..%2fetc",
  "%00",
  "\0",
  "a\0b",
  "a/b",
  "a b",
  "é",
  "\u{1f600}",
  "\ufeff",
  "\u202e",
  "true",
  "null",
  "earliest",
  "latest",
  "@0",
  "@9007199254740993",
  "18446744073709551616",
  "a".repeat(249),
  "a".repeat(250),
  "\r\n",
  "'\"<>&;",
  "NaN",
] as const;

const SETTINGS = [
  "retention.ms",
  "retention.bytes",
  "segment.bytes",
  "cleanup.policy",
  "max.message.bytes",
  "min.insync.replicas",
  "index.interval.bytes",
  "message.timestamp.type",
  "compression.type",
  "storage.engine",
  "durability",
] as const;
const SETTING_VALUES = [
  "1000",
  "-1",
  "-2",
  "0",
  "007",
  "1e3",
  "",
  "delete",
  "compact",
  "LogAppendTime",
  "CreateTime",
  "producer",
  "gzip",
  "fsync",
  "os",
  "interval",
  "log",
  "lsm",
  "1048576",
  "1048575",
  "67108864",
  "67108865",
  "9223372036854775807",
  "99999999999999999999",
] as const;

export function anyText(random: SeededRandom): string {
  if (random.below(3) > 0) return random.pick(TEXTS);
  return Array.from({ length: random.below(20) }, () => String.fromCharCode(random.below(0x300))).join("");
}

/** Generates an arbitrary CBOR value, nested at most `depth` containers deep. */
export function anyValue(random: SeededRandom, depth = 3): CborInput {
  switch (random.below(depth > 0 ? 9 : 6)) {
    case 0:
      return random.pick(NUMBERS);
    case 1:
      return anyText(random);
    case 2:
      return randomBytes(random, random.below(30));
    case 3:
      return random.pick([null, true, false]);
    case 4:
      return random.uint32() - 2_147_483_648;
    case 5:
      return random.below(4);
    case 6:
      return Array.from({ length: random.below(5) }, () => anyValue(random, depth - 1));
    case 7:
      return Object.fromEntries(
        Array.from({ length: random.below(5) }, () => [keyOf(random), anyValue(random, depth - 1)]),
      );
    default: {
      // Nest deeply enough to exceed the parsers' depth limits.
      let nested: CborInput = 0;
      for (let level = random.below(80); level > 0; level--) nested = level % 2 === 0 ? [nested] : { a: nested };
      return nested;
    }
  }
}

function keyOf(random: SeededRandom): string {
  const key = anyText(random);
  // Assigning `__proto__` would set the object's prototype, so that key is introduced at the byte level instead.
  return key === "__proto__" ? "__prot__" : key;
}

/** Generates a map whose fields are usually valid, but sometimes arbitrary or missing. May add an unknown field. */
export function nearly(
  random: SeededRandom,
  fields: Readonly<Record<string, (random: SeededRandom) => CborInput>>,
): { [key: string]: CborInput } {
  const result: { [key: string]: CborInput } = {};
  for (const [name, generate] of Object.entries(fields)) {
    const roll = random.below(14);
    if (roll === 0) continue;
    result[name] = roll === 1 ? anyValue(random, 2) : generate(random);
  }
  if (random.below(10) === 0) result[keyOf(random)] = anyValue(random, 1);
  return result;
}

export function nearlyTopic(random: SeededRandom): string {
  return random.below(8) === 0 ? anyText(random) : random.pick(["orders", "t", "u"]);
}

export function nearlyConfig(random: SeededRandom): CborInput {
  const entries = Array.from({ length: random.below(4) }, (): [string, CborInput] => [
    random.below(8) === 0 ? keyOf(random) : random.pick(SETTINGS),
    random.below(12) === 0 ? anyValue(random, 1) : random.pick(SETTING_VALUES),
  ]);
  return Object.fromEntries(entries);
}

/**
 * Generates an almost valid record in the JSON or CBOR encoding, which may include the base64 fields of the JSON
 * encoding.
 */
export function nearlyRecord(random: SeededRandom, encoding: "json" | "cbor"): CborInput {
  const bytes = (inner: SeededRandom): CborInput =>
    encoding === "json"
      ? random.pick(TEXTS)
      : random.below(2) === 0
      ? randomBytes(inner, inner.below(12))
      : anyText(inner);
  const b64 = (inner: SeededRandom): CborInput =>
    inner.pick(["AAE=", "3q2+7w==", "AAE", "A", "====", "A A=", "", "_-8="]);
  const fields: Record<string, (random: SeededRandom) => CborInput> = {};
  if (random.below(3) === 0) fields["key"] = bytes;
  if (random.below(8) === 0) fields["keyB64"] = b64;
  if (random.below(10) > 0) fields["value"] = random.below(3) === 0 ? (inner) => anyValue(inner, 3) : bytes;
  // Having both `value` and `valueB64` is an error in itself.
  if (random.below(8) === 0) fields["valueB64"] = b64;
  if (random.below(3) === 0) {
    fields["headers"] = (inner) =>
      Array.from({ length: inner.below(4) }, (): CborInput => [
        anyText(inner),
        inner.below(3) === 0 ? (encoding === "json" ? { b64: b64(inner) } : randomBytes(inner, 3)) : bytes(inner),
      ]);
  }
  if (random.below(4) === 0) fields["timestamp"] = (inner) => inner.pick(NUMBERS);
  if (random.below(4) === 0) fields["partition"] = (inner) => inner.pick([0, 0, 1, 2, 77, -1]);
  return nearly(random, fields);
}

const HOSTILE_JSON = [
  '"__proto__":{"x":1},',
  '"value":1,"value":2,',
  "1e999",
  "9007199254740993",
  '"\\ud800"',
  '"\\u0000"',
  '"\\udc00\\ud800"',
  "[[[[[[[[[[",
  '{"a":',
  "-",
  "01",
  "\u2028",
  "\ufeff",
  '"\\x"',
  "NaN",
  "'",
  '"valueB64":"AAE=",',
  '"constructor":1,',
  ",,",
] as const;

const encoder = new TextEncoder();

/**
 * Encodes a value as JSON, and sometimes inserts a token that JSON parsers disagree on. Byte strings become strings.
 */
export function hostileJson(random: SeededRandom, value: CborInput): Uint8Array {
  let text = JSON.stringify(value, (_, member) => member instanceof Uint8Array ? [...member].join() : member) ?? "";
  if (random.below(4) === 0) {
    const positions = [...text].flatMap((character, at) => "{[,:".includes(character) ? [at + 1] : []);
    const at = positions.length === 0 ? 0 : random.pick(positions);
    text = text.slice(0, at) + random.pick(HOSTILE_JSON) + text.slice(at);
  }
  return encoder.encode(text);
}
