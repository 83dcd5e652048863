/** A broker with authentication, an attacker with narrow permissions, and a victim whose requests must keep working. */
import { equal } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { writeFileSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { join } from "node:path";
import { requestFrame as nativeFrame } from "../../bench/frame_client.ts";
import { httpRequest, sendHttpRequest } from "../../bench/http_client.ts";
import { assertSuccess, fetchRequest, produceRequest } from "../../bench/kafka_frames.ts";
import { createBatch } from "../../bench/payloads.ts";
import type { AclRule, Operation, Resource } from "../../src/base/acl_rule.ts";
import { connectNative } from "../../src/client/native/native_client.ts";
import { saslAuthenticateApi } from "../../src/protocols/kafka/wire/messages/sasl_authenticate.ts";
import { saslHandshakeApi } from "../../src/protocols/kafka/wire/messages/sasl_handshake.ts";
import { adminPasswords, generateSecret } from "../../src/sasl/secret_file.ts";
import { currentPlatform } from "../adapters/current.ts";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { requestFrame } from "../protocols/kafka/request_frame.ts";
import { HANG_MS_MAX } from "../test_timeout.ts";
import { addressOf, startBroker } from "./broker_process.ts";

const PASSWORD = "a-long-password";
const VICTIM = "victim";
const platform = currentPlatform();

/** A client socket that reads only while `read` is waiting. */
export class RawSocket implements Disposable {
  readonly socket: Socket;
  #received = Buffer.alloc(0);
  #isClosed = false;
  #wake: () => void = () => {};

  constructor(address: string) {
    this.socket = connect({ ...addressOf(address.replace("http://", "")), noDelay: true });
    this.socket.on("error", () => {}).on("close", () => {
      this.#isClosed = true;
      this.#wake();
    });
    this.socket.on("data", (chunk: Buffer) => {
      this.#received = Buffer.concat([this.#received, chunk]);
      this.socket.pause();
      this.#wake();
    });
  }

  /** Returns the next `count` bytes, or null if the connection closes first. */
  async read(count: number): Promise<Buffer | null> {
    while (this.#received.length < count) {
      if (this.#isClosed) return null;
      const woken = new Promise<void>((resolve) => this.#wake = resolve);
      this.socket.resume();
      await woken;
    }
    const bytes = this.#received.subarray(0, count);
    this.#received = this.#received.subarray(count);
    return bytes;
  }

  /** Sends a Kafka or native frame, and returns the body of the response. */
  async call(frame: Uint8Array): Promise<Buffer> {
    this.socket.write(frame);
    const length = await this.read(4);
    if (length === null) throw new Error("The broker closed the connection");
    return (await this.read(length.readInt32BE()))!;
  }

  async authenticateKafka(user: string): Promise<void> {
    await this.call(requestFrame(saslHandshakeApi, 1, { mechanism: "PLAIN" }));
    const authBytes = Buffer.from(`\0${user}\0${PASSWORD}`);
    equal((await this.call(requestFrame(saslAuthenticateApi, 0, { authBytes }))).readInt16BE(4), 0);
  }

  async authenticateNative(token: string): Promise<void> {
    await this.call(nativeFrame("hello", { versions: [1], client: "test", token }));
  }

  [Symbol.dispose](): void {
    this.socket.destroy();
  }
}

/** Starts the broker. The user and the token `attacker` may read and write the topic `own`, and use the group `own`. */
export async function startTenants(own: string, partitions: number) {
  const directory = await createTemporaryDirectory();
  const [secretFile, secret] = [join(directory.path, "secret"), generateSecret(platform.random)];
  writeFileSync(secretFile, secret, { mode: 0o600 });
  const broker = await startBroker({ args: ["--secret-file", secretFile] });
  const admin = await connectNative(platform.network, platform.clock, addressOf(broker.binary), {
    credentials: { user: "admin", password: (adminPasswords(secret) as readonly string[])[0]!, platform },
    requestTimeoutMs: HANG_MS_MAX,
  });
  const addTenant = async (user: string, name: string): Promise<string> => {
    const granted: [Operation, Resource][] = [["read", "topic"], ["write", "topic"], ["read", "group"]];
    const rules = [...granted, ["describe_configs", "topic"] as const].map(([operation, resource]): AclRule => (
      { permission: "allow", operation, resource, pattern: "literal", name }
    ));
    await admin.security.setPassword(user, PASSWORD, platform);
    await admin.security.createAcls(rules.map((rule) => ({ ...rule, principal: `User:${user}`, host: "*" })));
    return (await admin.security.createToken({ name: user, rules, expiresMs: null })).token;
  };
  await admin.createTopic(own, { partitions });
  await admin.createTopic(VICTIM);
  const [token, victimToken] = [await addTenant("attacker", own), await addTenant(VICTIM, VICTIM)];
  return {
    broker,
    admin,
    token,
    assertVictimWorks: () => produceAndConsume(broker, victimToken),
    async [Symbol.asyncDispose](): Promise<void> {
      admin.close();
      await broker.kill();
      await directory[Symbol.asyncDispose]();
    },
  };
}

/** Uses new connections, and requests that are large enough to be charged. Nothing is retried. */
async function produceAndConsume({ binary, http }: { binary: string; http: string }, token: string): Promise<void> {
  using kafka = new RawSocket(binary);
  await kafka.authenticateKafka(VICTIM);
  assertSuccess("produce", await kafka.call(produceRequest(VICTIM, 0, createBatch(1, 20_000).bytes)));
  assertSuccess("fetch", await kafka.call(fetchRequest(VICTIM, 0, 0, 1)));
  const headers = { authorization: `Bearer ${token}` };
  const { port } = addressOf(http);
  const topic = `/v1/topics/${VICTIM}`;
  await sendHttpRequest(platform.network, port, httpRequest("POST", `${topic}/raw`, headers, new Uint8Array(20_000)));
  await sendHttpRequest(platform.network, port, httpRequest("GET", `${topic}/partitions/0/records?limit=1`, headers));
}
