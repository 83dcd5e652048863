/** What clients know about their transactions, and what the coordinators have decided. */
import { type Offset, type PartitionId, partitionName } from "../../../src/base/ids.ts";
import type { TxnOutcome, TxnProducer, TxnRef } from "../../../src/base/transaction.ts";
import type { TransactionRecord } from "../../../src/coordinator/transaction/transaction_records.ts";
import { isPrepared, outcomeOf } from "../../../src/coordinator/transaction/transaction_state.ts";
import { Violation } from "../observation.ts";
import { type LedgerBatch, PartitionLedger } from "./partition_ledger.ts";

/** Read by the processors. Never trimmed or compacted. */
export const INPUT = "input";
export const OUTPUT = "output";
/** Trimmed by retention and DeleteRecords. */
export const EVENTS = "events";
/** Compacted. */
export const TABLE = "table";
export const INPUT_PARTITIONS = 2;
export const PARTITIONS = [
  ...Array.from({ length: INPUT_PARTITIONS }, (_, partition) => ({ topic: INPUT, partition })),
  ...[OUTPUT, EVENTS, TABLE].map((topic) => ({ topic, partition: 0 })),
];

/**
 * - `open`: the client has not asked for a commit.
 * - `fenced`: a newer producer was initialized before it did.
 * - `committing`: it has, and does not know the result.
 * - `rejected`: the broker has said that it will never commit.
 */
type Phase = "open" | "fenced" | "committing" | "committed" | "rejected";

/** One transaction as its client sees it. Every value is written by only one transaction. */
export interface ClientTransaction {
  readonly name: string;
  /** Null for a one-shot transaction. */
  readonly producer: TxnProducer | null;
  readonly values: string[];
  phase: Phase;
  rejection?: string;
}

interface Written {
  readonly transaction: ClientTransaction;
  /** For the output of a processor: its name and the input's value. */
  readonly source: string | null;
}

const FORBIDDEN_COMMITS: Partial<Record<Phase, string>> = { open: "I33", fenced: "I34", rejected: "I74" };

export class TransactionModel {
  readonly ledgers = new Map(PARTITIONS.map(({ topic, partition }) => {
    const name = partitionName(topic, partition);
    return [name, new PartitionLedger(name, topic === TABLE)];
  }));
  readonly #transactions: ClientTransaction[] = [];
  readonly #written = new Map<string, Written>();
  /** By source: the value of its committed output. */
  readonly #outputs = new Map<string, string>();
  readonly #decisions = new Map<string, TxnOutcome>();
  readonly #states = new Map<string, TransactionRecord["state"]>();
  /** By input partition: the highest offset in a transaction that is known to have committed. */
  readonly groupOffsets = new Map<PartitionId, Offset>();

  ledger(topic: string, partition: PartitionId): PartitionLedger {
    return this.ledgers.get(partitionName(topic, partition))!;
  }

  begin(client: string, producer: TxnProducer | null): ClientTransaction {
    const name = `${client}/${this.#transactions.length}`;
    const transaction: ClientTransaction = { name, producer, values: [], phase: "open" };
    this.#transactions.push(transaction);
    return transaction;
  }

  /** Returns a new value for the transaction to write. `origin` is given if it is a processor's output. */
  newValue(transaction: ClientTransaction, origin?: { readonly processor: string; readonly input: string }): string {
    const value = `${transaction.name}.${transaction.values.length}`;
    transaction.values.push(value);
    this.#written.set(value, { transaction, source: origin ? `${origin.processor} ${origin.input}` : null });
    return value;
  }

  onInitialized({ producerId, epoch }: TxnProducer): void {
    for (const each of this.#transactions) {
      if (each.phase === "open" && each.producer?.producerId === producerId && each.producer.epoch < epoch) {
        each.phase = "fenced";
      }
    }
  }

  onCommitAcknowledged(transaction: ClientTransaction): void {
    if (transaction.phase === "fenced") throw new Violation("I34", `${transaction.name} committed after it was fenced`);
    transaction.phase = "committed";
  }

  onRejected(transaction: ClientTransaction, reason: string): void {
    transaction.phase = "rejected";
    transaction.rejection = reason;
  }

