/**
 * A batch of writes that is applied atomically. Operations are kept in their WAL encoding, so that the WAL copies them
 * only once.
 *
 * Layout of an operation (little-endian):
 *
 *   0  keyBytes u32
 *   4  valueBytes i32      −1: the key is deleted
 *   8  key, value
 */
import { SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";

export const OPERATION_HEADER_BYTES = 8;
const NO_VALUE = new Uint8Array(0);
const FIRST_BYTES = 384;

export class WriteBatch {
  /** The number of operations. */
  count = 0;
  /** The encoded size of the operations. */
  sizeBytes = 0;
  #bytes: Uint8Array<ArrayBuffer>;

  /** `expectedBytes` is the expected size of large values. A good estimate avoids reallocation. */
  constructor(expectedBytes = 0) {
    this.#bytes = new Uint8Array(FIRST_BYTES + expectedBytes);
  }

  /** The encoded operations, as a view that the next modification invalidates. */
  get bytes(): Uint8Array {
    return this.#bytes.subarray(0, this.sizeBytes);
  }

  /**
   * Throws `too_large` if a limit is exceeded, or `invalid_parameter` for an empty key. The batch is then unchanged.
   */
  put(key: Uint8Array, value: Uint8Array): this {
    checkValue(value);
    this.#add(key, value, value.length);
    return this;
  }

  delete(key: Uint8Array): this {
    this.#add(key, NO_VALUE, -1);
    return this;
  }

  clear(): void {
    this.count = 0;
    this.sizeBytes = 0;
  }

  #add(key: Uint8Array, value: Uint8Array, valueBytes: number): void {
    checkKey(key);
    const end = this.sizeBytes + OPERATION_HEADER_BYTES + key.length + value.length;
    if (end > LIMITS.storeBatchBytesMax || this.count >= LIMITS.storeBatchOperationsMax) {
      throw new SentinelError(
        "too_large",
        `Write batch of ${
          this.count + 1
        } operations and ${end} bytes exceeds the limit of ${LIMITS.storeBatchOperationsMax} ` +
          `operations or ${LIMITS.storeBatchBytesMax} bytes`,
      );
    }
    if (end > this.#bytes.length) this.#grow(end);
    const at = this.sizeBytes;
    for (let byte = 0; byte < 4; byte++) {
      this.#bytes[at + byte] = key.length >> 8 * byte;
      this.#bytes[at + 4 + byte] = valueBytes >> 8 * byte;
    }
    this.#bytes.set(key, at + OPERATION_HEADER_BYTES);
    this.#bytes.set(value, at + OPERATION_HEADER_BYTES + key.length);
    this.sizeBytes = end;
    this.count += 1;
  }

  #grow(sizeBytes: number): void {
    const larger = new Uint8Array(Math.max(sizeBytes, 2 * this.#bytes.length));
    larger.set(this.#bytes.subarray(0, this.sizeBytes));
    this.#bytes = larger;
  }
}

/** Throws `too_large` for an oversized key and `invalid_parameter` for an empty one. */
export function checkKey(key: Uint8Array): void {
  if (key.length > 0 && key.length <= LIMITS.storeKeyBytesMax) return;
  if (key.length === 0) throw new SentinelError("invalid_parameter", "A key must not be empty");
  throw new SentinelError(
    "too_large",
    `Key of ${key.length} bytes exceeds the limit of ${LIMITS.storeKeyBytesMax} bytes`,
  );
}

export function checkValue(value: Uint8Array): void {
  if (value.length <= LIMITS.storeValueBytesMax) return;
  throw new SentinelError(
    "too_large",
    `Value of ${value.length} bytes exceeds the limit of ${LIMITS.storeValueBytesMax} bytes`,
  );
}
