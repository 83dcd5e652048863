import type { Connection, Network } from "../src/platform/network.ts";
import type { Clock } from "../src/platform/clock.ts";
import { errorCodeOf } from "./kafka_frames.ts";

/**
 * A Kafka protocol connection that pipelines requests and receives the responses in order. It does not decode
 * responses, so that it uses less CPU than the brokers that it measures.
 */
export class KafkaConnection {
  readonly #connection: Connection;
  readonly #waiting: { resolve: (response: Uint8Array) => void; reject: (reason: unknown) => void }[] = [];
  #unsent: Uint8Array[] = [];
  #isWriting = false;
  #isClosed = false;

  private constructor(connection: Connection) {
    this.#connection = connection;
    void this.#readResponses();
  }

  static async open(network: Network, port: number): Promise<KafkaConnection> {
    return new KafkaConnection(await network.connect({ host: "127.0.0.1", port }));
  }

  /** Sends a request frame and returns the response, starting at the correlation id. */
  send(frame: Uint8Array): Promise<Uint8Array> {
    this.#unsent.push(frame);
    if (!this.#isWriting) void this.#write();
    return new Promise((resolve, reject) => this.#waiting.push({ resolve, reject }));
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#connection.close();
  }

  async #write(): Promise<void> {
    this.#isWriting = true;
    try {
      while (this.#unsent.length > 0) {
        const slices = this.#unsent;
        this.#unsent = [];
        await this.#connection.write(slices);
      }
    } catch (thrown) {
      this.#fail(thrown);
    }
    this.#isWriting = false;
  }

  async #readResponses(): Promise<void> {
    const buffer = new FrameBuffer();
    try {
      while (!this.#isClosed) {
        const chunk = await this.#connection.read();
        if (chunk === null) throw new Error("The broker closed the connection");
        buffer.push(chunk);
        for (let frame = buffer.nextFrame(); frame !== null; frame = buffer.nextFrame()) {
          this.#waiting.shift()?.resolve(frame);
        }
      }
    } catch (thrown) {
      this.#fail(thrown);
    }
  }

  #fail(thrown: unknown): void {
    if (this.#isClosed) return;
    this.close();
    for (const waiting of this.#waiting.splice(0)) waiting.reject(thrown);
  }
}

/** Buffers received bytes and splits them into frames, each of which has a four-byte length prefix. */
class FrameBuffer {
  #chunks: Uint8Array[] = [];
  #bytes = 0;

  push(chunk: Uint8Array): void {
    this.#chunks.push(chunk);
    this.#bytes += chunk.length;
  }

  /** Returns the next complete frame without its length prefix, or null. */
  nextFrame(): Uint8Array | null {
    if (this.#bytes < 4) return null;
    const first = this.#chunks[0]!;
    const length = viewOf(first.length >= 4 ? first : this.#joined()).getInt32(0);
    if (this.#bytes < 4 + length) return null;
    const all = this.#joined();
    this.#chunks = all.length === 4 + length ? [] : [all.subarray(4 + length)];
    this.#bytes -= 4 + length;
    return all.subarray(4, 4 + length);
  }

  #joined(): Uint8Array {
    if (this.#chunks.length > 1) {
      const all = new Uint8Array(this.#bytes);
      let at = 0;
      for (const chunk of this.#chunks) {
        all.set(chunk, at);
        at += chunk.length;
      }
      this.#chunks = [all];
    }
    return this.#chunks[0]!;
  }
}

function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

const LEADER_WAIT_MS_MAX = 10_000;

/**
 * Retries a Produce request until it succeeds or `LEADER_WAIT_MS_MAX` elapses. A Kafka broker learns about a new topic
 * shortly after the controller has created it.
 */
export async function produceWithRetry(connection: KafkaConnection, frame: Uint8Array, clock: Clock): Promise<void> {
  const endMs = clock.monotonicMs() + LEADER_WAIT_MS_MAX;
  while (errorCodeOf("produce", await connection.send(frame)) !== 0 && clock.monotonicMs() < endMs) {
    await new Promise<void>((resolve) => void clock.after(20, resolve));
  }
}
