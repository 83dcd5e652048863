/** Runs a few pieces of work at a time, in the order of asking. The caller must bound the queue. */
export class Semaphore {
  /** The longest waiting first. */
  readonly #waiting = new Set<() => void>();
  #freePlaces: number;

  constructor(places: number) {
    this.#freePlaces = places;
  }

  async run<Result>(work: () => Promise<Result>): Promise<Result> {
    if (this.#freePlaces > 0) this.#freePlaces -= 1;
    else await new Promise<void>((resolve) => this.#waiting.add(resolve));
    try {
      return await work();
    } finally {
      // The place goes straight to the longest waiting: nobody can slip in between.
      const [next] = this.#waiting;
      if (next === undefined) this.#freePlaces += 1;
      else {
        this.#waiting.delete(next);
        next();
      }
    }
  }
}
