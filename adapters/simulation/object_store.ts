/** An object store in virtual time. Requests and responses have latency, and either can be lost. */
import { PlatformError } from "../../src/base/errors.ts";
import { crc32c } from "../../src/bytes/crc32c.ts";
import type { ObjectPage, ObjectStore } from "../../src/platform/object_store.ts";
import type { Clock } from "../../src/platform/clock.ts";
import type { DiskFile } from "../../src/platform/disk.ts";
import type { Scheduler } from "./scheduler.ts";

const PAGE_OBJECTS = 10;

export type BucketOperation = "get" | "getRange" | "put" | "swap" | "remove" | "list";

/** The outcome of one request. Times are relative to when it is sent. */
export interface RequestOutcome {
  /** When the store applies the request, even if the sender has died or timed out. Null means never. */
  readonly doneMs: number | null;
  /** When the sender gets the result, which is an error if the request has not been applied by then. */
  readonly responseMs: number;
  readonly isResponseLost?: boolean;
}

export const SERVED: RequestOutcome = { doneMs: 1, responseMs: 2 };
export const NOT_SERVED: RequestOutcome = { doneMs: null, responseMs: 2 };

export class SimulatedStore {
  readonly scheduler: Scheduler;
  readonly objects = new Map<string, { readonly bytes: Uint8Array; readonly writtenMs: number }>();
  outcomeOf: (operation: BucketOperation, key: string) => RequestOutcome = () => SERVED;
  /** Advances the store's clock, which ages all objects. */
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

/** One process's client for the store. Responses use the process's clock, so a paused or dead process receives none. */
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
    return this.#request("get", key, (bytes) => bytes && { bytes: bytes.slice(), etag: etagOf(bytes) });
  }

  async getRange(key: string, position: number, into: Uint8Array): Promise<void> {
    const bytes = await this.#request("getRange", key, (bytes) => bytes);
    if (bytes === null) throw new PlatformError("not_found", "getRange", key);
    if (position + into.length > bytes.length) throw new PlatformError("io", "getRange", key);
    into.set(bytes.subarray(position, position + into.length));
  }

  async put(key: string, source: Pick<DiskFile, "readAt">, sizeBytes: number): Promise<void> {
    const bytes = new Uint8Array(sizeBytes);
    if (await source.readAt(0, bytes) < sizeBytes) throw new PlatformError("io", "put", key);
    await this.#request("put", key, () => this.#store.write(key, bytes));
  }

  swap(key: string, bytes: Uint8Array, etag: string | null): Promise<string | null> {
    return this.#request("swap", key, (before) => {
      if ((before && etagOf(before)) !== etag) return null;
      this.#store.write(key, bytes);
      return etagOf(bytes);
    });
  }

  remove(key: string): Promise<void> {
    return this.#request("remove", key, () => void this.#store.objects.delete(key));
  }

  list(prefix: string, from: string | null): Promise<ObjectPage> {
    return this.#request("list", prefix, () => {
      const { objects, nowMs } = this.#store;
      const keys = [...objects.keys()].filter((key) => key.startsWith(prefix) && key >= (from ?? "")).sort();
      const page = keys.slice(0, PAGE_OBJECTS).map((key) => ({ key, ageMs: nowMs - objects.get(key)!.writtenMs }));
      return { objects: page, next: keys[PAGE_OBJECTS] ?? null };
    });
  }

  /** A no-op, because the simulated store has no multipart uploads. */
  async removeUnfinished(): Promise<void> {}

  close(): void {
    this.#isClosed = true;
    for (const abort of this.#aborts) abort();
  }

  #request<Result>(
    operation: BucketOperation,
    key: string,
    work: (bytes: Uint8Array | null) => Result,
  ): Promise<Result> {
    const { scheduler, objects, outcomeOf } = this.#store;
    return new Promise((resolve, reject) => {
      const abort = (): void => reject(new PlatformError("closed", operation, key));
      if (this.#isClosed) return abort();
      this.#aborts.add(abort);
      const { doneMs, responseMs, isResponseLost } = outcomeOf(operation, key);
      let done: { readonly result: Result } | null = null;
      if (doneMs !== null) {
        scheduler.after(doneMs * 1_000, "bucket", () => done = { result: work(objects.get(key)?.bytes ?? null) });
      }
      this.#clock.after(responseMs, () => {
        this.#aborts.delete(abort);
        if (done === null || isResponseLost) reject(new PlatformError("timed_out", operation, key));
        else resolve(done.result);
      });
    });
  }
}

/** As in S3, identical contents have the same ETag. */
function etagOf(bytes: Uint8Array): string {
  return `${bytes.length}-${crc32c(bytes)}`;
}
