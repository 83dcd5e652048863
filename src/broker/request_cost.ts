/**
 * Accounts for the memory that requests need beyond their frames: decoded objects, decompressed bodies, results for each
 * item, and responses until they are sent. Four bytes of a request can become a kilobyte of these, so the size of a frame
 * says little about its cost.
 *
 * Every protocol charges a request before it handles it. A request that does not fit is rejected instead of queued,
 * because it would hold its memory while it waits.
 */
import { SentinelError } from "../base/errors.ts";
import { FairShare, type Owner } from "../base/fair_share.ts";
import { LIMITS } from "../base/limits.ts";

/** All clients without valid credentials share one owner. */
export const UNAUTHENTICATED_OWNER = "ANONYMOUS";

/** Creates the budget that the requests of all listeners share. */
export function createRequestMemory(bytesMax: number = LIMITS.requestMemoryBytesMax): FairShare {
  return new FairShare(bytesMax, "bytes of request memory");
}

/** The memory of one request. Its creator must call `release` when the response has been sent or dropped. */
export class RequestCost {
  readonly #memory: FairShare | undefined;
  readonly #owner: Owner;
  readonly #bytesMax: number;
  #bytes = 0;
  /** Zero while the request is within `LIMITS.requestCostFreeBytes`, and otherwise equal to `#bytes`. */
  #chargedBytes = 0;
  #isReleased = false;

  /** Without `memory`, only the limit for one request applies. */
  constructor(memory?: FairShare, owner: Owner = null, bytesMax: number = LIMITS.requestCostBytesMax) {
    this.#memory = memory;
    this.#owner = owner;
    this.#bytesMax = bytesMax;
  }

  /**
   * Charges `bytes` more. Throws `too_large` if the request can never be served, and `overloaded` if the budget or the
   * owner's share of it is exhausted. After `release` it throws too, which stops work that has outlived its request.
   */
  add(bytes: number): void {
    if (this.#isReleased) throw new SentinelError("invalid_request", "The request has already ended");
    const total = this.#bytes + bytes;
    if (total > LIMITS.requestCostFreeBytes) this.#assertFits(total);
    this.set(total);
  }

  /**
   * Replaces the charge with the size of the encoded response, which is all that remains in memory. Throws like `add`
   * if the response is larger than the charge and does not fit.
   */
  respond(bytes: number): void {
    if (bytes > this.#bytes) this.add(bytes - this.#bytes);
    else this.set(bytes);
  }

  /** Replaces the charge without checking any limit, for a response that must not be dropped. */
  set(bytes: number): void {
    if (this.#isReleased) return;
    const chargedBytes = bytes > LIMITS.requestCostFreeBytes ? bytes : 0;
    if (chargedBytes !== this.#chargedBytes) this.#memory?.add(this.#owner, chargedBytes - this.#chargedBytes);
    this.#bytes = bytes;
    this.#chargedBytes = chargedBytes;
  }

  /** Idempotent and final, because a later charge would never be released. To reuse the cost, call `set(0)` instead. */
  release(): void {
    this.set(0);
    this.#isReleased = true;
  }

  #assertFits(total: number): void {
    const limit = this.#bytesMax;
    if (total > limit) {
      const detail = `The request needs about ${total} bytes of memory, which exceeds the limit of ${limit}. ` +
        "Send fewer items or shorter names in one request";
      throw new SentinelError("too_large", detail, { details: { limit } });
    }
    const memory = this.#memory;
    if (memory === undefined) return;
    const reservedBytes = total > LIMITS.requestCostOrdinaryBytes ? memory.capacity / 16 : 0;
    if (total - this.#chargedBytes + reservedBytes <= memory.available(this.#owner)) return;
    throw memory.error(this.#owner, `This request needs ${total} bytes. Retry later, or send fewer requests at once`);
  }
}
