/** Fuzzes native protocol requests: the payload decoder in isolation, and a full session on an in-memory broker. */
import assert from "node:assert/strict";
import { memoryDisk } from "../../../adapters/memory/disk.ts";
import { QUOTA_KEYS } from "../../../src/base/quota.ts";
import { Broker } from "../../../src/broker/broker.ts";
import { type CborInput, encodeCbor } from "../../../src/cbor/encode_cbor.ts";
import { decodeCbor, isCborError } from "../../../src/cbor/decode_cbor.ts";
import { NativeSession } from "../../../src/protocols/native/native_session.ts";
import { readFrame } from "../../../src/protocols/native/wire/frame.ts";
import { ERROR_REPLY, MESSAGE_TYPES, type MessageName } from "../../../src/protocols/native/wire/message_types.ts";
import { readPayload } from "../../../src/protocols/native/wire/payload.ts";
import * as access from "../../../src/protocols/native/wire/security_messages.ts";
import * as placement from "../../../src/protocols/native/wire/cluster_messages.ts";
import * as groups from "../../../src/protocols/native/wire/group_messages.ts";
import * as requests from "../../../src/protocols/native/wire/requests.ts";
import * as transactions from "../../../src/protocols/native/wire/transaction_messages.ts";
import { currentPlatform } from "../../adapters/current.ts";
import { BROKER_SETTINGS } from "../../broker/broker_fixture.ts";
import { ManualClock } from "../../manual_clock.ts";
import type { SeededRandom } from "../../seeded_random.ts";
import type { FuzzTarget } from "../fuzz_target.ts";
import { anyText, nearly, nearlyConfig, nearlyRecord, nearlyTopic } from "../grammar.ts";
import { mutate, randomBytes } from "../mutation.ts";
import { anyBatch } from "./batches.ts";
import { allowErrors } from "./documented_errors.ts";
import { closeAndCheckRestart } from "./restart_check.ts";

type Fields = Readonly<Record<string, (random: SeededRandom) => CborInput>>;

/**
 * Limits the in-memory disk, so that a topic with 10,000 partitions is rejected instead of exhausting the run's memory.
 */
const DISK_BYTES = 64 * 1024 * 1024;

const partition = (random: SeededRandom): CborInput => random.pick([0, 0, 0, 1, 2, 77, -1, 2_147_483_647]);
const offset = (random: SeededRandom): CborInput =>
  random.pick<CborInput>([0, 0, 1, 5, 1_000, "earliest", "latest", Number.MAX_SAFE_INTEGER, -1]);
const partitions = (random: SeededRandom): CborInput => random.pick([1, 1, 2, 3, 0, 10_001, 2_147_483_647]);
const records = (random: SeededRandom): CborInput =>
  Array.from({ length: random.below(5) }, () => nearlyRecord(random, "cbor"));

const group = (random: SeededRandom): CborInput =>
  random.below(8) === 0 ? anyText(random) : random.pick(["g", "h", ""]);
const member = (random: SeededRandom): CborInput =>
  random.below(8) === 0 ? anyText(random) : random.pick(["", "", "m-1"]);
const generation = (random: SeededRandom): CborInput => random.pick([-1, -1, 0, 1, 2_147_483_647, -2_147_483_649]);
const topicPartitions = (random: SeededRandom): { topic: CborInput; partition: CborInput }[] =>
  Array.from({ length: random.below(4) }, () => ({ topic: nearlyTopic(random), partition: partition(random) }));

const acl = (random: SeededRandom): { [name: string]: CborInput } => ({
  principal: random.pick(["User:a", "User:*", "a", "Group:a"]),
  host: random.pick(["*", "10.0.0.1", "::1", "::ffff:10.0.0.1", "localhost", "1:2:3:4:5:6:7:8:9", ""]),
  permission: random.pick(["allow", "deny", "ask"]),
  operation: random.pick(["read", "all", "two_phase_commit", "fly"]),
  resource: random.pick(["topic", "cluster", "user"]),
  pattern: random.pick(["literal", "prefixed", "match"]),
  name: nearlyTopic(random),
});

