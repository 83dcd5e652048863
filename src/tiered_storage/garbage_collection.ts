import { BUCKET_LIMITS } from "../base/tiered_storage_limits.ts";
import type { TieredStorage } from "./tiered_storage.ts";
import { BACKUP, IMAGES, MANIFEST, MANIFEST_NAME, VersionedObject } from "./manifests.ts";

/**
 * These capture the partition's folder, the topic's folder, and the name of the segment or chunk. Objects with other
 * keys are not Sentinel's and are never deleted.
 */
const KEY_REGEXP = /^((topics\/[\w-]{22})\/\d+\/)(?:manifest\.json|(\d{20}-[\w-]+)\.(?:log|index|timeindex|aborted))$/;
const BACKUP_REGEXP = /^((backups\/[\w-]{22})\/\d+\/)(?:manifest\.json|([\w-]{22})\.log)$/;
const NONCE_REGEXP = /^(?:probes|images)\/([\w-]{22})$/;

type Tier = Pick<TieredStorage, "bucket" | "random" | "report" | "images" | "ownership">;

/**
 * Deletes objects that are at least a day old and not referenced by any manifest: segments dropped by retention, and
 * leftovers of deleted topics and interrupted uploads. The age is checked before the references, because an object that
 * old can no longer be added to a manifest. Nothing is deleted from a partition whose manifest is missing or corrupt.
 *
 * `liveFolders` returns the folders of the topics that are still needed. It throws if this node's view may be stale.
 */
export async function deleteOrphanedObjects(
  tier: Tier,
  liveFolders: () => Promise<ReadonlySet<string>>,
): Promise<void> {
  const { bucket } = tier;
  for (const prefix of ["topics/", "backups/", IMAGES, "probes/"]) {
    let from: string | null = null;
    do {
      const { objects, next } = await bucket.list(prefix, from);
      const keys = objects.filter(({ ageMs }) => ageMs >= BUCKET_LIMITS.orphanMs).map(({ key }) => key);
      if (keys.length > 0) await deleteUnreferenced(tier, keys, await liveFolders());
      from = next;
    } while (from !== null);
    await bucket.removeUnfinished(prefix, BUCKET_LIMITS.orphanMs);
  }
}

async function deleteUnreferenced(tier: Tier, keys: readonly string[], live: ReadonlySet<string>): Promise<void> {
  const isReused = keys[0]!.startsWith(IMAGES) ? await tier.images.reusedObjects(tier.ownership.image) : () => false;
  const referenced = new Map<string, ReadonlySet<string> | null>();
  for (const key of keys) {
    const [, nonce] = NONCE_REGEXP.exec(key) ?? [];
    const [, folder, topic, name] = KEY_REGEXP.exec(key) ?? BACKUP_REGEXP.exec(key) ?? [];
    if (nonce === undefined ? folder === undefined : isReused(nonce)) continue;
    if (folder !== undefined && live.has(topic!)) {
      if (!referenced.has(folder)) referenced.set(folder, await referencedNames(tier, folder));
      if (name === undefined || (referenced.get(folder)?.has(name) ?? true)) continue;
    }
    await tier.bucket.remove(key);
  }
}

async function referencedNames(tier: Tier, folder: string): Promise<ReadonlySet<string> | null> {
  const key = folder + MANIFEST_NAME;
  try {
    const listed = folder.startsWith("topics/")
      ? (await new VersionedObject(tier, key, MANIFEST).load())?.segments
      : (await new VersionedObject(tier, key, BACKUP).load())?.chunks;
    return listed === undefined ? null : new Set(listed.map(({ name }) => name));
  } catch (thrown) {
    tier.report(`Skipping garbage collection of ${folder}`, thrown);
    return null;
  }
}
