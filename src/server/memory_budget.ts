import type { Clock } from "../platform/clock.ts";
import { ResponseBudget } from "./response_budget.ts";

/**
 * The bytes that all connections hold together: frames that are arriving, requests in work, replies that were not taken,
 * over HTTP too, reads of the log for replies. While it is full, no connection reads on. One is let through at a time,
 * if it is inside a frame: else connections that each hold a part of a frame would wait for each other.
 */
export class MemoryBudget {
  readonly bytesMax: number;
  /** The part of it that answers may take. */
  readonly answers: ResponseBudget;
  #heldBytes = 0;
  readonly #waiting = new Set<() => void>();
  /** The one that reads on although the budget is full. */
  #overdrawer: BudgetShare | null = null;

  constructor(clock: Clock, bytesMax: number, responseBytesMax: number = bytesMax / 2) {
    this.bytesMax = bytesMax;
    this.answers = new ResponseBudget(clock, this, responseBytesMax);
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

  /** A connection's part. */
  open(): BudgetShare {
    return new BudgetShare(this);
  }

  change(bytes: number): void {
    const wasFull = this.isFull;
    this.#heldBytes += bytes;
    if (wasFull && !this.isFull) this.#wakeAll();
    if (bytes < 0) this.answers.admitWaiting();
  }

  /** Whether `share` may read: there is room, or it is inside a frame and no other share reads without room. */
  admits(share: BudgetShare, isInsideFrame: boolean): boolean {
    const isChosen = this.isFull && isInsideFrame && (this.#overdrawer === null || this.#overdrawer === share);
    if (isChosen) this.#overdrawer = share;
    else this.leave(share);
    return isChosen || !this.isFull;
  }

  /** `share` reads no more without room. */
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

/** What one connection holds of a budget. */
export class BudgetShare {
  readonly #budget: MemoryBudget;
  #requestBytes = 0;
  #answerBytes = 0;
  #wake: (() => void) | null = null;

  constructor(budget: MemoryBudget) {
    this.#budget = budget;
  }

  /** What the connection holds now of requests and of answers. */
  hold(requestBytes: number, answerBytes: number): void {
    const requestChange = requestBytes - this.#requestBytes;
    const answerChange = answerBytes - this.#answerBytes;
    this.#requestBytes = requestBytes;
    this.#answerBytes = answerBytes;
    if (requestChange !== 0) this.#budget.change(requestChange);
    this.#budget.answers.change(answerChange);
  }

  /** Whether others wait for memory that this connection may hold. */
  get isWanted(): boolean {
    return this.#budget.isFull || this.#budget.answers.isWanted;
  }

  /** Whether all connections together hold as much as they may. */
  get isFull(): boolean {
    return this.#budget.isFull;
  }

  /** Whether they hold a quarter of that. */
  get isCrowded(): boolean {
    return this.#budget.heldBytes >= this.#budget.bytesMax / 4;
  }

  /** The part of all connections' memory that is for answers. */
  get answers(): ResponseBudget {
    return this.#budget.answers;
  }

  mayRead(isInsideFrame: boolean): boolean {
    return this.#budget.admits(this, isInsideFrame);
  }

  /** Resolves when it is worth asking again. */
  untilRoom(): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve;
      this.#budget.waitFor(resolve);
    });
  }

  /** Ends the wait for room: the connection ends. */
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
