/**
 * What one queue has delivered and acknowledged, and the checks of I60 to I63 on that history. It contains no I/O. The
 * checks that need the contents of the logs run at the end.
 */
import type { Offset, PartitionId } from "../../../../src/base/ids.ts";
import type { AcquiredLease, TopicDepth } from "../../../../src/coordinator/group/lease/leases_api.ts";
import type { QueueSettings } from "../../../../src/coordinator/group/lease/queue_settings.ts";
import {
  type ChangeOutcome,
  formatLeaseToken,
  type LeaseChange,
  parseLeaseToken,
} from "../../../../src/coordinator/group/lease/types.ts";
import { deadLetterTopic } from "../../../../src/coordinator/group/lease/dead_letters.ts";
import { Violation } from "../../observation.ts";

export const JOBS_TOPIC = "jobs";

/** A committed record of `JOBS_TOPIC`. */
export interface Job {
  readonly partition: PartitionId;
  readonly offset: Offset;
  readonly key: string | null;
  readonly value: string;
}

export interface DeadLetter {
  readonly offset: Offset;
  readonly value: string;
  /** The id of the job in `JOBS_TOPIC`. */
  readonly origin: string;
}

/** The true state of the logs at one time. */
export interface LogPositions {
  /** The log start offset of each partition of `JOBS_TOPIC`. */
  readonly starts: readonly Offset[];
  /** The committed offset of the dead-letter topic. */
  readonly lettersEnd: Offset;
}

/** The history of a job, or of a redriven dead letter. */
interface Progress {
  /** The generation of the newest lease that contained it, or 0. */
  generation: number;
  /** Whether a worker or the endpoint has completed it. */
  isHandled: boolean;
  /** The acknowledgments that were not rejected, with the value of `#step` when each reached a coordinator. */
  readonly acks: Set<{ readonly step: number }>;
  /** The generation of the lease whose acknowledgment succeeded and was not a duplicate. */
  ackedGeneration: number | null;
  /** Whether that acknowledgment listed the offset. One for a whole lease also succeeds if retention has shrunk it. */
  isAckedByOffset: boolean;
}

interface Delivery extends LogPositions {
  readonly step: number;
  readonly partition: PartitionId;
  readonly offset: Offset;
  readonly key: string | null;
}

export function jobId(topic: string, partition: PartitionId, offset: Offset): string {
  return `${topic}:${partition}:${offset}`;
}

export function textOf(bytes: Uint8Array | null): string | null {
  return bytes === null ? null : new TextDecoder().decode(bytes);
}

export class QueueModel {
  readonly group: string;
  readonly settings: QueueSettings;
  readonly lettersTopic: string;
  /** The highest end that a redrive has requested. */
  redriveEnd = 0;
  /** The ids delivered since the set was last cleared. */
  readonly delivered = new Set<string>();
  readonly #progress = new Map<string, Progress>();
  readonly #leases = new Map<string, readonly Offset[]>();
  /** The first record of each lease on `JOBS_TOPIC`. */
  readonly #deliveries: Delivery[] = [];
  #step = 0;

  constructor(group: string, settings: QueueSettings) {
    this.group = group;
    this.settings = settings;
    this.lettersTopic = deadLetterTopic(JOBS_TOPIC, group);
  }

  /** A coordinator has committed a lease. */
  onGranted({ token, topic, partition, attempt, records }: AcquiredLease, positions: LogPositions): void {
    const { generation } = parseLeaseToken(token)!;
    if (attempt > (this.settings.maxAttempts ?? Infinity)) this.#violate("I60", `${token} is attempt ${attempt}`);
    this.#leases.set(token, records.map(({ offset }) => offset));
    for (const { offset } of records) {
      const id = jobId(topic, partition, offset);
      if (topic === this.lettersTopic && offset >= this.redriveEnd) {
        this.#violate("I60", `${id} was delivered, but redrives end at ${this.redriveEnd}`);
      }
      const progress = this.#of(id);
      progress.generation = Math.max(progress.generation, generation);
      this.delivered.add(id);
      this.#checkNotRedelivered(id);
    }
    if (topic !== JOBS_TOPIC) return;
    if (this.settings.ordering === "key" && records.length > 1) this.#violate("I61", `${token} has several records`);
    const { offset, key } = records[0]!;
    this.#deliveries.push({ ...positions, step: this.#step++, partition, offset, key: textOf(key) });
  }

  onHandled(id: string): void {
    this.#of(id).isHandled = true;
  }

