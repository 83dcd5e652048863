/**
 * Speeds up CRC-32C of long inputs by folding them with sparse multiples of the polynomial, using WebAssembly SIMD. It
 * reaches 17 GB/s, compared with 2.2 to 2.6 GB/s for the tables in crc32c.ts (107 KB inputs on Bun and Deno), which
 * dominated the log-read and native produce benchmarks. The algorithm is Russell's "Chorba" (arXiv 2412.16398), with
 * multiples of the Castagnoli polynomial.
 *
 * A checksum is the remainder of the message polynomial modulo P. Adding a multiple of P does not change it. Given a
 * multiple x^n + x^a + x^b + 1, the first bit of the message can therefore be eliminated by adding it to the bits n −
 * b, n − a and n positions later. Since P(x)^8 = P(x^8) over GF(2), the same holds for bytes, with distances in bytes.
 *
 * A forward pass computes `s[i] ^= s[i − d1] ^ s[i − d2] ^ s[i − n]`, 16 bytes per vector instruction. A backward pass
 * over the last n bytes then removes what those bytes added to each other. The result is an n-byte message with the
 * same remainder, computed without tables or multiplication.
 *
 * The long multiple has the fewest terms, and the short one leaves the fewest bytes. The tables process the result.
 */
import {
  encodeWasmModule,
  getLocal,
  i32Add,
  i32Const,
  i32LessUnsigned,
  loadVector,
  repeatWhile,
  setLocal,
  storeVector,
  type WasmFunction,
  xorVectors,
} from "./wasm_module.ts";

/**
 * Fold distances in bytes, in ascending order and ending with n. They come from the smallest multiples with 4 and 6
 * terms. No multiple with fewer terms is useful: P has the factor x + 1, and x^n + 1 requires n ≥ 2^31 − 1. Every
 * distance is at least the vector size of 16 bytes.
 */
export const FOLDING_DISTANCES = { long: [767, 2524, 5275], short: [65, 155, 170, 195, 209] } as const;

const LONG_BYTES = FOLDING_DISTANCES.long[2];
const SHORT_BYTES = FOLDING_DISTANCES.short[4];
const VECTOR_BYTES = 16;
/** Bytes per loop iteration. All loop ranges are multiples of it. */
const STEP_BYTES = 2 * VECTOR_BYTES;
/** Below this size, using only the short multiple is faster (measured). */
const LONG_INPUT_BYTES_MIN = 12 * 1024;
/** Bytes copied into WebAssembly memory at a time. Together with the look-back area, they fit in the L2 cache. */
const PIECE_BYTES = 32 * 1024;

/** How far back from the end the final loop reads. The part that precedes the last n bytes is zeroed. */
const LONG_REACH_BYTES = roundUp(LONG_BYTES) + roundUp(FOLDING_DISTANCES.long[1]);
const SHORT_REACH_BYTES = roundUp(SHORT_BYTES) + roundUp(FOLDING_DISTANCES.short[3]);
/** Memory layout: the look-back area (zeros, or the end of the previous piece), followed by the current piece. */
const PIECE_START = LONG_REACH_BYTES;
const MEMORY_PAGES = 1;

/** Below this size, the tables are faster (measured). */
export const FOLDED_BYTES_MIN = 768;

/** The exports of the WebAssembly module. */
interface Folding {
  readonly memory: { readonly buffer: ArrayBuffer };
  readonly foldLong: (start: number, end: number) => void;
  readonly unfoldLong: (start: number, end: number) => void;
  readonly foldShort: (start: number, end: number) => void;
  readonly unfoldShort: (start: number, end: number) => void;
}

/**
 * Folds `bytes[start, end)`, at least `FOLDED_BYTES_MIN` bytes, into about 200 bytes. Running the CRC over the result
 * from a zero register gives the same register as running it over the input from `state`. The result is valid until the
 * next call.
 */
export type Fold = (bytes: Uint8Array, start: number, end: number, state: number) => Uint8Array;

/** Returns null if WebAssembly is unavailable or cannot be compiled from bytes, as on some edge hosts. */
export function createFold(): Fold | null {
  if (typeof WebAssembly === "undefined") return null;
  let folding: Folding;
  try {
    const module = new WebAssembly.Module(encodeFoldingModule());
    folding = new WebAssembly.Instance(module).exports as unknown as Folding;
  } catch {
    return null;
  }
  const memory = new Uint8Array(folding.memory.buffer);
  return (bytes, start, end, state) => foldInput(folding, memory, bytes.subarray(start, end), state);
}

