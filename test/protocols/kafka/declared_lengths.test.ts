/** Verifies that declared lengths and counts are not trusted. Requests are parsed before the client authenticates. */
import { equal, ok } from "node:assert/strict";
import { test } from "node:test";
import { KAFKA_HANDLERS } from "../../../src/protocols/kafka/handlers.ts";
import { readRequest } from "../../../src/protocols/kafka/wire/codec.ts";
import { isSchemaError } from "../../../src/schema/message_schema.ts";
import { randomStruct } from "../../schema/random_value.ts";
import { SeededRandom } from "../../seeded_random.ts";
import { requestFrame } from "./request_frame.ts";
import { deepTest } from "../../test_size.ts";

/** Invalid lengths and counts in each encoding: far too large, −1, −2 and zero. Two of them are varints. */
const BAD_LENGTHS: readonly (readonly number[])[] = [
  [0x7f, 0xff, 0xff, 0xff],
  [0xff, 0xff, 0xff, 0xff],
  [0xff, 0xff, 0xff, 0xfe],
  [0x7f, 0xff],
  [0xff, 0xfe],
  [0xff, 0xff, 0xff, 0xff, 0x0f],
  [0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x01],
  [0x00],
];
const POSITIONS_MAX = 80;

/**
 * The decoded size of a request: array items plus string and byte lengths. UUIDs are excluded as they can be defaults.
 */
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

deepTest("readRequest never decodes more data than the request contains, in any version of any API", () => {
  const random = new SeededRandom(1);
  let errors = 0;
  let values = 0;
  for (const { api, versions } of KAFKA_HANDLERS) {
    for (let version = versions.min; version <= versions.max; version += 1) {
      const request = randomStruct(random, api.request.fields, { version });
      const body = requestFrame(api, version, request as never).subarray(4);
      const step = Math.max(1, Math.ceil((body.length - 8) / POSITIONS_MAX));
      for (let at = 8 + random.below(step); at < body.length; at += step) {
        for (const length of BAD_LENGTHS) {
          const changed = body.slice();
          changed.set(length.slice(0, body.length - at), at);
          const read = readRequest(changed, api, version);
          if (isSchemaError(read)) errors += 1;
          else {
            values += 1;
            ok(sizeOf(read.value) <= changed.length, `${api.name} v${version}, ${length} at ${at}`);
          }
        }
      }
    }
  }
  ok(errors > 1_000 && values > 1_000, `${errors} errors, ${values} values`);
});

/** The API keys of Kafka's inter-broker and controller APIs, except WriteTxnMarkers, which admin tools also use. */
const INTER_BROKER_API_KEYS: readonly number[] = [
  4,
  5,
  6,
  7,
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

test("KAFKA_HANDLERS exposes no inter-broker API", () => {
  const served = new Set(KAFKA_HANDLERS.map(({ api }) => api.key));
  equal(INTER_BROKER_API_KEYS.filter((key) => served.has(key)).join(), "");
});
