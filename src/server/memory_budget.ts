import type { Clock } from "../platform/clock.ts";
import { ResponseBudget } from "./response_budget.ts";

/**
 * The memory shared by all connections: partially received frames, requests in flight, log reads and unsent responses,
 * including those of HTTP.
 *
 * While the budget is exhausted, connections stop reading. One connection at a time may overdraw the budget to complete
 * its frame, because connections that each hold a partial frame would otherwise deadlock.
 */
export class MemoryBudget {
  readonly bytesMax: number;
  /** The part of the budget that responses can use. */
  readonly responses: ResponseBudget;
  #heldBytes = 0;
  readonly #waiting = new Set<() => void>();
  /** The connection that is currently allowed to overdraw the budget. */
  #overdrawer: BudgetShare | null = null;

  constructor(clock: Clock, bytesMax: number, responseBytesMax: number = bytesMax / 2) {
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
  #requestBytes = 0;
  #responseBytes = 0;
  #wake: (() => void) | null = null;

  constructor(budget: MemoryBudget) {
    this.#budget = budget;
  }

  /** Sets the connection's current memory use for requests and responses. */
  hold(requestBytes: number, responseBytes: number): void {
    const requestChange = requestBytes - this.#requestBytes;
    const responseChange = responseBytes - this.#responseBytes;
    this.#requestBytes = requestBytes;
    this.#responseBytes = responseBytes;
    if (requestChange !== 0) this.#budget.change(requestChange);
    this.#budget.responses.change(responseChange);
  }

  /** True if other connections are waiting for memory. */
  get isContended(): boolean {
    return this.#budget.isFull || this.#budget.responses.isContended;
  }

  /** True if the shared budget is exhausted. */
  get isFull(): boolean {
    return this.#budget.isFull;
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
    return this.#budget.admits(this, isInsideFrame);
  }

  /** Resolves when memory may have become available. The caller must check `mayRead` again. */
  waitForCapacity(): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve;
      this.#budget.waitFor(resolve);
    });
  }

  /** Resolves a pending wait for capacity, because the connection is closing. */
  wake(): void {
    if (this.#wake === null) return;
    this.#budget.forget(this.#wake);
    this.#wake();
    this.#wake = null;
  }

  close(): void {
    this.hold(0, 0);
    this.#budget.leave(this);
    this.wake();
  }
}
