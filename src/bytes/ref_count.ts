/**
 * A reference count for memory that is reused afterwards. Fresh memory is what receiving costs most: the first touch of
 * a page is a fault, and on a virtual machine often one of the host's too (measured: 100 faults and 0.4 of 1.0 ms for
 * each megabyte that came).
 *
 * Forgetting to release is always right: the memory is then left to the garbage collector, as if there were no lease.
 * Never release early: a later reader would see another request's bytes. So only those release who can tell when
 * they are done.
 *
 * - A lease counts who still needs a chunk of a socket or the buffer of a frame: the decoder, the request, the log's
 *   queue until the batch is written, the tail cache until it lets it go, answers that are being sent. The last one
 *   gives it back.
 * - Forgetting is always right, releasing early never. So nothing takes part by itself: only the two produce handlers
 *   lend their frame, and only the two logs release it, when a batch is in the file or copied by the store. A refused
 *   batch, a failed write, a log that fails, a request of any other kind: never released, and the collector has the
 *   memory, as before.
 * - Each read of the tail cache holds what it gives out. Kafka's fetch releases it when its answer has been sent, to
 *   the last byte, native frames, gRPC and HTTP streams when the records are copied. What was read from a segment
 *   goes back to the allocator then: a late view of it is empty. A large batch that the broker builds lies in a buffer
 *   of the pool, as a frame does.
 * - Between nodes: a leader releases what it has read for a follower when the connection has taken it, and a follower
 *   lends Raft's frame to its log as a produce handler does.
 * - Chunks go back by `Connection.recycle`: Bun's memory to its allocator at once (a late view is empty then, not
 *   another request's bytes), Deno's buffer to the next read.
 * - The simulation and every test over real sockets overwrite memory before it is used again; whoever looks too late
 *   reads garbage, and a checksum says so.
 * - What remains of 1 GB in frames of 1 MB, in seconds of processor time: 0.25 to 0.35 in the process (the runtime's
 *   copy of each chunk, ours into the frame, checksum, walk), 0.1 for the kernel's copy from the socket, and its write
 *   into the page cache, 0.2 s where the machine has the memory and up to 2.5 s where its host must first give it. The
 *   last decides what a measurement shows: therefore the comparison with Kafka touches memory before each of them.
 */
import { assert } from "../base/assert.ts";

export class RefCount {
  #holds = 1;
  readonly #reuse: () => void;

  /** Held once, by the caller. `reuse` is called when the last hold is gone. */
  constructor(reuse: () => void) {
    this.#reuse = reuse;
  }

  /** One more who needs it. Only who holds it may let another one hold it. */
  hold(): void {
    assert(this.#holds > 0, "Memory that is used again cannot be held");
    this.#holds += 1;
  }

  release(): void {
    assert(this.#holds > 0, "Memory is released once by each who holds it");
    this.#holds -= 1;
    if (this.#holds === 0) this.#reuse();
  }

  /** Holds it until `work` is done, well or not. */
  holdWhile(work: Promise<unknown>): void {
    this.hold();
    const release = (): void => this.release();
    work.then(release, release);
  }
}
