/**
 * A simulated TCP connection. The stream is split into segments at arbitrary bytes. Segments arrive in order, each
 * after its own delay, and one read may return several. Unread bytes are limited, which applies backpressure to the
 * writer.
 */
import { assert } from "../../src/base/assert.ts";
import { PlatformError } from "../../src/base/errors.ts";
import { POISON_BYTE } from "../../src/bytes/buffer_pool.ts";
import { crc32c } from "../../src/bytes/crc32c.ts";
import type { Address, Connection } from "../../src/platform/network.ts";
import type { SimulatedNetworks } from "./network.ts";
import type { ProcessEventQueue } from "./process_events.ts";

/** The most bytes between the writer and the reader, modeling both socket buffers. */
const WINDOW_BYTES = 256 * 1024;
const READ_BYTES_MAX = 64 * 1024;

interface Pending<Value> {
  readonly resolve: (value: Value) => void;
  readonly reject: (reason: PlatformError) => void;
}

/** Data, end of stream (FIN) or a reset (RST). */
type Segment = Uint8Array | "end" | "reset";

/** Both ends of a new connection. */
export function connectPair(
  networks: SimulatedNetworks,
  addresses: { readonly client: Address; readonly server: Address },
): [SimulatedConnection, SimulatedConnection] {
  const client = new SimulatedConnection(networks, addresses.client, addresses.server);
  const server = new SimulatedConnection(networks, addresses.server, addresses.client);
  client.join(server);
  server.join(client);
  return [client, server];
}

export class SimulatedConnection implements Connection {
  readonly peer: string;
  readonly tls = null;
  readonly #networks: SimulatedNetworks;
  readonly #from: string;
  readonly #to: string;
  readonly #events: ProcessEventQueue | undefined;
  #other: SimulatedConnection | null = null;
  // Sending.
  #unsent: Uint8Array[] = [];
  #windowBytes = 0;
  #writer: Pending<void> | null = null;
  #inFlight: Segment[] = [];
  /** Segments that became due while the link was blocked. */
  #overdue = 0;
  #lastArrivalUs = 0;
  // Receiving.
  #arrived: Uint8Array[] = [];
  #reader: Pending<Uint8Array | null> | null = null;
  #hasEnded = false;
  #failure: PlatformError | null = null;
  #isClosed = false;
  #isDead = false;

  constructor(networks: SimulatedNetworks, from: Address, to: Address) {
    this.#networks = networks;
    this.#from = from.host;
    this.#to = to.host;
    this.#events = networks.hostOf(from.host)?.events;
    this.peer = `${to.host}:${to.port}`;
  }

  join(other: SimulatedConnection): void {
    this.#other = other;
  }

