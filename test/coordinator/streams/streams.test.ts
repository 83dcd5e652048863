/** What the protocol's conformance suite (`test/interop/durable_streams.interop.mjs`) does not cover. */
import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { test } from "node:test";
import type { AclRule } from "../../../src/base/acl_rule.ts";
import { STREAM_LIMITS } from "../../../src/base/stream_limits.ts";
import type { BrokerApi } from "../../../src/broker/broker_api.ts";
import { partitionOfKey } from "../../../src/coordinator/runtime/coordinator_runtime.ts";
import type { AppendRequest, CreateRequest } from "../../../src/coordinator/streams/types.ts";
import { STREAMS_TOPIC } from "../../../src/metadata/internal_topics.ts";
import { readRecords } from "../../../src/records/read_records.ts";
import type { StoredRecord } from "../../../src/records/record.ts";
import { aclAuthorizer } from "../../../src/security/authorizer.ts";
import { type OperatedNode, OperatorFixture } from "../../cluster/operator_fixture.ts";
import type { FaultyDisk } from "../../storage/faulty_disk.ts";
import { deepTest } from "../../test_size.ts";

const encode = (text: string): Uint8Array => new TextEncoder().encode(text);
const decode = (bytes: Uint8Array | null): string | null => bytes && new TextDecoder().decode(bytes);
const READ = { from: 0, bytesMax: 1_000_000, mayExceed: true, waitMs: 0, streamId: null };
const LARGE = "x".repeat(STREAM_LIMITS.inlineBytesMax + 1);
const forkOf = (source: string) => ({ fork: { source, position: null, subOffset: 0 } });
const producer = (seq: number) => ({ producer: { id: "p", epoch: 0, seq } });

function clientOf(world: OperatorFixture, { streams }: BrokerApi) {
  const common = (text: string) => ({ contentType: "text/plain", body: encode(text), closes: false });
  const send = (name: string, text: string, fields: Partial<AppendRequest> = {}) =>
    streams.append(name, { ...common(text), producer: null, streamSeq: null, ...fields });
  return {
    streams,
    send,
    create: (name: string, text = "", fields: Partial<CreateRequest> = {}) =>
      world.done(streams.create(name, { ...common(text), fork: null, ...fields })),
    append: (...args: Parameters<typeof send>) => world.done(send(...args)),
    delete: (name: string) => world.done(streams.delete(name)),
    read: async (name: string) => decode((await world.done(streams.read(name, READ).result)).body),
  };
}

async function startStandalone() {
  const world = new OperatorFixture();
  const node = await world.serve("n1", null, undefined, { compactionCheckMs: 1_000 });
  return { world, node, client: clientOf(world, node.broker.routed) };
}

function userOf({ broker }: OperatedNode, name: string, prefix: string): BrokerApi {
  const rule: AclRule = {
    permission: "allow",
    pattern: "prefixed",
    resource: "stream",
    operation: "all",
    name: prefix,
  };
  return broker.routed.forCaller(aclAuthorizer(() => [rule], { kind: "user", name }, () => null), broker.securityStore);
}

/** The stored records of the partition that holds a stream. */
async function recordsOf(world: OperatorFixture, { broker }: OperatedNode, name: string): Promise<StoredRecord[]> {
  const partition = partitionOfKey(name, STREAM_LIMITS.partitions);
  const records: StoredRecord[] = [];
  for (let offset = 0;;) {
    const partitions = [{ topic: STREAMS_TOPIC, partition, offset, maxBytes: 1e6 }];
    const [fetched] = await world.done(broker.fetch({ partitions, minBytes: 0, maxBytes: 1e6, waitMs: 0 }).result);
    if (fetched!.batches.length === 0) return records;
    records.push(...fetched!.batches.flatMap((batch) => readRecords(batch) as StoredRecord[]));
    offset = fetched!.batches.at(-1)!.endOffset;
  }
}

async function removeIndexes(disk: FaultyDisk): Promise<void> {
  for (const name of await disk.list("/data/tree")) await disk.remove(`/data/tree/${name}`);
  await disk.remove("/data/tree");
}

test("streams are rebuilt from the topic alone, with their producers, closure and forks", async () => {
  const { world, node, client: before } = await startStandalone();
  await before.create("a", "1");
  await before.append("a", LARGE, { ...producer(0), streamSeq: "5" });
  await before.create("source", "s");
  await before.create("fork", "f", { ...forkOf("source"), closes: true });
  await before.delete("source");
  const disk = await world.stop(node);
  await removeIndexes(disk);

  const client = clientOf(world, (await world.serve("n1", null, disk)).broker.routed);
  equal((await client.append("a", LARGE, producer(0))).hasAppended, false);
  await rejects(client.append("a", "2", { streamSeq: "4" }), { code: "stream_conflict" });
  deepEqual([await client.read("a"), await client.read("fork")], [`1${LARGE}`, "sf"]);
  await rejects(client.append("fork", "g"), { code: "stream_closed" });
  await rejects(client.read("source"), { code: "stream_gone" });
  await client.delete("fork");
  await rejects(client.read("source"), { code: "unknown_stream" });
});

