/** A client that writes to every kind of topic, commits offsets, creates ACLs, and reads all of it back. */
import type { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import type { Broker } from "../../../src/broker/broker.ts";
import type { FetchedPartition } from "../../../src/partitions/types.ts";
import { readRecords } from "../../../src/records/read_records.ts";
import { fetchOne } from "../../broker/broker_fixture.ts";
import { Violation } from "../observation.ts";
import type { Entry, Ledger } from "./ledger.ts";

const COMMON = { "segment.bytes": "600", "retention.ms": "-1" };
const COMPACTED = { ...COMMON, "cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01" };
const NO_MEMBER = { generation: -1, memberId: "", instanceId: null };
const [encoder, decoder] = [new TextEncoder(), new TextDecoder()];

export class ResumeClient {
  readonly #random: SimulatedRandom;
  readonly #ledger: Ledger;
  readonly #topics: Readonly<Record<string, Record<string, string>>>;
  /** Each is incremented when its key is deleted. */
  readonly #keyGenerations = [0, 0, 0, 0];
  #count = 0;

  constructor(random: SimulatedRandom, ledger: Ledger) {
    this.#random = random;
    this.#ledger = ledger;
    const engine = { "storage.engine": random.pick(["log", "lsm"]) };
    this.#topics = {
      tiered: { ...COMMON, "local.retention.bytes": random.pick(["0", "-2"]) },
      lsm: { ...COMMON, "storage.engine": "lsm" },
      compacted: { ...COMPACTED, ...engine, "delete.retention.ms": random.pick(["0", "4000", "86400000"]) },
    };
  }

  /** Sends one write, and returns it if it is acknowledged. `acknowledged` has the earlier writes to this cluster id. */
  async write(broker: Broker, acknowledged: readonly Entry[]): Promise<Entry | null> {
    const random = this.#random;
    const value = `v${this.#count += 1}`;
    const kind = random.pick(["tiered", "tiered", "lsm", "compacted", "compacted", "compacted", "offset", "other"]);
    this.#ledger.sent.add(value);
    if (kind === "offset") return await this.#commit(broker, value, acknowledged);
    if (kind === "other") {
      if (random.chance(2, 3)) return await this.#repeat(broker, acknowledged);
      const acl = { permission: "deny", operation: "read", resource: "topic", pattern: "literal", name: "x" } as const;
      await broker.security.createAcls([{ ...acl, principal: `User:${value}`, host: "*" }]);
      return { topic: "acls", key: value, offset: 0, value };
    }
    if (kind !== "compacted") return await this.#append(broker, { topic: kind, key: null, value });
    const slot = random.between(0, this.#keyGenerations.length - 1);
    const key = `k${slot}.${this.#keyGenerations[slot]}`;
    if (random.chance(4, 5)) return await this.#append(broker, { topic: kind, key, value });
    this.#keyGenerations[slot]! += 1;
    this.#ledger.deletedKeys.add(key);
    return await this.#append(broker, { topic: kind, key, value: null });
  }

  /** The cluster id that stored each deduplication id. A restore does not keep those of tiered topics. */
  readonly #storedBy = new Map<string, string>();

  async #append(broker: Broker, entry: Omit<Entry, "offset">): Promise<Entry | null> {
    const { topic, key, value } = entry;
    if (broker.describeTopic(topic) === null) await broker.createTopic(topic, { config: this.#topics[topic]! });
    const [keyBytes = null, valueBytes = null] = [key, value].map((text) =>
      text === null ? null : encoder.encode(text)
    );
    const record = { record: { key: keyBytes, value: valueBytes, headers: [] }, partition: 0 };
    const [outcome] = key === null
      ? (await broker.produceIdempotent(topic, null, [{ ...record, dedupId: value! }], { acks: "all" })).outcomes
      : await broker.produceRecords(topic, [record], { acks: "all" });
    if (!outcome!.ok) return null;
    if (key === null) this.#storedBy.set(value!, broker.describeCluster().clusterId);
    return { ...entry, offset: outcome!.ack.first };
  }

  /** Repeats an acknowledged write, which must be recognized after any number of resumes. */
  async #repeat(broker: Broker, acknowledged: readonly Entry[]): Promise<null> {
    const { clusterId } = broker.describeCluster();
    const candidates = acknowledged.filter(({ value }) => this.#storedBy.get(value ?? "") === clusterId);
    if (candidates.length === 0) return null;
    const original = this.#random.pick(candidates);
    const repeated = await this.#append(broker, original);
    if (repeated === null || repeated.offset === original.offset) return null;
    throw new Violation("I80", `${original.value} was stored at ${original.offset} and again at ${repeated.offset}`);
  }

  async #commit(broker: Broker, value: string, acknowledged: readonly Entry[]): Promise<Entry | null> {
    const last = acknowledged.findLast(({ topic }) => topic === "tiered");
    if (last === undefined) return null;
    const commit = { topic: "tiered", partition: 0, offset: last.offset + 1, leaderEpoch: -1, metadata: value };
    const [outcome] = await broker.routed.groups.commitOffsets("group", NO_MEMBER, [commit]);
    return outcome!.error === null ? { topic: "offsets", key: "group", offset: Number(value.slice(1)), value } : null;
  }

  /** Fails with a retriable error while the store or the group coordinator is unavailable. */
  async readAll(broker: Broker): Promise<Entry[] | null> {
    const found: Entry[] = [];
    for (const topic of Object.keys(this.#topics).filter((name) => broker.describeTopic(name) !== null)) {
      for (let offset: number | "earliest" = "earliest";;) {
        const fetched: FetchedPartition = await fetchOne(broker, topic, 0, offset);
        if (fetched.error !== undefined) throw fetched.error;
        if (fetched.batches.length === 0) break;
        for (const batch of fetched.batches) {
          const records = readRecords(batch, { from: fetched.offset });
          if (!Array.isArray(records)) throw new Violation("I80", `${topic} is corrupt: ${records.error}`);
          const text = (bytes: Uint8Array | null) => bytes && decoder.decode(bytes);
          for (const { key, value, offset } of records) {
            found.push({ topic, key: text(key), offset, value: text(value) });
          }
          offset = batch.endOffset;
        }
      }
    }
    for (const { principal } of broker.securityStore.acls({}).acls) {
      const value = principal.slice("User:".length);
      found.push({ topic: "acls", key: value, offset: 0, value });
    }
    await broker.groups.whenLoaded("group");
    const { error, offsets } = await broker.groups.fetchOffsets("group", null);
    if (error !== null) return null;
    for (const { committed } of offsets) {
      const end = (found.findLast(({ topic }) => topic === "tiered")?.offset ?? -1) + 1;
      if (committed!.offset > end) {
        throw new Violation("I82", `the group is at ${committed!.offset}, after the end ${end}`);
      }
      const value = committed!.metadata;
      found.push({ topic: "offsets", key: "group", offset: Number(value.slice(1)), value });
    }
    return found;
  }
}
