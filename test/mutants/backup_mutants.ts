/** Mutants of the backup, the resume and the ownership of a bucket. */
import { type Mutant, mutant } from "./mutant.ts";

const OWNERSHIP = "src/tiered_storage/ownership.ts";
const TIER = "src/tiered_storage/tiered_storage.ts";
const BACKUP = "src/tiered_storage/log_backup.ts";

export const BACKUP_MUTANTS: readonly Mutant[] = [
  mutant("backup: a restart keeps the clean mark", "resume", [
    OWNERSHIP,
    "...this.#ownFields, generation, isClosed: false };",
    "...this.#ownFields, generation };",
  ]),
  mutant("backup: a bucket that is open is resumed", "resume", [
    OWNERSHIP,
    "if (owner?.isClosed === true) {",
    "if (owner?.image != null) {",
  ], [OWNERSHIP, "owner?.isClosed === true && owner.image === closed.image", "owner?.image === closed.image"]),
  mutant("backup: a stale disk is accepted", "resume", [
    OWNERSHIP,
    "if (owner.clusterId === local.clusterId && !isStale) return owner;",
    "if (owner.clusterId === local.clusterId) return owner;",
  ]),
  mutant("backup: an interrupted download is used", "resume", [
    OWNERSHIP,
    "this.#local !== null && this.#local.holder === owner?.holder",
    "this.#local !== null && owner?.isClosed === true",
  ], [OWNERSHIP, "await this.#reopen(this.#local);", "await this.#reopen({ ...this.#local, holder: owner!.holder });"]),
  mutant("backup: the owner does not poll", "resume", [
    TIER,
    "POLL_CHECKS * this.settings.bucketCheckMs",
    "1_000 * this.settings.bucketCheckMs",
  ]),
  mutant("backup: a takeover does not wait for the lease", "resume", [
    "src/tiered_storage/catalog_sync.ts",
    "await tier.waitForLease(displacedLeaseMs);",
    "await tier.waitForLease(0 * displacedLeaseMs);",
  ]),
  mutant("backup: the image omits segments without a producer snapshot", "resume", [
    "src/tiered_storage/remote_partition.ts",
    "await log.checkpointAt(first.baseOffset)",
    "await log.flush()",
  ]),
  mutant("backup: the progress ignores pending uploads", "resume", [
    TIER,
    "await this.ownership.poll(startedMs - behindMs);",
    "await this.ownership.poll(startedMs);",
  ]),
  mutant("backup: a missed tombstone does not cause a rewrite", "resume", [
    BACKUP,
    "if (hasGaps && !pass.isRewrite &&",
    "if (hasGaps && pass.isRewrite && !pass.isRewrite &&",
  ]),
  mutant("backup: a restore does not clamp committed offsets", "resume", [
    "src/tiered_storage/restore_groups.ts",
    "Math.min(record.value.offset, end ?? 0)",
    "record.value.offset",
  ]),
  mutant("backup: garbage collection deletes blocks that are reused", "resume", [
    "src/tiered_storage/disk_image.ts",
    "name === previous || names.has(name)",
    "name === previous && names.has(name)",
  ]),
].map((each) => ({ ...each, isSimulated: true }));
