/** One attempt to acquire leases: reads the offered records of each partition and leases them. */
import type { KeyedMutex } from "../../../base/async.ts";
import { asSentinelError, SentinelError } from "../../../base/errors.ts";
import type { Owner } from "../../../base/fair_share.ts";
import type { Offset } from "../../../base/ids.ts";
import { LIMITS } from "../../../base/limits.ts";
import { crc32c } from "../../../bytes/crc32c.ts";
import type { StoredRecord } from "../../../records/record.ts";
import { ADMIN_IDENTITY } from "../../../security/identity.ts";
import type { ReadableLog } from "../../runtime/partition_client.ts";
import type { Granted, GroupLeases, ReadOffer } from "./group_leases.ts";
import type { Offer, OfferRead } from "./leased_partition.ts";
import type { AcquiredLease, AcquireRequest } from "./leases_api.ts";
import { isBehind, type QueueHandle, type Target } from "./queue_context.ts";
import { MODE_OF_ORDERING, ORDERING_OF_MODE, QUEUE_DEFAULTS } from "./queue_settings.ts";
import { contentBytes, readRange, withReadCache } from "./read_range.ts";
import { formatLeaseToken, type LeaseTerms } from "./types.ts";

interface FetchedOffer extends ReadOffer {
  readonly records: readonly StoredRecord[];
}

export class Poll {
  /** Set if the poll skipped offsets or lost a race, so that another attempt may find records without waiting. */
  shouldRepeat = false;
  readonly #queue: QueueHandle;
  readonly #request: AcquireRequest;
  readonly #locks: KeyedMutex;
  readonly #acquired: AcquiredLease[] = [];
  /** The pending log writes. They never reject. */
  readonly #writes: Promise<void>[] = [];
  #writeFailure: SentinelError | null = null;
  #overload: SentinelError | null = null;
  #recordsLeft: number;
  #bytesLeft: number;
  #leasesLeft: number;
  /** The response already includes a record on its last attempt. */
  #hasLastAttempt = false;

  /** `locks` serializes the reads of each group and partition, so that two polls never read the same records. */
  constructor(queue: QueueHandle, request: AcquireRequest, locks: KeyedMutex) {
    this.#queue = queue;
    this.#request = request;
    this.#locks = locks;
    this.#recordsLeft = request.recordsMax;
    this.#bytesLeft = request.bytesMax;
    this.#leasesLeft = request.leasesMax ?? Infinity;
  }

