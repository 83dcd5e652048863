/**
 * Makes "look up an id, then append it" atomic on a partition leader. A request reserves its ids before it reads the
 * index, and keeps them until its batches are indexed. Another request with one of those ids waits, and then finds it.
 *
 * Invariant: every batch with an id in the log is indexed, is reserved, or is below `#fenceOffset`. Lookups wait for the
 * index to reach the fence. It is raised to the log end whenever batches may lack a reservation: in a new leader epoch,
 * after the index was reopened, and after a failed append, whose batches may still be committed.
 */
import type { Epoch, Offset } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import { assertLeads } from "../../cluster/offline_replica.ts";
import type { Replica } from "../../cluster/replica.ts";
import type { DedupIndex } from "./dedup_index.ts";

export interface Reservation {
  readonly ids: readonly string[];
  /** Created when another request has to wait. */
  released: PromiseWithResolvers<void> | null;
}

export class Reservations {
  readonly #replica: Replica;
  readonly #index: DedupIndex;
  readonly #reserved = new Map<string, Reservation>();
  /** Reservations that wait for the index, and the end of their batches. */
  #committed: Reservation[] = [];
  #committedEnd: Offset = 0;
  #isReleasing = false;
  #fenceOffset: Offset = 0;
  /** The leader epoch and the generation of the index for which the fence was set. */
  #epoch: Epoch | null = null;
  #generation = 0;

  constructor(replica: Replica, index: DedupIndex) {
    this.#replica = replica;
    this.#index = index;
  }

  /** Reserves all ids at once, so that requests cannot deadlock. Returns a promise only if it has to wait. */
  reserve(ids: readonly string[]): Reservation | Promise<Reservation> {
    for (const id of ids) {
      const holder = this.#reserved.get(id);
      if (holder === undefined) continue;
      this.#index.hurry(this.#replica.highWatermark);
      return (holder.released ??= Promise.withResolvers()).promise.then(() => this.reserve(ids));
    }
    const reservation: Reservation = { ids, released: null };
    for (const id of ids) this.#reserved.set(id, reservation);
    return reservation;
  }

  /**
   * Returns null if the index has every stored id that is not reserved. Otherwise, wait for the result and call again.
   * Throws unless the replica is the leader.
   */
  waitForIndex(): Promise<void> | null {
    const [replica, index] = [this.#replica, this.#index];
    if (replica.failure !== null) throw replica.failure;
    assertLeads(replica);
    if (this.#epoch !== replica.epoch || this.#generation !== index.generation) {
      [this.#epoch, this.#generation] = [replica.epoch, index.generation];
      this.#fenceOffset = replica.endOffset;
    }
    // Backpressure: a slow index must not let reservations accumulate.
    const isBehind = this.#reserved.size > LIMITS.dedupReservationsMax;
    if (isBehind && index.hasReached(this.#fenceOffset)) {
      this.#fenceOffset = Math.max(this.#fenceOffset, replica.highWatermark);
    }
    return index.hasReached(this.#fenceOffset) ? null : index.waitFor(this.#fenceOffset, LIMITS.dedupWaitMsMax);
  }

  /** Ends a reservation for which nothing was appended. */
  release({ ids, released }: Reservation): void {
    for (const id of ids) this.#reserved.delete(id);
    released?.resolve();
  }

  /** Ends a reservation whose batches are committed and end at `endOffset`, as soon as they are indexed. */
  releaseWhenIndexed(reservation: Reservation, endOffset: Offset): void {
    this.#committed.push(reservation);
    this.#committedEnd = Math.max(this.#committedEnd, endOffset);
    if (!this.#isReleasing) void this.#releaseCommitted();
    if (reservation.released !== null) this.#index.hurry(endOffset);
  }

  async #releaseCommitted(): Promise<void> {
    this.#isReleasing = true;
    while (this.#committed.length > 0) {
      const reservations = this.#committed;
      this.#committed = [];
      const isIndexed = await this.#index.waitFor(this.#committedEnd, null).then(() => true, () => false);
      for (const reservation of reservations) {
        if (isIndexed) this.release(reservation);
        else this.abandon(reservation);
      }
    }
    this.#isReleasing = false;
  }

  /** Ends a reservation whose batches may be in the log without being indexed. */
  abandon(reservation: Reservation): void {
    this.#fenceOffset = this.#replica.endOffset;
    this.release(reservation);
  }
}
