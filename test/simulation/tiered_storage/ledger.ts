/**
 * What each cluster id must contain. A resume keeps the cluster id and every acknowledged write (I80). A restore starts a
 * new id, which inherits the writes that were acknowledged before the time that the bucket announced (I82).
 */
import { Violation } from "../observation.ts";

/** A record, or a committed offset or ACL in the form of one. */
export interface Entry {
  /** The topic, or a pseudo-topic for state that has no log. */
  readonly topic: string;
  /** A later entry with the same key replaces this one. */
  readonly key: string | null;
  readonly offset: number;
  /** Unique. Null for a tombstone. */
  readonly value: string | null;
}

interface Acknowledged extends Entry {
  readonly ackMs: number;
}

export class Ledger {
  /** Every value that a client has sent, and the keys for which one has sent a tombstone, which it never uses again. */
  readonly sent = new Set<string>();
  readonly deletedKeys = new Set<string>();
  readonly #clusters = new Map<string, { entries: Acknowledged[]; isInherited: boolean }>();

  has(clusterId: string): boolean {
    return this.#clusters.has(clusterId);
  }

  /** Starts a cluster id. `savedMs` is what the bucket of `parentId` promised, or null if nothing. */
  begin(clusterId: string, parentId: string | null, savedMs: number | null): void {
    const parent = this.#clusters.get(parentId ?? "")?.entries ?? [];
    const entries = parent.filter(({ ackMs }) => savedMs !== null && ackMs < savedMs);
    this.#clusters.set(clusterId, { entries, isInherited: parentId !== null });
  }

  acknowledge(clusterId: string, entry: Entry, ackMs: number): void {
    this.#clusters.get(clusterId)!.entries.push({ ...entry, ackMs });
  }

  /** The writes that a read must see if it starts now. */
  entriesOf(clusterId: string): readonly Entry[] {
    return [...this.#clusters.get(clusterId)!.entries];
  }

  /** Compares what a broker has with `expected`. The first read after a restore decides what the new cluster has. */
  check(clusterId: string, expected: readonly Entry[], found: readonly Entry[], nowMs: number): void {
    const cluster = this.#clusters.get(clusterId)!;
    const violation = (detail: string) => new Violation(cluster.isInherited ? "I82" : "I80", `${clusterId}: ${detail}`);
    const values = new Set<string>();
    for (const { topic, offset, value } of found) {
      if (value === null) continue;
      if (!this.sent.has(value)) throw violation(`${topic} has ${value} at ${offset}, which no client sent`);
      if (values.has(value)) throw violation(`${topic} has ${value} twice`);
      values.add(value);
    }
    const latest = new Map(found.map((entry) => [`${entry.topic} ${entry.key ?? entry.offset}`, entry]));
    for (const { topic, key, offset, value } of expected) {
      const actual = latest.get(`${topic} ${key ?? offset}`);
      const isKept = actual === undefined
        ? key !== null && this.deletedKeys.has(key)
        : actual.offset > offset || (actual.offset === offset && actual.value === value);
      if (isKept) continue;
      throw violation(`${topic} acknowledged ${key} = ${value} at ${offset}, but has ${JSON.stringify(actual)}`);
    }
    if (!cluster.isInherited) return;
    // The bucket promises them only once this cluster has saved its own progress, or if it had promised them before.
    const promised = new Set(expected.map(({ topic, offset, key }) => `${topic} ${key} ${offset}`));
    cluster.entries = [...latest.values()].map((entry) => {
      return { ...entry, ackMs: promised.has(`${entry.topic} ${entry.key} ${entry.offset}`) ? -Infinity : nowMs };
    });
    cluster.isInherited = false;
  }
}
