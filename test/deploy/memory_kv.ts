/** An in-memory fake of the subset of Deno KV that the metadata API uses. It copies values and checks versionstamps. */
interface Entry {
  readonly key: readonly unknown[];
  readonly value: unknown;
  readonly versionstamp: string | null;
}

export class MemoryKv {
  readonly #entries = new Map<string, Entry>();
  #stamp = 0;

  keys(): Iterable<string> {
    return this.#entries.keys();
  }

  async get(key: readonly unknown[]): Promise<Entry> {
    await null;
    return structuredClone(this.#entries.get(JSON.stringify(key)) ?? { key, value: null, versionstamp: null });
  }

  async set(key: readonly unknown[], value: unknown): Promise<void> {
    await null;
    this.#put(key, value);
  }

  async delete(key: readonly unknown[]): Promise<void> {
    await null;
    this.#entries.delete(JSON.stringify(key));
  }

  atomic() {
    const checks: Entry[] = [];
    const writes: (() => void)[] = [];
    const operation = {
      check(entry: Entry) {
        checks.push(entry);
        return operation;
      },
      set: (key: readonly unknown[], value: unknown) => {
        writes.push(() => this.#put(key, value));
        return operation;
      },
      commit: async () => {
        await null;
        const ok = checks.every(({ key, versionstamp }) =>
          (this.#entries.get(JSON.stringify(key))?.versionstamp ?? null) === versionstamp
        );
        if (ok) { for (const write of writes) write(); }
        return { ok };
      },
    };
    return operation;
  }

  #put(key: readonly unknown[], value: unknown): void {
    if (value instanceof Uint8Array && value.length > 65_536) throw new TypeError("Value too large (max 65536 bytes)");
    const versionstamp = String(++this.#stamp).padStart(20, "0");
    this.#entries.set(JSON.stringify(key), { key, value: structuredClone(value), versionstamp });
  }
}
