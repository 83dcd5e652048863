/**
 * Admission control: limits the resources held by all HTTP requests together. A request that exceeds a limit is
 * rejected immediately with 429 instead of being queued.
 */
import { SentinelError } from "../base/errors.ts";
import type { HttpLimits } from "./http_options.ts";

/** The resources that one request holds. */
export interface Reservation {
  /** `work`: an ordinary request. `wait`: a long poll or stream, which has a separate limit. `left`: released. */
  kind: "work" | "wait" | "left";
  bodyBytes: number;
  /** Cancels the long poll or stream. Called by `stop`. */
  cancelWait: (() => void) | null;
}

export class AdmissionControl {
  readonly #limits: HttpLimits;
  readonly #waiting: Set<Reservation> = new Set();
  #inFlight = 0;
  #bodiesBytes = 0;
  #searches = 0;
  #stopping = false;

  constructor(limits: HttpLimits) {
    this.#limits = limits;
  }

  get requestsInFlight(): number {
    return this.#inFlight;
  }

  get waits(): number {
    return this.#waiting.size;
  }

  get bodiesBytes(): number {
    return this.#bodiesBytes;
  }

  /** True after `stop`. Requests must not start a long poll from then on. */
  get isStopping(): boolean {
    return this.#stopping;
  }

  /** Admits a request. Throws `overloaded` if too many requests are in flight. */
  enter(): Reservation {
    if (this.#inFlight >= this.#limits.httpRequestsInFlightMax) {
      throw overloaded(`Too many requests in flight: ${this.#inFlight}`, this.#limits.httpRequestsInFlightMax);
    }
    this.#inFlight += 1;
    return { kind: "work", bodyBytes: 0, cancelWait: null };
  }

  /**
   * Reserves `bytes` more of the request body budget until `leave` is called. Throws `overloaded` if they do not fit.
   */
  reserveBody(reservation: Reservation, bytes: number): void {
    if (this.#bodiesBytes + bytes > this.#limits.httpBodiesBytesMax) {
      throw overloaded(
        `Request body memory is exhausted: ${this.#bodiesBytes} bytes in use`,
        this.#limits.httpBodiesBytesMax,
      );
    }
    this.#bodiesBytes += bytes;
    reservation.bodyBytes += bytes;
  }

  /**
   * Moves a request from the in-flight count to the count of long polls and streams. Throws `overloaded` at the limit.
   */
  beginWait(reservation: Reservation, cancelWait: () => void): void {
    if (this.#waiting.size >= this.#limits.httpWaitsMax) {
      throw overloaded(`Too many long polls and streams: ${this.#waiting.size}`, this.#limits.httpWaitsMax);
    }
    this.#inFlight -= 1;
    reservation.kind = "wait";
    reservation.cancelWait = cancelWait;
    this.#waiting.add(reservation);
  }

  /** Admits a search, which has its own limit because it scans the log. The caller must call `endSearch`. */
  beginSearch(): void {
    if (this.#searches >= this.#limits.httpSearchesMax) {
      throw overloaded(`Too many concurrent searches: ${this.#searches}`, this.#limits.httpSearchesMax);
    }
    this.#searches += 1;
  }

  endSearch(): void {
    this.#searches -= 1;
  }

  /** Releases the reservation. Idempotent, because both the client and the server can close a stream. */
  leave(reservation: Reservation): void {
    if (reservation.kind === "work") this.#inFlight -= 1;
    else this.#waiting.delete(reservation);
    reservation.kind = "left";
    reservation.cancelWait = null;
    this.#bodiesBytes -= reservation.bodyBytes;
    reservation.bodyBytes = 0;
  }

  /** Cancels all waits. Long polls return the records that are available, and streams send their end event. */
  stop(): void {
    this.#stopping = true;
    for (const reservation of [...this.#waiting]) reservation.cancelWait?.();
  }
}

function overloaded(what: string, limit: number): SentinelError {
  return new SentinelError("overloaded", `${what} (limit ${limit})`, { details: { limit } });
}