  /** A change has reached a coordinator. Call the result if its outcome becomes known. */
  onChange(change: LeaseChange): (outcome: ChangeOutcome) => void {
    if (change.kind !== "ack" || change.claim === null) return () => {};
    const { claim } = change;
    const offsets = change.offsets ?? this.#leases.get(formatLeaseToken(claim))!;
    const ids = offsets.map((offset) => jobId(claim.topic, claim.partition, offset));
    const ack = { step: this.#step++ };
    for (const id of ids) {
      if (!this.#of(id).isHandled) this.#violate("I60", `${id} was acknowledged, but its handler never succeeded`);
      this.#of(id).acks.add(ack);
    }
    return ({ error, isDuplicate }) => {
      for (const id of ids) {
        const progress = this.#of(id);
        if (error !== null) progress.acks.delete(ack);
        if (error !== null || isDuplicate) continue;
        if (progress.ackedGeneration !== null) this.#violate("I60", `${id} was acknowledged twice`);
        progress.ackedGeneration = claim.generation;
        progress.isAckedByOffset = change.offsets !== undefined;
        this.#checkNotRedelivered(id);
      }
    };
  }

  /** I61. Redriven jobs and null keys have no order. */
  checkOrder(jobs: readonly Job[], letters: readonly DeadLetter[]): void {
    const { ordering } = this.settings;
    for (const { step, partition, offset, key, starts, lettersEnd } of this.#deliveries) {
      if (ordering === "none" || (ordering === "key" && key === null)) continue;
      for (const job of jobs) {
        if (job.partition !== partition || job.offset >= offset || (ordering === "key" && job.key !== key)) continue;
        const id = jobId(JOBS_TOPIC, partition, job.offset);
        if (job.offset < (starts[partition] ?? 0) || [...this.#of(id).acks].some((ack) => ack.step < step)) continue;
        if (letters.some((letter) => letter.origin === id && letter.offset < lettersEnd)) continue;
        this.#violate("I61", `offset ${offset} was delivered while ${id} was unfinished, with ${ordering} ordering`);
      }
    }
  }

  /** I60, for a queue that has drained. */
  checkFinished(jobs: readonly Job[], letters: readonly DeadLetter[], depth: TopicDepth, { starts }: LogPositions) {
    const dead = new Set(letters.map(({ origin }) => origin));
    let expiredMin = 0;
    // Like `ready`, `expired` counts offsets, including those of control batches.
    let expiredMax = starts.reduce((sum, start) => sum + start, 0);
    for (const { partition, offset } of jobs) {
      const id = jobId(JOBS_TOPIC, partition, offset);
      const { acks, ackedGeneration, isAckedByOffset } = this.#of(id);
      const isDeleted = offset < (starts[partition] ?? 0);
      if (ackedGeneration !== null && dead.has(id)) this.#violate("I60", `${id} is both acknowledged and dead`);
      if (isDeleted && isAckedByOffset) expiredMax -= 1;
      if (acks.size > 0 || dead.has(id)) continue;
      if (!isDeleted) this.#violate("I60", `${id} was lost: it is neither acknowledged, dead nor deleted`);
      expiredMin += 1;
    }
    if (this.settings.retainUnfinished && expiredMin + depth.expired > 0) {
      this.#violate("I60", `retention deleted ${Math.max(expiredMin, depth.expired)} jobs despite retainUnfinished`);
    }
    if (depth.expired < expiredMin || depth.expired > expiredMax) {
      this.#violate("I60", `${depth.expired} jobs count as expired, expected ${expiredMin} to ${expiredMax}`);
    }
    const redriven = letters.filter(({ offset }) => offset < (depth.deadLettersFrom ?? 0));
    for (const { offset, origin } of redriven) {
      const id = jobId(this.lettersTopic, 0, offset);
      if (this.#of(id).acks.size > 0 || letters.some((each) => each.origin === origin && each.offset > offset)) {
        continue;
      }
      this.#violate("I60", `${id} was redriven and lost`);
    }
    if (depth.dead !== letters.length - redriven.length) {
      this.#violate("I62", `the depth has ${depth.dead} dead jobs, expected ${letters.length - redriven.length}`);
    }
  }

  /** Generations give the order of leases, however late their responses arrive. */
  #checkNotRedelivered(id: string): void {
    const { generation, ackedGeneration } = this.#of(id);
    if (ackedGeneration === null || generation <= ackedGeneration) return;
    this.#violate("I60", `${id} was acknowledged in lease ${ackedGeneration} and delivered in lease ${generation}`);
  }

  #of(id: string): Progress {
    const progress = this.#progress.get(id) ??
      { generation: 0, isHandled: false, acks: new Set(), ackedGeneration: null, isAckedByOffset: false };
    this.#progress.set(id, progress);
    return progress;
  }

  #violate(invariant: string, detail: string): never {
    throw new Violation(invariant, `group ${this.group}: ${detail}`);
  }
}
