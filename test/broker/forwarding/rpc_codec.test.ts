import { deepEqual, equal, ok, throws } from "node:assert/strict";
import { test } from "node:test";
import { SentinelError } from "../../../src/base/errors.ts";
import {
  decodeRpcRequest,
  decodeRpcResponse,
  encodeRpcRequest,
  encodeRpcResponse,
} from "../../../src/broker/forwarding/rpc_codec.ts";
import { encodeCbor } from "../../../src/cbor/encode_cbor.ts";
import { RecordBatch } from "../../../src/records/record_batch.ts";
import { SeededRandom } from "../../seeded_random.ts";
import { batchOf } from "../../storage/log_fixture.ts";

const ARGS = [
  "orders",
  null,
  undefined,
  -1,
  0.5,
  true,
  { key: new Uint8Array([1, 2]), value: null, headers: [["a", new Uint8Array(0)]] },
  { producer: { producerId: 7n, sequences: new Map([[0, 3], [2, 9]]) } },
  { config: { "$": "a setting of this name", "retention.ms": "5" } },
];

test("a call between nodes is read as it was written", () => {
  const call = { method: "append", args: ARGS, metadataOffset: 12 };
  deepEqual(decodeRpcRequest(encodeRpcRequest(call)), call);
});

test("a member without a value is left out", () => {
  const [options] =
    decodeRpcRequest(encodeRpcRequest({ method: "fetch", args: [{ a: 1, b: undefined }], metadataOffset: 0 })).args;
  deepEqual(options, { a: 1 });
});

test("a record batch goes through byte for byte", () => {
  const batch = batchOf(1, { records: 3 });
  const outcome = decodeRpcResponse(encodeRpcResponse({ value: [{ batches: [batch] }], metadataOffset: 4 }));
  ok("value" in outcome);
  const [{ batches }] = outcome.value as [{ batches: RecordBatch[] }];
  ok(batches[0] instanceof RecordBatch);
  deepEqual(batches[0].bytes, batch.bytes);
  equal(batches[0].recordCount, 3);
});

test("an answer may be nothing at all", () => {
  for (const value of [undefined, null]) {
    deepEqual(decodeRpcResponse(encodeRpcResponse({ value, metadataOffset: 4 })), { value, metadataOffset: 4 });
  }
});

test("an error keeps its code, its text, its faults and its facts", () => {
  const errors = [{ pointer: "/records/0", detail: "no value" }];
  const error = new SentinelError("offset_mismatch", "The next offset is 4", { errors, facts: { tail: 4 } });
  const outcome = decodeRpcResponse(encodeRpcResponse({ error }));
  ok("error" in outcome && outcome.error instanceof SentinelError);
  const { code, message, facts } = outcome.error;
  deepEqual([code, message, outcome.error.errors, facts], [error.code, error.message, errors, { tail: 4 }]);
});

test("an error of a later version is internal", () => {
  const outcome = decodeRpcResponse(encodeCbor([{ $: "error", is: ["from_the_future", "Hm", [], {}] }]));
  ok("error" in outcome);
  equal(outcome.error.code, "internal");
});

test("bytes that no node has written are refused, whatever they are", () => {
  const written = [
    encodeRpcRequest({ method: "append", args: [...ARGS, batchOf(2)], metadataOffset: 12 }),
    encodeRpcResponse({ value: [batchOf(3), ...ARGS], metadataOffset: 5 }),
    encodeRpcResponse({ error: new SentinelError("not_leader", "Node 2 leads", { facts: { leader: 2 } }) }),
  ];
  const random = new SeededRandom(1);
  let refused = 0;
  for (let at = 0; at < 3_000; at += 1) {
    const bytes = random.mutate(written[at % written.length]!);
    for (const decode of [decodeRpcRequest, decodeRpcResponse]) {
      try {
        decode(bytes);
      } catch (thrown) {
        ok(thrown instanceof SentinelError && thrown.code === "invalid_request", String(thrown));
        refused += 1;
      }
    }
  }
  ok(refused > 3_000);
  for (const made of [{ $: "map", is: [1] }, { $: "error", is: ["internal", "a", [], 1] }, { $: "none" }]) {
    throws(() => decodeRpcResponse(encodeCbor([1, made])), { code: "invalid_request" });
  }
});
