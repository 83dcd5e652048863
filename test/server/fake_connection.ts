/** A connection whose peer is the test, which can send chunks, inspect writes and stall. */
import { PlatformError } from "../../src/base/errors.ts";
import { POISON_BYTE } from "../../src/bytes/buffer_pool.ts";
import type { Cancel, Clock } from "../../src/platform/clock.ts";
import type { Connection } from "../../src/platform/network.ts";

export class FakeConnection implements Connection {
  readonly peer: string;
  readonly tls = null;
  /** Bytes that were written, in order. */
  readonly written: number[] = [];
  /** Chunks that have not been read yet. */
  readonly unread: (Uint8Array | null)[] = [];
  closed: "no" | "closed" | "aborted" = "no";
  /** Set to simulate a peer that stops reading. */
  isStalled = false;
  #wakeReader: (() => void) | null = null;
  #failWrite: (() => void) | null = null;

  constructor(peer = "127.0.0.1:1") {
    this.peer = peer;
  }

  /** Delivers bytes from the peer. Null half-closes the connection. */
  send(chunk: Uint8Array | null): void {
    this.unread.push(chunk);
    this.#wakeReader?.();
  }

  async read(): Promise<Uint8Array | null> {
    while (this.unread.length === 0) {
      if (this.closed !== "no") return null;
      await new Promise<void>((resolve) => this.#wakeReader = resolve);
    }
    return this.unread.shift()!;
  }

  recycle(chunk: Uint8Array): void {
    chunk.fill(POISON_BYTE);
  }

  async write(slices: readonly Uint8Array[]): Promise<void> {
    if (this.isStalled) {
      await new Promise<void>((_, reject) => {
        this.#failWrite = () => reject(new PlatformError("closed", "write to", this.peer));
      });
    }
    for (const slice of slices) for (const byte of slice) this.written.push(byte);
  }

  close(options: { abort?: boolean } = {}): void {
    if (this.closed === "no") this.closed = options.abort === true ? "aborted" : "closed";
    this.#failWrite?.();
    this.#wakeReader?.();
  }
}

/** A clock that advances only when the test calls `pass`. */
export class ManualClock implements Clock {
  #nowMs = 1_000_000;
  #calls: { atMs: number; run: () => void }[] = [];

  nowMs(): number {
    return Math.floor(this.#nowMs);
  }

  monotonicMs(): number {
    return this.#nowMs;
  }

  after(delayMs: number, run: () => void): Cancel {
    const call = { atMs: this.#nowMs + delayMs, run };
    this.#calls.push(call);
    return () => {
      this.#calls = this.#calls.filter((other) => other !== call);
    };
  }

  /** Advances time in at most 20 steps of at least 100 ms, running due timers in order. */
  async pass(durationMs: number): Promise<void> {
    const endMs = this.#nowMs + durationMs;
    const stepMs = Math.max(100, durationMs / 20);
    while (this.#nowMs < endMs) {
      this.#nowMs = Math.min(endMs, this.#nowMs + stepMs);
      const due = this.#calls.filter((call) => call.atMs <= this.#nowMs).sort((a, b) => a.atMs - b.atMs);
      this.#calls = this.#calls.filter((call) => !due.includes(call));
      for (const call of due) call.run();
      await turns();
    }
  }
}

/** Yields to the event loop `count` times so that pending work can run. */
export async function turns(count = 5): Promise<void> {
  for (let turn = 0; turn < count; turn++) await new Promise((resolve) => setTimeout(resolve, 0));
}
