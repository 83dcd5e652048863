/** Tests CreateTopics, DeleteTopics and CreatePartitions with encoded requests against an in-memory broker. */
import { deepEqual, equal, match, ok } from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../../../src/base/limits.ts";
import { KAFKA_ERRORS } from "../../../../src/protocols/kafka/wire/error_codes.ts";
import { createPartitionsApi } from "../../../../src/protocols/kafka/wire/messages/create_partitions.ts";
import { createTopicsApi } from "../../../../src/protocols/kafka/wire/messages/create_topics.ts";
import type { CreateTopicsRequest } from "../../../../src/protocols/kafka/wire/messages/create_topics.ts";
import { deleteTopicsApi } from "../../../../src/protocols/kafka/wire/messages/delete_topics.ts";
import { type AdminSession, openAdminSession } from "./admin_session.ts";

type RequestedTopic = CreateTopicsRequest["topics"][number];
const NO_ID = "AAAAAAAAAAAAAAAAAAAAAA";
const OTHER_ID = "AAAAAAAAAAAAAAAAAAAABQ";

const topic = (name: string, more: Partial<RequestedTopic> = {}): RequestedTopic => ({
  name,
  numPartitions: 1,
  replicationFactor: 1,
  assignments: [],
  configs: [],
  ...more,
});
const assigned = (name: string, ...partitions: readonly (readonly [number, readonly number[]])[]): RequestedTopic =>
  topic(name, {
    numPartitions: -1,
    replicationFactor: -1,
    assignments: partitions.map(([partitionIndex, brokerIds]) => ({ partitionIndex, brokerIds })),
  });
const configured = (name: string, ...configs: readonly (readonly [string, string | null])[]): RequestedTopic =>
  topic(name, { configs: configs.map(([key, value]) => ({ name: key, value })) });

/** Creates topics and returns each topic's error code and message by name. */
async function create(
  session: AdminSession,
  topics: readonly RequestedTopic[],
  options: { readonly timeoutMs?: number; readonly validateOnly?: boolean; readonly version?: number } = {},
): Promise<Record<string, readonly [number, string | null]>> {
  const { timeoutMs = 1_000, validateOnly = false, version = 7 } = options;
  const response = await session.call(createTopicsApi, version, { topics, timeoutMs, validateOnly });
  return Object.fromEntries(
    response.topics.map((created) => [created.name, [created.errorCode, created.errorMessage] as const]),
  );
}

test("CreateTopics creates topics in every version", async () => {
  await using session = await openAdminSession({ partitions: 3 });
  for (let version = 2; version <= 7; version++) {
    const name = `version-${version}`;
    const request = { topics: [topic(name, { numPartitions: -1, replicationFactor: -1 })], timeoutMs: 1_000 };
    const { topics, throttleTimeMs } = await session.call(createTopicsApi, version, request);
    const created = session.broker.describeTopic(name)!;
    equal(created.partitions.length, 3);
    const [response] = topics;
    deepEqual([throttleTimeMs, topics.length, response!.name, response!.errorCode, response!.errorMessage], [
      0,
      1,
      name,
      0,
      null,
    ]);
    equal(response!.topicId, version < 7 ? NO_ID : created.topicId);
    deepEqual([response!.numPartitions, response!.replicationFactor], version < 5 ? [-1, -1] : [3, 1]);
    equal(response!.configs!.length, version < 5 ? 0 : session.broker.describeTopicConfig(name)!.length);
  }
});

test("CreateTopics returns each topic's configs and their sources", async () => {
  await using session = await openAdminSession();
  const request = { topics: [configured("orders", ["retention.ms", "5"], ["retention.ms", "7"])], timeoutMs: 1_000 };
  const { topics: [created] } = await session.call(createTopicsApi, 7, request);
  const entry = (name: string) => created!.configs!.find((config) => config.name === name);
  deepEqual(entry("retention.ms"), {
    name: "retention.ms",
    value: "7",
    readOnly: false,
    configSource: 1,
    isSensitive: false,
  });
  deepEqual([entry("segment.ms")!.configSource, entry("preallocate")!.readOnly], [5, false]);
  deepEqual(session.broker.describeTopic("orders")!.config, { "retention.ms": "7" });
});

