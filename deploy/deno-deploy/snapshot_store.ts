/**
 * The newest snapshot in Deno KV:
 *
 *   ["head"]              which version is the newest, when it was confirmed, and where its text is
 *   ["text", id, number]  the text in pieces: a value holds 64 KiB
 *
 * The pieces are there before the head names them, and go after it names others. A head is replaced only by a newer one, in
 * one atomic step, however many isolates take snapshots at once.
 */

/** What the broker sends (src/server/metadata_push.ts). */
export interface Snapshot {
  readonly clusterId: string;
  readonly controller: number;
  /** How the broker spreads keys over partitions. */
  readonly partitioner: string;
  readonly nodes: readonly {
    readonly id: number;
    readonly host: string;
    readonly port: number;
    readonly http: string | null;
  }[];
  readonly topics: readonly { readonly name: string; readonly topicId: string; readonly leaders: readonly number[] }[];
}

/** Which of two snapshots is the newer one. */
export interface Stamp {
  /** Of the controller that sent it: a later controller has a larger one. */
  readonly epoch: number;
  readonly version: number;
  /** When it was said, by the controller's clock: milliseconds since 1970. */
  readonly atMs: number;
}

export interface View extends Stamp {
  readonly snapshot: Snapshot;
  /** Names what the snapshot says: an equal one has an equal tag. */
  readonly tag: string;
}

interface Head extends Stamp {
  readonly tag: string;
  /** Of the write that brought the text. Never the version alone: two isolates may be given the same snapshot. */
  readonly textId: string;
  readonly pieces: number;
}

const HEAD = ["head"];
const PIECE_BYTES = 60_000;
const TRIES = 5;
/** A controller that has said nothing for so long holds nobody back: a cluster that was made anew begins at epoch 0. */
const FENCE_MS = 60_000;

export class SnapshotStore {
  readonly #kv: Deno.Kv;
  #known: { readonly textId: string; readonly snapshot: Snapshot } | null = null;

  constructor(kv: Deno.Kv) {
    this.#kv = kv;
  }

  /** Null before the first snapshot. */
  async read(consistency: Deno.KvConsistencyLevel): Promise<View | null> {
    for (let count = 0; count < TRIES; count++) {
      const head = (await this.#kv.get<Head>(HEAD, { consistency })).value;
      if (head === null) return null;
      const snapshot = this.#known?.textId === head.textId ? this.#known.snapshot : await this.#readText(head);
      if (snapshot === null) continue; // Replaced in between, or not here yet.
      this.#known = { textId: head.textId, snapshot };
      return { ...head, snapshot };
    }
    return null;
  }

  /** Keeps the snapshot if it is newer than what is there, and returns null; else the stamp of what is there. */
  async write(stamp: Stamp, text: string): Promise<Stamp | null> {
    const bytes = new TextEncoder().encode(text);
    const tag = await tagOf(bytes);
    const pieces = Math.ceil(bytes.length / PIECE_BYTES);
    const textId = `${stamp.version} ${crypto.randomUUID()}`;
    let isStored = false;
    while (true) {
      const old = await this.#kv.get<Head>(HEAD);
      if (old.value !== null && !isNewer(stamp, old.value)) {
        if (isStored) await this.#remove(textId, pieces);
        return old.value;
      }
      const isSame = old.value?.tag === tag;
      if (!isSame && !isStored) {
        for (let at = 0; at < pieces; at++) {
          await this.#kv.set(["text", textId, at], bytes.slice(at * PIECE_BYTES, (at + 1) * PIECE_BYTES));
        }
        isStored = true;
      }
      const head: Head = isSame ? { ...old.value!, ...stamp } : { ...stamp, tag, textId, pieces };
      if (!(await this.#kv.atomic().check(old).set(HEAD, head).commit()).ok) continue;
      if (isSame && isStored) await this.#remove(textId, pieces);
      if (!isSame && old.value !== null) await this.#remove(old.value.textId, old.value.pieces);
      return null;
    }
  }

  async #readText({ textId, pieces }: Head): Promise<Snapshot | null> {
    const found = await Promise.all(
      Array.from({ length: pieces }, (_, at) => this.#kv.get<Uint8Array>(["text", textId, at])),
    );
    if (found.some(({ value }) => value === null)) return null;
    return JSON.parse(await new Blob(found.map(({ value }) => value as Uint8Array<ArrayBuffer>)).text());
  }

  async #remove(textId: string, pieces: number): Promise<void> {
    for (let at = 0; at < pieces; at++) await this.#kv.delete(["text", textId, at]);
  }
}

/** A controller that was cut off or frozen may speak once more after its successor, and with a later clock. */
function isNewer(next: Stamp, last: Stamp): boolean {
  if (next.epoch === last.epoch) return next.version > last.version;
  return Math.abs(next.atMs - last.atMs) > FENCE_MS ? next.atMs > last.atMs : next.epoch > last.epoch;
}

async function tagOf(bytes: Uint8Array<ArrayBuffer>): Promise<string> {
  const digest = new Uint8Array(await crypto.subtle.digest("SHA-256", bytes));
  return Array.from(digest.subarray(0, 16), (byte) => byte.toString(16).padStart(2, "0")).join("");
}
