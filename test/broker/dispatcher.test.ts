/** Verifies the properties of the operation table and the dispatcher that no single protocol test covers. */
import { deepEqual, equal, rejects, throws } from "node:assert/strict";
import { test } from "node:test";
import { SentinelError } from "../../src/base/errors.ts";
import { CLIENT_OPERATIONS, INTERNAL_OPERATIONS } from "../../src/broker/broker_api.ts";
import type { BrokerNode } from "../../src/broker/broker_node.ts";
import { listOperations, rpcMethods } from "../../src/broker/dispatcher.ts";
import { allowAll, denyAll } from "../../src/security/authorizer.ts";
import { openBroker, produce } from "./broker_fixture.ts";

const OPERATIONS = [...listOperations(CLIENT_OPERATIONS), ...listOperations(INTERNAL_OPERATIONS)];

const words = (text: string): string[] => text.trim().split(/\s+/);

/** Nodes of older versions send these names during a rolling upgrade. Add names, but never change or remove one. */
const RPC_NAMES = words(`
  admitNode allocateProducerId alterBrokerConfig alterQuotas alterTopic append appendBarrier appendBatch cancelRemoval changeLeases
  committedProducer createAcls createToken createTopic deleteAcls deleteRecordsBefore deleteTopic describeProducers
  describeQuorum electPreferred fenceNode fetch finishMoves getOrCreateTopic hasReleased lagsMs learnMetadata listGroups
  listOffset lookUpKey ofGroup offsetFor offsetForLeaderEpoch ownPartitions ownTroubles probeUpgraded produceOnce
  raiseFeatureLevel reassign reassignmentProgress removeNode removePasswords reportNode retryDeadLetters revokeToken
  createSigningKey removeSigningKey reportBackup
  cancelScheduled listScheduled schedule
  appendToStream copyStream createStream deleteStream describeStream isStreamFork readStream
  acquireLeases configureQueue listDeadLetters pauseQueue purgeDeadLetters queueStatus redriveDeadLetters
  retainedOffsets updateLeases
  abortInPartition abortTransaction addGroupToTransaction addPartitionsToTransaction describeTransaction endTransaction
  initTransactions isTransactionActive isTransactionPrepared listTransactions verifyTransaction writeTxnMarker
  appendDeduplicated hasDedupIds probeDeduplication
  completeGroupTransaction executeTransaction pinLeases
  setPasswords takeLeases throttleReassignments waitForLeaders
`).sort();
const GROUP_METHODS = words(
  "commitOffsets delete deleteOffsets describe describeConsumerGroup fetchOffsets heartbeat join lags leave sync",
);

test("rpcMethods serves the RPC names of earlier versions, each from one operation", () => {
  deepEqual([...rpcMethods({} as BrokerNode).keys()].sort(), RPC_NAMES);
  const declared = OPERATIONS.flatMap(([, { rpcName, groupMethod }]) => groupMethod === undefined ? rpcName ?? [] : []);
  deepEqual([...declared, "ofGroup"].sort(), RPC_NAMES);
  const ofGroup = OPERATIONS.flatMap(([, { rpcName, groupMethod }]) => rpcName === "ofGroup" ? [groupMethod] : []);
  deepEqual(ofGroup.sort(), GROUP_METHODS);
});

test("rpcMethods rejects an unknown method of ofGroup", async () => {
  const ofGroup = rpcMethods({} as BrokerNode).get("ofGroup")!;
  for (const name of ["list", "constructor"]) {
    await rejects(ofGroup.handle([name, []]) as Promise<unknown>, { code: "unsupported_version" });
  }
});

test("the operation table has a public operation only if it filters its result or reveals nothing", () => {
  const unfiltered = OPERATIONS.filter(([, { acl, intercept }]) => acl === "public" && intercept === undefined);
  deepEqual(unfiltered.map(([name]) => name).sort(), [
    "groups.ownOffsetCount",
    "isFeatureEnabled",
    "isReady",
    "refreshIfUnknown",
  ]);
});

test("notReadyReasons hides the details from a caller that cannot describe the cluster", () => {
  const { intercept } = OPERATIONS.find(([name]) => name === "notReadyReasons")![1];
  const reasons = ["The metadata log is offline: /data/__cluster_metadata-0: I/O error"];
  const seenBy = (isAllowed: boolean) => intercept!({ allows: () => isAllowed } as never, [], () => reasons);
  deepEqual([seenBy(false), seenBy(true)], [["The metadata log is offline"], reasons]);
});

test("the operation table keeps internal operations out of the client API", () => {
  deepEqual(listOperations(CLIENT_OPERATIONS).filter(([, { acl }]) => acl === "internal"), []);
  deepEqual(listOperations(INTERNAL_OPERATIONS).filter(([, { acl }]) => acl !== "internal"), []);
});

test("dispatcher reports a denial in the way that each kind of operation reports errors", async () => {
  await using opened = await openBroker();
  const broker = opened.broker.forCaller(denyAll(new SentinelError("unauthenticated", "No credentials")));
  const denied = { code: "unauthenticated" };
  throws(() => broker.describeTopic("orders"), denied);
  throws(() => broker.partitionsDefault, denied);
  await rejects(broker.createTopic("orders"), denied);
  await rejects(broker.groups.leases.acquire("workers", { topics: ["orders"] } as never).result, denied);
  equal(await broker.groups.delete("workers"), "unauthenticated");
});

test("dispatcher appends a produce request before it returns", async () => {
  await using opened = await openBroker();
  await produce(opened.broker, "orders", "first", 0);
  const broker = opened.broker.forCaller(allowAll({ kind: "anonymous" }));
  const records = [{ record: { key: null, value: new Uint8Array(1), headers: [] }, partition: 0 }];
  const produced = broker.produceRecords("orders", records, { acks: "all" });
  equal(broker.ownPartitions("orders")[0]!.end, 2);
  await produced;
});
