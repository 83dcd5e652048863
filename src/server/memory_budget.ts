import { accountOf, type Owner } from "../base/fair_share.ts";
import { LIMITS } from "../base/limits.ts";
import type { Clock } from "../platform/clock.ts";
import { ResponseBudget } from "./response_budget.ts";

/** A connection that holds no more than this is never closed for its principal's other connections. */
const SPARED_BYTES_MAX = 4 * 1024;

/** The reason to log for a connection that is closed because `BudgetShare.isOverdrawn`. */
export const OVERDRAWN_REASON = `its principal has more than ${
  2 * LIMITS.principalFrameBytesMax
} bytes of requests in memory`;

/**
 * The memory shared by all connections: partially received frames, requests in flight, log reads and unsent responses,
 * including those of HTTP.
 *
 * While the budget is exhausted, connections stop reading. One connection at a time may overdraw the budget to complete
 * its frame, because connections that each hold a partial frame would otherwise deadlock.
 *
 * The requests of each principal are also charged to a smaller budget of its own, with the same rules. A principal that
 * exhausts it stops only its own connections.
 */
export class MemoryBudget {
  readonly bytesMax: number;
  /** The part of the budget that responses can use. */
  readonly responses: ResponseBudget;
  #heldBytes = 0;
  readonly #waiting = new Set<() => void>();
  /** The connection that is currently allowed to overdraw the budget. */
  #overdrawer: BudgetShare | null = null;
  readonly #clock: Clock;
  readonly #principalBytesMax: number;
  readonly #principals = new Map<string, { readonly budget: MemoryBudget; shares: number }>();

  constructor(
    clock: Clock,
    bytesMax: number,
    responseBytesMax: number = bytesMax / 2,
    principalBytesMax: number = LIMITS.principalFrameBytesMax,
  ) {
    this.#clock = clock;
    this.#principalBytesMax = principalBytesMax;
    this.bytesMax = bytesMax;
    this.responses = new ResponseBudget(clock, this, responseBytesMax);
  }

  get heldBytes(): number {
    return this.#heldBytes;
  }