function foldInput(folding: Folding, memory: Uint8Array, input: Uint8Array, state: number): Uint8Array {
  const isLong = input.length >= LONG_INPUT_BYTES_MIN;
  // The first piece is sized so that all others are full. Leading zeros do not change the remainder.
  let consumed = isLong ? STEP_BYTES + (input.length - STEP_BYTES) % PIECE_BYTES : input.length;
  let end = PIECE_START + roundUp(consumed);
  const start = end - consumed;
  memory.fill(0, isLong ? 0 : PIECE_START - SHORT_REACH_BYTES, start);
  memory.set(input.subarray(0, consumed), start);
  for (let byte = 0; byte < 4; byte++) memory[start + byte]! ^= state >>> (8 * byte);
  if (isLong) {
    folding.foldLong(PIECE_START, end);
    for (; consumed < input.length; consumed += PIECE_BYTES) {
      memory.copyWithin(PIECE_START - roundUp(LONG_BYTES), end - roundUp(LONG_BYTES), end);
      memory.set(input.subarray(consumed, consumed + PIECE_BYTES), PIECE_START);
      end = PIECE_START + PIECE_BYTES;
      folding.foldLong(PIECE_START, end);
    }
    // Everything before the last n bytes has been folded into them.
    memory.fill(0, end - LONG_REACH_BYTES, end - LONG_BYTES);
    folding.unfoldLong(end - roundUp(LONG_BYTES), end);
  }
  folding.foldShort(isLong ? end - roundUp(LONG_BYTES) : PIECE_START, end);
  memory.fill(0, end - SHORT_REACH_BYTES, end - SHORT_BYTES);
  folding.unfoldShort(end - roundUp(SHORT_BYTES), end);
  return memory.subarray(end - SHORT_BYTES, end);
}

function roundUp(bytes: number): number {
  return Math.ceil(bytes / STEP_BYTES) * STEP_BYTES;
}

// -- The module -------------------------------------------------------------------------------------------------------

function encodeFoldingModule(): Uint8Array<ArrayBuffer> {
  const { long, short } = FOLDING_DISTANCES;
  return encodeWasmModule(MEMORY_PAGES, [
    foldLoop("foldLong", long),
    unfoldLoop("unfoldLong", long),
    foldLoop("foldShort", short),
    unfoldLoop("unfoldShort", short),
  ]);
}

const FIRST = 0;
const END = 1;

/**
 * Generates the forward pass over `(start, end)`: each vector is XORed with the vectors at all distances before it. The
 * locals trail the current position by n bytes, because an instruction's memory offset cannot be negative.
 */
function foldLoop(name: string, distances: readonly number[]): WasmFunction {
  const n = distances.at(-1)!;
  const step = [
    ...xorEarlierVectors(FIRST, distances, n),
    ...xorEarlierVectors(FIRST, distances, n + VECTOR_BYTES),
    ...move(FIRST, STEP_BYTES),
  ];
  return { name, code: [...move(FIRST, -n), ...move(END, -n), ...repeatWhile(step, isBefore(FIRST, END))] };
}

/**
 * Generates the backward pass over `(start, end)`. It omits distance n, which always points before the last n bytes.
 */
function unfoldLoop(name: string, distances: readonly number[]): WasmFunction {
  const n = distances.at(-1)!;
  const nearer = distances.slice(0, -1);
  const step = [
    ...move(END, -STEP_BYTES),
    ...xorEarlierVectors(END, nearer, n + VECTOR_BYTES),
    ...xorEarlierVectors(END, nearer, n),
  ];
  return { name, code: [...move(FIRST, -n), ...move(END, -n), ...repeatWhile(step, isBefore(FIRST, END))] };
}

/** XORs the vector at `local + offset` with the vectors at each of `distances` before it. */
function xorEarlierVectors(local: number, distances: readonly number[], offset: number): number[] {
  const others = distances.flatMap((distance) => [...getLocal(local), ...loadVector(offset - distance), ...xorVectors]);
  return [...getLocal(local), ...getLocal(local), ...loadVector(offset), ...others, ...storeVector(offset)];
}

function move(local: number, bytes: number): number[] {
  return [...getLocal(local), ...i32Const(bytes), ...i32Add, ...setLocal(local)];
}

function isBefore(local: number, other: number): number[] {
  return [...getLocal(local), ...getLocal(other), ...i32LessUnsigned];
}
