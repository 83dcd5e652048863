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
  { config: { "$": "a config key that equals the type tag", "retention.ms": "5" } },
];

test("RPC codec round-trips a request", () => {
  const call = { method: "append", args: ARGS, metadataOffset: 12 };
  deepEqual(decodeRpcRequest(encodeRpcRequest(call)), call);
});

test("RPC codec omits undefined properties", () => {
  const [options] =
    decodeRpcRequest(encodeRpcRequest({ method: "fetch", args: [{ a: 1, b: undefined }], metadataOffset: 0 })).args;
  deepEqual(options, { a: 1 });
});

test("RPC codec preserves a record batch byte for byte", () => {
  const batch = batchOf(1, { records: 3 });
  const outcome = decodeRpcResponse(encodeRpcResponse({ value: [{ batches: [batch] }], metadataOffset: 4 }));
  ok("value" in outcome);
  const [{ batches }] = outcome.value as [{ batches: RecordBatch[] }];
  ok(batches[0] instanceof RecordBatch);
  deepEqual(batches[0].bytes, batch.bytes);
  equal(batches[0].recordCount, 3);
});

test("RPC codec round-trips undefined and null results", () => {
  for (const value of [undefined, null]) {
    deepEqual(decodeRpcResponse(encodeRpcResponse({ value, metadataOffset: 4 })), { value, metadataOffset: 4 });
  }
});

test("RPC codec preserves an error's code, message, field errors and details", () => {
  const errors = [{ pointer: "/records/0", detail: "no value" }];
  const error = new SentinelError("offset_mismatch", "The next offset is 4", { errors, details: { tail: 4 } });
  const outcome = decodeRpcResponse(encodeRpcResponse({ error }));
  ok("error" in outcome && outcome.error instanceof SentinelError);
  const { code, message, details } = outcome.error;
  deepEqual([code, message, outcome.error.errors, details], [error.code, error.message, errors, { tail: 4 }]);
});

test("RPC codec decodes an unknown error code from a newer version as internal", () => {
  const outcome = decodeRpcResponse(encodeCbor([{ $: "error", is: ["from_the_future", "Hm", [], {}] }]));
  ok("error" in outcome);
  equal(outcome.error.code, "internal");
});

test("RPC codec rejects malformed input only with invalid_request", () => {
  const written = [
    encodeRpcRequest({ method: "append", args: [...ARGS, batchOf(2)], metadataOffset: 12 }),
    encodeRpcResponse({ value: [batchOf(3), ...ARGS], metadataOffset: 5 }),
    encodeRpcResponse({ error: new SentinelError("not_leader", "Node 2 leads", { details: { leader: 2 } }) }),
  ];
  const random = new SeededRandom(1);
  let rejected = 0;
  for (let at = 0; at < 3_000; at += 1) {
    const bytes = random.mutate(written[at % written.length]!);
    for (const decode of [decodeRpcRequest, decodeRpcResponse]) {
      try {
        decode(bytes);
      } catch (thrown) {
        ok(thrown instanceof SentinelError && thrown.code === "invalid_request", String(thrown));
        rejected += 1;
      }
    }
  }
  ok(rejected > 3_000);
  for (const malformed of [{ $: "map", is: [1] }, { $: "error", is: ["internal", "a", [], 1] }, { $: "none" }]) {
    throws(() => decodeRpcResponse(encodeCbor([1, malformed])), { code: "invalid_request" });
  }
});