test("CreateTopics rejects invalid topics with Kafka's messages and creates the others", async () => {
  await using session = await openAdminSession();
  await session.broker.createTopic("there");
  await session.broker.createTopic("co.l");
  const both = "A manual partition assignment was specified, but";
  const includes = "The manual partition assignment includes";
  const invalid: readonly (readonly [RequestedTopic, number, string | RegExp])[] = [
    [topic("there"), KAFKA_ERRORS.TOPIC_ALREADY_EXISTS, "Topic 'there' already exists."],
    [topic("co_l"), KAFKA_ERRORS.INVALID_TOPIC_EXCEPTION, "Topic 'co_l' collides with existing topic: co.l"],
    [topic(""), KAFKA_ERRORS.INVALID_TOPIC_EXCEPTION, "Topic name is invalid: the empty string is not allowed"],
    [topic("."), KAFKA_ERRORS.INVALID_TOPIC_EXCEPTION, "Topic name is invalid: '.' is not allowed"],
    [
      topic("a b"),
      KAFKA_ERRORS.INVALID_TOPIC_EXCEPTION,
      "Topic name is invalid: 'a b' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'",
    ],
    [
      topic("x".repeat(250)),
      KAFKA_ERRORS.INVALID_TOPIC_EXCEPTION,
      /^Topic name is invalid: the length of 'x+' is longer than the max allowed length 249$/,
    ],
    [
      topic("__cluster_metadata"),
      KAFKA_ERRORS.INVALID_REQUEST,
      "Creation of internal topic __cluster_metadata is prohibited.",
    ],
    [
      topic("p0", { numPartitions: 0 }),
      KAFKA_ERRORS.INVALID_PARTITIONS,
      "Number of partitions was set to an invalid non-positive value.",
    ],
    [
      topic("p-2", { numPartitions: -2 }),
      KAFKA_ERRORS.INVALID_PARTITIONS,
      "Number of partitions was set to an invalid non-positive value.",
    ],
    [
      topic("r0", { replicationFactor: 0 }),
      KAFKA_ERRORS.INVALID_REPLICATION_FACTOR,
      "Replication factor must be larger than 0, or -1 to use the default value.",
    ],
    [
      topic("r-2", { replicationFactor: -2 }),
      KAFKA_ERRORS.INVALID_REPLICATION_FACTOR,
      "Replication factor must be larger than 0, or -1 to use the default value.",
    ],
    [
      topic("r2", { replicationFactor: 2 }),
      KAFKA_ERRORS.INVALID_REPLICATION_FACTOR,
      /^Unable to replicate the partition 2 time\(s\)/,
    ],
    [
      topic("as1", { assignments: [{ partitionIndex: 0, brokerIds: [1] }] }),
      KAFKA_ERRORS.INVALID_REQUEST,
      `${both} replication factor was not set to -1.`,
    ],
    [
      { ...assigned("as2", [0, [1]]), numPartitions: 5 },
      KAFKA_ERRORS.INVALID_REQUEST,
      `${both} numPartitions was not set to -1.`,
    ],
    [
      assigned("as3", [1, [1]]),
      KAFKA_ERRORS.INVALID_REPLICA_ASSIGNMENT,
      "partitions should be a consecutive 0-based integer sequence",
    ],
    [
      assigned("as4", [0, [1]], [2, [1]]),
      KAFKA_ERRORS.INVALID_REPLICA_ASSIGNMENT,
      "partitions should be a consecutive 0-based integer sequence",
    ],
    [
      assigned("as5", [-1, [1]]),
      KAFKA_ERRORS.INVALID_REPLICA_ASSIGNMENT,
      "partitions should be a consecutive 0-based integer sequence",
    ],
    [
      assigned("as6", [0, [7]]),
      KAFKA_ERRORS.INVALID_REPLICA_ASSIGNMENT,
      `${includes} broker 7, but no such broker is registered.`,
    ],
    [assigned("as7", [0, []]), KAFKA_ERRORS.INVALID_REPLICA_ASSIGNMENT, `${includes} an empty replica list.`],
    [assigned("as8", [0, [1, 1]]), KAFKA_ERRORS.INVALID_REPLICA_ASSIGNMENT, `${includes} the broker 1 more than once.`],
    [
      assigned("as9", [0, [1]], [0, [1]]),
      KAFKA_ERRORS.INVALID_REPLICA_ASSIGNMENT,
      "Found multiple manual partition assignments for partition 0",
    ],
    [
      assigned("as10", [0, [2, 1]]),
      KAFKA_ERRORS.INVALID_REPLICA_ASSIGNMENT,
      `${includes} broker 2, but no such broker is registered.`,
    ],
    [
      configured("c1", ["retention.ms", "x"]),
      KAFKA_ERRORS.INVALID_CONFIG,
      "Invalid value x for configuration retention.ms: Not a number of type LONG",
    ],
    [configured("c2", ["no.such", "x"]), KAFKA_ERRORS.INVALID_CONFIG, "Unknown topic config name: no.such"],
    [
      configured("c4", ["retention.ms", "x"], ["no.such", "x"]),
      KAFKA_ERRORS.INVALID_CONFIG,
      "Unknown topic config name: no.such",
    ],
    [
      configured("c3", ["a", null], ["b", null]),
      KAFKA_ERRORS.INVALID_CONFIG,
      "Null value not supported for topic configs: a,b",
    ],
    // Errors follow Kafka's validation order: name, configs, replication factor, partitions.
    [
      { ...configured("a/b", ["no.such", null]), numPartitions: 0 },
      KAFKA_ERRORS.INVALID_TOPIC_EXCEPTION,
      /^Topic name is invalid/,
    ],
    [
      { ...configured("o1", ["no.such", "x"]), numPartitions: 0, replicationFactor: 0 },
      KAFKA_ERRORS.INVALID_CONFIG,
      /^Unknown topic config/,
    ],
    [
      topic("o2", { numPartitions: 0, replicationFactor: 0 }),
      KAFKA_ERRORS.INVALID_REPLICATION_FACTOR,
      /^Replication factor/,
    ],
    [topic("o3", { numPartitions: 0, replicationFactor: 2 }), KAFKA_ERRORS.INVALID_PARTITIONS, /^Number of partitions/],
  ];
  for (const validateOnly of [true, false]) {
    const requested = [
      ...invalid.map(([each]) => each),
      topic(`good-${validateOnly}`),
      assigned("two", [1, [1]], [0, [1]]),
    ];
    const results = await create(session, requested, { validateOnly });
    for (const [{ name }, errorCode, text] of invalid) {
      equal(results[name]![0], errorCode, name);
      if (typeof text === "string") equal(results[name]![1], text);
      else match(results[name]![1]!, text);
    }
    deepEqual([results[`good-${validateOnly}`], results["two"]], [[0, null], [0, null]]);
  }
  deepEqual(session.broker.topicNames(), ["co.l", "good-false", "there", "two"]);
  equal(session.broker.partitionCount("two"), 2);
  deepEqual(session.internal, []);
});

