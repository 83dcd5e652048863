/** The contents of a file. Copy-on-write makes disk snapshots cheap. */
export class FileContent {
  #bytes: Uint8Array = new Uint8Array(0);
  #isShared = false;
  #sizeBytes = 0;

  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  /** A view of all bytes, which the caller must not modify. */
  view(): Uint8Array {
    return this.#bytes.subarray(0, this.#sizeBytes);
  }

  read(position: number, into: Uint8Array): number {
    const count = Math.max(0, Math.min(into.length, this.#sizeBytes - position));
    if (count > 0) into.set(this.#bytes.subarray(position, position + count));
    return count;
  }

  /** Extends the file if needed. Any gap reads as zeros. */
  write(position: number, bytes: Uint8Array): void {
    if (bytes.length === 0) return;
    this.#own(position + bytes.length);
    this.#bytes.set(bytes, position);
    this.#sizeBytes = Math.max(this.#sizeBytes, position + bytes.length);
  }

  resize(sizeBytes: number): void {
    if (sizeBytes === this.#sizeBytes) return;
    this.#own(sizeBytes);
    // A file that grows after a truncation must read as zeros there.
    if (sizeBytes < this.#sizeBytes) this.#bytes.fill(0, sizeBytes, this.#sizeBytes);
    this.#sizeBytes = sizeBytes;
  }

  copy(): FileContent {
    const copy = new FileContent();
    copy.#bytes = this.#bytes;
    copy.#sizeBytes = this.#sizeBytes;
    copy.#isShared = this.#isShared = true;
    return copy;
  }

  #own(capacityBytes: number): void {
    if (!this.#isShared && this.#bytes.length >= capacityBytes) return;
    const isTooSmall = this.#bytes.length < capacityBytes;
    const bytes = new Uint8Array(isTooSmall ? Math.max(capacityBytes, 2 * this.#sizeBytes, 512) : this.#bytes.length);
    bytes.set(this.#bytes.subarray(0, this.#sizeBytes));
    this.#bytes = bytes;
    this.#isShared = false;
  }
}
