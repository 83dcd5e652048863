/** Tests every version of the group APIs with encoded requests against a real broker. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Broker } from "../../../../src/broker/broker.ts";
import { writeAssignment, writeSubscription } from "../../../../src/coordinator/group/consumer_protocol.ts";
import { concatBytes } from "../../../../src/bytes/concat.ts";
import { HandlerRegistry } from "../../../../src/protocols/kafka/handler.ts";
import { KAFKA_HANDLERS } from "../../../../src/protocols/kafka/handlers.ts";
import { KafkaSession } from "../../../../src/protocols/kafka/kafka_session.ts";
import type { KafkaApi } from "../../../../src/protocols/kafka/wire/api.ts";
import { KAFKA_ERRORS } from "../../../../src/protocols/kafka/wire/error_codes.ts";
import { deleteGroupsApi } from "../../../../src/protocols/kafka/wire/messages/delete_groups.ts";
import { describeGroupsApi } from "../../../../src/protocols/kafka/wire/messages/describe_groups.ts";
import { findCoordinatorApi } from "../../../../src/protocols/kafka/wire/messages/find_coordinator.ts";
import { heartbeatApi } from "../../../../src/protocols/kafka/wire/messages/heartbeat.ts";
import { joinGroupApi } from "../../../../src/protocols/kafka/wire/messages/join_group.ts";
import { leaveGroupApi } from "../../../../src/protocols/kafka/wire/messages/leave_group.ts";
import { listGroupsApi } from "../../../../src/protocols/kafka/wire/messages/list_groups.ts";
import { offsetCommitApi } from "../../../../src/protocols/kafka/wire/messages/offset_commit.ts";
import { offsetDeleteApi } from "../../../../src/protocols/kafka/wire/messages/offset_delete.ts";
import { offsetFetchApi } from "../../../../src/protocols/kafka/wire/messages/offset_fetch.ts";
import { syncGroupApi } from "../../../../src/protocols/kafka/wire/messages/sync_group.ts";
import { txnOffsetCommitApi } from "../../../../src/protocols/kafka/wire/messages/txn_offset_commit.ts";
import type { AnySchema, MessageValue } from "../../../../src/schema/message_schema.ts";
import { SchemaReader } from "../../../../src/schema/schema_reader.ts";
import { openBroker, type OpenedBroker } from "../../../broker/broker_fixture.ts";
import { requestFrame } from "../request_frame.ts";

const NO_BYTES = new Uint8Array(0);

interface Opened {
  readonly opened: OpenedBroker;
  readonly broker: Broker;
  readonly session: () => KafkaSession;
}

async function open(): Promise<Opened> {
  const opened = await openBroker({ groupInitialRebalanceDelayMs: 0, offsetsTopicPartitions: 1 });
  const { broker, clock } = opened;
  broker.setEndpoints({ id: 1, host: "broker.test", port: 9092, http: null });
  await broker.createTopic("t", { partitions: 2 });
  const registry = new HandlerRegistry(KAFKA_HANDLERS);
  const services = { broker, clock, nodeId: 1, onInternalError: (error: Error) => assert.fail(String(error.cause)) };
  return { opened, broker, session: () => new KafkaSession(services, registry, "127.0.0.1:5") };
}

/** Sends a request and decodes the response, skipping its length, correlation id and (if flexible) tag byte. */
async function call<Q extends AnySchema, A extends AnySchema>(
  session: KafkaSession,
  api: KafkaApi<Q, A>,
  version: number,
  request: Readonly<Record<string, unknown>>,
): Promise<MessageValue<A>> {
  // Requests omit the fields that their version lacks, which the combined type of all versions cannot express.
  const slices = await session.handle(requestFrame(api, version, request as never).subarray(4));
  const bytes = concatBytes([...slices!]).subarray(4 + (api.request.isFlexible(version) ? 5 : 4));
  const reader = new SchemaReader(bytes);
  const response = api.response.read(reader, version) as MessageValue<A>;
  assert.equal(reader.error, null);
  assert.equal(reader.left, 0);
  return response;
}

const JOIN = {
  groupId: "g",
  sessionTimeoutMs: 10_000,
  memberId: "",
  protocolType: "consumer",
  protocols: [{ name: "range", metadata: writeSubscription(["t"]) }],
};