const SASL_MESSAGES = ["", "n,,n=a,r=b", "n,a=a,n=a,r=b", "c=biws,r=b,p=AAAA", "\0a\0b", "m=x,n=a,r=b"];

const FIELDS: Readonly<Record<MessageName, Fields>> = {
  hello: { versions: (random) => random.pick([[1], [1, 2], [2], []]), client: anyText },
  produce: { topic: nearlyTopic, partition, acks: (random) => random.pick(["all", "leader", "none", "some"]), records },
  fetch: {
    topic: nearlyTopic,
    partition,
    offset,
    maxBytes: (random) => random.pick([1, 1_000, 1_048_576, 52_428_800, 52_428_801, 0]),
    maxRecords: (random) => random.pick([1, 10, 10_000, 10_001, 0]),
    waitMs: (random) => random.pick([0, 0, 0, 5, 30_000, 30_001, -1]),
  },
  metadata: { topics: (random) => Array.from({ length: random.below(4) }, () => nearlyTopic(random)) },
  offsets: { topic: nearlyTopic, partition, at: offset },
  createTopic: {
    topic: nearlyTopic,
    partitions,
    replicas: (random) => random.pick([1, 1, -1, 2, 0]),
    config: nearlyConfig,
  },
  deleteTopic: { topic: nearlyTopic },
  ping: {},
  alterTopic: { topic: nearlyTopic, partitions, config: nearlyConfig },
  describeTopic: { topic: nearlyTopic },
  joinGroup: {
    group,
    memberId: member,
    instanceId: (random) => random.pick([null, null, "", "i"]),
    topics: (random) => Array.from({ length: random.below(3) }, () => nearlyTopic(random)),
    sessionTimeoutMs: (random) => random.pick([6_000, 45_000, 5_999, 0, -1, 2_147_483_647]),
  },
  syncGroup: {
    group,
    memberId: member,
    generation,
    assignments: (random) =>
      Array.from(
        { length: random.below(3) },
        () => ({ memberId: member(random), partitions: topicPartitions(random) }),
      ),
  },
  groupHeartbeat: { group, memberId: member, generation },
  leaveGroup: { group, memberId: member },
  commitOffsets: {
    group,
    memberId: member,
    generation,
    offsets: (random) =>
      topicPartitions(random).map((each) => ({ ...each, offset: random.pick([0, 7, -1]), metadata: anyText(random) })),
  },
  committedOffsets: { group, partitions: topicPartitions },
  listGroups: {},
  describeGroup: { group },
  deleteGroup: { group },
  redriveDeadLetters: { group, topic: nearlyTopic },
  purgeDeadLetters: { group, topic: nearlyTopic },
  describeQueue: { group },
  pauseQueue: { group, paused: (random) => random.pick([true, false, 1]) },
  listTransactions: { all: (random) => random.pick([true, false, 1]) },
  describeTransaction: { transactionalId: anyText },
  abortTransaction: { transactionalId: anyText },
  getByKey: {
    topic: nearlyTopic,
    key: (random) => random.below(4) === 0 ? anyText(random) : randomBytes(random, random.pick([0, 1, 3, 1_030])),
    partition,
    waitMs: (random) => random.pick([0, 0, 5, 30_000, 30_001, -1]),
  },
  allocateProducerId: {},
  authenticate: {
    mechanism: (random) => random.pick(["SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN", "OAUTHBEARER", ""]),
    message: (random) => new TextEncoder().encode(random.pick(SASL_MESSAGES)),
  },
  createToken: {
    name: anyText,
    rules: (
      random,
    ) => [{ operation: random.pick(["read", "all", "fly"]), resource: "topic", name: nearlyTopic(random) }],
    expiresMs: (random) => random.pick([null, 0, -1, Number.MAX_SAFE_INTEGER]),
  },
  listTokens: {},
  createSigningKey: {
    name: anyText,
    rules: (random) => [{ operation: "read", resource: random.pick(["topic", "cluster"]), name: nearlyTopic(random) }],
    maxTtlSeconds: (random) => random.pick([0, 60, Number.MAX_SAFE_INTEGER]),
  },
  listSigningKeys: {},
  revokeSigningKey: { id: anyText },
  revokeToken: { id: anyText },
  setPasswords: {
    user: anyText,
    passwords: (random) => [{
      mechanism: random.pick(["SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN"]),
      iterations: random.pick([4_096, 16_384, 16_385, 0]),
      salt: randomBytes(random, random.pick([0, 16, 256])),
      saltedPassword: randomBytes(random, random.pick([0, 32, 64])),
    }],
  },
  listUsers: {},
  removeUser: { user: anyText },
  createAcls: { acls: (random) => [acl(random), acl(random)].slice(random.below(3)) },
  listAcls: { filter: acl },
  deleteAcls: { filters: (random) => [acl(random)] },
  alterQuotas: {
    changes: (random) => [{
      user: random.pick([anyText(random), null]),
      limits: { [random.pick([...QUOTA_KEYS, "x"])]: random.pick([null, 1, 0.5, 0, -1, Infinity]) },
    }],
  },
  listQuotas: {},
  clusterStatus: {},
  backupStatus: { upload: (random) => random.below(2) === 0 },
  removeNode: { node: (random) => random.below(4) },
  cancelRemoval: { node: (random) => random.below(4) },
  fenceNode: { node: (random) => random.below(4) },
  balance: { dryRun: (random) => random.pick([true, false]) },
};
const NAMES = Object.keys(FIELDS) as MessageName[];

