/** Key-value pairs for the LSM workloads: `key` and `value`, each followed by a ten-digit number. */

const DIGITS = 10;
export const KEY_BYTES = 13;
export const VALUE_BYTES = 15;

/** Formats pairs into two reusable buffers. A caller that keeps a key or value must copy it. */
export class PairFormat {
  readonly key: Uint8Array = new TextEncoder().encode("key".padEnd(KEY_BYTES, "0"));
  readonly value: Uint8Array = new TextEncoder().encode("value".padEnd(VALUE_BYTES, "0"));

  formatKey(number: number): Uint8Array {
    return format(this.key, number);
  }

  formatValue(number: number): Uint8Array {
    return format(this.value, number);
  }
}

function format(bytes: Uint8Array, number: number): Uint8Array {
  let left = number;
  for (let at = bytes.length - 1; at >= bytes.length - DIGITS; at--) {
    const next = Math.floor(left / 10);
    bytes[at] = 48 + left - next * 10;
    left = next;
  }
  return bytes;
}

/** Returns a deterministic random permutation of the integers from 0 to `count - 1`. */
export function shuffledNumbers(count: number): Int32Array {
  const numbers = Int32Array.from({ length: count }, (_, at) => at);
  let state = 1;
  for (let at = count - 1; at > 0; at--) {
    state = Math.imul(state, 1_664_525) + 1_013_904_223 | 0;
    const other = (state >>> 0) % (at + 1);
    const number = numbers[at]!;
    numbers[at] = numbers[other]!;
    numbers[other] = number;
  }
  return numbers;
}
