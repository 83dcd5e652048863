/** Fuzzes the JSON depth check, the JSON record encoding, and the CLI's JSON Lines input. */
import assert from "node:assert/strict";
import { readJsonLine } from "../../../src/cli/input.ts";
import { jsonDepthExceeds } from "../../../src/http/request_body.ts";
import { LIMITS } from "../../../src/base/limits.ts";
import { findRawValue } from "../../../src/records/raw_json.ts";
import { isFieldError, recordFromJson, recordToJson } from "../../../src/records/record_encoding.ts";
import type { FuzzTarget } from "../fuzz_target.ts";
import { anyValue, hostileJson, nearlyRecord } from "../grammar.ts";
import { mutate } from "../mutation.ts";
import { allowErrors } from "./documented_errors.ts";

const decoder = new TextDecoder();

function depthOf(value: unknown): number {
  if (typeof value !== "object" || value === null) return 0;
  return 1 + Math.max(0, ...Object.values(value).map(depthOf));
}

/** A non-string value must be stored as equivalent JSON without insignificant whitespace. */
function checkValueText(record: unknown, stored: Uint8Array | null): void {
  const { value } = record as { value?: unknown };
  if (value === undefined || value === null || typeof value === "string") return;
  const text = decoder.decode(stored!);
  assert.deepEqual(JSON.parse(text), value);
  assert.doesNotMatch(text.replaceAll(/"(?:[^"\\]|\\.)*"/g, ""), /\s/);
}

export const jsonRecords: FuzzTarget = {
  name: "json_records",
  weight: 80,
  inputsPerSubject: 1_000_000,
  open: async () => ({
    generate(random) {
      const value = random.below(6) === 0 ? anyValue(random, 4) : nearlyRecord(random, "json");
      const bytes = hostileJson(random, value);
      return random.below(3) === 0 ? mutate(random, bytes) : bytes;
    },
    check(input) {
      try {
        readJsonLine(input, 1);
      } catch (thrown) {
        allowErrors(thrown, ["invalid_record"]);
      }
      const isDeep = jsonDepthExceeds(input, LIMITS.bodyDepthMax);
      let value: unknown;
      try {
        value = JSON.parse(decoder.decode(input));
      } catch {
        return;
      }
      if (!isDeep) {
        assert.ok(depthOf(value) <= LIMITS.bodyDepthMax, "The depth check accepted JSON that exceeds the limit");
      }
      const decoded = recordFromJson(value, "/records/0", () => findRawValue(input));
      if (isFieldError(decoded)) return;
      const { record } = decoded;
      checkValueText(value, record.value);
      // An accepted record must round-trip through its JSON output.
      const stored = { ...record, offset: 0, timestamp: record.timestamp ?? 0 };
      const again = recordFromJson(JSON.parse(JSON.stringify(recordToJson(stored))), "", () => null);
      assert.ok(!isFieldError(again), "The JSON output of a record is not valid input");
      assert.deepEqual(again.record.value, record.value);
      assert.deepEqual(again.record.key, record.key);
      assert.deepEqual(again.record.headers, record.headers);
    },
  }),
};
