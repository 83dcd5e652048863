/** Verifies that clients of a replicated partition never see Raft control batches, nor the offsets of trailing ones. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Broker } from "../../src/broker/broker.ts";
import type { FetchedPartition, FetchPartition, ProduceOptions } from "../../src/partitions/types.ts";
import type { StorageEngine } from "../../src/cluster/partition_store.ts";
import { valuesOf } from "../broker/broker_fixture.ts";
import { type OperatedNode, OperatorFixture } from "./operator_fixture.ts";

const NODES = "n1:9092,n2:9092,n3:9092";
const NO_MEMBER = { memberId: "", instanceId: null, generation: -1 };
const ENGINES: readonly StorageEngine[] = ["log", "lsm"];
const SETTINGS = { segmentBytesMin: 1, retentionCheckMs: 500, compactionCheckMs: 500 };
const encoder = new TextEncoder();

/** Three nodes with the single-partition topic `orders`. */
class OrdersCluster extends OperatorFixture {
  #nodes!: Record<number, OperatedNode>;

  static async start(engine: StorageEngine, config: Record<string, string> = {}): Promise<OrdersCluster> {
    const cluster = new OrdersCluster();
    cluster.#nodes = await cluster.bootstrap(NODES, SETTINGS);
    const options = { assignment: [[1, 2, 3]], config: { "storage.engine": engine, ...config } };
    await cluster.done(cluster.#nodes[1]!.broker.routed.createTopic("orders", options));
    await cluster.#untilLeader();
    return cluster;
  }

  get leader(): Broker {
    return this.#nodes[this.#leaderId!]!.broker;
  }

  get #leaderId(): number | undefined {
    return [1, 2, 3].find((id) => this.#nodes[id]!.broker?.ownPartitions("orders")[0]?.followers !== undefined);
  }

  async #untilLeader(): Promise<void> {
    await this.until(() => this.#leaderId !== undefined, "a leader");
  }

  /** Restarts the leader, which appends a control batch. */
  async restartLeader(): Promise<void> {
    const id = this.#leaderId!;
    const disk = await this.stop(this.#nodes[id]!);
    this.#nodes[id] = await this.serve(`n${id}`, NODES, disk, SETTINGS);
    await this.#untilLeader();
  }

  async reassign(nodes: readonly number[]): Promise<void> {
    await this.done(this.leader.placement.reassign("orders", [[0, nodes]]));
    await this.placed(this.#nodes[1]!, "orders", nodes.toSorted().join());
    await this.#untilLeader();
  }

  /** Produces one record with the key `k`. Returns its offset. */
  async produce(value: string | null, options: Partial<ProduceOptions> = {}): Promise<number> {
    const record = { key: encoder.encode("k"), value: value === null ? null : encoder.encode(value), headers: [] };
    const routed = [{ record, partition: 0 }];
    const [outcome] = await this.done(this.leader.produceRecords("orders", routed, { acks: "all", ...options }));
    if (!outcome!.ok) throw outcome!.error;
    return outcome!.ack.first;
  }

  async startFetch(wanted: Partial<FetchPartition>, waitMs = 0): Promise<FetchedPartition> {
    const partitions = [{ topic: "orders", partition: 0, offset: 0, maxBytes: 10_000, ...wanted }];
    const [fetched] = await this.leader.fetch({ partitions, minBytes: 1, waitMs, maxBytes: 10_000 }).result;
    if (fetched!.error !== undefined) throw fetched!.error;
    return fetched!;
  }

  fetch(wanted: Partial<FetchPartition>): Promise<FetchedPartition> {
    return this.done(this.startFetch(wanted));
  }

  /** Asserts the offset range that each way of querying the partition reports. */
  async assertRange(start: number, end: number): Promise<void> {
    const { leader } = this;
    const state = leader.ownPartitions("orders")[0]!;
    const fetched = await this.fetch({ offset: "latest" });
    const listed = await this.done(leader.listOffset("orders", 0, "latest"));
    assert.deepEqual([state.start, fetched.logStart], [start, start]);
    assert.deepEqual(
      [state.end, state.highWatermark, fetched.offset, fetched.highWatermark, fetched.lastStable, listed?.offset],
      Array(6).fill(end),
    );
  }
}

const offsetsOf = ({ batches }: FetchedPartition): number[] => batches.map(({ baseOffset }) => baseOffset);

for (const engine of ENGINES) {
  test(`broker (${engine}): end offsets, lag and lookups ignore elections and reassignments`, async () => {
    const cluster = await OrdersCluster.start(engine, { "cleanup.policy": "compact" });
    await cluster.produce("a");
    await cluster.pass(10);
    await cluster.produce("b");
    const position = { topic: "orders", partition: 0, offset: 2, leaderEpoch: -1, metadata: "" };
    await cluster.done(cluster.leader.routed.groups.commitOffsets("g", NO_MEMBER, [position]));
    await cluster.restartLeader();
    await cluster.assertRange(0, 2);
    // Node 3 loses its replica and gets a new one.
    await cluster.reassign([1, 2]);
    await cluster.reassign([3, 1]);
    await cluster.assertRange(0, 2);

    const { leader } = cluster;
    assert.deepEqual(offsetsOf(await cluster.fetch({})), [0, 1]);
    const lookup = await cluster.done(leader.keys.lookUp({ topic: "orders", key: encoder.encode("k"), waitMs: 5_000 }));
    assert.deepEqual([lookup.record?.offset, lookup.highWatermark], [1, 2]);
    assert.equal((await cluster.done(leader.listOffset("orders", 0, "newest")))?.offset, 1);
    const afterLast = await cluster.done(leader.offsetFor("orders", 0, lookup.record!.timestamp + 1));
    assert.deepEqual(afterLast, { offset: 2, timestamp: -1 });
    const lags = await cluster.done(leader.routed.groups.lags("g"));
    assert.deepEqual(lags.map(({ end, lag }) => [end, lag]), [[2, 0]]);
    await assert.rejects(cluster.fetch({ offset: 100 }), {
      code: "offset_out_of_range",
      details: { earliest: 0, tail: 2 },
    });
  });

  test(`broker (${engine}): fetches and leases wait in the hidden tail, and skip it once a record follows`, async () => {
    const cluster = await OrdersCluster.start(engine);
    await cluster.produce("a");
    const lastFetchedEpoch = (await cluster.fetch({})).batches[0]!.leaderEpoch;
    for (let count = 0; count < 2; count += 1) await cluster.restartLeader();
    // Offset 3 is where a consumer of an older version would be. Neither position looks like a truncation.
    const { epoch } = (await cluster.done(cluster.leader.listOffset("orders", 0, "latest")))!;
    const positions = [{ offset: 1, lastFetchedEpoch }, { offset: 2 }, { offset: 3, lastFetchedEpoch: epoch }];
    assert.equal((await cluster.leader.offsetForLeaderEpoch("orders", 0, lastFetchedEpoch))?.endOffset, 1);
    assert.ok((await cluster.leader.offsetForLeaderEpoch("orders", 0, epoch))!.endOffset >= 3);

    const { groups } = cluster.leader.routed;
    const position = { topic: "orders", partition: 0, offset: 2, leaderEpoch: -1, metadata: "" };
    await cluster.done(groups.commitOffsets("g", NO_MEMBER, [position]));
    const terms = { mode: "ordered", leaseMs: 10_000, attemptsMax: null } as const;
    const leased = groups.leases.acquire("g", {
      ...terms,
      topics: ["orders"],
      recordsMax: 9,
      bytesMax: 99,
      waitMs: 9_000,
    });
    const polls = positions.map((wanted) => cluster.startFetch({ ...wanted, maxBytes: 1 }, 9_000));
    let hasReturned = false;
    void Promise.race([leased.result, ...polls]).then(() => hasReturned = true);
    await cluster.pass(500);
    assert.equal(hasReturned, false);

    const offset = await cluster.produce("b");
    for (const fetched of await cluster.done(Promise.all(polls))) {
      assert.deepEqual([offsetsOf(fetched), fetched.diverging], [[offset], undefined]);
    }
    assert.deepEqual((await cluster.done(leased.result))[0]!.records.map((record) => record.offset), [offset]);
    assert.deepEqual(offsetsOf(await cluster.fetch({})), [0, offset]);
    await cluster.assertRange(0, offset + 1);
  });

  test(`broker (${engine}): a conditional append fails only if a record was appended`, async () => {
    const cluster = await OrdersCluster.start(engine);
    await cluster.produce("a");
    await cluster.restartLeader();
    for (const expectedOffset of [0, 100]) {
      await assert.rejects(cluster.produce("x", { expectedOffset }), { code: "offset_mismatch", details: { tail: 1 } });
    }
    const offset = await cluster.produce("b", { expectedOffset: 1 });
    await assert.rejects(cluster.produce("x", { expectedOffset: 1 }), { details: { tail: offset + 1 } });
    assert.deepEqual(valuesOf(await cluster.fetch({})), ["a", "b"]);
  });

  test(`broker (${engine}): DeleteRecords and retention do not move the visible end`, async () => {
    const cluster = await OrdersCluster.start(engine);
    await cluster.produce("a");
    await cluster.restartLeader();
    assert.equal(await cluster.done(cluster.leader.deleteRecordsBefore("orders", 0, 2)), 1);
    await cluster.assertRange(1, 1);

    const end = await cluster.produce("b") + 1;
    await cluster.restartLeader();
    await cluster.done(cluster.leader.routed.alterTopic("orders", { config: { "retention.ms": "1" } }));
    await cluster.pass(1_500);
    await cluster.assertRange(end, end);
    await cluster.reassign([1, 2]);
    await cluster.reassign([3, 1]);
    await cluster.restartLeader();
    await cluster.assertRange(end, end);
  });

  test(`broker (${engine}): the visible end stays, and is reachable, when compaction removes the last record`, async () => {
    const config = { "cleanup.policy": "compact", "segment.bytes": "300", "min.cleanable.dirty.ratio": "0" };
    const cluster = await OrdersCluster.start(engine, { ...config, "delete.retention.ms": "0" });
    for (const value of ["a", null]) await cluster.produce(value);
    // Compaction runs when a segment is sealed. Its first pass marks the tombstone, and its second removes it.
    for (let count = 0; valuesOf(await cluster.fetch({})).length > 0; count += 1) {
      assert.ok(count < 10, "the tombstone was not removed");
      await cluster.restartLeader();
      await cluster.pass(1_000);
    }
    for (const nodes of [[1, 2], [3, 1]]) {
      await cluster.reassign(nodes);
      await cluster.restartLeader();
      await cluster.assertRange(0, 2);
      const { batches } = await cluster.fetch({});
      assert.deepEqual([batches.at(-1)?.endOffset, batches.some(({ recordCount }) => recordCount > 0)], [2, false]);
    }
  });
}
