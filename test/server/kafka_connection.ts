import { deepEqual, equal } from "node:assert/strict";
import type { Platform } from "../../src/platform/platform.ts";
import type { Connection } from "../../src/platform/network.ts";
import { saslAuthenticateApi } from "../../src/protocols/kafka/wire/messages/sasl_authenticate.ts";
import { saslHandshakeApi } from "../../src/protocols/kafka/wire/messages/sasl_handshake.ts";
import { ScramClient, type ScramMechanism } from "../../src/sasl/scram.ts";
import type { KafkaApi } from "../../src/protocols/kafka/wire/api.ts";
import type { AnySchema, MessageInput, MessageValue } from "../../src/schema/message_schema.ts";
import { readResponse } from "../protocols/kafka/kafka_fixture.ts";
import { requestFrame } from "../protocols/kafka/request_frame.ts";

/** A minimal Kafka client for server tests, with one request in flight at a time. */
export class KafkaConnection {
  readonly #connection;

  private constructor(connection: Connection) {
    this.#connection = connection;
  }

  static async open({ network }: Platform, address: { host: string; port: number }) {
    return new KafkaConnection(await network.connect(address));
  }

  /** Sends a request and returns its response, or null if the broker closed the connection. */
  async ask<Q extends AnySchema, A extends AnySchema>(
    api: KafkaApi<Q, A>,
    version: number,
    request: MessageInput<Q>,
  ): Promise<MessageValue<A> | null> {
    await this.#connection.write([requestFrame(api, version, request)]);
    let response = new Uint8Array(0);
    while (response.length < 4 || response.length < 4 + new DataView(response.buffer).getInt32(0)) {
      const chunk = await this.#connection.read();
      if (chunk === null) return null;
      response = new Uint8Array([...response, ...chunk]);
    }
    return readResponse(api, version, response);
  }

  async plain(user: string, password: string): Promise<number> {
    const handshake = await this.ask(saslHandshakeApi, 1, { mechanism: "PLAIN" });
    deepEqual(handshake, { errorCode: 0, mechanisms: ["SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN", "OAUTHBEARER"] });
    const response = await this.ask(saslAuthenticateApi, 2, {
      authBytes: new TextEncoder().encode(`\0${user}\0${password}`),
    });
    return response!.errorCode;
  }

  async scram(platform: Platform, mechanism: ScramMechanism, user: string, password: string) {
    equal((await this.ask(saslHandshakeApi, 1, { mechanism }))!.errorCode, 0);
    const client = new ScramClient(platform.pbkdf2, mechanism, { user, password }, "nonce");
    const first = await this.ask(saslAuthenticateApi, 2, { authBytes: client.first() });
    const last = await this.ask(saslAuthenticateApi, 2, { authBytes: (await client.final(first!.authBytes))! });
    equal(client.verifyServerFinal(last!.authBytes), last!.errorCode === 0);
    return last!.errorCode;
  }

  close(): void {
    this.#connection.close();
  }
}
