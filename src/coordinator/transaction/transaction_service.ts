/** The transaction coordinators of one node: one for each partition of `__transactions` that it leads. */
import { SentinelError } from "../../base/errors.ts";
import type { NodeId, PartitionId, ProducerId, TimestampMs } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Settings } from "../../base/settings.ts";
import {
  isSameTxn,
  type MarkerRequest,
  type Participant,
  type PartitionParticipant,
  type TransactionStatus,
  type TxnProducer,
  type TxnRef,
  type VerifyRequest,
} from "../../base/transaction.ts";
import { TRANSACTION_LIMITS } from "../../base/transaction_limits.ts";
import { utf8Bytes } from "../../bytes/utf8.ts";
import { OFFSETS_TOPIC, TRANSACTIONS_TOPIC, TRANSACTIONS_TOPIC_CONFIG } from "../../metadata/internal_topics.ts";
import type { TopicRegistry } from "../../partitions/topic_registry.ts";
import type { Compression } from "../../platform/compression.ts";
import { CoordinatorRuntime, type LeaderLookup, partitionOfKey } from "../runtime/coordinator_runtime.ts";
import {
  throwUnavailable,
  TransactionCoordinator,
  type TransactionCoordinatorOptions,
  type TransactionCounters,
} from "./transaction_coordinator.ts";
import { TRANSACTION_FORMAT, type TransactionRecord } from "./transaction_records.ts";
import {
  aborted,
  ended,
  type EndRequest,
  initialized,
  type InitRequest,
  isInProgress,
  type TransactionState,
  verified,
  withParticipants,
} from "./transaction_state.ts";

export interface TransactionServiceOptions
  extends Pick<TransactionCoordinatorOptions, "clock" | "allocateProducerId" | "completeGroup" | "onError"> {
  readonly topics: TopicRegistry;
  readonly compression: Compression;
  readonly settings: Settings;
  /** Fails unless every node supports transactions. */
  readonly requireFeature: () => Promise<void>;
  readonly writeTxnMarker: (topic: string, partition: PartitionId, request: MarkerRequest) => Promise<void>;
}

/** A transactional id and its current or last transaction. */
export interface TransactionListing extends TxnProducer {
  readonly transactionalId: string;
  readonly status: TransactionStatus;
  readonly timeoutMs: number;
  /** Null unless a transaction is in progress. */
  readonly startMs: TimestampMs | null;
}

export interface TransactionDescription extends TransactionListing {
  /** The start of the current or last transaction, which is what Kafka reports. -1 if the producer has begun none. */
  readonly lastStartMs: TimestampMs;
  readonly partitions: readonly { readonly topic: string; readonly partition: PartitionId }[];
  /** Each group with its partition of `__consumer_offsets`, which is what Kafka reports. */
  readonly groups: readonly { readonly groupId: string; readonly partition: PartitionId }[];
}

/** An omitted field matches every transactional id. */
export interface TransactionFilter {
  readonly statuses?: readonly TransactionStatus[];
  readonly producerIds?: readonly ProducerId[];
  /** Matches transactions that are in progress and began more than this long ago. */
  readonly olderThanMs?: number;
}

export interface TransactionStats extends Readonly<TransactionCounters> {
  readonly ids: number;
  /** The transactions that are ongoing or being completed, and the age of the oldest one, or 0. */
  readonly open: number;
  readonly oldestOpenMs: number;
}

export class TransactionService {
  readonly #options: TransactionServiceOptions;
  readonly #runtime: CoordinatorRuntime<TransactionRecord, TransactionCoordinator>;
  readonly #counters: TransactionCounters = { committed: 0, aborted: 0, timedOut: 0 };
  #creation: Promise<void> | null = null;

