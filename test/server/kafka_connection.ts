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

/** A Kafka client as far as tests of a whole server need one: a request at a time. */
export class KafkaConnection {
  readonly #connection;

  private constructor(connection: Connection) {
    this.#connection = connection;
  }

  static async open({ network }: Platform, address: { host: string; port: number }) {
    return new KafkaConnection(await network.connect(address));
  }

  /** Null: the broker has ended the connection. */
  async ask<Q extends AnySchema, A extends AnySchema>(
    api: KafkaApi<Q, A>,
    version: number,
    request: MessageInput<Q>,
  ): Promise<MessageValue<A> | null> {
    await this.#connection.write([requestFrame(api, version, request)]);
    let answer = new Uint8Array(0);
    while (answer.length < 4 || answer.length < 4 + new DataView(answer.buffer).getInt32(0)) {
      const chunk = await this.#connection.read();
      if (chunk === null) return null;
      answer = new Uint8Array([...answer, ...chunk]);
    }
    return readResponse(api, version, answer);
  }

  async plain(user: string, password: string): Promise<number> {
    const handshake = await this.ask(saslHandshakeApi, 1, { mechanism: "PLAIN" });
    deepEqual(handshake, { errorCode: 0, mechanisms: ["SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN"] });
    const answer = await this.ask(saslAuthenticateApi, 2, {
      authBytes: new TextEncoder().encode(`\0${user}\0${password}`),
    });
    return answer!.errorCode;
  }

  async scram(platform: Platform, mechanism: ScramMechanism, user: string, password: string) {
    equal((await this.ask(saslHandshakeApi, 1, { mechanism }))!.errorCode, 0);
    const client = new ScramClient(platform.pbkdf2, mechanism, { user, password }, "nonce");
    const first = await this.ask(saslAuthenticateApi, 2, { authBytes: client.first() });
    const last = await this.ask(saslAuthenticateApi, 2, { authBytes: (await client.final(first!.authBytes))! });
    equal(client.isAnsweredBy(last!.authBytes), last!.errorCode === 0);
    return last!.errorCode;
  }

  close(): void {
    this.#connection.close();
  }
}
