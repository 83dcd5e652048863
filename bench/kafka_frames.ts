/** Encodes Kafka requests that can be sent repeatedly, and checks their responses for errors. */
import { ByteWriter } from "../src/bytes/byte_writer.ts";

/**
 * The key and version of each API. These versions predate the flexible encoding, and every broker since Kafka 2.1
 * supports them.
 */
const APIS = {
  produce: [0, 7],
  fetch: [1, 4],
  createTopics: [19, 2],
  apiVersions: [18, 0],
} as const;
const TIMEOUT_MS = 30_000;
/** The size of a response header, which holds only the correlation id. */
const CORRELATION_BYTES = 4;

function requestFrame(api: keyof typeof APIS, bytesExpected: number, write: (writer: ByteWriter) => void): Uint8Array {
  const writer = new ByteWriter(bytesExpected + 64);
  const [key, version] = APIS[api];
  writer.int32(0);
  writer.int16(key);
  writer.int16(version);
  writer.int32(1);
  writeString(writer, "bench");
  write(writer);
  const frame = writer.written.slice();
  viewOf(frame).setInt32(0, frame.length - 4);
  return frame;
}

function writeString(writer: ByteWriter, text: string): void {
  const bytes = new TextEncoder().encode(text);
  writer.int16(bytes.length);
  writer.bytes(bytes);
}

export function apiVersionsRequest(): Uint8Array {
  return requestFrame("apiVersions", 0, () => {});
}

/** Encodes a Produce request with one batch for one partition and `acks=all`. */
export function produceRequest(topic: string, partition: number, batch: Uint8Array): Uint8Array {
  return requestFrame("produce", batch.length, (writer) => {
    writer.int16(-1);
    writer.int16(-1);
    writer.int32(TIMEOUT_MS);
    writer.int32(1);
    writeString(writer, topic);
    writer.int32(1);
    writer.int32(partition);
    writer.int32(batch.length);
    writer.bytes(batch);
  });
}

/** Encodes a Fetch request for up to `bytesMax` bytes at `offset`, with a maximum wait of 0. */
export function fetchRequest(topic: string, partition: number, offset: number, bytesMax: number): Uint8Array {
  return requestFrame("fetch", 64, (writer) => {
    writer.int32(-1);
    writer.int32(0);
    writer.int32(0);
    writer.int32(bytesMax);
    writer.int8(0);
    writer.int32(1);
    writeString(writer, topic);
    writer.int32(1);
    writer.int32(partition);
    writer.int64(offset);
    writer.int32(bytesMax);
  });
}

export function createTopicRequest(
  topic: string,
  partitions: number,
  config: Readonly<Record<string, string>>,
  replicas = 1,
): Uint8Array {
  return requestFrame("createTopics", 64, (writer) => {
    writer.int32(1);
    writeString(writer, topic);
    writer.int32(partitions);
    writer.int16(replicas);
    writer.int32(0);
    writer.int32(Object.keys(config).length);
    for (const [name, value] of Object.entries(config)) {
      writeString(writer, name);
      writeString(writer, value);
    }
    writer.int32(TIMEOUT_MS);
    writer.int8(0);
  });
}

/**
 * Returns the error code of a response. Returns −1 unless the response has exactly one topic and, for Produce and
 * Fetch, exactly one partition.
 */
export function errorCodeOf(kind: "produce" | "fetch" | "createTopics", response: Uint8Array): number {
  const view = viewOf(response);
  // Fetch v4 and CreateTopics v2 responses start with the throttle time.
  let at = CORRELATION_BYTES + (kind === "produce" ? 0 : 4);
  if (view.getInt32(at) !== 1) return -1;
  at += 4;
  at += 2 + view.getInt16(at);
  if (kind === "createTopics") return view.getInt16(at);
  if (view.getInt32(at) !== 1) return -1;
  return view.getInt16(at + 8);
}

/** Throws if the response has an error code. */
export function assertSuccess(kind: "produce" | "fetch" | "createTopics", response: Uint8Array): void {
  const code = errorCodeOf(kind, response);
  if (code !== 0) throw new Error(`The ${kind} request failed with error code ${code}`);
}

function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}
