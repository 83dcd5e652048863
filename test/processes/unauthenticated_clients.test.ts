/** Verifies that an unauthenticated client cannot exhaust the broker's memory or change its data. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { requestFrame as nativeFrame } from "../../bench/frame_client.ts";
import { createTopicRequest, produceRequest } from "../../bench/kafka_frames.ts";
import { createBatch } from "../../bench/payloads.ts";
import { residentBytes } from "../../bench/server_process.ts";
import { connectNative } from "../../src/client/native/native_client.ts";
import { KAFKA_HANDLERS } from "../../src/protocols/kafka/handlers.ts";
import { saslAuthenticateApi } from "../../src/protocols/kafka/wire/messages/sasl_authenticate.ts";
import { saslHandshakeApi } from "../../src/protocols/kafka/wire/messages/sasl_handshake.ts";
import { MESSAGE_TYPES, type MessageName } from "../../src/protocols/native/wire/message_types.ts";
import { adminPasswords, generateSecret } from "../../src/sasl/secret_file.ts";
import { inParallel } from "../../src/base/async.ts";
import { currentPlatform } from "../adapters/current.ts";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { requestFrame } from "../protocols/kafka/request_frame.ts";
import { randomStruct } from "../schema/random_value.ts";
import { SeededRandom } from "../seeded_random.ts";
import { bySize, deepTest } from "../test_size.ts";
import { addressOf, startBroker } from "./broker_process.ts";

const BYTES = bySize(0, 10_000_000, 500_000_000);
/** Generous, because the runtimes collect garbage lazily. */
const GROWTH_BYTES_MAX = 200_000_000;

/** Returns every request type, including writes, and the beginnings of oversized requests. */
function binaryInputs(random: SeededRandom): Uint8Array[] {
  const batch = createBatch(1, 100).bytes;
  const authenticate = (mechanism: string, message: string) =>
    Buffer.concat([
      requestFrame(saslHandshakeApi, 1, { mechanism }),
      requestFrame(saslAuthenticateApi, 2, { authBytes: Buffer.from(message) }),
      createTopicRequest("theirs", 1, {}),
    ]);
  return [
    createTopicRequest("theirs", 1, {}),
    produceRequest("theirs", 0, batch),
    authenticate("PLAIN", "\0admin\0wrong"),
    authenticate("SCRAM-SHA-256", "n,,n=admin,r=nonce"),
    ...KAFKA_HANDLERS.map(({ api, versions: { max: version } }) =>
      requestFrame(api, version, randomStruct(random, api.request.fields, { version }) as never)
    ),
    ...Object.keys(MESSAGE_TYPES).map((name) => nativeFrame(name as MessageName, { topic: "theirs", batch })),
    Buffer.concat(Array(500).fill(nativeFrame("ping", {}))),
    Buffer.concat([Uint8Array.of(6, 0, 0, 0), random.bytes(500_000)]),
    Buffer.concat([Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), random.bytes(100_000)]),
  ];
}

function httpInputs(): Uint8Array[] {
  const post =
    "POST /v1/topics/theirs/records HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Type: application/json";
  return [
    'Content-Length: 11\r\n\r\n{"value":1}',
    'Authorization: Bearer wrong\r\nContent-Length: 11\r\n\r\n{"value":1}',
    `Authorization: Bearer ${"x".repeat(100_000)}\r\n\r\n`,
    `Content-Length: 4000000\r\n\r\n${"[".repeat(500_000)}`,
  ].map((rest) => Buffer.from(`${post}\r\n${rest}`));
}

/** Sends `bytes` and resolves when the broker has closed the connection. */
function send(address: string, bytes: Uint8Array): Promise<unknown> {
  const socket = connect(addressOf(address.replace("http://", "")), () => socket.end(bytes));
  return new Promise((resolve) => socket.on("error", () => {}).on("close", resolve).resume());
}

/** Returns the partition directories and the contents of their segments. */
function contentOf(dataPath: string): unknown[] {
  return (readdirSync(dataPath, { recursive: true }) as string[]).filter((name) => /-\d+$|\.log$/.test(name)).sort()
    .map((name) => name.endsWith(".log") ? readFileSync(join(dataPath, name)) : name);
}

deepTest("broker handles hostile unauthenticated input in bounded memory and changes no data", async () => {
  const platform = currentPlatform();
  await using directory = await createTemporaryDirectory();
  const [dataPath, secretFile] = [join(directory.path, "data"), join(directory.path, "secret")];
  const secret = generateSecret(platform.random);
  writeFileSync(secretFile, secret, { mode: 0o600 });
  await using broker = await startBroker({ dataPath, args: ["--secret-file", secretFile] });
  const [before, startBytes] = [contentOf(dataPath), await residentBytes(broker.pid)];
  const random = new SeededRandom(6);
  for (let sentBytes = 0, round = 0; sentBytes < BYTES; round++) {
    for (const [address, inputs] of [[broker.binary, binaryInputs(random)], [broker.http, httpInputs()]] as const) {
      await inParallel(inputs.length, async (at) => {
        const bytes = round % 2 === 0 ? inputs[at]! : random.mutate(new Uint8Array(inputs[at]!));
        sentBytes += bytes.length;
        await send(address, bytes);
      });
    }
    const grownBytes = await residentBytes(broker.pid) - startBytes;
    assert.ok(grownBytes < GROWTH_BYTES_MAX, `${grownBytes} bytes more memory after ${sentBytes}`);
  }
  assert.deepEqual(contentOf(dataPath), before);
  assert.doesNotMatch(broker.errors, /\[ERROR\]/);
  const credentials = { user: "admin", password: (adminPasswords(secret) as readonly string[])[0]!, platform };
  const admin = await connectNative(platform.network, platform.clock, addressOf(broker.binary), { credentials });
  await admin.createTopic("theirs");
  admin.close();
  assert.notDeepEqual(contentOf(dataPath), before);
});
