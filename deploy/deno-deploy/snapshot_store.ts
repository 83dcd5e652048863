/**
 * Stores the latest snapshot in Deno KV:
 *
 * - `["head"]`: the latest version, its timestamp and the id of its chunks.
 * - `["text", id, number]`: the snapshot's JSON, split into chunks because a value is limited to 64 KiB.
 *
 * Chunks are written before the head refers to them, and deleted after the head has moved on. The head is replaced with
 * a compare-and-swap and only by a newer one, so any number of isolates can write concurrently.
 */

/** The payload that the controller pushes (src/server/metadata_push.ts). */
export interface Snapshot {
  readonly clusterId: string;
  readonly controller: number;
  /** The broker's partitioner, which maps keys to partitions. */
  readonly partitioner: string;
  readonly nodes: readonly {
    readonly id: number;
    readonly host: string;
    readonly port: number;
    readonly http: string | null;
  }[];
  readonly topics: readonly { readonly name: string; readonly topicId: string; readonly leaders: readonly number[] }[];
}

/** The fields that order snapshots. */
export interface Stamp {
  /** The epoch of the controller that sent the snapshot. It increases with each new controller. */
  readonly epoch: number;
  readonly version: number;
  /** When the snapshot was sent, in milliseconds since the Unix epoch on the controller's clock. */
  readonly atMs: number;
}

export interface View extends Stamp {
  readonly snapshot: Snapshot;
  /** A hash of the content, used as the ETag. Equal snapshots have equal tags. */
  readonly tag: string;
}

interface Head extends Stamp {
  readonly tag: string;
  /**
   * Identifies the write that stored the chunks. The version is not unique: two isolates may receive the same snapshot.
   */
  readonly textId: string;
  readonly pieces: number;
}

const HEAD = ["head"];
const CHUNK_BYTES = 60_000;
const READ_ATTEMPTS_MAX = 5;
/**
 * An epoch fences lower epochs for only this long after its last push, because a recreated cluster restarts at epoch 0.
 */
const FENCE_MS = 60_000;

export class SnapshotStore {
  readonly #kv: Deno.Kv;
  #cached: { readonly textId: string; readonly snapshot: Snapshot } | null = null;

  constructor(kv: Deno.Kv) {
    this.#kv = kv;
  }

  /** Returns the latest snapshot, or null if none is available. */
  async read(consistency: Deno.KvConsistencyLevel): Promise<View | null> {
    for (let count = 0; count < READ_ATTEMPTS_MAX; count++) {
      const head = (await this.#kv.get<Head>(HEAD, { consistency })).value;
      if (head === null) return null;
      const snapshot = this.#cached?.textId === head.textId ? this.#cached.snapshot : await this.#readText(head);
      if (snapshot === null) continue; // The chunks were replaced concurrently or have not replicated yet.
      this.#cached = { textId: head.textId, snapshot };
      return { ...head, snapshot };
    }
    return null;
  }

  /** Stores the snapshot and returns null if it is newer than the stored one. Otherwise returns the stored stamp. */
  async write(stamp: Stamp, text: string): Promise<Stamp | null> {
    const bytes = new TextEncoder().encode(text);
    const tag = await tagOf(bytes);
    const pieces = Math.ceil(bytes.length / CHUNK_BYTES);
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
          await this.#kv.set(["text", textId, at], bytes.slice(at * CHUNK_BYTES, (at + 1) * CHUNK_BYTES));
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

/**
 * Epochs take precedence over timestamps within FENCE_MS: a partitioned or paused controller may push once more after
 * its successor, with a later timestamp.
 */
function isNewer(next: Stamp, last: Stamp): boolean {
  if (next.epoch === last.epoch) return next.version > last.version;
  return Math.abs(next.atMs - last.atMs) > FENCE_MS ? next.atMs > last.atMs : next.epoch > last.epoch;
}

async function tagOf(bytes: Uint8Array<ArrayBuffer>): Promise<string> {
  const digest = new Uint8Array(await crypto.subtle.digest("SHA-256", bytes));
  return Array.from(digest.subarray(0, 16), (byte) => byte.toString(16).padStart(2, "0")).join("");
}
