/** Sends every API its most amplifying requests, and verifies that the broker's memory stays within its budgets. */
import { deepEqual, doesNotMatch, match, ok } from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { requestFrame } from "../../bench/frame_client.ts";
import { createRecords } from "../../bench/payloads.ts";
import { residentBytes } from "../../bench/server_process.ts";
import { LIMITS } from "../../src/base/limits.ts";
import { buildRecordBatch } from "../../src/records/build_batch.ts";
import { compressBatch } from "../../src/records/compressed_batch.ts";
import { UUID_NONE } from "../../src/schema/schema_reader.ts";
import { currentPlatform } from "../adapters/current.ts";
import { type Amplifier, AMPLIFIERS, OWN, type Scene } from "../security/amplifying_requests.ts";
import { bySize, deepTest } from "../test_size.ts";
import { RawSocket, startTenants } from "./tenants.ts";

/** The list lengths. At release size, one is just below the limit of a request and one far above it. */
const ITEMS = bySize([], [500], [2_000, 78_000, 900_000]);
const PARTITIONS = bySize(0, 100, 2_000);
/** The connections that send each request at the same time. */
const COPIES = bySize(0, 1, 4);
/** The decompressed size of the first batch in the attacker's topic. */
const STORED_BOMB_BYTES = bySize(0, 2_000_000, 60_000_000);
/** Requests at the size limit follow each other faster than the runtimes collect their garbage, which is not charged. */
const GARBAGE_BYTES_MAX = bySize(0, 0, 2 * LIMITS.requestMemoryBytesMax);
const GROWTH_BYTES_MAX = LIMITS.binaryBytesMax + LIMITS.requestMemoryBytesMax + GARBAGE_BYTES_MAX;
const IS_THOROUGH = bySize(false, false, true);
/** The requests that each API receives without credentials. */
const UNAUTHENTICATED_REQUESTS = bySize(0, 2, Infinity);
const HTTP2_FRAME_HEADER_BYTES = 9;
/** HEADERS, RST_STREAM and GOAWAY. */
const HTTP2_RESPONSE_TYPES = [1, 3, 7];

test("every Kafka API, native message, gRPC method and HTTP route has amplifying requests", () => {
  const scene = { items: 2, isThorough: false, token: "token", topicId: UUID_NONE, batch: new Uint8Array(1) };
  const missing = AMPLIFIERS.filter(({ requests }) => [...requests(scene)].length < 2);
  deepEqual(missing.map(({ api }) => api), []);
});

/** Returns the highest resident set size so far, or the current one where the system does not record that. */
async function peakBytes(pid: number): Promise<number> {
  const status = await readFile(`/proc/${pid}/status`, "utf8").catch(() => "");
  const kibibytes = /^VmHWM:\s+(\d+) kB$/m.exec(status)?.[1];
  return kibibytes === undefined ? await residentBytes(pid) : Number(kibibytes) * 1024;
}

/** Sends `bytes`, and waits for the first byte of the response or the end of the connection. Reads no further. */
async function send(client: RawSocket, protocol: Amplifier["protocol"], { token }: Scene, bytes: Uint8Array) {
  if (token !== null && protocol === "kafka") await client.authenticateKafka("attacker");
  if (token !== null && protocol === "native") await client.authenticateNative(token);
  client.socket.write(bytes);
  if (protocol !== "grpc") return void await client.read(1);
  while (true) {
    const header = await client.read(HTTP2_FRAME_HEADER_BYTES);
    if (header === null || HTTP2_RESPONSE_TYPES.includes(header[3]!)) return;
    await client.read(header.readUIntBE(0, 3));
  }
}

/** Gives the attacker's topic records and its group offsets, so that responses can be large. */
async function prepare(
  { admin, broker, token }: Awaited<ReturnType<typeof startTenants>>,
): Promise<Omit<Scene, "items" | "isThorough" | "token">> {
  const { compression } = currentPlatform();
  const zeros = buildRecordBatch([{ key: null, value: new Uint8Array(STORED_BOMB_BYTES), headers: [] }], {
    nowMs: Date.now(),
  });
  using attacker = new RawSocket(broker.binary);
  await attacker.authenticateNative(token);
  const bomb = await compressBatch(zeros, "gzip", compression);
  match(String(await attacker.call(requestFrame("produce", { topic: OWN, partition: 0, batch: bomb.bytes }))), /acks/);
  await admin.produce({ topic: OWN, partition: 0 }, createRecords(500, 1_000));
  const metadata = "m".repeat(LIMITS.offsetMetadataBytesMax);
  const offsets = Array.from(
    { length: PARTITIONS },
    (_, partition) => ({ topic: OWN, partition, offset: 0, metadata }),
  );
  await admin.groups.commit(OWN, offsets);
  const inFuture = { key: null, value: null, headers: [], timestamp: Date.now() + 10 ** 12 };
  const invalid = buildRecordBatch(Array(LIMITS.recordErrorsMax).fill(inFuture), { nowMs: 0 });
  const { bytes: batch } = await compressBatch(invalid, "gzip", compression);
  return { batch, topicId: (await admin.fetch({ topic: OWN, partition: 0, offset: "latest" })).topicId! };
}

deepTest("amplifying requests stay within the memory budget and do not affect other principals", async () => {
  await using tenants = await startTenants(OWN, PARTITIONS);
  const { broker } = tenants;
  const prepared = { ...await prepare(tenants), isThorough: IS_THOROUGH };
  const scenes = ITEMS.flatMap((items) => [null, tenants.token].map((token): Scene => ({ ...prepared, items, token })));
  const startBytes = await residentBytes(broker.pid);
  for (const { protocol, api, requests } of AMPLIFIERS) {
    for (const scene of scenes) {
      let count = 0;
      for (const [what, bytes] of requests(scene)) {
        const address = protocol === "http" ? broker.http : broker.binary;
        const clients = Array.from({ length: COPIES }, () => new RawSocket(address));
        await Promise.all(clients.map((client) => send(client, protocol, scene, bytes)));
        const grownBytes = await peakBytes(broker.pid) - startBytes;
        const name = `${protocol} ${api} (${what}; ${scene.items} items; ${scene.token ? "narrow" : "no"} token)`;
        ok(grownBytes < GROWTH_BYTES_MAX, `${grownBytes} bytes more memory after ${name}`);
        for (const { socket } of clients) socket.destroy();
        if (scene.token === null && ++count === UNAUTHENTICATED_REQUESTS) break;
      }
    }
    await tenants.assertVictimWorks();
    doesNotMatch(broker.errors, /\[ERROR\]/, api);
  }
});
