/** Measures event loop pauses by recording the time between consecutive iterations of the loop. */
export class LoopPauses {
  readonly #pausesMs: number[] = [];
  #isOn = true;
  #lastMs: number;
  readonly #nowMs: () => number;

  constructor(nowMs: () => number) {
    this.#nowMs = nowMs;
    this.#lastMs = nowMs();
    this.#next();
  }

  #next(): void {
    setImmediate(() => {
      const nowMs = this.#nowMs();
      this.#pausesMs.push(nowMs - this.#lastMs);
      this.#lastMs = nowMs;
      if (this.#isOn) this.#next();
    });
  }

  /** Stops recording and returns the 99.9th percentile and the maximum of the pauses. */
  stop(): { readonly p999Ms: number; readonly maxMs: number } {
    this.#isOn = false;
    const sorted = this.#pausesMs.sort((left, right) => left - right);
    return { p999Ms: sorted[Math.floor(sorted.length * 0.999)] ?? 0, maxMs: sorted.at(-1) ?? 0 };
  }
}
