/** Work on things that have names: for each name one piece after another. */
export class Turns {
  readonly #last = new Map<string, Promise<void>>();

  /** Runs `work` when all that was asked for before under this name has ended. `work` must not fail. */
  take(name: string, work: () => Promise<void>): void {
    const mine = (this.#last.get(name) ?? Promise.resolve()).then(work).then(() => {
      if (this.#last.get(name) === mine) this.#last.delete(name);
    });
    this.#last.set(name, mine);
  }

  /** The same for work whose caller hears what became of it. */
  run<Result>(name: string, work: () => Promise<Result>): Promise<Result> {
    return new Promise((resolve, reject) => this.take(name, () => work().then(resolve, reject)));
  }

  /** Whether nothing is under way. */
  get isIdle(): boolean {
    return this.#last.size === 0;
  }

  /** Resolves when all that was asked for under this name has ended. */
  async whenDone(name: string): Promise<void> {
    await this.#last.get(name);
  }

  async whenAllDone(): Promise<void> {
    await Promise.all(this.#last.values());
  }
}
