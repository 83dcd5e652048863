/**
 * Admission control: limits the resources held by all HTTP requests together. A request that exceeds a limit is
 * rejected immediately with 429 instead of being queued. Each principal gets a fair share of the counts.
 */
import { SentinelError } from "../base/errors.ts";
import { FairShare, type Owner } from "../base/fair_share.ts";
import { LIMITS } from "../base/limits.ts";
import type { HttpLimits } from "./http_options.ts";

/** The resources that one request holds. */
export interface Reservation {
  /** `work`: an ordinary request. `wait`: a long poll or stream, which has a separate limit. `left`: released. */
  kind: "work" | "wait" | "left";
  /** Null until the request is authenticated. */
  owner: Owner;
  /** For a minted token: `ownerOf` its principal, which has a limit of its own on waits. */
  subject?: string | undefined;
  bodyBytes: number;
  /** Cancels the long poll or stream. Called by `stop`. */
  cancelWait: (() => void) | null;
}

export class AdmissionControl {
  readonly #limits: HttpLimits;
  readonly #waiting: Set<Reservation> = new Set();
  readonly #inFlight: FairShare;
  readonly #waits: FairShare;
  readonly #waitsBySubject = new Map<string, number>();
  readonly #searches: FairShare;
  #bodiesBytes = 0;
  #stopping = false;

  constructor(limits: HttpLimits) {
    this.#limits = limits;
    this.#inFlight = new FairShare(limits.httpRequestsInFlightMax, "requests in flight");
    this.#waits = new FairShare(limits.httpWaitsMax, "long polls and streams");
    this.#searches = new FairShare(limits.httpSearchesMax, "concurrent searches");
  }

  get requestsInFlight(): number {
    return this.#inFlight.used;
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
    charge(this.#inFlight, null);
    return { kind: "work", owner: null, bodyBytes: 0, cancelWait: null };
  }

  /** Moves a request that is not waiting to the share of `owner`. Throws `overloaded` if that is exhausted. */
  assign(reservation: Reservation, owner: Owner): void {
    if (owner === reservation.owner) return;
    this.#inFlight.release(reservation.owner);
    try {
      charge(this.#inFlight, owner);
    } catch (thrown) {
      reservation.kind = "left";
      throw thrown;
    }
    reservation.owner = owner;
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
    if (reservation.kind === "work") {
      if (this.#waitsOfSubject(reservation) >= LIMITS.subjectWaitsMax) {
        throw overloaded("The token's subject has too many long polls and streams", LIMITS.subjectWaitsMax);
      }
      charge(this.#waits, reservation.owner);
      this.#countSubject(reservation, 1);
      this.#inFlight.release(reservation.owner);
    }
    if (reservation.kind === "left") return cancelWait();
    reservation.kind = "wait";
    reservation.cancelWait = cancelWait;
    this.#waiting.add(reservation);
  }

  /** Admits a search, which has its own limit because it scans the log. The caller must call `endSearch`. */
  beginSearch({ owner }: Reservation): void {
    charge(this.#searches, owner);
  }

  endSearch({ owner }: Reservation): void {
    this.#searches.release(owner);
  }

  /** Releases the reservation. Idempotent, because both the client and the server can close a stream. */
  leave(reservation: Reservation): void {
    if (reservation.kind === "work") this.#inFlight.release(reservation.owner);
    else if (this.#waiting.delete(reservation)) {
      this.#waits.release(reservation.owner);
      this.#countSubject(reservation, -1);
    }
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

  #waitsOfSubject({ subject }: Reservation): number {
    return subject === undefined ? 0 : this.#waitsBySubject.get(subject) ?? 0;
  }

  #countSubject(reservation: Reservation, change: number): void {
    if (reservation.subject === undefined) return;
    const count = this.#waitsOfSubject(reservation) + change;
    if (count === 0) this.#waitsBySubject.delete(reservation.subject);
    else this.#waitsBySubject.set(reservation.subject, count);
  }
}

function charge(share: FairShare, owner: Owner): void {
  if (share.tryAdd(owner)) return;
  const { message } = share.error(owner, "Retry later");
  throw new SentinelError("overloaded", message, { details: { limit: share.capacity } });
}

function overloaded(what: string, limit: number): SentinelError {
  return new SentinelError("overloaded", `${what} (limit ${limit})`, { details: { limit } });
}
