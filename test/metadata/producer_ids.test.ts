import { equal, ok, rejects } from "node:assert/strict";
import { test } from "node:test";
import { PlatformError } from "../../src/base/errors.ts";
import type { MetadataRecord } from "../../src/metadata/metadata_log.ts";
import { ProducerIdAllocator } from "../../src/metadata/producer_ids.ts";
import { SeededRandom } from "../seeded_random.ts";
import { FaultyDisk } from "../storage/faulty_disk.ts";
import { openBroker } from "../broker/broker_fixture.ts";

/** A metadata log shared by several nodes. A node applies the records only when it appends or calls `whenCurrent`. */
class SharedLog {
  readonly #records: MetadataRecord[] = [];
  #readers: { readonly ids: ProducerIdAllocator; next: number }[] = [];

  open(openedMs: number): ProducerIdAllocator {
    const ids: ProducerIdAllocator = new ProducerIdAllocator({
      whenCurrent: async () => this.#read(ids),
      append: async (records) => {
        this.#records.push(...records);
        this.#read(ids);
      },
    }, openedMs);
    this.#readers.push({ ids, next: 0 });
    return ids;
  }

  #read(ids: ProducerIdAllocator): void {
    const reader = this.#readers.find((each) => each.ids === ids)!;
    while (reader.next < this.#records.length) ids.apply(this.#records[reader.next++]!);
  }
}

test("allocateProducerId() never repeats an id across concurrent calls, restarts and crashes", async () => {
  let disk = new FaultyDisk();
  const random = new SeededRandom(1);
  const issued = new Set<bigint>();
  let count = 0;
  for (let round = 0; round < 12; round++) {
    const opened = await openBroker({}, disk);
    const ids = Array.from({ length: 1 + random.below(1_500) }, () => opened.broker.allocateProducerId());
    for (const id of await Promise.all(ids)) issued.add(id);
    count += ids.length;
    if (round % 2 === 0) await opened.broker.close();
    else disk = disk.crash(random.pick(["kill", "lost", "some"] as const), random);
  }
  equal(issued.size, count);
});

test("ProducerIdAllocator restores its reservation from a snapshot", () => {
  const [first, second] = [new SharedLog().open(0), new SharedLog().open(0)];
  equal(first.snapshot().length, 0);
  first.apply({ type: "producer_ids", reserved: 3_000 });
  for (const record of first.snapshot()) ok(second.apply(record));
  equal(second.apply({ type: "topic" }), false);
  return second.next().then((id) => equal(id, 3_000n));
});

test("allocateProducerId() fails unless the block reservation is durable", async () => {
  await using opened = await openBroker();
  const { broker, disk } = opened;
  const { before } = disk;
  disk.before = ({ operation, path }) => {
    if (operation === "write" && path.endsWith(".log")) throw new PlatformError("no_space", operation, path);
  };
  await rejects(broker.allocateProducerId(), { code: "storage_error" });
  disk.before = before;
  ok(await broker.allocateProducerId() >= 0n);
});

test("ProducerIdAllocator does not reuse ids after the broker has lost its data", async () => {
  const old = new SharedLog().open(1_000);
  const issued = new Set<bigint>();
  for (let count = 0; count < 2_500; count++) issued.add(await old.next());
  const fresh = new SharedLog().open(1_010);
  for (let count = 0; count < 2_500; count++) issued.add(await fresh.next());
  equal(issued.size, 5_000);
});

test("ProducerIdAllocator issues distinct ids across controller changes", async () => {
  const log = new SharedLog();
  const controllers = [log.open(0), log.open(0), log.open(0)];
  const issued = new Set<bigint>();
  for (let count = 0; count < 7_500; count++) issued.add(await controllers[Math.floor(count / 700) % 3]!.next());
  equal(issued.size, 7_500);
});

test("ProducerIdAllocator rejects an invalid reservation record with storage_error", () => {
  for (const reserved of [-1, 1.5, "1000", null, Number.MAX_VALUE]) {
    const ids = new SharedLog().open(0);
    let isRejected = false;
    try {
      ids.apply({ type: "producer_ids", reserved });
    } catch (thrown) {
      isRejected = (thrown as { code?: string }).code === "storage_error";
    }
    ok(isRejected, String(reserved));
  }
});