  isBetween(one: string, other: string): boolean {
    return (this.#from === one && this.#to === other) || (this.#from === other && this.#to === one);
  }

  // -- Connection interface ------------------------------------------------------------------------------------------

  read(): Promise<Uint8Array | null> {
    assert(this.#reader === null, "A read is already in progress");
    if (this.#isClosed) return Promise.reject(new PlatformError("closed", "read from", this.peer));
    if (this.#arrived.length > 0) return Promise.resolve(this.#take());
    if (this.#failure !== null) return Promise.reject(this.#failure);
    if (this.#hasEnded) return Promise.resolve(null);
    return new Promise((resolve, reject) => this.#reader = { resolve, reject });
  }

  recycle(chunk: Uint8Array): void {
    chunk.fill(POISON_BYTE);
  }

  write(slices: readonly Uint8Array[]): Promise<void> {
    assert(this.#writer === null, "A write is already in progress");
    if (this.#isClosed) return Promise.reject(new PlatformError("closed", "write to", this.peer));
    if (this.#failure !== null) return Promise.reject(this.#failure);
    this.#unsent = slices.filter((slice) => slice.length > 0);
    return new Promise((resolve, reject) => {
      this.#writer = { resolve, reject };
      this.#send();
    });
  }

  close(options: { abort?: boolean } = {}): void {
    if (this.#isClosed || this.#isDead) return;
    this.#isClosed = true;
    // If a write is incomplete, reset the connection so that the peer does not see a clean end of stream.
    this.#transmit(options.abort === true || this.#unsent.length > 0 ? "reset" : "end", this.#networks.delayUs());
    this.#stop(new PlatformError("closed", "use", this.peer));
  }

  // -- Fault injection -----------------------------------------------------------------------------------------------

  /** Breaks the connection. This side notices after `delayUs`. */
  lose(delayUs: number): void {
    this.#networks.scheduler.after(delayUs, "connection lost", () => this.#fail());
  }

  /** This side's process has died. Its pending calls never complete, and the peer gets a reset after `noticeUs`. */
  die(noticeUs: number): void {
    this.#isDead = true;
    this.#reader = this.#writer = null;
    this.#unsent = [];
    this.#transmit("reset", noticeUs);
    this.#networks.forget(this);
  }

  /** Resumes delivery after the link from `from` to `to` is unblocked. */
  resume(from: string, to: string): void {
    if (this.#from !== from || this.#to !== to) return;
    for (; this.#overdue > 0; this.#overdue--) this.#scheduleArrival(this.#networks.delayUs(), 0);
    if (this.#writer !== null) this.#send();
  }

  // -- Sending ------------------------------------------------------------------------------------------------------

  #send(): void {
    const { random, timing } = this.#networks;
    if (this.#networks.isCongested(this.#from, this.#to)) return;
    while (this.#unsent.length > 0) {
      const slice = this.#unsent[0]!;
      const bytesMax = Math.min(slice.length, READ_BYTES_MAX);
      // Wait until a full segment fits. Filling every small gap would degenerate into tiny segments.
      if (this.#windowBytes + bytesMax > WINDOW_BYTES) return;
      const length = random.chance(1, 2) ? bytesMax : Math.min(bytesMax, 1 + random.below(timing.segmentBytesMax));
      if (length === slice.length) this.#unsent.shift();
      else this.#unsent[0] = slice.subarray(length);
      this.#windowBytes += length;
      this.#transmit(slice.slice(0, length), this.#networks.delayUs());
    }
    const writer = this.#writer;
    this.#writer = null;
    if (writer !== null) this.#notify(() => writer.resolve());
  }

  #transmit(segment: Segment, delayUs: number): void {
    this.#inFlight.push(segment);
    this.#scheduleArrival(delayUs, typeof segment === "string" ? segment.length : crc32c(segment));
  }

  /** Schedules the arrival of whichever segment is oldest at that time, so that delays never reorder the stream. */
  #scheduleArrival(delayUs: number, payload: number): void {
    const { scheduler } = this.#networks;
    this.#lastArrivalUs = Math.max(this.#lastArrivalUs, scheduler.nowUs + delayUs);
    scheduler.after(this.#lastArrivalUs - scheduler.nowUs, "segment", () => this.#arrive(), payload);
  }

  #arrive(): void {
    if (this.#networks.isBlocked(this.#from, this.#to)) {
      this.#overdue += 1;
      return;
    }
    const segment = this.#inFlight.shift();
    if (segment !== undefined) this.#other!.#receive(segment);
  }

  // -- Receiving ----------------------------------------------------------------------------------------------------

  #receive(segment: Segment): void {
    if (segment === "reset") {
      this.#fail();
      return;
    }
    if (this.#isClosed || this.#isDead || this.#failure !== null) {
      // Data for a closed endpoint triggers a reset.
      if (segment !== "end") this.#transmit("reset", this.#networks.delayUs());
      return;
    }
    if (segment === "end") this.#hasEnded = true;
    else this.#arrived.push(segment);
    const reader = this.#reader;
    if (reader === null) return;
    this.#reader = null;
    this.#notify(() => {
      // While the process was paused, the connection may have failed and dropped the received data.
      if (segment !== "end" && this.#arrived.length === 0) reader.reject(this.#failure!);
      else reader.resolve(segment === "end" ? null : this.#take());
    });
  }

  /** Runs the callback in this side's process, unless the process has died by then. */
  #notify(callback: () => void): void {
    if (this.#events?.isStopped !== true) return callback();
    this.#events.sleep(() => {
      if (!this.#isDead) callback();
    });
  }

  /** Returns the next chunk, half of the time coalesced with those after it. */
  #take(): Uint8Array {
    const chunks = [this.#arrived.shift()!];
    let bytes = chunks[0]!.length;
    if (this.#networks.random.chance(1, 2)) {
      while (this.#arrived.length > 0 && bytes + this.#arrived[0]!.length <= READ_BYTES_MAX) {
        chunks.push(this.#arrived.shift()!);
        bytes += chunks.at(-1)!.length;
      }
    }
    const chunk = new Uint8Array(bytes);
    let at = 0;
    for (const part of chunks) {
      chunk.set(part, at);
      at += part.length;
    }
    this.#other!.#acknowledge(bytes);
    return chunk;
  }

  #acknowledge(bytes: number): void {
    this.#windowBytes -= bytes;
    if (this.#writer !== null) this.#send();
  }

  // -- Teardown ------------------------------------------------------------------------------------------------------

  #fail(): void {
    if (this.#isClosed || this.#isDead || this.#failure !== null) return;
    this.#failure = new PlatformError("connection_reset", "use", this.peer);
    // Bytes that had arrived may be lost with the connection.
    if (this.#networks.random.chance(1, 2)) this.#arrived = [];
    this.#stop(this.#failure);
  }

  #stop(reason: PlatformError): void {
    const reader = this.#reader;
    const writer = this.#writer;
    this.#reader = this.#writer = null;
    this.#unsent = [];
    this.#notify(() => {
      reader?.reject(reason);
      writer?.reject(reason);
    });
    this.#networks.hostOf(this.#from)?.disown(this);
    // A closed endpoint stays registered while it has segments in flight.
    if (this.#inFlight.length === 0) this.#networks.forget(this);
  }
}