async function join(session: KafkaSession, version: number): Promise<{ memberId: string; generationId: number }> {
  const request = version === 0 ? JOIN : { ...JOIN, rebalanceTimeoutMs: 5_000 };
  let response = await call(session, joinGroupApi, version, request);
  if (version >= 4) {
    assert.equal(response.errorCode, KAFKA_ERRORS.MEMBER_ID_REQUIRED);
    assert.equal(response.generationId, -1);
    assert.match(response.memberId, /^test-[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$/);
    response = await call(session, joinGroupApi, version, { ...request, memberId: response.memberId });
  }
  assert.equal(response.errorCode, 0);
  assert.equal(response.protocolName, "range");
  if (version >= 7) assert.equal(response.protocolType, "consumer");
  assert.equal(response.leader, response.memberId);
  assert.deepEqual(response.members.map(({ memberId }) => memberId), [response.memberId]);
  assert.deepEqual([...response.members[0]!.metadata], [...writeSubscription(["t"])]);
  return response;
}

test("JoinGroup, SyncGroup, Heartbeat and LeaveGroup complete a member's lifecycle in every version", async () => {
  const { opened, session } = await open();
  await using _ = opened;
  for (let version = 0; version <= 9; version++) {
    const connection = session();
    const { memberId, generationId } = await join(connection, version);
    const capped = (most: number) => Math.min(version, most);
    const assignment = writeAssignment([{ topic: "t", partition: 0 }]);
    const synced = await call(connection, syncGroupApi, capped(5), {
      groupId: "g",
      generationId,
      memberId,
      assignments: [{ memberId, assignment }],
    });
    assert.deepEqual([synced.errorCode, [...synced.assignment]], [0, [...assignment]]);
    assert.equal(
      (await call(connection, heartbeatApi, capped(4), { groupId: "g", generationId, memberId })).errorCode,
      0,
    );
    const stale = { groupId: "g", generationId: generationId - 1, memberId };
    assert.equal((await call(connection, heartbeatApi, capped(4), stale)).errorCode, KAFKA_ERRORS.ILLEGAL_GENERATION);
    const isBatch = capped(5) >= 3;
    const leaving = isBatch ? { groupId: "g", members: [{ memberId }, { memberId: "x" }] } : { groupId: "g", memberId };
    const left = await call(connection, leaveGroupApi, capped(5), leaving);
    assert.equal(left.errorCode, 0);
    assert.deepEqual(left.members.map(({ errorCode }) => errorCode), isBatch ? [0, 25] : []);
    const again = await call(connection, leaveGroupApi, capped(5), leaving);
    assert.deepEqual(
      [again.errorCode, again.members.map(({ errorCode }) => errorCode)],
      isBatch ? [0, [25, 25]] : [25, []],
    );
  }
});

test("OffsetCommit and OffsetFetch in every version, by name and by id", async () => {
  const { opened, broker, session } = await open();
  await using _ = opened;
  const topicId = broker.describeTopic("t")!.topicId;
  const unknownId = "AAAAAAAAAAAAAAAAAAAAAQ";
  for (let version = 2; version <= 10; version++) {
    const partitions = [{
      partitionIndex: 0,
      committedOffset: version,
      committedMetadata: version === 5 ? null : `v${version}`,
    }, {
      partitionIndex: 9,
      committedOffset: 1,
      committedMetadata: "",
    }];
    const topics = version >= 10
      ? [{ topicId, partitions }, { topicId: unknownId, partitions }]
      : [{ name: "t", partitions }];
    const committed = await call(session(), offsetCommitApi, version, { groupId: "g", topics });
    assert.deepEqual(committed.topics[0]!.partitions.map(({ errorCode }) => errorCode), [0, 3]);
    if (version >= 10) assert.deepEqual(committed.topics[1]!.partitions.map(({ errorCode }) => errorCode), [100, 100]);
    const member = { groupId: "gone", generationIdOrMemberEpoch: 3, memberId: "m", topics };
    const rejected = await call(session(), offsetCommitApi, version, member);
    assert.equal(rejected.topics[0]!.partitions[0]!.errorCode, version >= 9 ? 69 : 22);
  }
  for (let version = 1; version <= 10; version++) {
    const topics = version >= 10 ? [{ topicId, partitionIndexes: [0, 1] }] : [{ name: "t", partitionIndexes: [0, 1] }];
    for (const wanted of version === 1 ? [topics] : [topics, null]) {
      const request = version >= 8 ? { groups: [{ groupId: "g", topics: wanted }] } : { groupId: "g", topics: wanted };
      const response = await call(session(), offsetFetchApi, version, request);
      const group = version >= 8 ? response.groups[0]! : response;
      assert.equal(group.errorCode, 0);
      const [topic] = group.topics;
      assert.equal(
        version >= 10 ? (topic as { topicId?: string }).topicId : topic!.name,
        version >= 10 ? topicId : "t",
      );
      const found = topic!.partitions.map((
        each,
      ) => [each.partitionIndex, each.committedOffset, each.metadata, each.errorCode]);
      assert.deepEqual(found, wanted === null ? [[0, 10, "v10", 0]] : [[0, 10, "v10", 0], [1, -1, "", 0]]);
    }
  }
  const empty = await call(session(), offsetFetchApi, 8, { groups: [{ groupId: "", topics: null }] });
  assert.equal(empty.groups[0]!.errorCode, KAFKA_ERRORS.INVALID_GROUP_ID);
});

test("FindCoordinator in every version", async () => {
  const { opened, session } = await open();
  await using _ = opened;
  for (let version = 0; version <= 6; version++) {
    const request = version >= 4 ? { keyType: 0, coordinatorKeys: ["g", "h"] } : { key: "g" };
    const response = await call(session(), findCoordinatorApi, version, request);
    const found = version >= 4 ? response.coordinators : [response];
    assert.deepEqual(
      found.map(({ nodeId, host, port, errorCode }) => [nodeId, host, port, errorCode]),
      found.map(() => [1, "broker.test", 9092, 0]),
    );
    assert.equal(found.length, version >= 4 ? 2 : 1);
    if (version === 0) continue;
    const share = version >= 4 ? { keyType: 2, coordinatorKeys: ["g"] } : { keyType: 2, key: "g" };
    const rejected = await call(session(), findCoordinatorApi, version, share);
    const [one] = version >= 4 ? rejected.coordinators : [rejected];
    assert.deepEqual([one!.errorCode, one!.nodeId, one!.port], [42, -1, -1]);
  }
});

test("ListGroups, DescribeGroups, OffsetDelete and DeleteGroups in every version", async () => {
  const { opened, session } = await open();
  await using _ = opened;
  const { memberId, generationId } = await join(session(), 9);
  const assignment = writeAssignment([{ topic: "t", partition: 1 }]);
  await call(session(), syncGroupApi, 5, {
    groupId: "g",
    generationId,
    memberId,
    assignments: [{ memberId, assignment }],
  });
  const partitions = [{ partitionIndex: 0, committedOffset: 1, committedMetadata: "" }];
  await call(session(), offsetCommitApi, 2, { groupId: "empty", topics: [{ name: "t", partitions }] });
  for (let version = 0; version <= 5; version++) {
    const all = await call(session(), listGroupsApi, version, {});
    assert.deepEqual(all.groups.map(({ groupId, protocolType }) => [groupId, protocolType]), [["empty", ""], [
      "g",
      "consumer",
    ]]);
    if (version < 4) continue;
    const stable = await call(session(), listGroupsApi, version, { statesFilter: ["STABLE"] });
    assert.deepEqual(stable.groups.map(({ groupId, groupState }) => [groupId, groupState]), [["g", "Stable"]]);
    if (version < 5) continue;
    assert.deepEqual(stable.groups.map(({ groupType }) => groupType), ["classic"]);
    assert.deepEqual((await call(session(), listGroupsApi, version, { typesFilter: ["share"] })).groups, []);
  }
  for (let version = 0; version <= 6; version++) {
    const { groups } = await call(session(), describeGroupsApi, version, { groups: ["g", "nothing"] });
    assert.deepEqual(groups.map(({ groupState, errorCode }) => [groupState, errorCode]), [
      ["Stable", 0],
      ["Dead", version >= 6 ? 69 : 0],
    ]);
    const [member] = groups[0]!.members;
    assert.deepEqual([member!.memberId, member!.clientId, member!.clientHost], [memberId, "test", "/127.0.0.1"]);
    assert.deepEqual([[...member!.memberAssignment], groups[0]!.protocolData], [[...assignment], "range"]);
  }
  const topics = [{ name: "t", partitions: [{ partitionIndex: 0 }, { partitionIndex: 9 }] }];
  const deletions = async (groupId: string) => {
    const { errorCode, topics: returned } = await call(session(), offsetDeleteApi, 0, { groupId, topics });
    return [errorCode, ...returned.flatMap((topic) => topic.partitions.map((partition) => partition.errorCode))];
  };
  assert.deepEqual(await deletions("g"), [0, 86, 3]);
  assert.deepEqual(await deletions("nothing"), [69]);
  assert.deepEqual(await deletions("empty"), [0, 0, 3]);
  for (let version = 0; version <= 2; version++) {
    await call(session(), offsetCommitApi, 2, { groupId: "empty", topics: [{ name: "t", partitions }] });
    const { results } = await call(session(), deleteGroupsApi, version, { groupsNames: ["empty", "g", "nothing"] });
    assert.deepEqual(results.map(({ groupId, errorCode }) => [groupId, errorCode]), [["empty", 0], ["g", 68], [
      "nothing",
      69,
    ]]);
  }
});

test("JoinGroup returns NOT_COORDINATOR if the connection closes while it waits, and the rebalance continues", async () => {
  const { opened, session } = await open();
  await using _ = opened;
  const first = session();
  const { memberId, generationId } = await join(first, 9);
  const second = session();
  const { memberId: otherId } = await call(second, joinGroupApi, 9, JOIN);
  const waiting = call(second, joinGroupApi, 9, { ...JOIN, memberId: otherId });
  second.endWaits();
  assert.equal((await waiting).errorCode, KAFKA_ERRORS.NOT_COORDINATOR);
  assert.equal(
    (await call(first, heartbeatApi, 4, { groupId: "g", generationId, memberId })).errorCode,
    KAFKA_ERRORS.REBALANCE_IN_PROGRESS,
  );
  const again = await call(first, joinGroupApi, 9, { ...JOIN, memberId });
  assert.deepEqual(again.members.map((member) => member.memberId), [memberId, otherId]);
  const synced = await call(session(), syncGroupApi, 5, { groupId: "g", generationId: 1, memberId, assignments: [] });
  assert.deepEqual([synced.errorCode, [...synced.assignment]], [22, [...NO_BYTES]]);
});

test("TxnOffsetCommit in every version stores verified offsets, which OffsetFetch returns after the commit", async () => {
  const { opened, broker, session } = await open();
  await using _ = opened;
  const { transactions } = broker;
  const fenced = await transactions.init("app", { timeoutMs: 60_000, producer: null });
  const producer = await transactions.init("app", { timeoutMs: 60_000, producer: null });
  const commit = async (version: number, { producerId, epoch } = producer, member = {}) => {
    const partitions = [0, 9].map((partitionIndex) => ({
      partitionIndex,
      committedOffset: version,
      committedMetadata: null,
    }));
    const request = { transactionalId: "app", groupId: "g", producerId: Number(producerId), producerEpoch: epoch };
    const { topics } = await call(session(), txnOffsetCommitApi, version, {
      ...request,
      ...member,
      topics: [{ name: "t", partitions }],
    });
    return topics[0]!.partitions.map(({ errorCode }) => errorCode);
  };
  const fetchOffset = async (requireStable: boolean) => {
    const request = { groupId: "g", topics: [{ name: "t", partitionIndexes: [0] }], requireStable };
    const { committedOffset, errorCode } = (await call(session(), offsetFetchApi, 7, request)).topics[0]!
      .partitions[0]!;
    return [committedOffset, errorCode];
  };
  assert.equal((await commit(3))[0], KAFKA_ERRORS.INVALID_TXN_STATE, "the group has not been added");
  assert.equal((await commit(4))[0], KAFKA_ERRORS.TRANSACTION_ABORTABLE);
  assert.equal((await commit(5, fenced))[0], KAFKA_ERRORS.INVALID_PRODUCER_EPOCH);
  for (let version = 0; version <= 5; version++) {
    if (version < 5) await transactions.addGroup("app", producer, "g");
    assert.deepEqual(await commit(version), [0, KAFKA_ERRORS.UNKNOWN_TOPIC_OR_PARTITION]);
    if (version >= 3) {
      assert.equal(
        (await commit(version, producer, { memberId: "m", generationId: 1 }))[0],
        KAFKA_ERRORS.UNKNOWN_MEMBER_ID,
      );
    }
    assert.deepEqual([await fetchOffset(false), await fetchOffset(true)], [[version - 1, 0], [
      -1,
      KAFKA_ERRORS.UNSTABLE_OFFSET_COMMIT,
    ]]);
    await transactions.end("app", { ...producer, outcome: "commit", bumpsEpoch: false });
    let fetched: number[];
    do fetched = await new Promise((resolve) => setTimeout(resolve, 0)).then(() => fetchOffset(true)); while (
      fetched[1] === KAFKA_ERRORS.UNSTABLE_OFFSET_COMMIT
    );
    assert.deepEqual(fetched, [version, 0]);
  }
});
