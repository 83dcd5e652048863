/**
 * Two principals send requests with the same idempotency keys and `dedupId`s through random nodes, and repeat them
 * concurrently and much later, while partitions are added. An id is stored once, at the offset in every response, and
 * never suppresses another principal's record (I21).
 */
import { SentinelError } from "../../../src/base/errors.ts";
import type { ProducerRecord } from "../../../src/partitions/types.ts";
import { readRecords } from "../../../src/records/read_records.ts";
import { ClusterClient } from "./cluster_client.ts";
import type { ClusterWorld } from "./cluster_world.ts";
import { failureOf } from "./sequenced_producer.ts";

export const DEDUP_TOPIC = "deduplicated";
const OWNERS = ["alice", "bob"];
const PARTITIONS_MAX = 6;

interface DedupRequest {
  readonly owner: string;
  readonly number: number;
  readonly hasKey: boolean;
  /** Without `hasKey`, every record has a `dedupId`. */
  readonly parts: readonly { readonly hasDedupId: boolean; readonly key: string | null }[];
}

export class DedupCallers {
  readonly #client: ClusterClient;
  readonly #requests: DedupRequest[] = [];
  /** The `partition:offset` of each acknowledged record, by its name. */
  readonly #positions = new Map<string, string>();
  #attempts = 0;
  #lastFailure = "";

  constructor(world: ClusterWorld) {
    this.#client = new ClusterClient(world, "dedup", true);
  }

  async call(name: string): Promise<void> {
    const { world, random } = this.#client;
    for (let step = 0; !world.isEnding; step++) {
      await world.sleep(random.below(4 * world.configuration.thinkMs));
      if (this.#requests.length === 0 || random.chance(1, 2)) this.#addRequest();
      const request = random.pick(random.chance(3, 4) ? this.#requests.slice(-2) : this.#requests);
      if (!world.decides(`${name} ${step}`, `${request.owner} ${request.number}`)) continue;
      await Promise.all(Array.from({ length: random.between(1, 3) }, async (_, at) => {
        await world.sleep(at * random.below(20));
        await this.#send(request);
      }));
    }
  }

  async addPartitions(): Promise<void> {
    const { world, random } = this.#client;
    for (let partitions = 2; partitions <= PARTITIONS_MAX; partitions++) {
      await world.sleep(random.below(2 * world.configuration.durationMs / PARTITIONS_MAX));
      if (world.isEnding) return;
      if (!world.decides(`dedup ${partitions}`, "adds a partition")) continue;
      await this.#client.call(random.pick(world.hosts), (broker) => broker.alterTopic(DEDUP_TOPIC, { partitions }))
        .catch(failureOf);
    }
  }

  /** Completes every request, and compares the topic with the responses. Call it once the cluster has recovered. */
  async finish(): Promise<void> {
    const { world } = this.#client;
    await Promise.all(
      this.#requests.map((request) =>
        world.eventually(() => `a request with ids does not complete: ${this.#lastFailure}`, () => this.#send(request))
      ),
    );
    const stored = new Map<string, string>();
    const partitions = Math.max(...world.hosts.map(({ broker }) => broker?.partitionCount(DEDUP_TOPIC) ?? 0));
    for (let partition = 0; partition < partitions; partition++) {
      await world.eventually(
        () => `${DEDUP_TOPIC} cannot be read: ${this.#lastFailure}`,
        () => this.#read(partition, stored),
      );
    }
    for (const [name, position] of this.#positions) {
      if (stored.get(name) === position) continue;
      world.violate("I21", `${name} was acknowledged at ${position}, but is at ${stored.get(name) ?? "no offset"}`);
    }
  }

  /** The principals take turns, so both use each key and each `dedupId`. */
  #addRequest(): void {
    const { random } = this.#client;
    const { length } = this.#requests;
    const hasKey = random.chance(2, 3);
    const parts = Array.from({ length: random.between(1, 4) }, () => ({
      hasDedupId: !hasKey || random.chance(1, 4),
      key: random.chance(1, 2) ? `key ${random.below(100)}` : null,
    }));
    this.#requests.push({ owner: OWNERS[length % 2]!, number: length >> 1, hasKey, parts });
  }

  /** Returns whether every record was acknowledged. */
  async #send({ owner, number, hasKey, parts }: DedupRequest): Promise<boolean> {
    const { world, random } = this.#client;
    const names = parts.map((_, at) => `${owner} ${number}.${at}`);
    const attempt = this.#attempts++;
    const records = parts.map(({ hasDedupId, key }, at): ProducerRecord => {
      const value = bytesOf(hasDedupId ? `${names[at]}/attempt ${attempt}` : names[at]!);
      const record = { key: key === null ? null : bytesOf(key), value, headers: [] };
      return hasDedupId ? { record, dedupId: `${number}.${at}` } : { record };
    });
    try {
      const { outcomes } = await this.#client.call(
        random.pick(world.hosts),
        (broker) => broker.produceIdempotent(DEDUP_TOPIC, hasKey ? `${number}` : null, records, { acks: "all", owner }),
      );
      for (const outcome of outcomes) {
        if (!outcome.ok) {
          this.#onFailure(outcome.error);
          continue;
        }
        const { partition, first } = outcome.ack;
        world.probes.sometimes("a duplicate was acknowledged", outcome.isDuplicate === true);
        for (const [at, index] of outcome.indexes.entries()) {
          this.#note(this.#positions, names[index]!, `${partition}:${first + at}`);
        }
      }
      return outcomes.every(({ ok }) => ok);
    } catch (thrown) {
      this.#onFailure(thrown);
      return false;
    }
  }

  async #read(partition: number, stored: Map<string, string>): Promise<boolean> {
    const { world, random } = this.#client;
    try {
      for (let offset = 0, end = 1; offset < end;) {
        const partitions = [{ topic: DEDUP_TOPIC, partition, offset, maxBytes: 1_000_000 }];
        const request = { partitions, minBytes: 0, waitMs: 0, maxBytes: 1_000_000 };
        const [fetched] = await this.#client.call(random.pick(world.hosts), (broker) => broker.fetch(request).result);
        if (fetched!.error !== undefined) throw fetched!.error;
        end = fetched!.highWatermark;
        for (const batch of fetched!.batches) {
          const records = readRecords(batch);
          if (!Array.isArray(records)) return world.violate("I17", `${DEDUP_TOPIC}: ${records.error}`), true;
          for (const { value, offset } of records) {
            this.#note(stored, new TextDecoder().decode(value!).split("/")[0]!, `${partition}:${offset}`);
          }
          offset = batch.endOffset;
        }
      }
      return true;
    } catch (thrown) {
      this.#onFailure(thrown);
      return false;
    }
  }

  #note(positions: Map<string, string>, name: string, position: string): void {
    const known = positions.get(name) ?? position;
    if (known !== position) this.#client.world.violate("I21", `${name} is at ${known} and at ${position}`);
    positions.set(name, known);
  }

  #onFailure(thrown: unknown): void {
    const { world } = this.#client;
    const failure = failureOf(thrown);
    this.#lastFailure = failure.message;
    if (!(failure instanceof SentinelError)) return;
    world.probes.sometimes("a request had an outdated partition count", failure.message.includes("was routed for"));
    if (failure.code === "idempotency_mismatch") {
      world.violate("I21", `an identical retry was rejected: ${failure.message}`);
    }
  }
}

function bytesOf(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}