test("concurrent appends to one stream are validated against each other before they commit", async () => {
  const { world, client } = await startStandalone();
  await client.create("a");
  const sent = [0, 1, 1, 3, 2].map((seq) => client.send("a", `${seq}`, producer(seq)));
  const outcomes = sent.map((each) => each.then(({ hasAppended }) => hasAppended, ({ code }) => code));
  deepEqual(await world.done(Promise.all(outcomes)), [true, true, false, "out_of_order_sequence", true]);
  equal(await client.read("a"), "012");
});

deepTest("a new leader keeps a stream's producers and waiting readers, and restarts its TTL", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap("n1,n2,n3");
  await clientOf(world, nodes[1].broker.routed).create("a", "", { ttlSeconds: 10 });
  const partition = partitionOfKey("a", STREAM_LIMITS.partitions);
  const leader = nodes[1].broker.describeTopic(STREAMS_TOPIC)!.partitions[partition]!.leader!;
  const client = clientOf(world, nodes[leader % 3 + 1 as 1].broker.routed);
  await client.append("a", "1", producer(0));
  const waiting = client.streams.read("a", { ...READ, from: 1, waitMs: 20_000 }).result;
  await world.pass(8_000);
  world.crash(nodes[leader as 1]);
  await world.pass(5_000);
  equal((await client.append("a", "1", producer(0))).hasAppended, false);
  await client.append("a", "2", producer(1));
  equal(decode((await world.done(waiting)).body), "2");
});

test("a node that is cut off and does not know __streams does not report a stream as missing", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap("n1,n2,n3");
  for (const node of [nodes[1], nodes[2]]) world.crash(node);
  await world.pass(10_000);
  await rejects(clientOf(world, nodes[3].broker.routed).read("a"), { code: "not_leader" });
});

test("compaction removes deleted and expired streams from an idle log, and keeps every other message", async () => {
  const { world, node, client } = await startStandalone();
  const [kept, reused, expiring] = Array.from({ length: 99 }, (_, at) => `s${at}`)
    .filter((name) => partitionOfKey(name, STREAM_LIMITS.partitions) === 0) as [string, string, string];
  await client.create(kept, "1");
  await world.done(node.broker.alterTopic(STREAMS_TOPIC, { config: { "max.compaction.lag.ms": "10000" } }));
  await client.create(reused, "secret");
  await client.create(expiring, "secret", { ttlSeconds: 2 });
  await client.append(kept, LARGE);
  await client.delete(reused);
  await client.create(reused, "new");
  await client.append(kept, "3");
  await world.pass(35_000);
  const values = (await recordsOf(world, node, kept)).map(({ value }) => decode(value));
  deepEqual(values.filter((value) => value), ["1", LARGE, "new", "3"]);
  deepEqual([await client.read(kept), await client.read(reused)], [`1${LARGE}3`, "new"]);
  deepEqual([client.streams.ownStats.streams, client.streams.ownStats.expired], [2, 1]);
});

test("a rule for a prefix covers only its streams, including the source of a fork", async () => {
  const { world, node, client } = await startStandalone();
  await client.create("bob/1", "secret");
  const alice = clientOf(world, userOf(node, "alice", "alice/"));
  await alice.create("alice/1", "a");
  await alice.create("alice/2", "", forkOf("alice/1"));
  const denied = { code: "forbidden_stream" };
  await rejects(alice.create("alice/3", "", forkOf("bob/1")), denied);
  await rejects(alice.read("bob/1"), denied);
  await rejects(world.done(alice.streams.describe("bob/unknown")), denied);
  await rejects(alice.create("alice/../bob/1"), { code: "invalid_request" });
});

test("one principal gets half of a partition's streams, also after a restart", async () => {
  const { partitions, streamsMax } = STREAM_LIMITS;
  using _ = { [Symbol.dispose]: () => void Object.assign(STREAM_LIMITS, { partitions, streamsMax }) };
  Object.assign(STREAM_LIMITS, { partitions: 1, streamsMax: 4 });
  const { world, node } = await startStandalone();
  for (const name of ["a1", "a2"]) await clientOf(world, userOf(node, "alice", "a")).create(name);
  const restarted = await world.serve("n1", null, await world.stop(node));
  const alice = clientOf(world, userOf(restarted, "alice", "a"));
  await rejects(alice.create("a3"), { code: "overloaded", message: /alice has 2 streams/ });
  await clientOf(world, userOf(restarted, "bob", "b")).create("b1");
  await alice.delete("a1");
  await alice.create("a3");
});

test("clients cannot change __streams in ways that would lose or move streams", async () => {
  const { world, node: { broker }, client } = await startStandalone();
  await client.create("a");
  const record = { key: encode("a"), value: null, headers: [] };
  for (
    const change of [
      () => broker.alterTopic(STREAMS_TOPIC, { partitions: 9 }),
      () => broker.alterTopic(STREAMS_TOPIC, { config: { "cleanup.policy": "delete" } }),
      () => broker.produceRecords(STREAMS_TOPIC, [{ record }], { acks: "all" }),
      () => broker.deleteRecordsBefore(STREAMS_TOPIC, 0, 0),
      () => broker.deleteTopic(STREAMS_TOPIC),
    ]
  ) ok(await world.done<unknown>(change()).then(() => false, ({ code }) => code.startsWith("invalid_")), `${change}`);
});
