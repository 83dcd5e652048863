/** A raw HTTP test client, because a library would not send most of what the suites need. */
import assert from "node:assert/strict";
import * as net from "node:net";
import * as tls from "node:tls";
import { enableTlsBackpressure } from "../../adapters/node/tls_back_pressure.ts";

/** Sends arbitrary bytes and records everything that it receives. */
export class RawClient {
  text = "";
  isClosed = false;
  readonly connected: Promise<void>;
  readonly closed: Promise<void>;
  readonly #socket: net.Socket;
  #onText: (() => void) | null = null;

  /** With `authorities`, connects over TLS and trusts those CAs. */
  constructor(port: number, authorities?: string) {
    const to = { port, host: "127.0.0.1", noDelay: true };
    if (authorities === undefined) {
      this.#socket = net.connect(to);
    } else {
      const encrypted = tls.connect({ ...to, ca: authorities }, () => enableTlsBackpressure(encrypted));
      this.#socket = encrypted;
    }
    this.#socket.on("data", (chunk) => {
      this.text += chunk.toString("latin1");
      this.#onText?.();
    });
    this.#socket.on("error", () => {});
    this.connected = new Promise((resolve) => this.#socket.on("connect", resolve));
    this.closed = new Promise((resolve) =>
      this.#socket.on("close", () => {
        this.isClosed = true;
        this.#onText?.();
        resolve();
      })
    );
  }

  send(text: string | Uint8Array): void {
    this.#socket.write(text);
  }

  /** Sends `chunk` `count` times with backpressure, or until the connection closes. Returns how many were sent. */
  async sendMany(chunk: Uint8Array, count: number): Promise<number> {
    for (let sent = 0; sent < count; sent++) {
      if (this.isClosed) return sent;
      if (!this.#socket.write(chunk)) {
        await Promise.race([new Promise((resolve) => this.#socket.once("drain", resolve)), this.closed]);
      }
    }
    return count;
  }

  /** Waits until `wanted` has been received `times` times. Fails if the connection closes first. */
  async until(wanted: string, times = 1): Promise<void> {
    while (this.text.split(wanted).length <= times) {
      assert.ok(
        !this.isClosed,
        `the connection closed: expected ${JSON.stringify(wanted)}, got ${JSON.stringify(this.text)}`,
      );
      await new Promise<void>((resolve) => this.#onText = resolve);
    }
  }

  /** Waits until a total of `min(chars, atMost)` characters has been received or the connection closes. */
  async untilChars(chars: number, atMost: number): Promise<void> {
    while (this.text.length < Math.min(chars, atMost) && !this.isClosed) {
      await new Promise<void>((resolve) => this.#onText = resolve);
    }
  }

  pause(): void {
    this.#socket.pause();
  }

  resume(): void {
    this.#socket.resume();
  }

  end(): void {
    this.#socket.destroy();
  }

  get status(): number {
    return Number(/^HTTP\/1\.1 (\d{3})/.exec(this.text)?.[1] ?? 0);
  }
}

export const GET = "GET /a HTTP/1.1\r\nHost: localhost\r\n\r\n";
export const postHead = (headers: string): string => `POST /b HTTP/1.1\r\nHost: localhost\r\n${headers}\r\n\r\n`;
