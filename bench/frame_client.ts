import { LIMITS } from "../src/base/limits.ts";
import { concatBytes } from "../src/bytes/concat.ts";
import type { Connection, Network } from "../src/platform/network.ts";
import type { ClientTls } from "../src/platform/tls.ts";
import { encodeFrame, frameType } from "../src/protocols/native/wire/frame.ts";
import { FrameDecoder, isFrameError } from "../src/protocols/native/wire/frame_decoder.ts";
import { ERROR_REPLY, MESSAGE_TYPES, type MessageName } from "../src/protocols/native/wire/message_types.ts";
import { type Payload, writePayload } from "../src/protocols/native/wire/payload.ts";
import type { LoadClient } from "./load.ts";

/** Encodes a native request once, so that it can be sent repeatedly. */
export function requestFrame(name: MessageName, payload: Payload): Uint8Array {
  return concatBytes(encodeFrame(MESSAGE_TYPES[name], 1, writePayload(payload)));
}

interface FrameClientOptions {
  readonly network: Network;
  readonly port: number;
  /** The requests to send, in round-robin order. */
  readonly frames: readonly Uint8Array[];
  readonly inFlight: number;
  readonly tls?: ClientTls;
}

/**
 * A native protocol connection with several requests in flight. The client must use less CPU than the servers that it
 * measures, so it only checks each reply's type and does not match request ids: each reply completes the oldest pending
 * `exchange`.
 */
export class FrameLoadClient {
  readonly #connection: Connection;
  readonly #frames: readonly Uint8Array[];
  readonly #decoder = new FrameDecoder({ bodyBytesMax: LIMITS.frameBytesMax });
  readonly #waiting: { resolve: () => void; reject: (reason: unknown) => void }[] = [];
  #unsent: Uint8Array[] = [];
  #isWriting = false;
  #nextFrame = 0;
  #isClosed = false;

  private constructor(connection: Connection, frames: readonly Uint8Array[]) {
    this.#connection = connection;
    this.#frames = frames;
    void this.#readReplies();
  }

  /** Opens one connection and returns `inFlight` clients for `runLoad` that share it. */
  static async open({ network, port, frames, inFlight, tls }: FrameClientOptions): Promise<LoadClient[]> {
    const client = new FrameLoadClient(await network.connect({ host: "127.0.0.1", port }, tls), frames);
    return Array.from({ length: inFlight }, () => ({
      exchange: () => client.#exchange(),
      close: () => client.#close(),
    }));
  }

  #exchange(): Promise<void> {
    this.#unsent.push(this.#frames[this.#nextFrame]!);
    this.#nextFrame = (this.#nextFrame + 1) % this.#frames.length;
    if (!this.#isWriting) void this.#write();
    return new Promise((resolve, reject) => this.#waiting.push({ resolve, reject }));
  }

  #close(): void {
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

  async #readReplies(): Promise<void> {
    try {
      while (!this.#isClosed) {
        const chunk = await this.#connection.read();
        if (chunk === null) throw new Error("The server closed the connection");
        this.#decoder.push(chunk);
        for (let body = this.#decoder.next(); body !== null; body = this.#decoder.next()) {
          if (isFrameError(body)) throw new Error(body.error);
          if (frameType(body) === ERROR_REPLY) {
            throw new Error(`The server sent an error reply: ${new TextDecoder().decode(body)}`);
          }
          this.#waiting.shift()?.resolve();
        }
      }
    } catch (thrown) {
      this.#fail(thrown);
    }
  }

  #fail(thrown: unknown): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#connection.close();
    for (const waiting of this.#waiting.splice(0)) waiting.reject(thrown);
  }
}

/** Sends one request on a new connection and returns the reply frame, including its length prefix. */
export async function sendFrame(network: Network, port: number, frame: Uint8Array): Promise<Uint8Array> {
  const connection = await network.connect({ host: "127.0.0.1", port });
  const decoder = new FrameDecoder({ bodyBytesMax: LIMITS.frameBytesMax });
  try {
    await connection.write([frame]);
    while (true) {
      const chunk = await connection.read();
      if (chunk === null) throw new Error("The server closed the connection");
      decoder.push(chunk);
      const body = decoder.next();
      if (body === null) continue;
      if (isFrameError(body)) throw new Error(body.error);
      if (frameType(body) === ERROR_REPLY) {
        throw new Error(`The server sent an error reply: ${new TextDecoder().decode(body)}`);
      }
      const reply = new Uint8Array(4 + body.length);
      new DataView(reply.buffer).setUint32(0, body.length);
      reply.set(body, 4);
      return reply;
    }
  } finally {
    connection.close();
  }
}
