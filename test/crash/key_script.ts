/** Operations on a compacted topic and its key index for crash scenarios. */
import { digestOf, type ProduceRequested } from "./ledger.ts";
import type { RecordInput } from "../../src/records/record.ts";
import { BrokerScript } from "./broker_script.ts";

export class KeyScript extends BrokerScript {
  /** The offset of the latest acknowledged record, by topic and key. Null for a tombstone. */
  readonly #newest = new Map<string, number | null>();
  readonly #unsafe = new Set<string>();

  /**
   * Creates a topic with `durability: "os"`. Its acknowledgements do not survive a power loss, so the ledger omits
   * them.
   */
  async createUnsafe(name: string, config: Readonly<Record<string, string>>): Promise<void> {
    this.#unsafe.add(name);
    await this.create(name, 1, { ...config, durability: "os" });
  }

  /** Produces one batch. For example, `a b-` is a record with key `a` and a tombstone for key `b`. */
  async put(topic: string, keys: string): Promise<void> {
    const records = keys.split(" ").map((key): RecordInput => {
      const [record] = this.records("one", 1, 40);
      const isTombstone = key.endsWith("-");
      return {
        ...record!,
        key: new TextEncoder().encode(key.replace("-", "")),
        value: isTombstone ? null : record!.value,
      };
    });
    const digests = records.map((record) => digestOf({ ...record, timestamp: record.timestamp! }, 0));
    const request: ProduceRequested = {
      kind: "produce requested",
      place: this.partitionOf(topic),
      connection: "one",
      digests,
    };
    this.ledger.push(request);
    const routed = records.map((record) => ({ record, partition: 0 }));
    const [outcome] = await this.broker.produceRecords(topic, routed, { acks: "all" });
    if (!outcome!.ok) throw outcome!.error;
    const { first } = outcome!.ack;
    if (!this.#unsafe.has(topic)) this.ledger.push({ kind: "produce acked", request, first });
    for (const [at, { key, value }] of records.entries()) {
      this.#newest.set(`${topic} ${new TextDecoder().decode(key!)}`, value === null ? null : first + at);
    }
  }

  /** Looks up the keys and asserts that each result is the latest acknowledged record. */
  async lookUp(topic: string, keys: string): Promise<void> {
    for (const key of keys.split(" ")) {
      const { record } = await this.broker.keys.lookUp({ topic, key: new TextEncoder().encode(key), waitMs: 60_000 });
      const expected = this.#newest.get(`${topic} ${key}`) ?? null;
      const found = record?.offset ?? null;
      if (found !== expected) {
        throw new Error(`I28: key ${key} of ${topic} is at offset ${expected}, but the lookup returned ${found}`);
      }
      if (record === null || this.#unsafe.has(topic)) continue;
      this.ledger.push({
        kind: "read",
        place: this.partitionOf(topic),
        first: record.offset,
        digests: [digestOf(record, 0)],
      });
    }
  }

  /** Records in the ledger what compaction may remove, then waits for a pass. */
  async awaitCompaction(topic: string, checkMs: number): Promise<void> {
    const place = this.partitionOf(topic);
    this.ledger.push({ kind: "compaction requested", place, upTo: this.endOf(topic), tombstonesExpired: true });
    const { compactionPasses } = this.broker.counters;
    for (let round = 0; this.broker.counters.compactionPasses === compactionPasses; round += 1) {
      if (round === 100) throw new Error("Timed out waiting for a compaction pass");
      await this.pass(checkMs);
    }
  }

  /** Drops the expected lookup results of a topic after a crash that may have lost its unsynced records. */
  forget(topic: string): void {
    for (const name of [...this.#newest.keys()]) if (name.startsWith(`${topic} `)) this.#newest.delete(name);
  }
}