  /** `rotation` selects the partition that is read first, so that none is starved. */
  async run(rotation: number): Promise<readonly AcquiredLease[]> {
    const queue = this.#queue;
    queue.assertLeasable();
    termsOf(queue, this.#request);
    const { topics } = this.#request;
    const replicas = queue.replicas([...topics, ...queue.leases?.deadLetterTopics(topics) ?? []]);
    const positions = new Map(replicas.map((replica) => [keyOf(replica), queue.leases?.nextOffset(replica)]));
    const targets = await queue.targets(replicas);
    if (targets.length === 0) return [];
    this.#checkIn(targets);
    const failures: SentinelError[] = [];
    for (let at = 0; at < targets.length && !this.#isFull; at++) {
      const target = targets[(rotation + at) % targets.length]!;
      const key = keyOf(target);
      try {
        await this.#locks.run(`${key}/${queue.groupId}`, () => this.#acquireFrom(target, positions.get(key)));
      } catch (thrown) {
        failures.push(asSentinelError(thrown));
      }
    }
    await Promise.all(this.#writes);
    if (this.#acquired.length > 0) return this.#acquired;
    queue.assertLeasable();
    // One corrupt partition must not block the others.
    const failure = this.#writeFailure ?? this.#overload ?? (failures.length === targets.length ? failures[0]! : null);
    if (failure !== null) throw failure;
    return [];
  }

  get #isFull(): boolean {
    return this.#recordsLeft <= 0 || this.#bytesLeft <= 0 || this.#leasesLeft <= 0;
  }

  /** Records the caller as the owner, commits start offsets, and keeps the committed offsets from expiring. */
  #checkIn(targets: readonly Target[]): void {
    const queue = this.#queue;
    queue.assertLeasable();
    const { mode } = termsOf(queue, this.#request);
    const conflict = queue.leases?.heldInOtherMode(mode, queue.now);
    if (conflict !== undefined) {
      const detail = `Group ${queue.name} has leases on ${conflict.topic}-${conflict.partition} in mode ` +
        `${conflict.mode}, not ${mode}: wait until they are released, or use that mode`;
      throw new SentinelError("inconsistent_group_protocol", detail);
    }
    const { caller = ADMIN_IDENTITY, owner = null } = this.#request;
    assertOffsetsFit(queue, targets, owner);
    this.#track(queue.submit((leases, requestId, now) => {
      leases.notePoll(caller, owner, mode);
      for (const target of targets) {
        if (target.log.failure !== null) continue;
        queue.expireBelowStart(leases, target, now);
        leases.keepOffset(target, target.log.startOffset, now);
      }
      leases.commitIfChanged(requestId, now);
    }, owner));
  }

  /** `position` is the group's next offset from before the target's high watermark was read. */
  async #acquireFrom(target: Target, position: Offset | undefined): Promise<void> {
    const queue = this.#queue;
    const { leases } = queue;
    const { log } = target;
    if (log.failure !== null) throw log.failure;
    if (leases === undefined || leases.queue?.isPaused === true) return;
    const next = leases.nextOffset(target);
    if (next >= log.visibleLastStableOffset && position !== undefined && next !== position) {
      // Another poll has passed this one's snapshot of the last stable offset.
      this.shouldRepeat = true;
    } else if (next > log.visibleHighWatermark && next === position && !target.isReplicated) {
      this.shouldRepeat = true;
      return this.#track(queue.commit((each) => each.truncate(target, log.visibleHighWatermark)));
    }
    const terms = termsOf(queue, this.#request);
    const found = await this.#readOffers(leases, target, terms);
    if (found.length === 0) return;
    this.shouldRepeat = true;
    if (queue.leases !== leases || leases.queue?.isPaused || !queue.isCurrent(target)) return;
    if (termsOf(queue, this.#request).mode !== terms.mode) return;
    const { leaseRecordsMax } = this.#request;
    let granted: readonly (readonly Granted[])[] = [];
    const stored = queue.submit((each, requestId, now) => {
      granted = each.grant(found, { ...terms, leaseRecordsMax }, requestId, now);
    });
    const source = leases.partitionOf(target)?.redrive?.source;
    // The lock is released before the write completes, so that concurrent polls share an fsync.
    this.#track(stored.then(() => found.forEach((offer, at) => this.#deliver(offer, granted[at]!, terms, source))));
  }

  async #readOffers(leases: GroupLeases, target: Target, terms: LeaseTerms): Promise<FetchedOffer[]> {
    const { memory, isFirstAttemptOnly } = this.#request;
    const offers = leases.offers(target, terms.mode, this.#recordsLeft, this.#queue.now, isFirstAttemptOnly);
    const reserved = memory?.reserve(this.#bytesLeft) ?? this.#bytesLeft;
    this.#bytesLeft = Math.min(this.#bytesLeft, reserved);
    const log = withReadCache(target.log);
    const found: FetchedOffer[] = [];
    try {
      for (const offer of offers) {
        if (this.#isFull) break;
        const read = await this.#readOffer(leases, { ...target, log }, offer, terms);
        if (read !== null) found.push(read);
      }
    } finally {
      memory?.release(reserved);
    }
    return found;
  }

  async #readOffer(leases: GroupLeases, target: Target, offer: Offer, terms: LeaseTerms): Promise<FetchedOffer | null> {
    if (offer.kind === "again" && offer.isLastAttempt) {
      if (this.#hasLastAttempt) return null;
      this.#hasLastAttempt = true;
    }
    const { log, topic, partition, topicId } = target;
    const leaseSize = terms.mode === "key" ? 1 : this.#request.leaseRecordsMax ?? LIMITS.leaseRecordsMax;
    let recordsMax = Math.min(this.#recordsLeft, leaseSize * (terms.mode === "ordered" ? 1 : this.#leasesLeft));
    let from: Offset, to: Offset;
    let selection: Selection;
    if (offer.kind === "new") {
      [from, to] = [offer.from, Math.min(offer.to, log.visibleLastStableOffset)];
      const room = from < to ? this.#roomForNewRecords(leases) : 0;
      if (room === 0) return null;
      recordsMax = Math.min(recordsMax, offer.recordsMax, room);
      if (terms.mode === "key") to = Math.min(to, from + Math.min(room, LIMITS.leaseRecordsMax));
      selection = terms.mode === "key" ? selectFirstOfEachKey(leases, target) : { isWanted: () => true };
    } else {
      [from, to] = [offer.offsets[0]!, offer.offsets.at(-1)! + 1];
      if (isBehind(target, to)) return null;
      // A power loss can remove a marker that was not synced yet. The coordinator writes it again.
      if (log.visibleLastStableOffset < Math.min(to, log.visibleHighWatermark)) return null;
      const wanted = new Set(offer.offsets);
      selection = { isWanted: ({ offset }) => wanted.has(offset) };
    }
    const { records, end } = await this.#read(log, from, to, selection, recordsMax);
    // Retention has just deleted records. The next attempt counts them as expired.
    if (log.startOffset > from) return (this.shouldRepeat = true, null);
    if (records.length === 0 && end === from) return null;
    this.#recordsLeft -= records.length;
    this.#leasesLeft -= Math.ceil(records.length / leaseSize);
    for (const record of records) this.#bytesLeft -= contentBytes(record);
    const read = { offsets: records.map(({ offset }) => offset), end, ...selection.keysOf?.(records, end) };
    return { topic, partition, topicId, offer, read, secret: this.#secret(), records };
  }

  #read(log: ReadableLog, from: Offset, to: Offset, { isWanted }: Selection, recordsMax: number) {
    const minOneRecord = this.#recordsLeft === this.#request.recordsMax;
    const limits = { from, to, isWanted, recordsMax, bytesMax: this.#bytesLeft, minOneRecord };
    return readRange(log, this.#queue.options.compression, limits);
  }

  /** Redeliveries are never limited, because they are how a full queue drains. */
  #roomForNewRecords(leases: GroupLeases): number {
    const { leasedRecords } = this.#queue.machine.totals.queues;
    const available = leasedRecords.available(leases.chargedTo);
    if (available === 0) {
      this.#overload = leasedRecords.error(leases.chargedTo, "Acknowledge records, or delete unused groups");
    }
    return Math.min(available, Math.max(0, LIMITS.queueWaitingRecordsMax - leases.waitingRecords(this.#queue.now)));
  }

  #deliver(offer: FetchedOffer, granted: readonly Granted[], terms: LeaseTerms, source: string | undefined): void {
    const { topic, partition, secret } = offer;
    let at = 0;
    for (const { generation, offsets, attempt, expiresMs } of granted) {
      this.#acquired.push({
        token: formatLeaseToken({ topic, partition, secret, generation }),
        topic,
        partition,
        ...(source === undefined ? {} : { sourceTopic: source }),
        attempt,
        expiresMs,
        leaseMs: terms.leaseMs,
        ordering: ORDERING_OF_MODE[terms.mode],
        records: offer.records.slice(at, at += offsets.length),
      });
    }
    this.#queue.options.counters.recordsConsumed += at;
  }

  #track(write: Promise<unknown>): void {
    this.#writes.push(write.then(() => {}, (thrown: unknown) => void (this.#writeFailure ??= asSentinelError(thrown))));
  }

  #secret(): string {
    const bytes = new Uint8Array(8);
    this.#queue.options.random.fill(bytes);
    return [...bytes].map((byte) => byte.toString(16).padStart(2, "0")).join("");
  }
}

/** Chooses the records to deliver while a range is read. */
interface Selection {
  readonly isWanted: (record: StoredRecord) => boolean;
  readonly keysOf?: (records: readonly StoredRecord[], end: Offset) => Pick<OfferRead, "keyHashes" | "deferred">;
}

/** Selects the records whose key has no earlier unfinished record, and defers the others. */
function selectFirstOfEachKey(leases: GroupLeases, target: Target): Selection {
  const leased = leases.partitionOf(target);
  const seen = new Set<number>();
  const deferred: { offset: Offset; keyHash: number }[] = [];
  return {
    isWanted: ({ key, offset }) => {
      if (key === null) return true;
      const keyHash = hashOf(key);
      // The key stays in `seen` even if it is acknowledged during the read, so no record overtakes a deferred one.
      const isBusy = seen.has(keyHash) || leased?.isKeyBusy(keyHash) === true;
      seen.add(keyHash);
      if (isBusy) deferred.push({ offset, keyHash });
      return !isBusy;
    },
    keysOf: (records, end) => ({
      keyHashes: records.map(({ key }) => key === null ? undefined : hashOf(key)),
      deferred: deferred.filter(({ offset }) => offset < end),
    }),
  };
}

function hashOf(key: Uint8Array): number {
  return crc32c(key) >>> 0;
}

function keyOf({ topic, partition }: { readonly topic: string; readonly partition: number }): string {
  return `${topic}/${partition}`;
}

/** Combines the request with the group's settings, and throws if they contradict each other. */
function termsOf({ leases, name }: QueueHandle, request: AcquireRequest): LeaseTerms {
  const settings = leases?.queue?.settings ?? null;
  const leaseMs = request.leaseMs ?? (settings ?? QUEUE_DEFAULTS).visibilityTimeoutMs;
  if (settings === null) {
    const mode = request.mode ?? (leases?.isOrderedByDefault === true ? "ordered" : "share");
    const { attemptsMax = mode === "ordered" ? null : QUEUE_DEFAULTS.maxAttempts } = request;
    return { mode, leaseMs, attemptsMax };
  }
  const terms = { mode: MODE_OF_ORDERING[settings.ordering], leaseMs, attemptsMax: settings.maxAttempts };
  const { mode = terms.mode, attemptsMax = terms.attemptsMax } = request;
  if (mode !== terms.mode || attemptsMax !== terms.attemptsMax) {
    const detail = `Group ${name} has ordering ${settings.ordering} and maxAttempts ${settings.maxAttempts}: ` +
      "remove mode and attempts from the request";
    throw new SentinelError("inconsistent_group_protocol", detail);
  }
  const other = request.topics.find((topic) => !settings.topics.includes(topic));
  if (other === undefined) return terms;
  const detail = `Topic ${other} is not in the settings of group ${name}: add it to them, or use another group`;
  throw new SentinelError("inconsistent_group_protocol", detail);
}

/** Throws if committing offsets for the targets would exceed the share of the group's owner. */
export function assertOffsetsFit(
  { group, groupId, machine }: QueueHandle,
  targets: readonly Target[],
  owner: Owner,
): void {
  const added = targets.filter(({ topic, partition }) => group?.offsets.get(topic, partition) == null).length;
  const error = added === 0 ? null : machine.checkOffsetCapacity(groupId, owner, added);
  if (error !== null) throw error;
}