  constructor(options: TransactionServiceOptions) {
    this.#options = options;
    const coordinatorOptions: TransactionCoordinatorOptions = {
      ...options,
      idExpirationMs: options.settings.transactionalIdExpirationMs,
      counters: this.#counters,
      writeMarker: (partition, request) => this.#writeMarker(partition, request),
    };
    this.#runtime = new CoordinatorRuntime({
      ...options,
      topic: TRANSACTIONS_TOPIC,
      partitions: options.settings.transactionStateLogNumPartitions,
      config: TRANSACTIONS_TOPIC_CONFIG,
      format: TRANSACTION_FORMAT,
      createStateMachine: (log) => new TransactionCoordinator(log, coordinatorOptions),
    });
  }

  /** Called at startup, after the topics are open. Does nothing until the internal topic exists. */
  open(): void {
    this.#runtime.open();
  }

  /** Called just before the logs are closed. The next leader resumes the transactions in progress. */
  stop(): void {
    for (const coordinator of this.#runtime.machines()) coordinator.flush();
    this.#runtime.close();
  }

  /** Whether the internal topic is known to this node. */
  get isOpen(): boolean {
    return this.#runtime.isOpen;
  }

  /** Creates the internal topic if necessary. Fails with `coordinator_unavailable`, also during a rolling upgrade. */
  prepare(): Promise<void> {
    if (this.isOpen && this.#creation === null) return Promise.resolve();
    return this.#creation ??= this.#createTopic();
  }

  coordinatorOf(id: string, leaderOf?: LeaderLookup): NodeId | null {
    return this.#runtime.coordinatorOf(id, leaderOf);
  }

  /** Returns this node's coordinator for the id. Fails with `not_coordinator` or another retriable error. */
  async coordinator(id: string): Promise<TransactionCoordinator> {
    if (!this.isOpen) await this.prepare();
    const coordinator = this.#runtime.of(id);
    if (typeof coordinator !== "string") return coordinator;
    throw new SentinelError(coordinator, `This node cannot serve transactional id ${JSON.stringify(id)} now`);
  }

  /** See `TRANSACTION_OPERATIONS` and `TRANSACTION_RPCS` for this and the following methods. */
  async init(id: string, request: InitRequest): Promise<TxnProducer> {
    const { timeoutMs, owner = null } = request;
    const timeoutMsMax = this.#options.settings.transactionMaxTimeoutMs;
    if (timeoutMs <= 0 || timeoutMs > timeoutMsMax) {
      const detail = `The transaction timeout is ${timeoutMs} ms, and must be 1 to ${timeoutMsMax} ms. Lower ` +
        "transaction.timeout.ms, or raise --transaction-max-timeout-ms";
      throw new SentinelError("invalid_transaction_timeout", detail);
    }
    const coordinator = await this.coordinator(id);
    while (true) {
      const state = await coordinator.update(id, (state, context) => initialized(state, request, context), owner);
      if (state.status === "Empty") return state.producer;
    }
  }

  async add(id: string, producer: TxnProducer, participants: readonly Participant[], adds: boolean): Promise<TxnRef> {
    for (const each of participants) if ("groupId" in each) assertGroupId(each.groupId);
    const transition = adds ? withParticipants : verified;
    const coordinator = await this.coordinator(id);
    const { txn } = await coordinator.update(
      id,
      (state, context) => transition(state, producer, participants, context),
    );
    return { transactionalId: id, ...txn };
  }

  verify(id: string, { producerId, epoch, participant, adds }: VerifyRequest): Promise<TxnRef> {
    return this.add(id, { producerId, epoch }, [participant], adds);
  }

  async end(id: string, request: EndRequest): Promise<TxnProducer> {
    const coordinator = await this.coordinator(id);
    return (await coordinator.update(id, (state, context) => ended(state, request, context))).producer;
  }

  async abort(id: string, producer: TxnProducer | null): Promise<boolean> {
    const coordinator = await this.coordinator(id);
    let hasAborted = false;
    await coordinator.update(id, (state, context) => {
      if (state === null) throw unknownId(id);
      hasAborted = state.status === "Ongoing" &&
        (producer === null || isSameTxn({ ...state.txn, ...producer }, state.txn));
      return hasAborted ? aborted(state, null, context) : state;
    });
    await coordinator.whenCompleted(id, TRANSACTION_LIMITS.concurrentWaitMs);
    return hasAborted;
  }

  /** Returns the status of the transaction, or null if it is unknown or another one has begun since. */
  async statusOf(ref: TxnRef): Promise<TransactionStatus | null> {
    const state = await this.#read(ref.transactionalId);
    return state !== null && isSameTxn(state.txn, ref) ? state.status : null;
  }

  async describe(id: string): Promise<TransactionDescription> {
    const state = await this.#read(id);
    if (state === null) throw unknownId(id);
    const { topics, settings } = this.#options;
    const count = topics.get(OFFSETS_TOPIC)?.entry.partitions ?? settings.offsetsTopicPartitions;
    return {
      ...listingOf(id, state),
      lastStartMs: state.startMs,
      partitions: state.partitions.map(({ topic, partition }) => ({ topic, partition })),
      groups: state.groups.map((groupId) => ({ groupId, partition: partitionOfKey(groupId, count) })),
    };
  }

  /**
   * Lists the ids in these partitions of `__transactions`. Fails unless this node coordinates all of them, because Flink
   * would leave a transaction open that is missing from the list.
   */
  async list(partitions: readonly PartitionId[], filter: TransactionFilter): Promise<TransactionListing[]> {
    const { statuses, olderThanMs } = filter;
    const producerIds = filter.producerIds && new Set(filter.producerIds);
    const coordinators = await Promise.all(partitions.map((each) => this.#runtime.confirmedMachine(each)))
      .catch(throwUnavailable);
    const nowMs = this.#options.clock.nowMs();
    const found: TransactionListing[] = [];
    for (const coordinator of coordinators) {
      if (typeof coordinator === "string") {
        throw new SentinelError(coordinator, "A transaction coordinator is changing");
      }
      for (const [id, state] of coordinator.states) {
        if (state.oneShot !== undefined && !isInProgress(state)) continue;
        if (statuses?.includes(state.status) === false || producerIds?.has(producerOf(state).producerId) === false) {
          continue;
        }
        if (olderThanMs !== undefined && !(isInProgress(state) && nowMs - state.startMs > olderThanMs)) continue;
        found.push(listingOf(id, state));
      }
    }
    return found;
  }

  /** Covers the ids that this node coordinates. */
  get stats(): TransactionStats {
    const nowMs = this.#options.clock.nowMs();
    let [ids, open, oldestOpenMs] = [0, 0, 0];
    for (const { states } of this.#runtime.machines()) {
      ids += states.size;
      for (const state of states.values()) {
        if (!isInProgress(state)) continue;
        open += 1;
        oldestOpenMs = Math.max(oldestOpenMs, nowMs - state.startMs);
      }
    }
    return { ...this.#counters, ids, open, oldestOpenMs };
  }

  async #createTopic(): Promise<void> {
    try {
      await this.#options.requireFeature();
      await this.#runtime.prepare();
    } catch (thrown) {
      throwUnavailable(thrown);
    } finally {
      this.#creation = null;
    }
  }

  async #read(id: string): Promise<TransactionState | null> {
    return await (await this.coordinator(id)).update(id, (state) => state);
  }

  async #writeMarker({ topic, topicId, partition }: PartitionParticipant, request: MarkerRequest): Promise<void> {
    const { topics, writeTxnMarker } = this.#options;
    if (topics.nameOf(topicId) === null) {
      // This node may not have applied the topic's creation yet.
      await topics.confirmDeleted([topicId]);
      if (topics.nameOf(topicId) === null) return;
    }
    await writeTxnMarker(topic, partition, request);
  }
}

/** Returns the error for an id that a Kafka client must not use, or null. Ids that start with NUL are the broker's own. */
export function transactionalIdError(id: string): SentinelError | null {
  const { idBytesMax } = TRANSACTION_LIMITS;
  // UTF-8 cannot encode a lone surrogate, so the state would be loaded under another id.
  if (id !== "" && !id.startsWith("\0") && utf8Bytes(id) <= idBytesMax && id.isWellFormed()) return null;
  const detail =
    `The transactional id ${JSON.stringify(id.slice(0, 100))} is invalid: it must have 1 to ${idBytesMax} ` +
    "bytes of UTF-8, and must not start with NUL";
  return new SentinelError("invalid_request", detail);
}

export function unknownId(id: string): SentinelError {
  return new SentinelError("unknown_transactional_id", `The transactional id ${JSON.stringify(id)} does not exist`);
}

/** A group with an invalid id could never complete the transaction. */
function assertGroupId(groupId: string): void {
  if (groupId !== "" && utf8Bytes(groupId) <= LIMITS.groupNameBytesMax && groupId.isWellFormed()) return;
  throw new SentinelError("invalid_group_id", `A group id must have 1 to ${LIMITS.groupNameBytesMax} bytes of UTF-8`);
}

/** While a transaction is in progress, tools look it up by the producer id of its records, which may have been rotated. */
function producerOf(state: TransactionState): TxnProducer {
  return isInProgress(state) && state.txn.producerId !== state.producer.producerId ? state.txn : state.producer;
}

function listingOf(transactionalId: string, state: TransactionState): TransactionListing {
  const { producerId, epoch } = producerOf(state);
  const { status, timeoutMs } = state;
  return { transactionalId, producerId, epoch, status, timeoutMs, startMs: isInProgress(state) ? state.startMs : null };
}