const SCHEMAS = {
  hello: requests.helloRequest,
  produce: requests.produceRequest,
  fetch: requests.fetchRequest,
  metadata: requests.metadataRequest,
  offsets: requests.offsetsRequest,
  createTopic: requests.createTopicRequest,
  deleteTopic: requests.deleteTopicRequest,
  ping: requests.pingRequest,
  alterTopic: requests.alterTopicRequest,
  describeTopic: requests.describeTopicRequest,
  joinGroup: groups.joinGroupRequest,
  syncGroup: groups.syncGroupRequest,
  groupHeartbeat: groups.groupHeartbeatRequest,
  leaveGroup: groups.leaveGroupRequest,
  commitOffsets: groups.commitOffsetsRequest,
  committedOffsets: groups.committedOffsetsRequest,
  listGroups: groups.listGroupsRequest,
  describeGroup: groups.groupRequest,
  deleteGroup: groups.groupRequest,
  redriveDeadLetters: groups.deadLettersRequest,
  purgeDeadLetters: groups.deadLettersRequest,
  describeQueue: groups.groupRequest,
  pauseQueue: groups.pauseQueueRequest,
  listTransactions: transactions.listTransactionsRequest,
  describeTransaction: transactions.transactionRequest,
  abortTransaction: transactions.transactionRequest,
  getByKey: requests.getByKeyRequest,
  allocateProducerId: requests.allocateProducerIdRequest,
  authenticate: access.authenticateRequest,
  createToken: access.createTokenRequest,
  createSigningKey: access.createSigningKeyRequest,
  listSigningKeys: access.listSigningKeysRequest,
  revokeSigningKey: access.revokeSigningKeyRequest,
  listTokens: access.listTokensRequest,
  revokeToken: access.revokeTokenRequest,
  setPasswords: access.setPasswordsRequest,
  listUsers: access.listUsersRequest,
  removeUser: access.removeUserRequest,
  createAcls: access.createAclsRequest,
  listAcls: access.listAclsRequest,
  deleteAcls: access.deleteAclsRequest,
  alterQuotas: access.alterQuotasRequest,
  listQuotas: access.listQuotasRequest,
  backupStatus: placement.backupStatusRequest,
  clusterStatus: placement.clusterStatusRequest,
  removeNode: placement.removeNodeRequest,
  cancelRemoval: placement.removeNodeRequest,
  fenceNode: placement.removeNodeRequest,
  balance: placement.balanceRequest,
} as const;