  /** Adds a committed batch to its partition's history, and checks the outcome that a marker gives. */
  onBatch(ledger: PartitionLedger, batch: LedgerBatch): void {
    for (const { outcome, records } of ledger.add(batch)) {
      for (const { value } of outcome === "commit" ? records : []) {
        const written = this.#written.get(value!);
        if (written === undefined) continue;
        const { transaction: { phase, rejection = "" }, source } = written;
        const invariant = FORBIDDEN_COMMITS[phase];
        if (invariant) {
          throw new Violation(invariant, `${ledger.name}: "${value}" is committed, but was ${phase} ${rejection}`);
        }
        if (source === null) continue;
        const other = this.#outputs.get(source) ?? value!;
        if (other !== value) throw new Violation("I74", `"${source}" has two outputs: "${other}" and "${value}"`);
        this.#outputs.set(source, value!);
      }
    }
  }

  /** Handles a committed record of `__transactions`. An outcome is final (I70), and completion closes everything (I71). */
  onState({ transactionalId, state }: TransactionRecord): void {
    const before = this.#states.get(transactionalId) ?? null;
    this.#states.set(transactionalId, state);
    if (state !== null && isPrepared(state)) {
      const [name, outcome] = [nameOf({ transactionalId, ...state.txn }), outcomeOf(state)!];
      if ((this.#decisions.get(name) ?? outcome) !== outcome) throw new Violation("I70", `${name} has two outcomes`);
      this.#decisions.set(name, outcome);
    }
    if (before === null || !isPrepared(before)) return;
    if (state !== null && isPrepared(state) && state.txn.number === before.txn.number) return;
    for (const ledger of this.ledgers.values()) {
      const batch = ledger.open.get(before.txn.producerId)?.find(({ producer }) =>
        producer!.epoch === before.txn.epoch
      );
      if (batch === undefined) continue;
      const name = nameOf({ transactionalId, ...before.txn });
      throw new Violation("I71", `${name} is complete, but is open at offset ${batch.offset} of ${ledger.name}`);
    }
  }

  /** An outcome is sent to a participant only after the coordinator has committed it (I70). */
  onOutcomeSent(ref: TxnRef, outcome: TxnOutcome): void {
    const decided = this.#decisions.get(nameOf(ref)) ?? "undecided";
    if (decided !== outcome) throw new Violation("I70", `${outcome} was sent for ${nameOf(ref)}, which is ${decided}`);
  }

  /** `before` is the partition's entry of `groupOffsets` when the request was sent (I75). */
  checkStableOffset(partition: PartitionId, fetched: Offset, before: Offset): void {
    if (fetched >= before) return;
    throw new Violation(
      "I75",
      `the stable offset of partition ${partition} is ${fetched}, but ${before} was committed`,
    );
  }

  /** Returns the committed inputs for which the processor has no committed output. */
  unprocessed(processor: string): string[] {
    const inputs = PARTITIONS.flatMap(({ topic, partition }) =>
      topic === INPUT ? this.ledger(topic, partition).committed : []
    );
    return inputs.map(({ value }) => value!).filter((input) => !this.#outputs.has(`${processor} ${input}`));
  }

  /** Once no transaction is open, each has all of its records committed exactly once, or none (I32). */
  checkAtomicity(): void {
    const copies = Map.groupBy([...this.ledgers.values()].flatMap(({ committed }) => committed), ({ value }) => value);
    for (const { name, values, phase, rejection = "" } of this.#transactions) {
      const counts = values.map((value) => copies.get(value)?.length ?? 0);
      const expected = phase === "committed" || (phase === "committing" && counts[0]! > 0) ? 1 : 0;
      if (counts.every((count) => count === expected)) continue;
      throw new Violation(
        "I32",
        `${name} is ${phase}, and its records have ${counts.join(", ")} committed copies ${rejection}`,
      );
    }
  }
}

function nameOf({ transactionalId, producerId, epoch, number }: TxnRef): string {
  return `transaction ${number} of ${JSON.stringify(transactionalId)} (producer ${producerId}, epoch ${epoch})`;
}
