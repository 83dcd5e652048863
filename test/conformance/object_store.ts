import assert from "node:assert/strict";
import { sourceOf } from "../../src/tiered_storage/remote_segments.ts";
import type { ObjectPage, ObjectStore } from "../../src/platform/object_store.ts";
import { inParallel } from "../../src/base/async.ts";

/** Verifies the `ObjectStore` contract against an empty bucket. `objects` is how many objects to create and list. */
export async function checkBucket(bucket: ObjectStore, objects: number): Promise<void> {
  const [one, two] = [Uint8Array.of(1, 2, 3), Uint8Array.of(4)];
  assert.equal(await bucket.get("a"), null);
  const etag = await bucket.swap("a", one, null);
  assert.deepEqual(await bucket.get("a"), { bytes: one, etag });
  assert.equal(await bucket.swap("a", two, null), null);
  assert.equal(await bucket.swap("missing", two, etag), null);
  const next = await bucket.swap("a", two, etag);
  assert.equal(await bucket.swap("a", one, etag), null);
  // Identical contents get the same ETag (the ABA problem), which is why stored documents include a nonce.
  assert.equal(await bucket.swap("a", one, next), etag);

  const into = new Uint8Array(2);
  await bucket.getRange("a", 1, into);
  assert.deepEqual(into, one.subarray(1));
  await assert.rejects(bucket.getRange("a", 2, into), { code: "io" });
  await assert.rejects(bucket.getRange("missing", 0, into), { code: "not_found" });

  const keys = Array.from({ length: objects }, (_, at) => `b/${at % 3}/${at}`).sort();
  await inParallel(objects, (at) => bucket.put(keys[at]!, sourceOf(new Uint8Array()), 0));
  const pages: ObjectPage[] = [];
  do pages.push(await bucket.list("b/", pages.at(-1)?.next ?? null)); while (pages.at(-1)!.next !== null);
  const listed = pages.flatMap((page) => page.objects);
  assert.deepEqual(listed.map(({ key }) => key).sort(), keys);
  assert.ok(listed.every(({ ageMs }) => ageMs >= 0 && ageMs < 3_600_000));

  await bucket.removeUnfinished("b/", 0);
  await bucket.remove("a");
  await bucket.remove("a");
  assert.equal(await bucket.get("a"), null);
  bucket.close();
  await assert.rejects(bucket.get("a"), { code: "closed" });
}
