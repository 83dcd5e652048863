import { assert } from "./assert.ts";

/** A module that is imported on first use, and is available synchronously after that. */
export class LazyModule<Exports extends object> {
  readonly #import: () => Promise<Exports>;
  #exports: Exports | null = null;

  constructor(importModule: () => Promise<Exports>) {
    this.#import = importModule;
  }

  /** Returns null if the module is already loaded. */
  load(): Promise<unknown> | null {
    return this.#exports === null ? this.#import().then((loaded) => this.#exports = loaded) : null;
  }

  get exports(): Exports {
    assert(this.#exports !== null, "A lazy module must be loaded before it is used");
    return this.#exports;
  }
}
