/**
 * One partition of an internal topic with the state that is kept in it. The state is in memory while this node leads the
 * partition, and for one epoch: another one may have begun without the last records of the one before.
 *
 * A start is a load, and so is a failover: the records are read in the background. When the role changes, the machine ends
 * at once, also in the middle of a load.
 */
import { asSentinelError, type ErrorCode, SentinelError } from "../../base/errors.ts";
import type { Epoch } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import { InternalLog, type InternalLogOptions, type ReplayTarget } from "./internal_log.ts";
import type { Replica } from "../../cluster/replica.ts";

/** State that is made of a partition's records. */
export interface CoordinatorStateMachine<R> extends ReplayTarget<R> {
  /** Every record was read: learns what `begin` needs of other nodes. Called again after a failure. */
  prepare?(): Promise<void>;
  /** From now on it is asked, and may append. */
  begin(): void;
  /** This node coordinates no longer, or only with a new machine: waiting calls are answered with `not_coordinator`. */
  end(): void;
}

export interface CoordinatorShardOptions<R, M> extends Omit<InternalLogOptions<R>, "epoch"> {
  readonly make: (log: InternalLog<R>) => M;
}

/** A machine and its time. */
interface Term<M> {
  readonly epoch: Epoch;
  readonly machine: M;
  /** Why the machine cannot be asked, or null. */
  fault: ErrorCode | null;
}

export class CoordinatorShard<R, M extends CoordinatorStateMachine<R>> {
  readonly #options: CoordinatorShardOptions<R, M>;
  #term: Term<M> | null = null;
  #loading: Promise<void> = Promise.resolve();

  constructor(options: CoordinatorShardOptions<R, M>) {
    this.#options = options;
    const { replica, onError } = options;
    replica.onRole.add(this.#follow);
    this.#follow();
    if (this.#term === null && replica.failure !== null) onError(replica.failure);
  }

  get replica(): Replica {
    return this.#options.replica;
  }

  /** What coordinates now, or why nothing does. */
  get machine(): M | ErrorCode {
    const term = this.#term;
    if (term !== null) return term.fault ?? term.machine;
    return this.replica.failure === null ? "not_coordinator" : "coordinator_unavailable";
  }

  /** Resolves when the load that is under way is over, whatever came of it. */
  get loaded(): Promise<void> {
    return this.#loading;
  }

  /** Ends the machine, and follows the replica no longer. */
  close(): void {
    this.replica.onRole.delete(this.#follow);
    this.#end();
  }

  // -- Inside -------------------------------------------------------------------------------------------------------

  readonly #follow = (): void => {
    const { isLeader, epoch } = this.replica;
    if (isLeader && this.#term?.epoch === epoch) return;
    this.#end();
    if (isLeader) this.#loading = this.#load(epoch);
  };

  #end(): void {
    const term = this.#term;
    this.#term = null;
    term?.machine.end();
  }

  async #load(epoch: Epoch): Promise<void> {
    const log = new InternalLog({ ...this.#options, epoch });
    const term: Term<M> = { epoch, machine: this.#options.make(log), fault: "coordinator_loading" };
    this.#term = term;
    const current = (): M => {
      if (this.#term !== term) throw new SentinelError("not_coordinator", "The partition has another leader now");
      return term.machine;
    };
    try {
      await log.replay({
        restore: (record) => current().restore(record),
        restoreInvalid: (tombstone, timestamp) => current().restoreInvalid(tombstone, timestamp),
      });
    } catch (thrown) {
      if (this.#term !== term) return;
      term.fault = "coordinator_unavailable";
      // Discard the state that was loaded so far.
      term.machine.end();
      this.#options.onError(asSentinelError(thrown));
      return;
    }
    while (this.#term === term && await term.machine.prepare?.().then(() => false, () => true)) {
      await new Promise<void>((resolve) => void this.#options.clock.after(LIMITS.raftTickMs, resolve));
    }
    if (this.#term !== term) return;
    term.fault = null;
    term.machine.begin();
  }
}