test("CreateTopics returns no id, counts or configs for a failed topic", async () => {
  await using session = await openAdminSession();
  const { topics } = await session.call(createTopicsApi, 7, { topics: [topic("a b")], timeoutMs: 1_000 });
  const { topicId, numPartitions, replicationFactor, configs } = topics[0]!;
  deepEqual({ topicId, numPartitions, replicationFactor, configs }, {
    topicId: NO_ID,
    numPartitions: -1,
    replicationFactor: -1,
    configs: [],
  });
});

test("CreateTopics rejects a duplicate name once and creates the other topics", async () => {
  await using session = await openAdminSession();
  const { topics } = await session.call(createTopicsApi, 7, {
    topics: [topic("twice"), topic("once"), topic("twice"), topic("twice")],
    timeoutMs: 1_000,
  });
  deepEqual(topics.map(({ name, errorCode, errorMessage }) => [name, errorCode, errorMessage]), [
    ["once", 0, null],
    ["twice", KAFKA_ERRORS.INVALID_REQUEST, "Duplicate topic name."],
  ]);
  deepEqual(session.broker.topicNames(), ["once"]);
});

test("CreateTopics accepts partitions up to the per-request limit and rejects the entire request above it", async () => {
  await using session = await openAdminSession({ partitions: 2 });
  const max = LIMITS.createdPartitionsMax;
  const validate = (...counts: readonly number[]) =>
    create(session, counts.map((numPartitions, at) => topic(`t${at}`, { numPartitions })), { validateOnly: true });
  deepEqual(await validate(max - 1), { t0: [0, null] });
  deepEqual(await validate(max), { t0: [0, null] });
  deepEqual(await validate(max - 2, -1), { t0: [0, null], t1: [0, null] });
  const rejected = [KAFKA_ERRORS.POLICY_VIOLATION, "Excessively large number of partitions per request."] as const;
  deepEqual(await validate(max + 1), { t0: rejected });
  deepEqual(await validate(max - 1, -1), { t0: rejected, t1: rejected });
  deepEqual(await validate(max, 1, 0), { t0: rejected, t1: rejected, t2: rejected });
});

