import { BUCKET_LIMITS } from "../base/tiered_storage_limits.ts";
import type { TieredStorage } from "./tiered_storage.ts";
import { MANIFEST, MANIFEST_NAME, VersionedObject } from "./manifests.ts";

/** Folder, topic id, and a segment's name. What has another form is somebody else's. */
const KEY_REGEXP = /^(topics\/([\w-]{22})\/\d+\/)(?:manifest\.json|(\d{20}-[\w-]+)\.(?:log|index|timeindex))$/;
const PROBE_REGEXP = /^probes\/[\w-]{22}$/;

/**
 * Removes the objects that are a day old and that no manifest names: what retention has dropped, what deleted topics and
 * interrupted uploads have left. It looks at an object's age first, and then at who names it: what is that old gets into
 * no manifest any more. A partition whose manifest is missing or damaged keeps everything.
 *
 * `liveTopics`: the ids of those that have a past now. It fails where this node may not say so.
 */
export async function deleteOrphanedObjects(
  tier: Pick<TieredStorage, "bucket" | "random" | "report">,
  liveTopics: () => Promise<ReadonlySet<string>>,
): Promise<void> {
  const { bucket } = tier;
  const namesIn = async (folder: string): Promise<ReadonlySet<string> | null> => {
    const manifest = await new VersionedObject(tier, folder + MANIFEST_NAME, MANIFEST).load()
      .catch((thrown: unknown) => tier.report(`Nothing is removed from ${folder}`, thrown));
    return manifest ? new Set(manifest.segments.map(({ name }) => name)) : null;
  };
  const isOld = ({ ageMs }: { readonly ageMs: number }): boolean => ageMs >= BUCKET_LIMITS.orphanMs;
  let from: string | null = null;
  do {
    const { objects, next } = await bucket.list("topics/", from);
    const live = await liveTopics();
    const named = new Map<string, ReadonlySet<string> | null>();
    for (const { key } of objects.filter(isOld)) {
      const [, folder, topicId, name] = KEY_REGEXP.exec(key) ?? [];
      if (folder === undefined) continue;
      if (live.has(topicId!)) {
        if (!named.has(folder)) named.set(folder, await namesIn(folder));
        if (name === undefined || (named.get(folder)?.has(name) ?? true)) continue;
      }
      await bucket.remove(key);
    }
    from = next;
  } while (from !== null);
  for (const { key } of (await bucket.list("probes/", null)).objects.filter(isOld)) {
    if (PROBE_REGEXP.test(key)) await bucket.remove(key);
  }
  await bucket.removeUnfinished("topics/", BUCKET_LIMITS.orphanMs);
}
