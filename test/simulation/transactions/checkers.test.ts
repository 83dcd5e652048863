/** Verifies that each checker of transactions accepts a valid history and rejects an invalid one. */
import { throws } from "node:assert/strict";
import { test } from "node:test";
import type { TransactionStatus, TxnOutcome } from "../../../src/base/transaction.ts";
import type { TransactionState } from "../../../src/coordinator/transaction/transaction_state.ts";
import { OUTPUT, TABLE, TransactionModel } from "./transaction_model.ts";

const PRODUCER = { producerId: 7n, epoch: 0 };
const REF = { transactionalId: "a", ...PRODUCER, number: 1 };
const LEADER = { isLeader: true, epoch: 1, startOffset: 0, lastStableOffset: 0, highWatermark: 1 };

/** A partition with one record of an open transaction. */
function openTransaction(topic = OUTPUT) {
  const model = new TransactionModel();
  const ledger = model.ledger(topic, 0);
  const append = (value: string | null, marker: TxnOutcome | null = null) => {
    const offset = ledger.endOffset;
    const records = value === null ? [] : [{ offset, key: "key", value }];
    model.onBatch(ledger, { offset, records, producer: PRODUCER, marker });
    return records;
  };
  const begin = () => {
    const transaction = model.begin("client", PRODUCER);
    return { transaction, records: append(model.newValue(transaction, { processor: "p", input: "i" })) };
  };
  const { transaction, records } = begin();
  const commit = (): void => {
    transaction.phase = "committing";
    append(null, "commit");
  };
  const store = (status: TransactionStatus) =>
    model.onState({ transactionalId: "a", state: { status, txn: REF } as unknown as TransactionState });
  return { model, ledger, transaction, records, append, begin, commit, store };
}

const violates = (invariant: string, check: () => unknown) => throws(check, { invariant });

test("a committed read must have every committed record, and nothing else (I24, I32, I33)", () => {
  const { ledger, records, append, commit } = openTransaction();
  violates("I33", () => ledger.checkRead({ from: 0, next: 1, records }));
  violates("I24", () => ledger.checkRead({ from: 0, next: 1, records: [] }));
  commit();
  ledger.checkRead({ from: 0, next: 2, records });
  violates("I32", () => ledger.checkRead({ from: 0, next: 2, records: [] }));
  const aborted = append("aborted");
  append(null, "abort");
  ledger.checkRead({ from: 2, next: 4, records: [] });
  violates("I33", () => ledger.checkRead({ from: 2, next: 4, records: aborted }));
  violates("I33", () => ledger.checkRead({ from: 2, next: 4, records: [{ offset: 3, key: null, value: "new" }] }));
});

test("only a committed record supersedes its key in a compacted topic (I32)", () => {
  const { ledger, append, commit } = openTransaction(TABLE);
  commit();
  append("aborted");
  append(null, "abort");
  violates("I32", () => ledger.checkRead({ from: 0, next: 4, records: [] }));
  append("committed");
  append(null, "commit");
  ledger.checkRead({ from: 0, next: 4, records: [] });
});

test("a transaction commits as a whole, and only at the request of a producer that is not fenced (I32-I34)", () => {
  const partial = openTransaction();
  partial.commit();
  partial.model.checkAtomicity();
  partial.model.newValue(partial.transaction);
  violates("I32", () => partial.model.checkAtomicity());
  violates("I33", () => openTransaction().append(null, "commit"));
  const { model, transaction, append } = openTransaction();
  model.onInitialized({ ...PRODUCER, epoch: 1 });
  violates("I34", () => model.onCommitAcknowledged(transaction));
  violates("I34", () => append(null, "commit"));
});

test("an outcome is decided once, before it is sent, and completion leaves nothing open (I70, I71)", () => {
  const { model, store } = openTransaction();
  violates("I70", () => model.onOutcomeSent(REF, "commit"));
  store("PrepareCommit");
  model.onOutcomeSent(REF, "commit");
  violates("I70", () => model.onOutcomeSent(REF, "abort"));
  violates("I70", () => store("PrepareAbort"));
  violates("I71", () => store("CompleteCommit"));
});

test("a replica's last stable offset matches the history, never decreases, and bounds trimming (I72, I73)", () => {
  const { ledger, commit } = openTransaction();
  ledger.checkReplica(LEADER);
  violates("I72", () => ledger.checkReplica({ ...LEADER, isLeader: false, lastStableOffset: 1 }));
  violates("I73", () => ledger.checkReplica({ ...LEADER, startOffset: 1 }));
  commit();
  violates("I72", () => ledger.checkReplica({ ...LEADER, highWatermark: 2 }));
  ledger.checkReplica({ ...LEADER, highWatermark: 2, lastStableOffset: 2 });
  violates("I73", () => ledger.checkReplica({ ...LEADER, epoch: 2 }));
});

test("an input has one output, a rejected request has none, and responses are accurate (I74-I76)", () => {
  const { model, ledger, transaction, append, begin, commit } = openTransaction();
  commit();
  ledger.checkAcknowledged(0, transaction.values);
  violates("I76", () => ledger.checkAcknowledged(1, transaction.values));
  begin().transaction.phase = "committing";
  violates("I74", () => append(null, "commit"));
  const rejected = openTransaction();
  rejected.model.onRejected(rejected.transaction, "The lease is fenced");
  violates("I74", () => rejected.append(null, "commit"));
  model.checkStableOffset(0, 5, 5);
  violates("I75", () => model.checkStableOffset(0, 4, 5));
});