test("CreateTopics with validateOnly creates nothing", async () => {
  await using session = await openAdminSession();
  const { topics: [plan] } = await session.call(createTopicsApi, 7, {
    topics: [topic("orders", { numPartitions: 3 })],
    timeoutMs: 1_000,
    validateOnly: true,
  });
  deepEqual([plan!.errorCode, plan!.numPartitions, plan!.replicationFactor], [0, 3, 1]);
  ok(plan!.topicId !== NO_ID && plan!.configs!.length > 0);
  deepEqual(session.broker.topicNames(), []);
});

test("topic admin APIs return REQUEST_TIMED_OUT and change nothing if the timeout is not positive", async () => {
  await using session = await openAdminSession();
  for (const timeoutMs of [0, -1]) {
    deepEqual(await create(session, [topic(`t${timeoutMs}`)], { timeoutMs }), {
      [`t${timeoutMs}`]: [KAFKA_ERRORS.REQUEST_TIMED_OUT, null],
    });
  }
  deepEqual(await create(session, [topic("last")]), { last: [0, null] });
  deepEqual(session.broker.topicNames(), ["last"]);
  const { results } = await session.call(createPartitionsApi, 3, {
    topics: [{ name: "last", count: 2, assignments: null }],
    timeoutMs: 0,
    validateOnly: true,
  });
  deepEqual(results, [{ name: "last", errorCode: KAFKA_ERRORS.REQUEST_TIMED_OUT, errorMessage: null }]);
  const { responses } = await session.call(deleteTopicsApi, 5, { topics: [], topicNames: ["last"], timeoutMs: 0 });
  deepEqual([responses[0]!.errorCode, responses[0]!.errorMessage], [KAFKA_ERRORS.REQUEST_TIMED_OUT, null]);
  deepEqual(session.broker.topicNames(), ["last"]);
});

test("CreateTopics returns REQUEST_TIMED_OUT after its timeout, and the topic is still created", async () => {
  await using session = await openAdminSession();
  const held = Promise.withResolvers<void>();
  const reached = Promise.withResolvers<void>();
  session.disk.before = () => {
    reached.resolve();
    return held.promise;
  };
  const response = create(session, [topic("slow")], { timeoutMs: 50 });
  await reached.promise;
  let hasResponded = false;
  void response.then(() => hasResponded = true);
  session.clock.advance(49);
  await new Promise((resolve) => setImmediate(resolve));
  equal(hasResponded, false);
  session.clock.advance(1);
  deepEqual(await response, { slow: [KAFKA_ERRORS.REQUEST_TIMED_OUT, null] });
  held.resolve();
  deepEqual(await create(session, [topic("next")]), { next: [0, null] });
  deepEqual(session.broker.topicNames(), ["next", "slow"]);
});

