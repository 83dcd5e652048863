import type { Offset, PartitionId, TimestampMs } from "../../base/ids.ts";

/** Below this many removed entries, rebuilding the arrays would free too little. */
const REBUILD_REMOVED_MIN = 1_024;

/**
 * The pending records of one topic, by offset in `__scheduled` and by due time. It holds no payloads, and uses parallel
 * arrays instead of an object per record, so a million records take about 40 MB.
 */
export class TopicSchedule<Account extends object> {
  /** Ascending. The other arrays have the same positions. */
  #offsets: Offset[] = [];
  #dueMs: TimestampMs[] = [];
  #bytes: number[] = [];
  /** Null if the entry was removed. */
  #accounts: (Account | null)[] = [];
  /** A binary min-heap of positions, by due time and then by offset. Removed entries are dropped at the top. */
  #heap: number[] = [];
  /** New due times, which take effect when their entry reaches the top of the heap. */
  readonly #postponed = new Map<Offset, TimestampMs>();
  /** The entries that `hold` hides, the partitions that they wait for, and those of them that have left the heap. */
  readonly #held = new Set<Offset>();
  readonly #heldFor = new Set<PartitionId>();
  #outsideHeap: Offset[] = [];
  size = 0;

  /** `offset` must be above all earlier ones. */
  add(offset: Offset, dueMs: TimestampMs, bytes: number, account: Account): void {
    this.#offsets.push(offset);
    this.#dueMs.push(dueMs);
    this.#bytes.push(bytes);
    this.#accounts.push(account);
    this.#push(this.#offsets.length - 1);
    this.size += 1;
  }

  /** Returns null if the record is not pending. */
  get(offset: Offset): { readonly dueMs: TimestampMs; readonly bytes: number; readonly account: Account } | null {
    const at = this.#lowerBound(offset);
    const account = this.#offsets[at] === offset ? this.#accounts[at]! : null;
    return account && { dueMs: this.#dueMs[at]!, bytes: this.#bytes[at]!, account };
  }

  /** The record must be pending. */
  remove(offset: Offset): void {
    this.#accounts[this.#lowerBound(offset)] = null;
    this.#postponed.delete(offset);
    this.#held.delete(offset);
    this.size -= 1;
    if (this.#offsets.length - this.size >= Math.max(REBUILD_REMOVED_MIN, this.size)) this.#rebuild();
  }

  postpone(offset: Offset, dueMs: TimestampMs): void {
    if (this.get(offset) !== null) this.#postponed.set(offset, dueMs);
  }

  /** Hides a record from `due` and `nextDueMs` until `releaseUnless`. It keeps its due time, and so its order. */
  hold(offset: Offset, partition: PartitionId): void {
    if (this.get(offset) === null) return;
    this.#held.add(offset);
    this.#heldFor.add(partition);
  }

  get hasHeld(): boolean {
    return this.#held.size > 0;
  }

  /** Releases all held records, unless every partition that they wait for is still blocked. */
  releaseUnless(blocked: ReadonlySet<PartitionId>): void {
    if ([...this.#heldFor].every((partition) => blocked.has(partition))) return;
    this.#held.clear();
    this.#heldFor.clear();
    for (const offset of this.#outsideHeap.splice(0)) this.#push(this.#lowerBound(offset));
  }

  /** The earliest due time, or Infinity. */
  get nextDueMs(): TimestampMs {
    const top = this.#top();
    return top === undefined ? Infinity : this.#dueMs[top]!;
  }

  /** Returns the records that are due, in due order. Only the first one may exceed `bytesMax`. They stay pending. */
  due(nowMs: TimestampMs, countMax: number, bytesMax: number): Offset[] {
    const taken: number[] = [];
    let bytes = 0;
    for (let top = this.#top(); top !== undefined && taken.length < countMax; top = this.#top()) {
      bytes += this.#bytes[top]!;
      if (this.#dueMs[top]! > nowMs || (bytes > bytesMax && taken.length > 0)) break;
      taken.push(this.#pop());
    }
    for (const at of taken) this.#push(at);
    return taken.map((at) => this.#offsets[at]!);
  }

  /** The pending offsets from `from` on, ascending. The schedule must not change during the iteration. */
  *offsetsFrom(from: Offset): IterableIterator<Offset> {
    for (let at = this.#lowerBound(from); at < this.#offsets.length; at++) {
      if (this.#accounts[at] !== null) yield this.#offsets[at]!;
    }
  }

  #lowerBound(offset: Offset): number {
    let [low, high] = [0, this.#offsets.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#offsets[middle]! < offset) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  #rebuild(): void {
    const accounts = this.#accounts;
    const isPending = (_: unknown, at: number): boolean => accounts[at] !== null;
    this.#offsets = this.#offsets.filter(isPending);
    this.#dueMs = this.#dueMs.filter(isPending);
    this.#bytes = this.#bytes.filter(isPending);
    this.#accounts = accounts.filter(isPending);
    this.#heap = [];
    this.#outsideHeap = [];
    for (let at = 0; at < this.size; at++) this.#push(at);
  }

  #top(): number | undefined {
    while (this.#heap.length > 0) {
      const top = this.#heap[0]!;
      const offset = this.#offsets[top]!;
      const [laterMs, isHeld] = [this.#postponed.get(offset), this.#held.has(offset)];
      if (this.#accounts[top] !== null && laterMs === undefined && !isHeld) return top;
      this.#pop();
      if (isHeld) this.#outsideHeap.push(offset);
      if (isHeld || laterMs === undefined) continue;
      this.#postponed.delete(offset);
      this.#dueMs[top] = laterMs;
      this.#push(top);
    }
    return undefined;
  }

  #isBefore(one: number, other: number): boolean {
    return (this.#dueMs[one]! - this.#dueMs[other]! || one - other) < 0;
  }

  #push(position: number): void {
    const heap = this.#heap;
    let at = heap.length;
    for (; at > 0 && this.#isBefore(position, heap[(at - 1) >> 1]!); at = (at - 1) >> 1) {
      heap[at] = heap[(at - 1) >> 1]!;
    }
    heap[at] = position;
  }

  #pop(): number {
    const heap = this.#heap;
    const [top, last] = [heap[0]!, heap.pop()!];
    if (heap.length === 0) return top;
    let at = 0;
    for (let child = 1; child < heap.length; at = child, child = 2 * at + 1) {
      if (child + 1 < heap.length && this.#isBefore(heap[child + 1]!, heap[child]!)) child += 1;
      if (!this.#isBefore(heap[child]!, last)) break;
      heap[at] = heap[child]!;
    }
    heap[at] = last;
    return top;
  }
}
