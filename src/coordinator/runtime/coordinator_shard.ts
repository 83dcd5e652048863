/**
 * One partition of an internal topic and the state machine built from it. The state is in memory only while this node
 * leads the partition, and is reloaded for each epoch, because a new epoch may lack the last records of the previous
 * one. It is also reloaded when appends that had timed out are committed after all, and when an append with
 * `reloadOnFailure` fails.
 *
 * Startup and failover both load the records in the background. A role change unloads the state machine immediately,
 * even during a load.
 */
import { asSentinelError, type ErrorCode, SentinelError } from "../../base/errors.ts";
import type { Epoch } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import { InternalLog, type InternalLogOptions, type ReplayTarget } from "./internal_log.ts";
import type { Replica } from "../../cluster/replica.ts";

/** State that is built by replaying a partition's records. */
export interface CoordinatorStateMachine<R> extends ReplayTarget<R> {
  /** Called after the replay to fetch what `onLoaded` needs from other nodes. Retried if it fails. */
  prepare?(): Promise<void>;
  /** From now on, the state machine receives requests and may append. */
  onLoaded(): void;
  /** This instance is no longer the coordinator. It must fail its pending requests with `not_coordinator`. */
  onUnloaded(): void;
}

export interface CoordinatorShardOptions<R, M> extends Omit<InternalLogOptions<R>, "epoch"> {
  readonly createStateMachine: (log: InternalLog<R>) => M;
  /** Set if the state machine loads its state from an index in `prepare`, and needs no records. */
  readonly skipsReplay?: boolean;
}

/** The state machine of one leader epoch. */
interface Term<M> {
  readonly epoch: Epoch;
  readonly lateCommits: number | undefined;
  readonly machine: M;
  /** Why the state machine cannot serve requests, or null. */
  error: ErrorCode | null;
}

export class CoordinatorShard<R, M extends CoordinatorStateMachine<R>> {
  readonly #options: CoordinatorShardOptions<R, M>;
  #term: Term<M> | null = null;
  #loading: Promise<void> = Promise.resolve();
  #backoffMs = 0;
  #failedMs = -Infinity;
  /** Ends the current backoff early. */
  #endBackoff: (() => void) | null = null;

  constructor(options: CoordinatorShardOptions<R, M>) {
    this.#options = options;
    const { replica, onError } = options;
    replica.onRole.add(this.#onRoleChange);
    this.#onRoleChange();
    if (this.#term === null && replica.failure !== null) onError(replica.failure);
  }

  get replica(): Replica {
    return this.#options.replica;
  }

  /** The active state machine, or an error code if there is none. */
  get machine(): M | ErrorCode {
    const term = this.#term;
    if (term !== null) return term.error ?? term.machine;
    return this.replica.failure === null ? "not_coordinator" : "coordinator_unavailable";
  }

  /** Resolves when the current load finishes, successfully or not. */
  get loaded(): Promise<void> {
    return this.#loading;
  }

  /** Unloads the state machine and stops listening for role changes. */
  close(): void {
    this.replica.onRole.delete(this.#onRoleChange);
    this.#unload();
  }

  // -- Internals ----------------------------------------------------------------------------------------------------

  readonly #onRoleChange = (): void => {
    const { isLeader, epoch, lateCommits } = this.replica;
    if (isLeader && this.#term?.epoch === epoch && this.#term.lateCommits === lateCommits) return;
    this.#unload();
    if (isLeader) this.#loading = this.#load(epoch);
  };

  #unload(): void {
    const term = this.#term;
    this.#term = null;
    this.#endBackoff?.();
    term?.machine.onUnloaded();
  }

  /** Replays the log once the outcome of the earlier appends is known. The backoff spares a node whose disk is full. */
  #reload(epoch: Epoch, log: InternalLog<R>): void {
    const { clock } = this.#options;
    const { coordinatorReloadBackoffMsMin: minMs, coordinatorReloadBackoffMsMax: maxMs } = LIMITS;
    const nowMs = clock.monotonicMs();
    this.#backoffMs = nowMs - this.#failedMs > 2 * maxMs ? minMs : Math.min(2 * this.#backoffMs, maxMs);
    this.#failedMs = nowMs;
    this.#unload();
    const backoff = new Promise<void>((resolve) => {
      const cancel = clock.after(this.#backoffMs, resolve);
      this.#endBackoff = () => {
        cancel();
        resolve();
      };
    });
    this.#loading = this.#load(epoch, backoff.then(() => log.whenSettled()));
  }

  async #load(epoch: Epoch, ready: Promise<void> | null = null): Promise<void> {
    const log = new InternalLog({ ...this.#options, epoch });
    const machine = this.#options.createStateMachine(log);
    const term: Term<M> = { epoch, lateCommits: this.replica.lateCommits, machine, error: "coordinator_loading" };
    this.#term = term;
    void log.failed.then(() => {
      if (this.#term === term) this.#reload(epoch, log);
    });
    if (ready !== null) await ready;
    if (this.#term !== term) return;
    const current = (): M => {
      if (this.#term !== term) {
        throw new SentinelError("not_coordinator", "Partition leadership changed during the load");
      }
      return term.machine;
    };
    try {
      if (this.#options.skipsReplay !== true) {
        await log.replay({
          restore: (record) => current().restore(record),
          restoreInvalid: (tombstone, timestamp) => current().restoreInvalid(tombstone, timestamp),
        });
      }
    } catch (thrown) {
      if (this.#term !== term) return;
      term.error = "coordinator_unavailable";
      // Discard the state that was loaded so far.
      term.machine.onUnloaded();
      this.#options.onError(asSentinelError(thrown));
      return;
    }
    while (this.#term === term && await term.machine.prepare?.().then(() => false, () => true)) {
      await new Promise<void>((resolve) => void this.#options.clock.after(LIMITS.raftTickMs, resolve));
    }
    if (this.#term !== term) return;
    term.error = null;
    term.machine.onLoaded();
  }
}
