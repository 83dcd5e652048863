/**
 * Reference counting for reusable buffers. Fresh memory dominates the cost of receiving data, because the first touch
 * of each page is a page fault, on a virtual machine often in the host as well (measured: 100 page faults and 0.4 of
 * the 1.0 ms per megabyte received).
 *
 * Failing to release is always safe: the garbage collector then reclaims the buffer. Releasing early is never safe,
 * because a later reader would see another request's bytes. Only code that knows when it is finished may release.
 *
 * - A socket chunk or frame buffer is referenced by the decoder, the request, the log's queue until the batch is
 *   written, the tail cache until eviction, and responses being sent. The last release recycles it.
 * - Participation is opt-in. Only the two produce handlers share their frame, and only the two log implementations
 *   release it, once the batch is in the file or copied by the store. After a rejected batch, a failed write, a failed
 *   log or any other kind of request, the buffer is never released and is garbage collected.
 * - Each tail cache read holds a reference to the data that it returns. Kafka Fetch releases it when the last byte of
 *   the response has been sent. Native frames, gRPC and HTTP streams release it once the records are copied. Data read
 *   from a segment is then freed, so a stale view of it is empty. A large batch built by the broker uses a pooled
 *   buffer, like a frame.
 * - In replication, the leader releases the data read for a follower once the connection has accepted it. The follower
 *   shares the Raft frame with its log, like a produce handler.
 * - Socket chunks are returned with `Connection.recycle`. Bun frees the memory immediately, so a stale view is empty.
 *   Deno reuses the buffer for the next read.
 * - The simulator and all tests over real sockets poison buffers before reuse, so a use after release fails a checksum.
 *
 * The remaining CPU cost of 1 GB in 1 MB frames is 0.25 to 0.35 s in the process (the runtime's copy of each chunk, the
 * copy into the frame, the checksum and validation), 0.1 s for the kernel's copy from the socket, and the write to the
 * page cache. That write costs 0.2 s, or up to 2.5 s if the hypervisor must first supply the memory. It can dominate a
 * measurement, so the comparison with Kafka touches memory before each run.
 */
import { assert } from "../base/assert.ts";

export class RefCount {
  #count = 1;
  readonly #reuse: () => void;

  /** Starts with one reference, owned by the caller. `reuse` is called when the count drops to zero. */
  constructor(reuse: () => void) {
    this.#reuse = reuse;
  }

  /** Adds a reference. The caller must already own one. */
  hold(): void {
    assert(this.#count > 0, "Cannot hold a buffer that was already released");
    this.#count += 1;
  }

  release(): void {
    assert(this.#count > 0, "Buffer was released more often than it was held");
    this.#count -= 1;
    if (this.#count === 0) this.#reuse();
  }

  /** Holds a reference until `work` settles. */
  holdWhile(work: Promise<unknown>): void {
    this.hold();
    const release = (): void => this.release();
    work.then(release, release);
  }
}
