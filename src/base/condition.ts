/** Waiting for the next step of somebody else's work, whatever it brought. */
export class Condition {
  #waiting: (() => void)[] = [];

  /** Resolves at the next `note`; the caller then checks again. */
  wait(): Promise<void> {
    return new Promise((resolve) => void this.#waiting.push(resolve));
  }

  note(): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const resolve of waiting) resolve();
  }
}
