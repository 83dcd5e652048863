import { equal, ok, rejects } from "node:assert/strict";
import { test } from "node:test";
import { PlatformError } from "../../src/base/errors.ts";
import type { MetadataRecord } from "../../src/metadata/metadata_log.ts";
import { ProducerIdAllocator } from "../../src/metadata/producer_ids.ts";
import { SeededRandom } from "../seeded_random.ts";
import { FaultyDisk } from "../storage/faulty_disk.ts";
import { openBroker } from "../broker/broker_fixture.ts";

/** A metadata log on several nodes: `append` is on that of the controller, who may be behind until it asks to be current. */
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

test("a producer id is given once, also by calls at once, over restarts and crashes", async () => {
  let disk = new FaultyDisk();
  const random = new SeededRandom(1);
  const given = new Set<bigint>();
  let count = 0;
  for (let round = 0; round < 12; round++) {
    const opened = await openBroker({}, disk);
    const ids = Array.from({ length: 1 + random.below(1_500) }, () => opened.broker.allocateProducerId());
    for (const id of await Promise.all(ids)) given.add(id);
    count += ids.length;
    if (round % 2 === 0) await opened.broker.close();
    else disk = disk.crash(random.pick(["kill", "lost", "some"] as const), random);
  }
  equal(given.size, count);
});

test("a snapshot of the metadata log keeps what was reserved", () => {
  const [first, second] = [new SharedLog().open(0), new SharedLog().open(0)];
  equal(first.snapshot().length, 0);
  first.apply({ type: "producer_ids", reserved: 3_000 });
  for (const record of first.snapshot()) ok(second.apply(record));
  equal(second.apply({ type: "topic" }), false);
  return second.next().then((id) => equal(id, 3_000n));
});

test("an id is given only when its block is reserved for good", async () => {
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

test("a broker that has lost its data gives no id that the old one gave", async () => {
  const old = new SharedLog().open(1_000);
  const given = new Set<bigint>();
  for (let count = 0; count < 2_500; count++) given.add(await old.next());
  const fresh = new SharedLog().open(1_010);
  for (let count = 0; count < 2_500; count++) given.add(await fresh.next());
  equal(given.size, 5_000);
});

test("controllers in turn give different ids", async () => {
  const log = new SharedLog();
  const controllers = [log.open(0), log.open(0), log.open(0)];
  const given = new Set<bigint>();
  for (let count = 0; count < 7_500; count++) given.add(await controllers[Math.floor(count / 700) % 3]!.next());
  equal(given.size, 7_500);
});

test("a damaged reservation is told", () => {
  for (const reserved of [-1, 1.5, "1000", null, Number.MAX_VALUE]) {
    const ids = new SharedLog().open(0);
    let told = false;
    try {
      ids.apply({ type: "producer_ids", reserved });
    } catch (thrown) {
      told = (thrown as { code?: string }).code === "storage_error";
    }
    ok(told, String(reserved));
  }
});