function nearlyPayload(random: SeededRandom, name: MessageName): Uint8Array {
  const value = nearly(random, FIELDS[name]);
  if (name === "produce" && random.below(3) === 0) {
    value["batch"] = anyBatch(random);
    if (random.below(5) > 0) delete value["records"];
  }
  if (name === "produce" && random.below(3) === 0) {
    const sequences = Array.from({ length: random.below(3) }, () => [partition(random), random.pick([0, 0, 1, 5, -1])]);
    value["producer"] = { id: random.pick([0, 1, 7, -1]), sequences };
  }
  const bytes = encodeCbor(value);
  return random.below(3) === 0 ? mutate(random, bytes) : bytes;
}

/** The first byte of the input selects the request type, and the rest is the payload. */
export const payloads: FuzzTarget = {
  name: "payloads",
  weight: 60,
  inputsPerSubject: 1_000_000,
  open: async () => ({
    generate(random) {
      const which = random.below(NAMES.length);
      return Uint8Array.from([which, ...nearlyPayload(random, NAMES[which]!)]);
    },
    check(input) {
      try {
        readPayload(input.subarray(1), SCHEMAS[NAMES[(input[0] ?? 0) % NAMES.length]!]);
      } catch (thrown) {
        allowErrors(thrown, ["invalid_request"]);
      }
    },
  }),
};

/** The input is a frame body, which is sent to a session on a real in-memory broker. */
export const nativeSession: FuzzTarget = {
  name: "native_session",
  weight: 14,
  inputsPerSubject: 500,
  async open() {
    const platform = {
      ...currentPlatform({ memory: true }),
      disk: memoryDisk({ capacityBytes: DISK_BYTES }),
      clock: new ManualClock(),
    };
    const { broker } = await Broker.open(platform, BROKER_SETTINGS);
    await broker.createTopic("orders", { partitions: 2, config: { "cleanup.policy": "compact" } });
    const bugs: unknown[] = [];
    const session = new NativeSession({
      broker,
      clock: platform.clock,
      compression: platform.compression,
      brokerName: "sentinel/fuzz",
      nodeId: 1,
      onInternalError: (error) => void bugs.push(error.cause ?? error),
    });
    // Make long-polling fetches return immediately, because nothing is produced while an input is being checked.
    session.endWaits();
    return {
      generate(random) {
        const name = random.pick(NAMES);
        const type = random.below(12) === 0 ? random.below(65_536) : MESSAGE_TYPES[name];
        const payload = random.below(20) === 0 ? randomBytes(random, random.below(40)) : nearlyPayload(random, name);
        return Uint8Array.from([type >> 8, type & 0xff, 0, 0, 0, 7, ...payload]);
      },
      async check(input) {
        if (input.length < 6) return;
        const slices = await session.handle(input);
        if (bugs.length > 0) throw bugs[0];
        const reply = readFrame(Uint8Array.from(slices.flatMap((slice) => [...slice])).subarray(4));
        const decoded = decodeCbor(reply.payload, { depthMax: 64 });
        assert.ok(!isCborError(decoded), "The reply is not CBOR");
        const code = (decoded.value as { readonly code?: CborInput }).code;
        assert.ok(reply.type !== ERROR_REPLY || code !== "internal", "The reply is an internal error");
        assert.equal(reply.correlationId, ((input[2]! << 24) | (input[3]! << 16) | (input[4]! << 8) | input[5]!) >>> 0);
      },
      close: () => closeAndCheckRestart(broker, platform),
    };
  },
};
