/** A producer that continues after errors and records every outcome in a ledger. */
import { type ErrorCode, SentinelError } from "../../src/base/errors.ts";
import type { NativeClient } from "../../src/client/native/native_client.ts";
import type { BrokerProcess } from "../processes/broker_process.ts";
import type { Ledger } from "../processes/ledger.ts";

const encoder = new TextEncoder();
let writerCount = 0;

export class Writer {
  readonly #client: NativeClient;
  readonly #ledger: Ledger;
  readonly #name: string;
  #sentCount = 0;

  private constructor(client: NativeClient, ledger: Ledger) {
    writerCount += 1;
    this.#client = client;
    this.#ledger = ledger;
    this.#name = `w${writerCount}`;
  }

  static async open(broker: BrokerProcess, ledger: Ledger): Promise<Writer> {
    return new Writer(await broker.connect(), ledger);
  }

  /**
   * Produces `count` records of `chars` characters each. Returns the error code, or null if they were acknowledged. Set
   * `mayBeStored` if an error does not imply that the records are absent, as after a failed sync.
   */
  async send(
    topic: string,
    partition: number,
    { count = 1, chars = 100, mayBeStored = false }: {
      readonly count?: number;
      readonly chars?: number;
      readonly mayBeStored?: boolean;
    } = {},
  ): Promise<ErrorCode | null> {
    const values = Array.from({ length: count }, () => {
      this.#sentCount += 1;
      return `${this.#name}.${this.#sentCount}:`.padEnd(chars, "x");
    });
    this.#ledger.sending(values);
    const records = values.map((value) => ({ key: null, value: encoder.encode(value), headers: [] }));
    try {
      const { acks } = await this.#client.produce({ topic, partition }, records);
      values.forEach((value, index) => this.#ledger.acknowledged(topic, partition, acks[0]!.first + index, value));
      return null;
    } catch (thrown) {
      if (!(thrown instanceof SentinelError)) throw thrown;
      if (!mayBeStored) this.#ledger.rejected(values);
      return thrown.code;
    }
  }

  close(): void {
    this.#client.close();
  }
}