test("DeleteTopics deletes by name in every version, and by id from version 6", async () => {
  await using session = await openAdminSession();
  for (let version = 1; version <= 6; version++) {
    await session.broker.createTopic("orders");
    const { topicId } = session.broker.describeTopic("orders")!;
    const { responses } = await session.call(
      deleteTopicsApi,
      version,
      version < 6
        ? { topics: [], topicNames: ["orders"], timeoutMs: 1_000 }
        : { topics: [{ name: "orders", topicId: NO_ID }], timeoutMs: 1_000 },
    );
    deepEqual(responses, [
      { name: "orders", topicId: version < 6 ? NO_ID : topicId, errorCode: 0, errorMessage: null },
    ]);
    deepEqual(session.broker.topicNames(), []);
  }
  const { topicId } = await session.broker.createTopic("orders");
  const { responses } = await session.call(deleteTopicsApi, 6, { topics: [{ name: null, topicId }], timeoutMs: 1_000 });
  deepEqual(responses, [{ name: "orders", topicId, errorCode: 0, errorMessage: null }]);
  deepEqual(session.broker.topicNames(), []);
});

test("DeleteTopics reports an error for each invalid entry and deletes the other topics", async () => {
  await using session = await openAdminSession();
  const { topicId } = await session.broker.createTopic("orders");
  await session.broker.createTopic("both");
  await session.broker.createTopic("gone");
  const { responses } = await session.call(deleteTopicsApi, 6, {
    topics: [
      { name: "none", topicId: NO_ID },
      { name: null, topicId: OTHER_ID },
      { name: null, topicId: NO_ID },
      { name: "both", topicId: OTHER_ID.replace("Q", "g") },
      { name: "gone", topicId: NO_ID },
    ],
    timeoutMs: 1_000,
  });
  deepEqual(responses.map(({ name, errorCode, errorMessage }) => [name, errorCode, errorMessage]), [
    ["none", KAFKA_ERRORS.UNKNOWN_TOPIC_OR_PARTITION, "This server does not host this topic-partition."],
    [null, KAFKA_ERRORS.UNKNOWN_TOPIC_ID, "This server does not host this topic ID."],
    [null, KAFKA_ERRORS.INVALID_REQUEST, "Neither topic name nor id were specified."],
    ["both", KAFKA_ERRORS.INVALID_REQUEST, "You may not specify both topic name and topic id."],
    ["gone", 0, null],
  ]);
  const twice = await session.call(deleteTopicsApi, 6, {
    topics: [
      { name: "none", topicId: NO_ID },
      { name: "none", topicId: NO_ID },
      { name: null, topicId: OTHER_ID },
      { name: null, topicId: OTHER_ID },
      { name: "orders", topicId: NO_ID },
      { name: null, topicId },
    ],
    timeoutMs: 1_000,
  });
  deepEqual(
    twice.responses.map((response) => [response.name, response.topicId, response.errorCode, response.errorMessage]),
    [
      [
        "orders",
        NO_ID,
        KAFKA_ERRORS.INVALID_REQUEST,
        "The provided topic name maps to an ID that was already supplied.",
      ],
      [null, topicId, KAFKA_ERRORS.INVALID_REQUEST, "The provided topic name maps to an ID that was already supplied."],
      ["none", NO_ID, KAFKA_ERRORS.INVALID_REQUEST, "Duplicate topic name."],
      [null, OTHER_ID, KAFKA_ERRORS.INVALID_REQUEST, "Duplicate topic id."],
    ],
  );
  const each = await session.call(deleteTopicsApi, 6, {
    topics: [{ name: "both", topicId: OTHER_ID }, { name: null, topicId: OTHER_ID }],
    timeoutMs: 1_000,
  });
  deepEqual(each.responses.map(({ name, errorCode }) => [name, errorCode]), [["both", 42], [null, 100]]);
  deepEqual(session.broker.topicNames(), ["both", "orders"]);
});

