/** A minimal Kafka protocol connection. It pipelines requests and matches responses by correlation id. */
import { concatBytes } from "../../src/bytes/concat.ts";
import type { Connection } from "../../src/platform/network.ts";
import type { KafkaApi } from "../../src/protocols/kafka/wire/api.ts";
import { saslAuthenticateApi } from "../../src/protocols/kafka/wire/messages/sasl_authenticate.ts";
import { saslHandshakeApi } from "../../src/protocols/kafka/wire/messages/sasl_handshake.ts";
import { ScramClient } from "../../src/sasl/scram.ts";
import { ADMIN } from "../../src/sasl/secret_file.ts";
import type { AnySchema, MessageInput, MessageValue } from "../../src/schema/message_schema.ts";
import { currentPlatform } from "../adapters/current.ts";
import { addressOf } from "../processes/broker_process.ts";
import { readResponse } from "../protocols/kafka/kafka_fixture.ts";
import { requestFrame } from "../protocols/kafka/request_frame.ts";

export class KafkaConnection {
  readonly #connection: Connection;
  readonly #pending = new Map<number, { resolve: (frame: Uint8Array) => void; reject: (reason: unknown) => void }>();
  #correlationId = 0;
  #writing: Promise<void> = Promise.resolve();
  #failure: Error | null = null;

  private constructor(connection: Connection) {
    this.#connection = connection;
    void this.#readResponses();
  }

  /** Connects to `host:port`. With a password, it authenticates as the admin user. */
  static async open(address: string, password?: string): Promise<KafkaConnection> {
    const { network, pbkdf2 } = currentPlatform();
    const connection = new KafkaConnection(await network.connect(addressOf(address)));
    if (password === undefined) return connection;
    const mechanism = "SCRAM-SHA-256";
    const scram = new ScramClient(pbkdf2, mechanism, { user: ADMIN, password }, crypto.randomUUID());
    await connection.call(saslHandshakeApi, 1, { mechanism });
    const { authBytes } = await connection.call(saslAuthenticateApi, 1, { authBytes: scram.first() });
    await connection.call(saslAuthenticateApi, 1, { authBytes: (await scram.final(authBytes))! });
    return connection;
  }

  /**
   * Sends a request and returns its response, or throws if the connection closes first. Requests are sent in call
   * order.
   */
  async call<Q extends AnySchema, A extends AnySchema>(
    api: KafkaApi<Q, A>,
    version: number,
    value: MessageInput<Q>,
  ): Promise<MessageValue<A>> {
    if (this.#failure !== null) throw this.#failure;
    const correlationId = ++this.#correlationId;
    const frame = requestFrame(api, version, value, { correlationId });
    const response = new Promise<Uint8Array>((resolve, reject) =>
      this.#pending.set(correlationId, { resolve, reject })
    );
    this.#writing = this.#writing.then(() => this.#connection.write([frame])).catch((thrown) => this.#fail(thrown));
    return readResponse(api, version, await response);
  }

  close(): void {
    this.#fail(new Error("The connection was closed"));
  }

  async #readResponses(): Promise<void> {
    let buffered = new Uint8Array(0);
    try {
      while (true) {
        const bytes = await this.#connection.read();
        if (bytes === null) throw new Error("The broker closed the connection");
        buffered = concatBytes([buffered, bytes]) as Uint8Array<ArrayBuffer>;
        while (buffered.length >= 4) {
          const view = new DataView(buffered.buffer, buffered.byteOffset);
          const end = 4 + view.getInt32(0);
          if (buffered.length < end) break;
          const correlationId = view.getInt32(4);
          this.#pending.get(correlationId)?.resolve(buffered.slice(0, end));
          this.#pending.delete(correlationId);
          buffered = buffered.slice(end);
        }
      }
    } catch (thrown) {
      this.#fail(thrown);
    }
  }

  #fail(thrown: unknown): void {
    this.#failure ??= thrown instanceof Error ? thrown : new Error(String(thrown));
    this.#connection.close({ abort: true });
    for (const { reject } of this.#pending.values()) reject(this.#failure);
    this.#pending.clear();
  }
}
