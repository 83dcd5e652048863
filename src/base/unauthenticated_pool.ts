import { networkOf } from "./ip_address.ts";

interface Entry {
  readonly address: string;
  readonly evict: () => void;
}

/**
 * The connections of one listener that have not authenticated yet. Every listener uses one.
 *
 * A full pool evicts a connection instead of rejecting the new one, because idle connections would otherwise lock out
 * every client. The victim is the oldest connection of the address that has the most. A flood from a few addresses
 * therefore evicts only its own connections, and a flood from many must replace the whole pool within one handshake.
 */
export class UnauthenticatedPool {
  readonly #sizeMax: number;
  /** Oldest first. */
  readonly #entries = new Set<Entry>();
  readonly #byAddress = new Map<string, Set<Entry>>();

  constructor(sizeMax: number) {
    this.#sizeMax = sizeMax;
  }

  get size(): number {
    return this.#entries.size;
  }

  /**
   * Adds the connection from `peer` (`host:port`). `evict` must close it. Returns an idempotent function that removes
   * the connection from the pool, to be called when it authenticates or closes.
   */
  add(peer: string, evict: () => void): () => void {
    if (this.#entries.size >= this.#sizeMax) this.evictOne();
    const entry = { address: networkOf(peer), evict };
    this.#entries.add(entry);
    this.#byAddress.set(entry.address, (this.#byAddress.get(entry.address) ?? new Set<Entry>()).add(entry));
    return () => this.#remove(entry);
  }

  /** Closes one connection. Returns false if the pool is empty. */
  evictOne(): boolean {
    let victim = this.#entries.values().next().value;
    if (victim === undefined) return false;
    let count = this.#byAddress.get(victim.address)!.size;
    for (const entries of this.#byAddress.values()) {
      if (entries.size > count) [victim, count] = [entries.values().next().value!, entries.size];
    }
    this.#remove(victim);
    victim.evict();
    return true;
  }

  #remove(entry: Entry): void {
    if (!this.#entries.delete(entry)) return;
    const entries = this.#byAddress.get(entry.address)!;
    entries.delete(entry);
    if (entries.size === 0) this.#byAddress.delete(entry.address);
  }
}
