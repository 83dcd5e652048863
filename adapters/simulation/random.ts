/**
 * A seeded random number generator. It uses only 32-bit integers, because floating-point results differ between
 * engines. Each part of the simulator has its own stream, so an extra draw in the disk does not change the workload.
 */
import type { Random } from "../../src/platform/random.ts";

const GOLDEN = 0x9e3779b9;

function scramble(value: number): number {
  let mixed = value | 0;
  mixed = Math.imul(mixed ^ (mixed >>> 16), 0x21f0aaad);
  mixed = Math.imul(mixed ^ (mixed >>> 15), 0x735a2d97);
  return mixed ^ (mixed >>> 15);
}

function rotateLeft(value: number, bits: number): number {
  return (value << bits) | (value >>> (32 - bits));
}

/** xoshiro128** (Blackman and Vigna), seeded through splitmix32. */
export class SimulatedRandom implements Random {
  readonly #seed: number;
  #a: number;
  #b: number;
  #c: number;
  #d: number;

  constructor(seed: number) {
    this.#seed = seed | 0;
    this.#a = scramble(seed + GOLDEN);
    this.#b = scramble(seed + Math.imul(GOLDEN, 2));
    this.#c = scramble(seed + Math.imul(GOLDEN, 3));
    // Avoid the all-zero state, which is a fixed point.
    this.#d = scramble(seed + Math.imul(GOLDEN, 4)) | 1;
  }

  /** Returns a named substream. It depends only on the seed and the name, not on earlier draws. */
  stream(name: string): SimulatedRandom {
    let hash = scramble(this.#seed ^ GOLDEN);
    for (let at = 0; at < name.length; at++) hash = scramble(Math.imul(hash, 31) + name.charCodeAt(at) + at);
    return new SimulatedRandom(hash);
  }

  uint32(): number {
    const result = Math.imul(rotateLeft(Math.imul(this.#b, 5), 7), 9);
    const shifted = this.#b << 9;
    this.#c ^= this.#a;
    this.#d ^= this.#b;
    this.#b ^= this.#c;
    this.#a ^= this.#d;
    this.#c ^= shifted;
    this.#d = rotateLeft(this.#d, 11);
    return result >>> 0;
  }

  fill(into: Uint8Array): void {
    for (let at = 0; at < into.length; at += 4) {
      const word = this.uint32();
      for (let byte = 0; byte < 4 && at + byte < into.length; byte++) into[at + byte] = word >>> (8 * byte);
    }
  }

  /** An integer in [0, count); count at most 2^32. */
  below(count: number): number {
    return this.uint32() % count;
  }

  /** An integer in [low, high]. */
  between(low: number, high: number): number {
    return low + this.below(high - low + 1);
  }

  /** True with probability n/d. */
  chance(n: number, d: number): boolean {
    return this.below(d) < n;
  }

  pick<Choice>(choices: readonly Choice[]): Choice {
    return choices[this.below(choices.length)]!;
  }

  /** Usually around `mean`, occasionally up to `max`. Each doubling of the mean is half as likely. */
  skewed(mean: number, max: number): number {
    let bound = mean;
    while (bound < max && this.chance(1, 4)) bound *= 4;
    return Math.min(max, this.below(2 * bound + 1));
  }

  bytes(length: number): Uint8Array {
    const bytes = new Uint8Array(length);
    this.fill(bytes);
    return bytes;
  }
}
