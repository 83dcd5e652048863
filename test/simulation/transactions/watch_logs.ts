/** Builds the committed history of each partition from the leaders' appends, and checks every replica against it. */
import { type Offset, partitionName } from "../../../src/base/ids.ts";
import { LocalReplica } from "../../../src/cluster/local_replica.ts";
import {
  TRANSACTION_FORMAT,
  type TransactionRecord,
} from "../../../src/coordinator/transaction/transaction_records.ts";
import { TRANSACTIONS_TOPIC } from "../../../src/metadata/internal_topics.ts";
import { readRecords } from "../../../src/records/read_records.ts";
import type { StoredRecord } from "../../../src/records/record.ts";
import type { RecordBatch } from "../../../src/records/record_batch.ts";
import { markerOutcome } from "../../../src/records/transaction_marker.ts";
import { PartitionLog } from "../../../src/storage/partition_log.ts";
import { textOf } from "../cluster/queue/queue_model.ts";
import type { CommittedRead, LedgerBatch, TextRecord } from "./partition_ledger.ts";
import type { TransactionsWorld } from "./transactions_world.ts";

interface Appended extends LedgerBatch {
  /** The records of a batch in `__transactions`. */
  readonly states: readonly TransactionRecord[];
}

export class LogWatch {
  /** Called when a leader appends a transactional batch, a marker or a coordinator's state. */
  onTransition: ((leader: LocalReplica) => void) | null = null;
  readonly #world: TransactionsWorld;
  /** By partition, leader epoch and offset. Only a replica's high watermark shows which of them are committed. */
  readonly #appended = new Map<string, Appended | null>();
  /** The offset up to which each partition of `__transactions` has been passed to the model. */
  readonly #stateEnds = new Map<string, Offset>();

  constructor(world: TransactionsWorld) {
    this.#world = world;
    const [learn, onAppend] = [this.#learn.bind(this), this.#onAppend.bind(this)];
    world.wrap(PartitionLog.prototype, "appendAsLeader", (append) =>
      function (this: PartitionLog, batch, epoch) {
        const { owner, endOffset } = this;
        if (!(owner instanceof LocalReplica) || !learn(owner)) return append.call(this, batch, epoch);
        const result = append.call(this, batch, epoch);
        onAppend(owner, `${epoch} ${endOffset}`, batch);
        return result;
      });
    // A restarted replica serves reads and acknowledges duplicates without reporting a commit first.
    for (const method of ["onCommitted", "append", "read", "readCommitted"] as const) {
      world.wrap(LocalReplica.prototype, method, (original) =>
        function (this: LocalReplica, ...args: unknown[]) {
          learn(this);
          return Reflect.apply(original, this, args);
        });
    }
  }

  #onAppend(replica: LocalReplica, position: string, batch: RecordBatch): void {
    const { baseOffset: offset, isControl, isTransactional, producerId, producerEpoch: epoch } = batch;
    const stored = isControl ? [] : readRecords(batch) as StoredRecord[];
    const isState = replica.topic === TRANSACTIONS_TOPIC;
    const appended = isControl && !isTransactional ? null : {
      offset,
      records: stored.map(toText),
      producer: isTransactional ? { producerId, epoch } : null,
      marker: markerOutcome(batch),
      states: isState ? stored.map((record) => TRANSACTION_FORMAT.decode(record) as TransactionRecord) : [],
    };
    this.#appended.set(`${partitionName(replica.topic, replica.partition)} ${position}`, appended);
    if (appended !== null && (isState || isTransactional)) this.onTransition?.(replica);
  }

  /** Extends the history to the replica's high watermark. Returns whether its partition is watched. */
  #learn(replica: LocalReplica): boolean {
    const { model, isLossy } = this.#world;
    const name = partitionName(replica.topic, replica.partition);
    const ledger = model.ledgers.get(name);
    if (ledger === undefined && replica.topic !== TRANSACTIONS_TOPIC) return false;
    // `compaction` is unset while the replica is being constructed.
    if (replica.failure !== null || replica.compaction === undefined) return true;
    const { highWatermark, endOffset } = replica;
    const at = (offset: Offset) => this.#appended.get(`${name} ${replica.epochAt(offset)} ${offset}`) ?? null;
    // The broker must not see a checker's exception.
    try {
      if (ledger === undefined) {
        let offset = this.#stateEnds.get(name) ?? 0;
        for (; offset < highWatermark; offset++) for (const state of at(offset)?.states ?? []) model.onState(state);
        this.#stateEnds.set(name, offset);
        return true;
      }
      if (isLossy && endOffset < ledger.endOffset) ledger.truncate(endOffset);
      while (ledger.endOffset < highWatermark) {
        const batch = at(ledger.endOffset);
        if (batch === null) ledger.endOffset += 1;
        else model.onBatch(ledger, batch);
      }
      ledger.checkReplica(replica);
    } catch (thrown) {
      this.#world.fail(thrown);
    }
    return true;
  }
}

/** Decodes the batches that a committed read returned. */
export function committedRead(from: Offset, batches: readonly RecordBatch[]): CommittedRead {
  const records = batches.flatMap((batch) => batch.isControl ? [] : readRecords(batch, { from }) as StoredRecord[]);
  return { from, next: Math.max(from, batches.at(-1)?.endOffset ?? from), records: records.map(toText) };
}

function toText({ offset, key, value }: StoredRecord): TextRecord {
  return { offset, key: textOf(key), value: textOf(value) };
}
