/** Verifies that each single-broker checker detects the violations that it is meant to detect. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SimulatedRandom } from "../../adapters/simulation/random.ts";
import type { StoredRecord } from "../../src/records/record.ts";
import { noAckedLoss } from "./checkers/no_acked_loss.ts";
import { checkMemoryLimits, MESSAGE_BYTES_MAX } from "./checkers/memory_limits.ts";
import { consecutiveReads } from "./checkers/consecutive_reads.ts";
import { newestAcknowledged, newestOfKey } from "./checkers/newest_of_key.ts";
import { newestPerKey } from "./checkers/newest_per_key.ts";
import { noPhantom } from "./checkers/no_phantom.ts";
import { oneRecordPerOffset } from "./checkers/one_record_per_offset.ts";
import { sendOrder } from "./checkers/send_order.ts";
import { watermarks } from "./checkers/watermarks.ts";
import { Model, TopicModel } from "./model.ts";
import type { PartitionModel, SentRecord } from "./model.ts";
import type { Checker, LookupResponse, Observation, ReadResponse } from "./observation.ts";
import { Violation } from "./observation.ts";

class Fixture {
  readonly model = new Model();
  readonly partition: PartitionModel;
  readonly #random = new SimulatedRandom(1);
  readonly #created = new Map<SentRecord, StoredRecord>();

  constructor(durability: "fsync" | "os" = "fsync", isCompacted = false) {
    const options = { partitions: 1, durability, hasRetention: false, isCompacted };
    this.partition = new TopicModel("t", "id", options).partitions[0]!;
  }

  send(order = 0, session = "0/1"): SentRecord {
    const to = { topicName: "t", partition: 0, session, order };
    const { sent, record } = this.model.newRecord(this.#random, to, {
      nowMs: 1_000_000,
      bytesMean: 10,
      isCompacted: this.partition.topic.isCompacted,
    });
    this.#created.set(sent, { ...record, offset: 0, timestamp: record.timestamp! });
    return sent;
  }

  acknowledged(first: number, records: readonly SentRecord[], isDurable = true): Observation {
    return { kind: "acknowledged", partition: this.partition, first, records, isDurable };
  }

  read(from: number, records: readonly SentRecord[], other: Partial<ReadResponse> = {}): ReadResponse {
    const { partition } = this;
    const stored = records.map((sent, at) => ({ ...this.#created.get(sent)!, offset: from + at }));
    const next = from + records.length;
    const before = { highWatermark: 0, logStart: 0 };
    return {
      kind: "read",
      partition,
      requested: from,
      records: stored,
      next,
      highWatermark: next,
      logStart: 0,
      before,
      ...other,
    };
  }
}

function violates(check: Checker, fixture: Fixture, observation: Observation, invariant: string): void {
  assert.throws(
    () => check(observation, fixture.model),
    (thrown) => thrown instanceof Violation && thrown.invariant === invariant,
  );
}

test("oneRecordPerOffset rejects a different record at a known offset (I19)", () => {
  const fixture = new Fixture();
  const [one, two] = [fixture.send(), fixture.send()];
  oneRecordPerOffset(fixture.acknowledged(5, [one]), fixture.model);
  oneRecordPerOffset(fixture.read(5, [one]), fixture.model);
  violates(oneRecordPerOffset, fixture, fixture.read(5, [two]), "I19");
});

test("oneRecordPerOffset allows offset reuse after a power loss only for non-durable offsets (I19)", () => {
  const fixture = new Fixture("os");
  const [one, two, three] = [fixture.send(), fixture.send(), fixture.send()];
  oneRecordPerOffset(fixture.acknowledged(0, [one, two], false), fixture.model);
  fixture.partition.durableEnd = 1;
  fixture.partition.losePower();
  oneRecordPerOffset(fixture.read(1, [three]), fixture.model);
  violates(oneRecordPerOffset, fixture, fixture.read(0, [three]), "I19");
});

test("oneRecordPerOffset rejects a record at two offsets (I21)", () => {
  const fixture = new Fixture();
  const one = fixture.send();
  oneRecordPerOffset(fixture.acknowledged(0, [one]), fixture.model);
  violates(oneRecordPerOffset, fixture, fixture.read(1, [one]), "I21");
});

test("noPhantom rejects a record that was rejected, sent to another partition or modified (I23, I36)", () => {
  const fixture = new Fixture();
  const sent = fixture.send();
  const response = fixture.read(0, [sent]);
  noPhantom(response, fixture.model);
  const [record] = response.records;
  violates(noPhantom, fixture, { ...response, records: [{ ...record!, timestamp: 1 }] }, "I36");
  violates(noPhantom, fixture, { ...response, records: [{ ...record!, headers: [], value: null }] }, "I23");
  const other = new TopicModel("other", "id", { partitions: 1, durability: "fsync", hasRetention: false })
    .partitions[0]!;
  violates(noPhantom, fixture, { ...response, partition: other }, "I23");
  sent.outcome = "rejected";
  violates(noPhantom, fixture, response, "I23");
});

test("consecutiveReads rejects gaps, a wrong next offset and reads outside the log's bounds (I20, I24, I25)", () => {
  const fixture = new Fixture();
  const sent = [fixture.send(), fixture.send(), fixture.send()];
  const response = fixture.read(7, sent);
  consecutiveReads(response, fixture.model);
  violates(consecutiveReads, fixture, { ...response, requested: 6 }, "I20");
  violates(consecutiveReads, fixture, { ...response, records: [response.records[0]!, response.records[2]!] }, "I20");
  violates(consecutiveReads, fixture, { ...response, next: 11 }, "I25");
  violates(consecutiveReads, fixture, { ...response, highWatermark: 9 }, "I24");
  violates(consecutiveReads, fixture, { ...response, before: { highWatermark: 0, logStart: 8 } }, "I26");
});

test("sendOrder rejects reordered records of one connection (I22)", () => {
  const fixture = new Fixture();
  const [one, two, other] = [fixture.send(1), fixture.send(2), fixture.send(0, "1/1")];
  sendOrder(fixture.read(0, [one, other, two]), fixture.model);
  violates(sendOrder, fixture, fixture.read(0, [two, other, one]), "I22");
});

test("watermarks rejects a decreasing high watermark or log start, and an unrequested trim (I24, I26)", () => {
  const fixture = new Fixture();
  const response = fixture.read(0, [fixture.send(), fixture.send()]);
  watermarks(response, fixture.model);
  violates(watermarks, fixture, { ...response, highWatermark: 1, before: { highWatermark: 2, logStart: 0 } }, "I24");
  violates(watermarks, fixture, { ...response, logStart: 1 }, "I26");
  fixture.partition.trimRequestedMax = 1;
  watermarks({ ...response, logStart: 1 }, fixture.model);
  violates(watermarks, fixture, { ...response, before: { highWatermark: 0, logStart: 1 } }, "I26");
});

test("watermarks and noAckedLoss reject a log or a read that lacks acknowledged records (I18)", () => {
  const fixture = new Fixture();
  const sent = [fixture.send(), fixture.send()];
  for (const check of [watermarks, noAckedLoss]) check(fixture.acknowledged(0, sent), fixture.model);
  const { partition } = fixture;
  watermarks({ kind: "final", partition, logStart: 0, end: 2 }, fixture.model);
  violates(watermarks, fixture, { kind: "final", partition, logStart: 0, end: 1 }, "I18");
  violates(noAckedLoss, fixture, { kind: "final", partition, logStart: 0, end: 1 }, "I18");
  violates(watermarks, fixture, {
    kind: "out-of-range",
    partition,
    requested: 2,
    earliest: 0,
    tail: 1,
    before: { durableEnd: 2 },
  }, "I18");
  violates(noAckedLoss, fixture, fixture.read(0, [sent[0]!], { next: 2, highWatermark: 2 }), "I18");
});

test("checkMemoryLimits rejects too many in-flight requests or buffered bytes (I47)", () => {
  const limits = { connectionRequestsInFlightMax: 3, connectionBytesMax: 500 };
  const bytesMax = 500 + 4 * MESSAGE_BYTES_MAX;
  checkMemoryLimits({ requestsInFlight: 3, heldBytes: bytesMax }, limits);
  for (const held of [{ requestsInFlight: 4, heldBytes: 0 }, { requestsInFlight: 0, heldBytes: bytesMax + 1 }]) {
    assert.throws(
      () => checkMemoryLimits(held, limits),
      (thrown) => thrown instanceof Violation && thrown.invariant === "I47",
    );
  }
});

test("newestPerKey rejects a lost newest record, and consecutiveReads decreasing offsets (I28)", () => {
  const fixture = new Fixture("fsync", true);
  const { partition, model } = fixture;
  const sent: SentRecord[] = [];
  // There are only a few keys, so one soon repeats.
  while (new Set(sent.map(({ key }) => key)).size === sent.length) sent.push(fixture.send());
  const last = sent.length - 1;
  const superseded = sent.findIndex(({ key }) => key === sent[last]!.key);
  for (const check of [noAckedLoss, oneRecordPerOffset]) check(fixture.acknowledged(0, sent), model);
  const finalState = { kind: "final", partition, logStart: 0, end: sent.length } as const;
  const response = { ...fixture.read(0, sent), requested: null, next: sent.length, highWatermark: sent.length };
  const without = (index: number): ReadResponse => ({
    ...response,
    records: response.records.filter((_, at) => at !== index),
  });
  for (const complete of [response, without(superseded)]) {
    for (const check of [consecutiveReads, newestPerKey, noAckedLoss]) check(complete, model);
    newestPerKey(finalState, model);
  }
  newestPerKey(without(last), model);
  violates(newestPerKey, fixture, finalState, "I28");
  const backwards = [response.records[1]!, response.records[0]!];
  violates(consecutiveReads, fixture, { ...response, requested: 0, records: backwards }, "I20");
});

test("newestOfKey rejects a stale, deleted, wrong or missing record, and a stale high watermark (I28, I24)", () => {
  const fixture = new Fixture("fsync", true);
  const { partition, model } = fixture;
  const ofKey = (key: string, isTombstone: boolean): SentRecord => {
    for (;;) {
      const sent = fixture.send();
      if (sent.key === key && sent.isTombstone === isTombstone) return sent;
      // Mark the unused record as rejected. Otherwise the checker would allow for a tombstone that may have been
      // stored.
      sent.outcome = "rejected";
    }
  };
  const sent = [ofKey("01", false), ofKey("01", false), ofKey("02", false)];
  for (const check of [noAckedLoss, oneRecordPerOffset]) check(fixture.acknowledged(0, sent), model);
  assert.deepEqual(["01", "02", "03"].map((key) => newestAcknowledged(partition, key)), [1, 2, -1]);
  const lookup = (at: number | null, key = "01", more: Partial<LookupResponse> = {}): LookupResponse => ({
    kind: "lookup",
    partition,
    key,
    records: at === null ? [] : [fixture.read(at, [sent[at]!]).records[0]!],
    highWatermark: 3,
    before: { highWatermark: 3, newest: newestAcknowledged(partition, key) },
    ...more,
  });
  newestOfKey(lookup(1), model);
  newestOfKey(lookup(null, "03"), model);
  violates(newestOfKey, fixture, lookup(0), "I28");
  violates(newestOfKey, fixture, lookup(2), "I28");
  violates(newestOfKey, fixture, lookup(null), "I28");
  violates(newestOfKey, fixture, lookup(1, "01", { highWatermark: 2 }), "I24");
  const tombstone = ofKey("01", true);
  newestOfKey(lookup(null), model);
  sent.push(tombstone);
  violates(newestOfKey, fixture, lookup(3), "I28");
  tombstone.outcome = "rejected";
  violates(newestOfKey, fixture, lookup(null), "I28");
  partition.trimRequestedMax = 2;
  newestOfKey(lookup(null), model);
});
