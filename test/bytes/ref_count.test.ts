import { equal, throws } from "node:assert/strict";
import { test } from "node:test";
import { RefCount } from "../../src/bytes/ref_count.ts";

function counted(): { readonly refCount: RefCount; readonly reuses: () => number } {
  let count = 0;
  return { refCount: new RefCount(() => count += 1), reuses: () => count };
}

test("RefCount calls reuse once, on the last release", () => {
  const { refCount, reuses } = counted();
  refCount.hold();
  refCount.hold();
  refCount.release();
  refCount.release();
  equal(reuses(), 0);
  refCount.release();
  equal(reuses(), 1);
});

test("RefCount rejects hold() and release() after the last release", () => {
  const { refCount, reuses } = counted();
  refCount.release();
  throws(() => refCount.release(), /released more often/);
  throws(() => refCount.hold(), /Cannot hold/);
  equal(reuses(), 1);
});

test("RefCount.holdWhile() holds a reference until the promise resolves or rejects", async () => {
  for (const succeeds of [true, false]) {
    const { refCount, reuses } = counted();
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    refCount.holdWhile(promise);
    refCount.release();
    equal(reuses(), 0);
    if (succeeds) resolve();
    else reject(new Error("no"));
    await promise.then(() => {}, () => {});
    equal(reuses(), 1);
  }
});