  get leftBytes(): number {
    return Math.max(0, this.bytesMax - this.#heldBytes);
  }

  get isFull(): boolean {
    return this.#heldBytes >= this.bytesMax;
  }

  /** Creates the share of a new connection. */
  open(): BudgetShare {
    return new BudgetShare(this);
  }

  /** Returns the budget of a principal, which exists until each call has been matched by `leavePrincipal`. */
  joinPrincipal(owner: string): MemoryBudget {
    const entry = this.#principals.get(owner) ??
      { budget: new MemoryBudget(this.#clock, this.#principalBytesMax), shares: 0 };
    this.#principals.set(owner, entry);
    entry.shares += 1;
    return entry.budget;
  }

  leavePrincipal(owner: string): void {
    if (--this.#principals.get(owner)!.shares === 0) this.#principals.delete(owner);
  }

  change(bytes: number): void {
    const wasFull = this.isFull;
    this.#heldBytes += bytes;
    if (wasFull && !this.isFull) this.#wakeAll();
    if (bytes < 0) this.responses.admitWaiting();
  }

  /** Returns true if `share` may read: either memory is available, or it gets to overdraw to complete its frame. */
  admits(share: BudgetShare, isInsideFrame: boolean): boolean {
    const isChosen = this.isFull && isInsideFrame && (this.#overdrawer === null || this.#overdrawer === share);
    if (isChosen) this.#overdrawer = share;
    else this.leave(share);
    return isChosen || !this.isFull;
  }

  /** Ends the overdraft of `share`, if it has one. */
  leave(share: BudgetShare): void {
    if (this.#overdrawer !== share) return;
    this.#overdrawer = null;
    this.#wakeAll();
  }

  waitFor(wake: () => void): void {
    this.#waiting.add(wake);
  }

  forget(wake: () => void): void {
    this.#waiting.delete(wake);
  }

  #wakeAll(): void {
    const waiting = [...this.#waiting];
    this.#waiting.clear();
    for (const wake of waiting) wake();
  }
}

/** Tracks how much of a `MemoryBudget` one connection uses. */
export class BudgetShare {
  readonly #budget: MemoryBudget;
  #owner: Owner = null;
  /** The budget of `#owner`. */
  #principal: MemoryBudget | null = null;
  #requestBytes = 0;
  #responseBytes = 0;
  #wake: (() => void) | null = null;

  constructor(budget: MemoryBudget) {
    this.#budget = budget;
  }

  /** Charges the connection's requests to `client` from now on. All subjects of a signing key share one budget. */
  setOwner(client: Owner): void {
    const owner = accountOf(client);
    if (owner === this.#owner) return;
    if (this.#owner !== null) {
      this.#principal!.change(-this.#requestBytes);
      this.#principal!.leave(this);
      this.#budget.leavePrincipal(this.#owner);
    }
    this.wake();
    this.#owner = owner;
    this.#principal = owner === null ? null : this.#budget.joinPrincipal(owner);
    this.#principal?.change(this.#requestBytes);
  }

  /**
   * Whether the connection must be closed because its principal uses twice its budget. Pausing cannot prevent that: each
   * idle connection has a read pending, and a principal can open thousands.
   */
  get isOverdrawn(): boolean {
    const principal = this.#principal;
    return principal !== null && principal.heldBytes > 2 * principal.bytesMax && this.#requestBytes > SPARED_BYTES_MAX;
  }

  /** Sets the connection's current memory use for requests and responses. */
  hold(requestBytes: number, responseBytes: number): void {
    const requestChange = requestBytes - this.#requestBytes;
    const responseChange = responseBytes - this.#responseBytes;
    this.#requestBytes = requestBytes;
    this.#responseBytes = responseBytes;
    if (requestChange !== 0) {
      this.#budget.change(requestChange);
      this.#principal?.change(requestChange);
    }
    this.#budget.responses.change(responseChange);
  }

  /** True if other connections are waiting for memory. */
  get isContended(): boolean {
    return this.#budget.isFull || this.#budget.responses.isContended;
  }

  /** True if the shared budget or the principal's is exhausted. */
  get isFull(): boolean {
    return this.#budget.isFull || this.#principal?.isFull === true;
  }

  /** True if at least a quarter of the shared budget is in use. */
  get isUnderLoad(): boolean {
    return this.#budget.heldBytes >= this.#budget.bytesMax / 4;
  }

  /** The part of the shared budget that responses can use. */
  get responses(): ResponseBudget {
    return this.#budget.responses;
  }

  mayRead(isInsideFrame: boolean): boolean {
    if (this.#principal?.admits(this, isInsideFrame) !== false) return this.#budget.admits(this, isInsideFrame);
    this.#budget.leave(this);
    return false;
  }

  /** Resolves when memory may have become available. The caller must check `mayRead` again. */
  waitForCapacity(): Promise<void> {
    return new Promise((resolve) => {
      this.wake();
      this.#wake = resolve;
      this.#budget.waitFor(resolve);
      this.#principal?.waitFor(resolve);
    });
  }

  /** Resolves a pending wait for capacity, because the connection is closing. */
  wake(): void {
    if (this.#wake === null) return;
    this.#budget.forget(this.#wake);
    this.#principal?.forget(this.#wake);
    this.#wake();
    this.#wake = null;
  }

  /**
   * Ends the connection's reads and releases its memory, except for the `requestBytes` of requests that are still
   * running. Call it again as they complete.
   */
  close(requestBytes = 0): void {
    this.hold(requestBytes, 0);
    this.#budget.leave(this);
    this.#principal?.leave(this);
    this.wake();
    if (requestBytes === 0) this.setOwner(null);
  }
}