test("CreatePartitions adds partitions in every version", async () => {
  await using session = await openAdminSession();
  await session.broker.createTopic("orders");
  for (let version = 0; version <= 3; version++) {
    const topics = [{ name: "orders", count: version + 2, assignments: version === 1 ? [{ brokerIds: [1] }] : null }];
    const response = await session.call(createPartitionsApi, version, {
      topics,
      timeoutMs: 1_000,
      validateOnly: false,
    });
    deepEqual(response.results, [{ name: "orders", errorCode: 0, errorMessage: null }]);
    equal(session.broker.partitionCount("orders"), version + 2);
  }
});

test("CreatePartitions rejects invalid requests with Kafka's messages and changes nothing", async () => {
  await using session = await openAdminSession();
  await session.broker.createTopic("orders", { partitions: 2 });
  const includes = "The manual partition assignment includes";
  const invalid: readonly (readonly [number, readonly (readonly number[])[] | null, number, string])[] = [
    [2, null, KAFKA_ERRORS.INVALID_PARTITIONS, "Topic already has 2 partition(s)."],
    [
      1,
      null,
      KAFKA_ERRORS.INVALID_PARTITIONS,
      "The topic orders currently has 2 partition(s); 1 would not be an increase.",
    ],
    [
      -1,
      null,
      KAFKA_ERRORS.INVALID_PARTITIONS,
      "The topic orders currently has 2 partition(s); -1 would not be an increase.",
    ],
    [
      4,
      [[1]],
      KAFKA_ERRORS.INVALID_REPLICA_ASSIGNMENT,
      "Attempted to add 2 additional partition(s), but only 1 assignment(s) were specified.",
    ],
    [
      3,
      [],
      KAFKA_ERRORS.INVALID_REPLICA_ASSIGNMENT,
      "Attempted to add 1 additional partition(s), but only 0 assignment(s) were specified.",
    ],
    [3, [[9]], KAFKA_ERRORS.INVALID_REPLICA_ASSIGNMENT, `${includes} broker 9, but no such broker is registered.`],
    [3, [[]], KAFKA_ERRORS.INVALID_REPLICA_ASSIGNMENT, `${includes} an empty replica list.`],
    [3, [[1, 1]], KAFKA_ERRORS.INVALID_REPLICA_ASSIGNMENT, `${includes} the broker 1 more than once.`],
    [
      LIMITS.topicPartitionsMax + 1,
      null,
      KAFKA_ERRORS.INVALID_PARTITIONS,
      `Invalid partition count ${
        LIMITS.topicPartitionsMax + 1
      }: a topic can have 1 to ${LIMITS.topicPartitionsMax} partitions`,
    ],
  ];
  for (const validateOnly of [true, false]) {
    for (const [count, ids, errorCode, errorMessage] of invalid) {
      const assignments = ids?.map((brokerIds) => ({ brokerIds })) ?? null;
      const topics = [{ name: "orders", count, assignments }];
      const { results } = await session.call(createPartitionsApi, 3, { topics, timeoutMs: 1_000, validateOnly });
      deepEqual(results, [{ name: "orders", errorCode, errorMessage }]);
    }
  }
  const { results } = await session.call(createPartitionsApi, 3, {
    topics: [
      { name: "none", count: 2, assignments: null },
      { name: "orders", count: 5, assignments: null },
      { name: "orders", count: 6, assignments: null },
    ],
    timeoutMs: 1_000,
    validateOnly: false,
  });
  deepEqual(results, [
    { name: "orders", errorCode: KAFKA_ERRORS.INVALID_REQUEST, errorMessage: "Duplicate topic name." },
    { name: "none", errorCode: KAFKA_ERRORS.UNKNOWN_TOPIC_OR_PARTITION, errorMessage: null },
  ]);
  const checked = { topics: [{ name: "orders", count: 3, assignments: null }], timeoutMs: 1_000, validateOnly: true };
  deepEqual((await session.call(createPartitionsApi, 3, checked)).results[0]!.errorCode, 0);
  equal(session.broker.partitionCount("orders"), 2);
});
