/**
 * Fuzzes the Kafka session for every API and version: framing, header and body decoding, and building and encoding an
 * error response. This target has no broker. `kafka_requests` uses a real one.
 */
import assert from "node:assert/strict";
import { SentinelError } from "../../../src/base/errors.ts";
import { UNLIMITED } from "../../../src/security/quotas.ts";
import { compareBytes } from "../../../src/bytes/compare_bytes.ts";
import { concatBytes } from "../../../src/bytes/concat.ts";
import { HandlerRegistry, type KafkaHandler, type KafkaServices } from "../../../src/protocols/kafka/handler.ts";
import { KAFKA_HANDLERS } from "../../../src/protocols/kafka/handlers.ts";
import { KafkaSession } from "../../../src/protocols/kafka/kafka_session.ts";
import { KAFKA_ERRORS } from "../../../src/protocols/kafka/wire/error_codes.ts";
import { FrameDecoder } from "../../../src/protocols/native/wire/frame_decoder.ts";
import { SchemaReader } from "../../../src/schema/schema_reader.ts";
import { SchemaWriter } from "../../../src/schema/schema_writer.ts";
import { ManualClock } from "../../manual_clock.ts";
import { readResponse } from "../../protocols/kafka/kafka_fixture.ts";
import { countIn, type Coverage } from "../coverage.ts";
import type { FuzzTarget } from "../fuzz_target.ts";
import { maybeMutate, rowOf, sampleRequests } from "./kafka_inputs.ts";

/** The error in every response. Its message is non-ASCII and too long for a one-byte length prefix. */
const FAILURE = { errorCode: KAFKA_ERRORS.UNKNOWN_SERVER_ERROR, errorMessage: `grün ${"x".repeat(200)}` };
const FRAME_BYTES_MAX = 1_048_576;

/** The cluster description, which is all that error responses need from the broker. */
const CLUSTER = {
  clusterId: "AAAAAAAAAAAAAAAAAAAAAQ",
  controller: 1,
  nodes: [{ id: 1, host: "broker.test", port: 9092, http: null }],
};

/** Wraps a real handler so that it decodes the request and returns its error response without doing any work. */
function failingHandler(handler: KafkaHandler, onRequest: (request: object, version: number) => void): KafkaHandler {
  return {
    ...handler,
    handle(request, context) {
      onRequest(request, context.apiVersion);
      return handler.fail(request, FAILURE, context);
    },
  };
}

/** Only one in this many requests is re-encoded, because that costs as much as all other checks together. */
const ROUND_TRIP_EVERY = 4;

/** Checks that a decoded request round-trips through the encoder. */
function checkRoundTrip({ api }: KafkaHandler, request: object, version: number): void {
  const written = encoded(api.request, request, version);
  const reader = new SchemaReader(written);
  const again = api.request.read(reader, version);
  reader.finish();
  assert.equal(reader.error, null, `${api.name} v${version}: the encoded request cannot be decoded`);
  assert.ok(
    compareBytes(encoded(api.request, again, version), written) === 0,
    `${api.name} v${version} does not round-trip`,
  );
}

function encoded(schema: KafkaHandler["api"]["request"], value: object, version: number): Uint8Array {
  const writer = new SchemaWriter();
  schema.write(writer, value as never, version);
  return concatBytes(writer.finish());
}

/** Frames the body, feeds it to the decoder in two chunks, and returns the decoded body. */
function throughFrame(body: Uint8Array): Uint8Array | null {
  const frame = new Uint8Array(4 + body.length);
  new DataView(frame.buffer).setInt32(0, body.length);
  frame.set(body, 4);
  const decoder = new FrameDecoder({ bodyBytesMax: FRAME_BYTES_MAX });
  const splitAt = (body.length * 7) % (frame.length + 1);
  decoder.push(frame.subarray(0, splitAt));
  const early = decoder.next();
  if (early instanceof Uint8Array) return early;
  if (early !== null) return null;
  decoder.push(frame.subarray(splitAt));
  const late = decoder.next();
  if (late instanceof Uint8Array) {
    assert.ok(compareBytes(late, body) === 0, "The decoded body differs from the input");
    return late;
  }
  assert.ok(late !== null, "The decoder did not return a complete frame");
  return null;
}

export const kafkaDecoding: FuzzTarget = {
  name: "kafka_decoding",
  weight: 180,
  inputsPerSubject: 100_000,
  open: async () => {
    const coverage: Coverage = new Map();
    const bugs: unknown[] = [];
    let row = "";
    let size = 0;
    const handlers = KAFKA_HANDLERS.map((handler) =>
      failingHandler(handler, (request, version) => {
        countIn(coverage, row, "decoded");
        if (size % ROUND_TRIP_EVERY === 0) checkRoundTrip(handler, request, version);
      })
    );
    const registry = new HandlerRegistry(handlers);
    const services: KafkaServices = {
      broker: {
        describeCluster: () => CLUSTER,
        security: { allowed: () => [], quota: UNLIMITED },
      } as unknown as KafkaServices["broker"],
      clock: new ManualClock(),
      nodeId: 1,
      onInternalError: (error) => void bugs.push(error.cause ?? error),
    };
    let session = new KafkaSession(services, registry, "10.0.0.1:5000");
    return {
      coverage,
      generate: (random) => maybeMutate(random, random.pick(random.pick(sampleRequests())), 8),
      async check(input) {
        const body = throughFrame(input);
        size = input.length;
        row = body === null ? "no frame" : rowOf(body, registry);
        countIn(coverage, row, "inputs");
        if (body === null) return;
        try {
          const response = await session.handle(body);
          if (bugs.length > 0) throw bugs[0];
          countIn(coverage, row, response === null ? "no response" : "responded");
          if (response !== null) checkResponse(body, concatBytes(response), registry);
        } catch (thrown) {
          // Kafka also closes the connection in this case. Any other error is a bug.
          if (!(thrown instanceof SentinelError) || thrown.code !== "invalid_request") throw thrown;
          countIn(coverage, row, "closed");
          session = new KafkaSession(services, registry, "10.0.0.1:5000");
        }
      },
    };
  },
};

/** Checks that a response is complete and matches the request's API, version and correlation id. */
export function checkResponse(body: Uint8Array, frame: Uint8Array, registry: HandlerRegistry): object {
  const view = new DataView(body.buffer, body.byteOffset, body.byteLength);
  const { api, versions } = registry.get(view.getInt16(0))!;
  const requestedVersion = view.getInt16(2);
  const isSupported = requestedVersion >= versions.min && requestedVersion <= versions.max;
  assert.ok(
    isSupported || api.name === "ApiVersions",
    `Unsupported ${api.name} v${requestedVersion} received a response`,
  );
  const value = readResponse(api, isSupported ? requestedVersion : 0, frame) as object;
  assert.equal(new DataView(frame.buffer, frame.byteOffset).getInt32(4), view.getInt32(4), "Correlation id mismatch");
  return value;
}
