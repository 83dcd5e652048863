/** An object store in virtual time. A request takes its time there and back, and may fail on either way. */
import { PlatformError } from "../../src/base/errors.ts";
import { crc32c } from "../../src/bytes/crc32c.ts";
import type { ObjectPage, ObjectStore } from "../../src/platform/object_store.ts";
import type { Clock } from "../../src/platform/clock.ts";
import type { DiskFile } from "../../src/platform/disk.ts";
import type { Scheduler } from "./scheduler.ts";

const PAGE_OBJECTS = 10;

export type BucketOperation = "get" | "getRange" | "put" | "swap" | "remove" | "list";

/** What becomes of one request; times count from when it is sent. */
export interface RequestOutcome {
  /** When the store does it, also for a sender that has died or given up. Null: never. */
  readonly doneMs: number | null;
  /** When the sender hears of it: of an error, if it is not done by then. */
  readonly answerMs: number;
  readonly isAnswerLost?: boolean;
}

export const SERVED: RequestOutcome = { doneMs: 1, answerMs: 2 };
export const REFUSED: RequestOutcome = { doneMs: null, answerMs: 2 };

export class SimulatedStore {
  readonly scheduler: Scheduler;
  readonly objects = new Map<string, { readonly bytes: Uint8Array; readonly writtenMs: number }>();
  fateOf: (operation: BucketOperation, key: string) => RequestOutcome = () => SERVED;
  /** Makes all objects older. */
  clockOffsetMs = 0;

  constructor(scheduler: Scheduler) {
    this.scheduler = scheduler;
  }

  get nowMs(): number {
    return this.scheduler.nowUs / 1_000 + this.clockOffsetMs;
  }

  write(key: string, bytes: Uint8Array): void {
    this.objects.set(key, { bytes, writtenMs: this.nowMs });
  }
}

/** One process's way to the store. Answers come by its clock: a process that is stopped or dead hears none. */
export class SimulatedObjectStore implements ObjectStore {
  readonly name = "s3://simulated";
  readonly #store: SimulatedStore;
  readonly #clock: Clock;
  readonly #aborts = new Set<() => void>();
  #isClosed = false;

  constructor(store: SimulatedStore, clock: Clock) {
    this.#store = store;
    this.#clock = clock;
  }

  get(key: string): ReturnType<ObjectStore["get"]> {
    return this.#ask("get", key, (bytes) => bytes && { bytes: bytes.slice(), etag: etagOf(bytes) });
  }

  async getRange(key: string, position: number, into: Uint8Array): Promise<void> {
    const bytes = await this.#ask("getRange", key, (bytes) => bytes);
    if (bytes === null) throw new PlatformError("not_found", "getRange", key);
    if (position + into.length > bytes.length) throw new PlatformError("io", "getRange", key);
    into.set(bytes.subarray(position, position + into.length));
  }

  async put(key: string, source: Pick<DiskFile, "readAt">, sizeBytes: number): Promise<void> {
    const bytes = new Uint8Array(sizeBytes);
    if (await source.readAt(0, bytes) < sizeBytes) throw new PlatformError("io", "put", key);
    await this.#ask("put", key, () => this.#store.write(key, bytes));
  }

  swap(key: string, bytes: Uint8Array, etag: string | null): Promise<string | null> {
    return this.#ask("swap", key, (before) => {
      if ((before && etagOf(before)) !== etag) return null;
      this.#store.write(key, bytes);
      return etagOf(bytes);
    });
  }

  remove(key: string): Promise<void> {
    return this.#ask("remove", key, () => void this.#store.objects.delete(key));
  }

  list(prefix: string, from: string | null): Promise<ObjectPage> {
    return this.#ask("list", prefix, () => {
      const { objects, nowMs } = this.#store;
      const keys = [...objects.keys()].filter((key) => key.startsWith(prefix) && key >= (from ?? "")).sort();
      const page = keys.slice(0, PAGE_OBJECTS).map((key) => ({ key, ageMs: nowMs - objects.get(key)!.writtenMs }));
      return { objects: page, next: keys[PAGE_OBJECTS] ?? null };
    });
  }

  /** No write has parts here. */
  async removeUnfinished(): Promise<void> {}

  close(): void {
    this.#isClosed = true;
    for (const abort of this.#aborts) abort();
  }

  #ask<Answer>(operation: BucketOperation, key: string, work: (bytes: Uint8Array | null) => Answer): Promise<Answer> {
    const { scheduler, objects, fateOf } = this.#store;
    return new Promise((resolve, reject) => {
      const abort = (): void => reject(new PlatformError("closed", operation, key));
      if (this.#isClosed) return abort();
      this.#aborts.add(abort);
      const { doneMs, answerMs, isAnswerLost } = fateOf(operation, key);
      let done: { readonly answer: Answer } | null = null;
      if (doneMs !== null) {
        scheduler.after(doneMs * 1_000, "bucket", () => done = { answer: work(objects.get(key)?.bytes ?? null) });
      }
      this.#clock.after(answerMs, () => {
        this.#aborts.delete(abort);
        if (done === null || isAnswerLost) reject(new PlatformError("timed_out", operation, key));
        else resolve(done.answer);
      });
    });
  }
}

/** As in S3, equal bytes have one ETag. */
function etagOf(bytes: Uint8Array): string {
  return `${bytes.length}-${crc32c(bytes)}`;
}
