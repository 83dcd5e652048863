/** A model of the simulated consumer group. It checks the responses that members receive against each other. */
import { Violation } from "./observation.ts";

export const GROUP = "readers";
export const GROUP_TOPIC = "group.topic";
export const GROUP_PARTITIONS = 3;

/** The state known when a request was sent. The response must not reflect an older state. */
export interface GroupSnapshot {
  readonly epoch: number;
  readonly generation: number;
  readonly acknowledged: ReadonlyMap<number, number>;
}

export class GroupModel {
  /** Incremented when earlier responses may no longer hold. Without fsync, a restart can lose acknowledged state. */
  #epoch = 0;
  #generation = 0;
  /** The owner of each partition, by generation. */
  #owners = new Map<number, Map<number, string>>();
  #acknowledged = new Map<number, number>();
  readonly #sent = new Map<number, number>();

  get snapshot(): GroupSnapshot {
    return { epoch: this.#epoch, generation: this.#generation, acknowledged: new Map(this.#acknowledged) };
  }

  /** Call after a restart that may have lost unsynced data. */
  forget(): void {
    this.#epoch += 1;
    this.#generation = 0;
    this.#owners = new Map();
    this.#acknowledged = new Map();
  }

  /** Checks and records the assignment that a member received. */
  onAssigned(member: string, generation: number, partitions: readonly number[], before: GroupSnapshot): void {
    if (before.epoch !== this.#epoch) return;
    if (generation < before.generation) {
      throw new Violation("I29", `${member} got generation ${generation} after ${before.generation} was issued`);
    }
    let owners = this.#owners.get(generation);
    if (owners === undefined) this.#owners.set(generation, owners = new Map());
    for (const partition of partitions) {
      const owner = owners.get(partition) ?? member;
      if (owner !== member) {
        throw new Violation(
          "I29",
          `partition ${partition} in generation ${generation} is assigned to both ${owner} and ${member}`,
        );
      }
      owners.set(partition, member);
    }
    this.#generation = Math.max(this.#generation, generation);
  }

  /** Records that a commit was sent. It may take effect at any time from now on. */
  onCommitSent(partition: number, offset: number): void {
    this.#sent.set(partition, Math.max(this.#sent.get(partition) ?? 0, offset));
  }

  onCommitAcknowledged(partition: number, offset: number, generation: number, before: GroupSnapshot): void {
    if (before.epoch !== this.#epoch) return;
    if (generation < before.generation) {
      throw new Violation(
        "I30",
        `a commit of generation ${generation} was accepted after generation ${before.generation} started`,
      );
    }
    this.#acknowledged.set(partition, Math.max(this.#acknowledged.get(partition) ?? 0, offset));
  }

  /** Checks a fetched committed offset. Later fetches must not return a lower one. */
  onOffsetFetched(partition: number, offset: number | null, before: GroupSnapshot): void {
    if (before.epoch !== this.#epoch) return;
    const least = before.acknowledged.get(partition) ?? 0;
    const most = this.#sent.get(partition) ?? 0;
    if ((offset ?? 0) < least || (offset ?? 0) > most) {
      throw new Violation("I30", `partition ${partition} is at ${offset}, expected ${least} to ${most}`);
    }
    if (offset !== null) this.#acknowledged.set(partition, Math.max(this.#acknowledged.get(partition) ?? 0, offset));
  }
}
