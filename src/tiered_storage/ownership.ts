/**
 * Decides who may write to the bucket. `owner.json` names the owner and changes only by compare-and-swap. The file
 * `bucket-owner` in the data directory records what this disk knows about it.
 *
 *   open ── shutdown: upload a disk image ──▶ closed ── restart, or resume on an empty disk ──▶ open
 *   open or closed ── restore ──▶ open, under a new cluster id
 *
 * - **A closed bucket has every acknowledged write.** It is closed after the broker has, and is reopened before the
 *   next one opens its logs. The disk records a close before the bucket does, so it never misses a clean mark.
 * - **Only one disk can reopen the bucket.** A resume changes the *holder*, and every close and reopen increases the
 *   *generation*. A disk with another holder or an older generation is stale.
 * - **A resume downloads first and takes ownership last**, so an interrupted one leaves the bucket closed.
 * - **The owner polls** for a handover request and for a takeover. With a lease, it also rejects writes when it has not
 *   confirmed its ownership for that long, and a takeover waits for as long.
 */
import { z } from "zod";
import { Mutex } from "../base/async.ts";
import { SentinelError } from "../base/errors.ts";
import type { TimestampMs } from "../base/ids.ts";
import { BUCKET_LIMITS } from "../base/tiered_storage_limits.ts";
import { assertUnused, lockDataDirectory, readIdentity } from "../storage/data_directory.ts";
import { readSmallFile, replaceFile } from "../storage/file_io.ts";
import { clearDirectory, OWNER_FILE, type UploadedLog } from "./disk_image.ts";
import {
  CATALOG_KEY,
  decodeDocument,
  encodeDocument,
  newNonce,
  OWNER,
  type Owner,
  OWNER_KEY,
  VersionedObject,
} from "./manifests.ts";
import type { TieredStorage } from "./tiered_storage.ts";

const LOCAL_BYTES_MAX = 4_096;

const LOCAL = z.lazy(() =>
  z.object({
    clusterId: z.string(),
    holder: z.string(),
    generation: z.int().min(0),
    /** `resuming` and `restoring`: the directory may be incomplete. `closed`: the bucket may have a clean mark. */
    phase: z.enum(["resuming", "restoring", "open", "closed"]),
  })
);

type Local = z.output<typeof LOCAL>;

export class Ownership {
  /** The disk image of the last clean close, or null. */
  image: string | null = null;
  /** `Owner.savedMs` as last seen. */
  savedMs: TimestampMs | null = null;
  /** Set once this broker knows that it has lost the bucket. */
  displacement: SentinelError | null = null;
  /** From here on, an interrupted startup would leave the only complete copy of the data on this disk. */
  isAcquiring = false;
  readonly #tier: TieredStorage;
  readonly #object: VersionedObject<Owner>;
  readonly #mutex = new Mutex();
  #local: Local | null = null;
  /** When the last request that confirmed the ownership was sent. */
  #confirmedMs = -Infinity;
  #isHandingOver = false;

  constructor(tier: TieredStorage) {
    this.#tier = tier;
    this.#object = new VersionedObject(tier, OWNER_KEY, OWNER);
  }

  /** Whether this disk has owned the bucket before. */
  get hasOwned(): boolean {
    return this.#local !== null;
  }

  /** Whether this disk has taken part in a restore that it has not seen complete. */
  get isRestoring(): boolean {
    return this.#local?.phase === "restoring";
  }

