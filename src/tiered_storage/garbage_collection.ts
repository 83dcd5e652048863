import { BUCKET_LIMITS } from "../base/tiered_storage_limits.ts";
import type { TieredStorage } from "./tiered_storage.ts";
import { MANIFEST, MANIFEST_NAME, VersionedObject } from "./manifests.ts";

/** Captures the folder, topic id and segment name. Objects with other keys are not Sentinel's and are never deleted. */
const KEY_REGEXP = /^(topics\/([\w-]{22})\/\d+\/)(?:manifest\.json|(\d{20}-[\w-]+)\.(?:log|index|timeindex|aborted))$/;
const PROBE_REGEXP = /^probes\/[\w-]{22}$/;

/**
 * Deletes objects that are at least a day old and not referenced by any manifest: segments dropped by retention, and
 * leftovers of deleted topics and interrupted uploads. The age is checked before the references, because an object that
 * old can no longer be added to a manifest. Nothing is deleted from a partition whose manifest is missing or corrupt.
 *
 * `liveTopics` returns the ids of the topics that have a remote log. It throws if this node's view may be stale.
 */
export async function deleteOrphanedObjects(
  tier: Pick<TieredStorage, "bucket" | "random" | "report">,
  liveTopics: () => Promise<ReadonlySet<string>>,
): Promise<void> {
  const { bucket } = tier;
  const referencedSegments = async (folder: string): Promise<ReadonlySet<string> | null> => {
    const manifest = await new VersionedObject(tier, folder + MANIFEST_NAME, MANIFEST).load()
      .catch((thrown: unknown) => tier.report(`Skipping garbage collection of ${folder}`, thrown));
    return manifest ? new Set(manifest.segments.map(({ name }) => name)) : null;
  };
  const isOld = ({ ageMs }: { readonly ageMs: number }): boolean => ageMs >= BUCKET_LIMITS.orphanMs;
  let from: string | null = null;
  do {
    const { objects, next } = await bucket.list("topics/", from);
    const live = await liveTopics();
    const referenced = new Map<string, ReadonlySet<string> | null>();
    for (const { key } of objects.filter(isOld)) {
      const [, folder, topicId, name] = KEY_REGEXP.exec(key) ?? [];
      if (folder === undefined) continue;
      if (live.has(topicId!)) {
        if (!referenced.has(folder)) referenced.set(folder, await referencedSegments(folder));
        if (name === undefined || (referenced.get(folder)?.has(name) ?? true)) continue;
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
