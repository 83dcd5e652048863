/**
 * A group's part in transactions: verifies each write with the transaction coordinator (KIP-890), and applies the
 * outcome. A write that was not verified could stay pending forever, or take the outcome of another transaction.
 */
import { asSentinelError, type ErrorCode } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import type { TxnOutcome, TxnProducer, TxnRef, VerifyRequest } from "../../base/transaction.ts";
import type { GroupCoordinator } from "./group_coordinator.ts";
import { assertNoGroupError, groupError } from "./types.ts";

/** The calls from a group to the transaction coordinator. See `TRANSACTION_RPCS`. */
export interface TransactionClient {
  verify(transactionalId: string, request: VerifyRequest): Promise<TxnRef>;
  isActive(ref: TxnRef): Promise<boolean>;
}

/** The transaction that a write claims to be part of. */
export interface TxnClaim extends TxnProducer {
  readonly transactionalId: string;
  /** Adds the group to the transaction (TxnOffsetCommit v5+). */
  readonly adds: boolean;
}

/** The verification errors that the client must see. Any other means that the transaction coordinator is unavailable. */
const REJECTIONS: readonly ErrorCode[] = [
  "producer_fenced",
  "invalid_producer_id_mapping",
  "transaction_abortable",
  "invalid_txn_state",
  "concurrent_transactions",
];

export class GroupTransactions {
  readonly #coordinator: GroupCoordinator;
  readonly #client: TransactionClient;
  /** The verifications in flight, by transactional id. One is stale if a transaction of that id has completed since it began. */
  readonly #verifications = new Map<string, Set<{ isStale: boolean }>>();
  #isSweeping = false;

  constructor(coordinator: GroupCoordinator, client: TransactionClient) {
    this.#coordinator = coordinator;
    this.#client = client;
  }

  /**
   * Verifies that the group is part of the claimed transaction, and calls `write` in the same step. The caller must have
   * looked up the group's state machine before this call, because a later one may have missed the transaction's outcome.
   */
  async whenVerified<Result>(
    groupId: string,
    { transactionalId, ...claim }: TxnClaim,
    write: (ref: TxnRef) => Promise<Result>,
  ): Promise<Result | ErrorCode> {
    for (let attempt = 0; attempt < LIMITS.groupVerificationAttemptsMax; attempt++) {
      const verification = { isStale: false };
      const inFlight = this.#verifications.get(transactionalId) ?? new Set();
      this.#verifications.set(transactionalId, inFlight.add(verification));
      let ref: TxnRef;
      try {
        ref = await this.#client.verify(transactionalId, { ...claim, participant: { groupId } });
      } catch (thrown) {
        const { code } = asSentinelError(thrown);
        return REJECTIONS.includes(code) ? code : "coordinator_unavailable";
      } finally {
        inFlight.delete(verification);
        if (inFlight.size === 0) this.#verifications.delete(transactionalId);
      }
      if (!verification.isStale) return await write(ref);
    }
    return "coordinator_unavailable";
  }

  /** Commits or discards what the transaction wrote to the group. Idempotent. Resolves after fsync, or throws. */
  async complete(groupId: string, ref: TxnRef, outcome: TxnOutcome): Promise<void> {
    const machine = this.#coordinator.of(groupId);
    // Such a group cannot have received any write.
    if (machine === "invalid_group_id") return;
    if (typeof machine === "string") throw groupError(machine, groupId);
    // The response to these verifications may name the transaction that is now over.
    for (const verification of this.#verifications.get(ref.transactionalId) ?? []) verification.isStale = true;
    assertNoGroupError((await machine.completeTransaction(groupId, ref, outcome)).error, groupId);
  }

  /** Aborts the transactions that their coordinator no longer knows, which can happen after an unsafe recovery. */
  async sweep(): Promise<void> {
    if (this.#isSweeping) return;
    this.#isSweeping = true;
    const open = [...this.#coordinator.groups()].flatMap((group) =>
      group.openTransactions.map((ref) => ({ groupId: group.groupId, ref }))
    );
    for (const { groupId, ref } of open) {
      try {
        // A transaction that has completed in the meantime is inactive too, and aborting it again changes nothing.
        if (!await this.#client.isActive(ref)) await this.complete(groupId, ref, "abort");
      } catch {
        // One of the coordinators is unavailable. The next sweep tries again.
      }
    }
    this.#isSweeping = false;
  }
}