  /** The error for appends while this broker must not acknowledge them, or null. */
  get writeRejection(): SentinelError | null {
    const { settings: { bucketLease }, clock, bucket, isStarted } = this.#tier;
    if (this.displacement !== null) return new SentinelError("storage_error", this.displacement.message);
    if (bucketLease === 0 || clock.monotonicMs() < this.#confirmedMs + bucketLease * 1_000) return null;
    // A new cluster writes its metadata before it claims the bucket, and has no clients yet.
    if (this.#local === null && !isStarted) return null;
    const detail = `Rejecting writes: the ownership of ${bucket.name} was not confirmed within the ${bucketLease} s ` +
      "of --bucket-lease. Check that the object store is reachable";
    return new SentinelError("storage_error", detail);
  }

  // -- Before the broker opens ----------------------------------------------------------------------------------------

  /**
   * Clears the clean mark, after downloading the disk image if the data directory is empty. Returns true if the bucket
   * must be restored instead. Fails with `invalid_config` if the directory is stale or the bucket was not cleanly closed.
   */
  async acquire(): Promise<boolean> {
    const { platform: { disk }, settings: { data, restore, bucketLease }, isStandalone } = this.#tier;
    // A cluster node has locked its directory already.
    const lock = isStandalone ? await lockDataDirectory(disk, data) : null;
    try {
      const local = this.#local = await this.#readLocal();
      if (local?.phase === "closed") await this.#reopen(local);
      else if (local?.phase === "open" || local?.phase === "restoring") {
        if (bucketLease > 0) await this.#tier.retry(() => this.#update((owner) => this.#verified(owner, local)));
      } else if (isStandalone && (local !== null || await readIdentity(disk, data) === null)) {
        if (local === null) await assertUnused(disk, data);
        return await this.#resume();
      } else if (local !== null) {
        throw new SentinelError("invalid_config", `${data} has an interrupted resume. Finish it without --cluster`);
      }
      return restore || (isStandalone && this.#tier.settings.bucketTakeover);
    } finally {
      await lock?.release();
    }
  }

  /** Always writes, so that a clean mark that is still in flight from the previous process fails. */
  async #reopen(closed: Local): Promise<void> {
    const local = { ...closed, generation: closed.generation + 1 };
    await this.#writeLocal(local);
    const { generation } = local;
    const owner = await this.#tier.retry(() =>
      this.#update((owner) => {
        this.isAcquiring = true;
        return this.#verified(owner, local) && { ...owner!, ...this.#ownFields, generation, isClosed: false };
      })
    );
    if (owner !== null) await this.#writeLocal({ ...local, phase: "open" });
  }

  async #resume(): Promise<boolean> {
    const { settings, bucket } = this.#tier;
    for (let attemptsMax: number = BUCKET_LIMITS.startupAttemptsMax;; attemptsMax = Infinity) {
      const owner = await this.#tier.retry(() => this.#object.load(), attemptsMax);
      if (this.#local !== null && this.#local.holder === owner?.holder) {
        this.isAcquiring = true;
        // Reopening it again confirms the ownership, and drops a handover request that the previous process left.
        await this.#reopen(this.#local);
        return false;
      }
      await this.#discardDownload();
      if (settings.restore) return true;
      if (owner === null && await this.#tier.retry(() => bucket.get(CATALOG_KEY)) === null) return false;
      if (owner?.isClosed === true) {
        if (await this.#download(owner)) return false;
      } else if (owner === null || owner.isCluster || !await this.#requestHandover(owner)) {
        const unclean = `${bucket.name} was not cleanly closed. ${describeLoss(owner)}`;
        if (!settings.bucketTakeover) {
          const remedy = "Start the broker that has the data directory, or accept the loss with sentinel restore or " +
            "--bucket-takeover";
          throw new SentinelError("invalid_config", `${unclean}. ${remedy}`);
        }
        this.#tier.log("warn", `${unclean}. Restoring it because of --bucket-takeover`);
        return true;
      }
    }
  }

  /** Returns false if another broker has reopened the bucket in the meantime. */
  async #download(closed: Owner): Promise<boolean> {
    const { images, random, settings, bucket, clock } = this.#tier;
    const startedMs = clock.monotonicMs();
    const index = await images.loadIndex(closed.image!);
    if (index.nodeId !== settings.nodeId) {
      const detail = `${bucket.name} belongs to node ${index.nodeId}, but this is node ${settings.nodeId}`;
      throw new SentinelError("invalid_config", detail);
    }
    const [holder, generation] = [newNonce(random), closed.generation + 1];
    const local: Local = { clusterId: closed.clusterId, holder, generation, phase: "resuming" };
    await this.#writeLocal(local);
    await images.download(index);
    this.isAcquiring = true;
    const owner = await this.#tier.retry(() =>
      this.#update((owner) =>
        owner?.isClosed === true && owner.image === closed.image
          ? { ...owner, ...this.#ownFields, holder, generation, isClosed: false }
          : owner
      )
    );
    if (owner?.holder !== holder) return this.isAcquiring = false;
    await this.#writeLocal({ ...local, phase: "open" });
    const durationMs = Math.round(clock.monotonicMs() - startedMs);
    this.#tier.log("info", `Resumed cluster ${closed.clusterId} from ${bucket.name} in ${durationMs} ms`);
    return true;
  }

  /** A directory that never became the holder has acknowledged nothing. */
  async #discardDownload(): Promise<void> {
    if (this.#local === null) return;
    const { platform: { disk }, settings: { data }, random } = this.#tier;
    // A write of the previous process may still make the old id the holder, which would declare the directory complete.
    await this.#writeLocal({ ...this.#local, holder: newNonce(random) });
    await clearDirectory(disk, data);
    await disk.remove(`${data}/${OWNER_FILE}`);
    await disk.syncDirectory(data);
    this.#local = null;
  }

  /** Returns true when the bucket has been closed or has another owner, and false if the owner does not close it. */
  async #requestHandover(from: Owner): Promise<boolean> {
    const { clock, cipher, bucket, settings } = this.#tier;
    const proof = cipher.prove(from.keyId, challengeOf(from));
    if (proof === null) {
      this.#tier.log("warn", `Cannot request a handover of ${bucket.name}: its owner has another secret file`);
      return false;
    }
    this.#tier.log("info", `${bucket.name} is open. Requesting a handover from the broker that owns it`);
    const isUnchanged = (owner: Owner | null): owner is Owner =>
      owner !== null && !owner.isClosed && challengeOf(owner) === challengeOf(from);
    let [endMs, isAccepted] = [Infinity, false];
    for (;;) {
      const isLate = clock.monotonicMs() >= endMs;
      const owner = await this.#tier.retry(() =>
        this.#update((owner) => {
          if (!isUnchanged(owner) || owner.handover?.closesWithinMs != null) return owner;
          // Without the withdrawal, an owner that was only unreachable would later shut down without a successor.
          if (isLate) return owner.handover === null ? owner : { ...owner, handover: null };
          return owner.handover?.proof === proof ? owner : { ...owner, handover: { proof, closesWithinMs: null } };
        })
      );
      if (!isUnchanged(owner)) return true;
      const closesWithinMs = owner.handover?.closesWithinMs ?? null;
      if (closesWithinMs !== null && !isAccepted) {
        this.#tier.log(
          "info",
          `The owner accepted the handover, and closes ${bucket.name} within ${closesWithinMs} ms`,
        );
        [endMs, isAccepted] = [clock.monotonicMs() + closesWithinMs + settings.bucketHandoverMs, true];
      } else if (isLate) return false;
      else if (endMs === Infinity) endMs = clock.monotonicMs() + settings.bucketHandoverMs;
      await this.#tier.sleep(settings.bucketCheckMs / 5);
    }
  }

  // -- While the broker runs ------------------------------------------------------------------------------------------

  /**
   * Makes this cluster the owner if `mayTakeOver`, and returns whether it is the owner. Fails with `invalid_config` if
   * this disk has had the bucket before, because a displaced broker must not take it back.
   */
  async takeOver(mayTakeOver: boolean): Promise<boolean> {
    const { clusterId } = this.#tier;
    const owner = await this.#update((owner) => {
      if (owner?.clusterId === clusterId || this.#local !== null) return this.#verified(owner, this.#state);
      if (!mayTakeOver) return owner;
      const displacedLeaseMs = Math.max(owner?.isClosed === false ? owner.leaseMs : 0, owner?.displacedLeaseMs ?? 0);
      return { ...this.#newOwner, savedMs: owner?.savedMs ?? null, displacedLeaseMs };
    });
    if (owner?.clusterId !== clusterId) return false;
    await this.#record("restoring");
    return true;
  }

  /** Verifies the ownership of a bucket whose catalog is this cluster's. Fails with `invalid_config` if it is lost. */
  async confirm(isRestoring: boolean): Promise<Owner> {
    const owner = await this.#update((owner) => this.#refreshed(this.#verified(owner, this.#state) ?? this.#newOwner));
    await this.#record(isRestoring ? "restoring" : "open");
    return owner!;
  }

  /** Confirms the ownership, and accepts a handover request. `savedMs` updates `Owner.savedMs`. */
  async poll(savedMs: TimestampMs | null = null): Promise<void> {
    const { cipher, settings, bucket, isStandalone, isStarted } = this.#tier;
    const owner = await this.#update((found) => {
      if (found === null) throw new SentinelError("storage_error", `${this.#object.name} is missing`);
      let owner = this.#refreshed(this.#verified(found, this.#state)!);
      if (owner.isClosed) return found;
      if (savedMs !== null) owner = { ...owner, savedMs, displacedLeaseMs: 0 };
      const { handover } = owner;
      const isValid = isStandalone && handover?.proof === cipher.prove(cipher.keyId, challengeOf(owner));
      if (!isValid || !isStarted || handover.closesWithinMs !== null) return owner;
      this.#isHandingOver = true;
      return { ...owner, handover: { ...handover, closesWithinMs: settings.shutdownTimeoutMs } };
    });
    if (!this.#isHandingOver || owner!.handover?.closesWithinMs == null) return;
    this.#tier.relinquish(`Handing ${bucket.name} over to a new broker, which requested it`);
  }

  /** Uploads an image of the data directory, which the broker must have closed, and sets the clean mark. */
  async close(logs: readonly UploadedLog[]): Promise<void> {
    const { platform: { disk }, settings: { data, nodeId }, images, clock } = this.#tier;
    const lock = await lockDataDirectory(disk, data);
    try {
      const image = await images.upload(this.image, nodeId, logs);
      const local: Local = { ...this.#state, generation: this.#state.generation + 1, phase: "closed" };
      await this.#writeLocal(local);
      const closed = { generation: local.generation, isClosed: true, image };
      const savedMs = clock.nowMs();
      await this.#tier.retry(() =>
        this.#update((owner) => {
          // The response to an earlier attempt was lost, and a successor may have resumed since.
          if (owner?.image === image) return owner;
          if (owner === null) throw new SentinelError("invalid_config", `${this.#object.name} is missing`);
          return { ...this.#verified(owner, local)!, ...closed, ...this.#tier.isFullyUploaded && { savedMs } };
        })
      );
    } finally {
      await lock.release();
    }
  }

  // -- Internals ------------------------------------------------------------------------------------------------------

  /** The first disk of a cluster id needs no file to be the holder. */
  get #state(): Local {
    return this.#local ?? { clusterId: this.#tier.clusterId, holder: "", generation: 0, phase: "open" };
  }

  get #ownFields(): Pick<Owner, "isCluster" | "keyId" | "leaseMs" | "handover"> {
    const { isStandalone, cipher: { keyId }, settings } = this.#tier;
    return { isCluster: !isStandalone, keyId, leaseMs: settings.bucketLease * 1_000, handover: null };
  }

  get #newOwner(): Owner {
    const { clusterId, holder, generation } = this.#state;
    const unused = { isClosed: false, image: null, savedMs: null, displacedLeaseMs: 0 };
    return { clusterId, holder, generation, ...unused, ...this.#ownFields };
  }

  /** Publishes the controller's settings, and drops a handover that the previous process accepted but never finished. */
  #refreshed(owner: Owner): Owner {
    const isAbandoned = owner.handover?.closesWithinMs != null && !this.#isHandingOver;
    const next = { ...owner, ...this.#ownFields, handover: isAbandoned ? null : owner.handover };
    return this.#tier.isController && JSON.stringify(next) !== JSON.stringify(owner) ? next : owner;
  }

  /** Returns its argument, unless the bucket has another owner. */
  #verified(owner: Owner | null, local: Local): Owner | null {
    if (owner === null) return null;
    const { bucket, settings: { data }, isStandalone } = this.#tier;
    // The nodes of a cluster have their own disks, and only one that was a single broker has ever closed the bucket.
    const isStale = (isStandalone || local.phase === "closed") &&
      (owner.holder !== local.holder || owner.generation > local.generation);
    if (owner.clusterId === local.clusterId && !isStale) return owner;
    const detail = owner.clusterId === local.clusterId
      ? `The data directory ${data} is stale: another broker has used ${bucket.name} since. Start with an empty ` +
        "directory to resume from the bucket"
      : `${bucket.name} belongs to cluster ${owner.clusterId}, but this is cluster ${local.clusterId}. After a ` +
        `takeover, the writes that had not been uploaded exist only in ${data}`;
    this.displacement = new SentinelError("invalid_config", detail);
    this.#tier.relinquish(detail);
    throw this.displacement;
  }

  /** Applies `change` to the current `owner.json` and returns the result. It is not written if it is the same object. */
  #update(change: (owner: Owner | null) => Owner | null): Promise<Owner | null> {
    return this.#mutex.run(async () => {
      const startedMs = this.#tier.clock.monotonicMs();
      const before = await this.#object.load();
      const after = change(before);
      if (after !== before) await this.#object.store(after!);
      const local = this.#local;
      if (after !== null && (local === null || after.clusterId === local.clusterId)) this.#confirmedMs = startedMs;
      this.image = after?.image ?? null;
      this.savedMs = after?.savedMs ?? null;
      return after;
    });
  }

  async #record(phase: Local["phase"]): Promise<void> {
    if (this.#local?.phase !== phase) await this.#writeLocal({ ...this.#state, phase });
  }

  async #readLocal(): Promise<Local | null> {
    const path = `${this.#tier.settings.data}/${OWNER_FILE}`;
    const bytes = await readSmallFile(this.#tier.platform.disk, path, LOCAL_BYTES_MAX);
    const local = bytes && decodeDocument(LOCAL, bytes);
    if (typeof local === "string") throw new SentinelError("storage_error", `The file ${path} is corrupt: ${local}`);
    // The previous process may have been killed before it synced the rename.
    if (local !== null) await this.#tier.platform.disk.syncDirectory(this.#tier.settings.data);
    return local;
  }

  async #writeLocal(local: Local): Promise<void> {
    await replaceFile(this.#tier.platform.disk, this.#tier.settings.data, OWNER_FILE, encodeDocument(local, ""));
    this.#local = local;
  }
}

/** A proof for it is valid only until the bucket is next closed. */
function challengeOf({ clusterId, holder, generation }: Owner): string {
  return `${clusterId} ${holder} ${generation}`;
}

/** Says what a restore of a bucket that is not closed may lose. */
export function describeLoss(owner: Owner | null): string {
  if (owner?.savedMs == null) return "It has no complete backup yet, so any acknowledged write may be missing";
  return `Writes that were acknowledged after ${new Date(owner.savedMs).toISOString()} may be missing`;
}
