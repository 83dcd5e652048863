import { FairShare, type Owner } from "../../base/fair_share.ts";
import type { Offset } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Random } from "../../platform/random.ts";
import { withoutRepeats } from "./errors.ts";
import { KAFKA_ERRORS } from "./wire/error_codes.ts";
import type { FetchRequest } from "./wire/messages/fetch.ts";

export type RequestedPartition = FetchRequest["topics"][number]["partitions"][number];

/** A partition to fetch, with its topic identified as in the request (by name or by id). */
export interface FetchTarget {
  readonly topic: string;
  readonly topicId: string;
  readonly requested: RequestedPartition;
}

/** The offsets last sent to the client for a partition. They are −1 after an error, so that they are sent again. */
interface SentOffsets {
  highWatermark: Offset;
  lastStable: Offset;
  logStart: Offset;
}

interface SessionPartition extends FetchTarget {
  readonly lastSent: SentOffsets;
}

/** An incremental fetch session (KIP-227). It caches a client's partitions so that requests need not repeat them. */
export interface FetchSession {
  readonly id: number;
  /** To any other owner, the session does not exist. */
  readonly owner: Owner;
  /** Whether topics are identified by id. The first request of the session decides this. */
  readonly usesIds: boolean;
  /** In read order. A partition that returned records moves to the end, so that no partition is starved. */
  readonly partitions: Map<string, SessionPartition>;
  /** The session epoch expected in the next request. */
  epoch: number;
  lastUsedMs: number;
}

/** The partitions to read for a Fetch request, and the kind of response to send. */
export interface FetchPlan {
  /** Null for a sessionless fetch. */
  readonly session: FetchSession | null;
  /** Whether the response includes only the partitions that changed. */
  readonly isIncremental: boolean;
  readonly targets: readonly FetchTarget[];
}

export interface FetchPlanError {
  readonly errorCode: number;
}

export interface FetchSessionsOptions {
  readonly clock: Clock;
  readonly random: Random;
  /** Default `LIMITS.kafkaFetchSessionsMax`. */
  readonly sessionsMax?: number;
  /** Default `LIMITS.kafkaFetchSessionPartitionsMax`. */
  readonly partitionsMax?: number;
}

/** Special session epochs: INITIAL requests a new session, and FINAL closes the session or fetches without one. */
const EPOCH_INITIAL = 0;
const EPOCH_FINAL = -1;
const EPOCH_MAX = 0x7fff_ffff;
const ID_MAX = 0x7fff_ffff;

/**
 * The broker's fetch session cache. Sessions are not tied to a connection, so a client can continue its session after
 * reconnecting. When the cache is full, a new session evicts idle ones. If none has been idle long enough, no session
 * is created and the client falls back to full fetch requests. The same applies when an owner has used its share.
 */
export class FetchSessions {
  /** Ordered from least to most recently used. */
  readonly #sessions = new Map<number, FetchSession>();
  readonly #options: FetchSessionsOptions;
  readonly #sessionShare: FairShare;
  readonly #partitionShare: FairShare;

  constructor(options: FetchSessionsOptions) {
    const { sessionsMax = LIMITS.kafkaFetchSessionsMax, partitionsMax = LIMITS.kafkaFetchSessionPartitionsMax } =
      options;
    this.#options = options;
    this.#sessionShare = new FairShare(sessionsMax, "fetch sessions");
    this.#partitionShare = new FairShare(partitionsMax, "partitions in fetch sessions");
  }

  get sessionCount(): number {
    return this.#sessions.size;
  }

  get partitionCount(): number {
    return this.#partitionShare.used;
  }

  /**
   * Resolves the partitions to read, and creates, updates or closes the request's session. A session outlives its
   * connection, so a request gets none unless `mayCache`: the caller must be authorized for all of its topics.
   */
  plan(request: FetchRequest, usesIds: boolean, mayCache: boolean, owner: Owner): FetchPlan | FetchPlanError {
    const { sessionId, sessionEpoch } = request;
    const found = this.#sessions.get(sessionId);
    const session = found?.owner === owner ? found : undefined;
    if (sessionEpoch === EPOCH_FINAL || sessionEpoch === EPOCH_INITIAL) {
      if (session !== undefined) this.#remove(session);
      const targets = targetsOf(request);
      const opened = sessionEpoch === EPOCH_INITIAL && mayCache ? this.#open(targets, usesIds, owner) : null;
      return { session: opened, isIncremental: false, targets };
    }
    if (session === undefined) return { errorCode: KAFKA_ERRORS.FETCH_SESSION_ID_NOT_FOUND };
    if (session.usesIds !== usesIds) return { errorCode: KAFKA_ERRORS.FETCH_SESSION_TOPIC_ID_ERROR };
    if (session.epoch !== sessionEpoch) return { errorCode: KAFKA_ERRORS.INVALID_FETCH_SESSION_EPOCH };
    return this.#continue(session, request, mayCache);
  }

