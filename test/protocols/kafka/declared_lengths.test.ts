/** What a request says of its own lengths and counts is not believed, whoever sends it: this is read before a sign-in. */
import { equal, ok } from "node:assert/strict";
import { test } from "node:test";
import { KAFKA_HANDLERS } from "../../../src/protocols/kafka/handlers.ts";
import { readRequest } from "../../../src/protocols/kafka/wire/codec.ts";
import { isSchemaError } from "../../../src/schema/message_schema.ts";
import { randomStruct } from "../../schema/random_value.ts";
import { SeededRandom } from "../../seeded_random.ts";
import { requestFrame } from "./request_frame.ts";

/** Lengths and counts of each form, much too large, −1 and −2; two of them are varints. */
const SAID: readonly (readonly number[])[] = [
  [0x7f, 0xff, 0xff, 0xff],
  [0xff, 0xff, 0xff, 0xff],
  [0xff, 0xff, 0xff, 0xfe],
  [0x7f, 0xff],
  [0xff, 0xfe],
  [0xff, 0xff, 0xff, 0xff, 0x0f],
  [0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x01],
  [0x00],
];
const PLACES_MAX = 80;

/** Everything that was made of a request: items of arrays and bytes of texts. An id has 16 bytes, or is a default. */
function sizeOf(value: unknown): number {
  if (typeof value === "string") return isUuid(value) ? 0 : value.length;
  if (value instanceof Uint8Array) return value.length;
  if (typeof value !== "object" || value === null) return 0;
  const own = Array.isArray(value) ? value.length : 0;
  return Object.values(value).reduce((sum: number, member) => sum + sizeOf(member), own);
}

function isUuid(text: string): boolean {
  return text.length === 22;
}

test("no length, count or null in a request makes more of it than its bytes, in any version of any API", () => {
  const random = new SeededRandom(1);
  let faults = 0;
  let values = 0;
  for (const { api, versions } of KAFKA_HANDLERS) {
    for (let version = versions.min; version <= versions.max; version += 1) {
      const request = randomStruct(random, api.request.fields, { version });
      const body = requestFrame(api, version, request as never).subarray(4);
      const step = Math.max(1, Math.ceil((body.length - 8) / PLACES_MAX));
      for (let at = 8 + random.below(step); at < body.length; at += step) {
        for (const said of SAID) {
          const changed = body.slice();
          changed.set(said.slice(0, body.length - at), at);
          const read = readRequest(changed, api, version);
          if (isSchemaError(read)) faults += 1;
          else {
            values += 1;
            ok(sizeOf(read.value) <= changed.length, `${api.name} v${version}, ${said} at ${at}`);
          }
        }
      }
    }
  }
  ok(faults > 1_000 && values > 1_000, `${faults} faults, ${values} values`);
});

/** By their numbers: what Kafka's brokers and controllers ask of each other. */
const OF_BROKERS: readonly number[] = [
  4,
  5,
  6,
  7,
  27,
  52,
  53,
  54,
  56,
  58,
  59,
  62,
  63,
  67,
  70,
  73,
  82,
  83,
  84,
  85,
  86,
  87,
];

test("nothing that only brokers may ask of each other is served to clients", () => {
  const served = new Set(KAFKA_HANDLERS.map(({ api }) => api.key));
  equal(OF_BROKERS.filter((key) => served.has(key)).join(), "");
});
