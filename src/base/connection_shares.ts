import { FairShare, type Owner } from "./fair_share.ts";
import type { UnauthenticatedPool } from "./unauthenticated_pool.ts";

/** One connection's place in a `ConnectionShares`. Both methods are idempotent. */
export interface ConnectionSlot {
  onAuthenticated(owner: Owner): void;
  onClosed(): void;
}

/**
 * Divides the connections of one listener among principals. A connection leaves the pool of unauthenticated connections
 * only if it fits into its owner's share. Otherwise it keeps working, but is evicted when the pool is full.
 */
export class ConnectionShares {
  readonly #share: FairShare;
  readonly #pool: UnauthenticatedPool;

  constructor(connectionsMax: number, pool: UnauthenticatedPool) {
    this.#share = new FairShare(connectionsMax, "connections");
    this.#pool = pool;
  }

  /** See `UnauthenticatedPool.add`. */
  add(peer: string, evict: () => void): ConnectionSlot {
    const leavePool = this.#pool.add(peer, evict);
    let state: "pooled" | "charged" | "closed" = "pooled";
    let chargedTo: Owner = null;
    return {
      onAuthenticated: (owner) => {
        if (state !== "pooled" || !this.#share.tryAdd(owner)) return;
        [state, chargedTo] = ["charged", owner];
        leavePool();
      },
      onClosed: () => {
        if (state === "charged") this.#share.release(chargedTo);
        state = "closed";
        leavePool();
      },
    };
  }
}