  #continue(session: FetchSession, request: FetchRequest, mayCache: boolean): FetchPlan {
    session.epoch = session.epoch === EPOCH_MAX ? 1 : session.epoch + 1;
    session.lastUsedMs = this.#options.clock.monotonicMs();
    this.#sessions.delete(session.id);
    this.#sessions.set(session.id, session);
    const before = session.partitions.size;
    for (const { topic, topicId, partitions } of request.forgottenTopicsData) {
      for (const partition of partitions) session.partitions.delete(keyOf(topic, topicId, partition));
    }
    for (const target of targetsOf(request)) {
      const key = keyOf(target.topic, target.topicId, target.requested.partition);
      session.partitions.set(key, { ...target, lastSent: session.partitions.get(key)?.lastSent ?? unsentOffsets() });
    }
    const added = session.partitions.size - before;
    const fits = added <= this.#partitionShare.available(session.owner);
    this.#partitionShare.add(session.owner, added);
    if (!mayCache || session.partitions.size === 0 || !fits) {
      // Send a final full response and close the session.
      const targets = [...session.partitions.values()];
      this.#remove(session);
      return { session: null, isIncremental: false, targets };
    }
    return { session, isIncremental: true, targets: [...session.partitions.values()] };
  }

  #open(targets: readonly FetchTarget[], usesIds: boolean, owner: Owner): FetchSession | null {
    if (targets.length === 0 || !this.#evictToFit(targets.length, owner)) return null;
    const partitions = new Map<string, SessionPartition>();
    for (const target of targets) {
      partitions.set(keyOf(target.topic, target.topicId, target.requested.partition), {
        ...target,
        lastSent: unsentOffsets(),
      });
    }
    const lastUsedMs = this.#options.clock.monotonicMs();
    const session = { id: this.#newId(), owner, usesIds, partitions, epoch: 1, lastUsedMs };
    this.#sessions.set(session.id, session);
    this.#sessionShare.add(owner);
    this.#partitionShare.add(owner, partitions.size);
    return session;
  }

  /**
   * Evicts idle sessions, least recently used first, until a new session of this size fits. Returns whether it does.
   */
  #evictToFit(partitions: number, owner: Owner): boolean {
    const { clock } = this.#options;
    const isFull = (): boolean =>
      this.#sessionShare.available(owner) === 0 || partitions > this.#partitionShare.available(owner);
    const usedBeforeMs = clock.monotonicMs() - LIMITS.kafkaFetchSessionEvictionMsMin;
    for (const session of this.#sessions.values()) {
      if (!isFull() || session.lastUsedMs > usedBeforeMs) break;
      this.#remove(session);
    }
    return !isFull();
  }

  #remove(session: FetchSession): void {
    if (!this.#sessions.delete(session.id)) return;
    this.#sessionShare.release(session.owner);
    this.#partitionShare.release(session.owner, session.partitions.size);
  }

  /** Ids are random, so that an id issued before a broker restart is unlikely to match another client's session. */
  #newId(): number {
    while (true) {
      const id = this.#options.random.uint32() & ID_MAX;
      if (id !== 0 && !this.#sessions.has(id)) return id;
    }
  }
}

export function isFetchPlanError(plan: FetchPlan | FetchPlanError): plan is FetchPlanError {
  return "errorCode" in plan;
}

/**
 * Records a partition's response in the session. Returns true if the partition belongs in an incremental response
 * because it has records, an error or changed offsets. A partition with records moves to the end of the read order.
 */
export function updateSessionPartition(
  session: FetchSession,
  { topic, topicId, requested }: FetchTarget,
  response: { readonly errorCode: number; readonly hasRecords: boolean } & Readonly<SentOffsets>,
): boolean {
  const key = keyOf(topic, topicId, requested.partition);
  const partition = session.partitions.get(key);
  if (partition === undefined) return true;
  const { lastSent } = partition;
  const { highWatermark, lastStable, logStart, hasRecords, errorCode } = response;
  const isNew = hasRecords || errorCode !== KAFKA_ERRORS.NONE || lastSent.highWatermark !== highWatermark ||
    lastSent.lastStable !== lastStable || lastSent.logStart !== logStart;
  Object.assign(lastSent, { highWatermark, lastStable, logStart });
  if (hasRecords) {
    session.partitions.delete(key);
    session.partitions.set(key, partition);
  }
  return isNew;
}

/** Returns the partitions that a request lists, each once. */
export function targetsOf({ topics }: FetchRequest): readonly FetchTarget[] {
  const targets = topics.flatMap(({ topic, topicId, partitions }) =>
    partitions.map((requested) => ({ topic, topicId, requested }))
  );
  return withoutRepeats(targets, ({ topic, topicId, requested }) => keyOf(topic, topicId, requested.partition));
}

function unsentOffsets(): SentOffsets {
  return { highWatermark: -1, lastStable: -1, logStart: -1 };
}

/** Keys are unambiguous because topic names cannot contain a slash. The name is empty if the request uses topic ids. */
function keyOf(topic: string, topicId: string, partition: number): string {
  return `${topic}/${topicId}/${partition}`;
}
