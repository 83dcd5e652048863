import { SentinelError } from "../base/errors.ts";
import type { Bucket } from "../platform/object_store.ts";
import type { Random } from "../platform/random.ts";
import { newNonce } from "./manifests.ts";

/**
 * Four conditional writes: two make one object, then two replace it. One of each pair must win. Fails
 * with `invalid_config` when both do: in such a store an old leader could overwrite what a new one has written.
 *
 * `atOnce` may also find a store that checks first and writes later. A good one may let the loser wait for seconds.
 */
export async function probeBucket(bucket: Bucket, random: Random, { atOnce }: { atOnce: boolean }): Promise<void> {
  const key = `probes/${newNonce(random)}`;
  const race = async (header: string, etag: string | null): Promise<string> => {
    const write = () => bucket.swap(key, new TextEncoder().encode(newNonce(random)), etag);
    const answers = atOnce ? await Promise.all([write(), write()]) : [await write(), await write()];
    const won = answers.filter((answer) => answer !== null);
    if (won.length === 1) return won[0]!;
    const detail =
      `${bucket.name} cannot be used: ${won.length} of 2 writes with the same ${header} passed, and 1 must`;
    throw new SentinelError(won.length === 0 ? "storage_error" : "invalid_config", detail);
  };
  await race("If-Match", await race("If-None-Match", null));
  await bucket.remove(key);
}
