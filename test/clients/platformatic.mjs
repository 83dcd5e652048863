/** Runs the @platformatic/kafka checks against a broker: `node test/clients/platformatic.mjs HOST:PORT`. */
import "./with_resolvers.mjs";
import {
  Admin,
  ConfigResourceTypes,
  Consumer,
  FetchIsolationLevels,
  IncrementalAlterConfigOperationTypes,
  Producer,
} from "@platformatic/kafka";
import process from "node:process";
import zlib from "node:zlib";
import {
  bootstrapAddress,
  check,
  CODECS,
  ensure,
  equal,
  freshName,
  numbered,
  recordsOfAllShapes,
  shapeOf,
  skip,
  until,
} from "./checks.mjs";

const base = { clientId: "platformatic-checks", bootstrapBrokers: [bootstrapAddress()], retries: 8, retryDelay: 50 };
const admin = new Admin(base);

async function createTopic(name, partitions = 1, configs = []) {
  const topic = freshName(`platformatic-${name}`);
  const [created] = await admin.createTopics({ topics: [topic], partitions, replicas: 1, configs });
  equal([created.name, created.partitions], [topic, partitions], "the created topic");
  // Wait for the leaders: Kafka's brokers learn of a topic only after the CreateTopics response, and this client
  // retries a send for all partitions if one partition rejects it.
  const requested = Array.from({ length: partitions }, (_, partitionIndex) => ({ partitionIndex, timestamp: -1n }));
  const hasLeaders = () =>
    admin.listOffsets({ topics: [{ name: topic, partitions: requested }] }).then(() => true, () => false);
  await until(hasLeaders, "every partition has a leader");
  return topic;
}

async function withProducer(options, use) {
  const producer = new Producer({ ...base, ...options });
  try {
    return await use(producer);
  } finally {
    await producer.close(true);
  }
}

const bytes = (text) => Buffer.from(text, "utf8");

/** Returns messages with numbered values, keyed so that they spread across the partitions. */
function numberedMessages(topic, count, from = 0) {
  return numbered(count, from).map((value) => ({ topic, key: bytes(value), value: bytes(value) }));
}

const CLASSIC = { sessionTimeout: 10_000, rebalanceTimeout: 10_000, heartbeatInterval: 200 };
const PROTOCOLS = { classic: CLASSIC, consumer: { groupProtocol: "consumer" } };

/** Starts a group member that passes each message to `onMessage`. */
async function consume(groupId, topic, onMessage, protocol = CLASSIC) {
  const consumer = new Consumer({ ...base, groupId, maxWaitTime: 100, autocommit: false, ...protocol });
  const stream = await consumer.consume({ topics: [topic], mode: "committed", fallbackMode: "earliest" });
  const last = new Map();
  stream.on("data", (message) => {
    last.set(message.partition, message);
    onMessage(message);
  });
  // Closing with a fetch in flight fails the stream with an error that only reports the close.
  stream.on("error", () => {});
  return {
    consumer,
    async commitAll() {
      for (const message of last.values()) await message.commit();
    },
    async leave() {
      // Closing while the member is rejoining emits such an error too.
      consumer.on("error", () => {});
      await stream.close();
      await consumer.close(true);
    },
  };
}

async function readAll(topic, count, options = {}) {
  const messages = [];
  const groupId = freshName("platformatic-read");
  const member = await consume(groupId, topic, (message) => messages.push(message), { ...CLASSIC, ...options });
  try {
    await until(() => messages.length >= count, () => `${messages.length} of ${count} records`);
  } finally {
    await member.leave();
  }
  equal(messages.length, count, "the number of records");
  return messages;
}

async function produceChecks() {
  await check("produce", "edge-case keys and values with acks=all", async () => {
    const topic = await createTopic("shapes");
    // This client cannot write an empty key or value: it sends null instead.
    const records = recordsOfAllShapes().filter(({ key }) => key === null || key.length > 0);
    const messages = records.map(({ key, value }) => ({
      topic,
      ...(key === null ? {} : { key }),
      ...(value === null ? {} : { value }),
    }));
    const { offsets } = await withProducer({}, (producer) => producer.send({ messages, acks: -1 }));
    equal(offsets.map(({ partition, offset }) => [partition, offset]), [[0, 0]], "partition and base offset");
    const read = await readAll(topic, records.length);
    equal(
      read.map(({ key }) => shapeOf({ key, value: null })[0] || null),
      records.map((record) => shapeOf(record)[0]),
      "keys",
    );
    equal(
      read.map(({ value }) => shapeOf({ key: null, value })[1] || null),
      records.map((record) => shapeOf(record)[1]),
      "values",
    );
  });
  for (const acks of [1, 0]) {
    await check("produce", `acks ${acks}`, async () => {
      const topic = await createTopic(`acks-${acks}`);
      await withProducer({}, async (producer) => {
        for (const message of numberedMessages(topic, 20)) await producer.send({ messages: [message], acks });
      });
      equal((await readAll(topic, 20)).map(({ value }) => String(value)), numbered(20));
    });
  }
  await check("produce", "topic auto-creation", async () => {
    const topic = freshName("platformatic-created-by-producing");
    await withProducer(
      { autocreateTopics: true },
      (producer) => producer.send({ messages: numberedMessages(topic, 1) }),
    );
    equal((await readAll(topic, 1)).length, 1);
  });
  await check("headers", "multiple, empty and binary headers", async () => {
    const topic = await createTopic("headers");
    const headers = new Map([["plain", "text"], ["имя", "значение"], ["binary", "\u0000\u00ff"], ["empty", ""]]
      .map(([name, value]) => [bytes(name), bytes(value)]));
    await withProducer(
      {},
      (producer) =>
        producer.send({ messages: [{ topic, value: bytes("v"), headers }, { topic, value: bytes("none") }] }),
    );
    const [first, second] = await readAll(topic, 2);
    const shape = (map) => [...map].map(([name, value]) => [String(name), String(value ?? "")]);
    equal(shape(first.headers), shape(headers), "headers");
    equal(shape(second.headers), [], "no headers");
  });
}

async function codecChecks() {
  for (const compression of CODECS) {
    if (compression === "zstd" && typeof zlib.zstdCompressSync !== "function") {
      skip("codecs", compression, `no zstd in the zlib of ${process.versions.node}`);
      continue;
    }
    await check("codecs", compression, async () => {
      const topic = await createTopic(compression);
      const values = numbered(500).map((value) => value.repeat(20));
      const messages = values.map((value) => ({ topic, value: bytes(value) }));
      await withProducer({}, (producer) => producer.send({ messages, compression }));
      equal((await readAll(topic, 500)).map(({ value }) => String(value)), values);
    });
  }
}

async function timeChecks() {
  await check(
    "offsets by time",
    "returns the first offset at or after a timestamp, and none after the last record",
    async () => {
      const topic = await createTopic("times");
      const startMs = Date.now() - 100_000;
      await withProducer({}, async (producer) => {
        for (let index = 0; index < 10; index++) {
          const timestamp = BigInt(startMs + index * 1_000);
          await producer.send({ messages: [{ topic, value: bytes(`${index}`), timestamp }] });
        }
      });
      const at = async (ms) => {
        const topics = [{ name: topic, partitions: [{ partitionIndex: 0, timestamp: BigInt(ms) }] }];
        return (await admin.listOffsets({ topics }))[0].partitions[0].offset;
      };
      equal([await at(startMs - 1), await at(startMs), await at(startMs + 3_500), await at(startMs + 9_000)], [
        0,
        0,
        4,
        9,
      ]);
      equal(
        [await at(startMs + 9_001), await at(-2), await at(-1), await at(-3)],
        [-1, 0, 10, 9],
        "offsets for: after the last timestamp, earliest, latest, max timestamp",
      );
    },
  );
}

async function idempotentChecks() {
  await check("idempotent", "300 records are stored exactly once and in order", async () => {
    const topic = await createTopic("idempotent", 2);
    await withProducer({ idempotent: true }, async (producer) => {
      for (let index = 0; index < 150; index++) {
        const value = bytes(`record ${index}`);
        await producer.send({ messages: [{ topic, partition: 0, value }, { topic, partition: 1, value }], acks: -1 });
      }
      ensure(producer.producerId >= 0n, `the producer's id is ${producer.producerId}`);
    });
    const read = await readAll(topic, 300);
    for (const wanted of [0, 1]) {
      const values = read.filter(({ partition }) => partition === wanted).map(({ value }) => String(value));
      equal(values, numbered(150), `partition ${wanted}`);
    }
  });
}

/** Returns the sum of a group's committed offsets over a topic's partitions. */
async function committedSum(groupId, topic) {
  const [{ topics }] = await admin.listConsumerGroupOffsets({ groups: [groupId] });
  const partitions = topics.find(({ name }) => name === topic)?.partitions ?? [];
  return partitions.reduce((sum, { committedOffset }) => sum + Number(committedOffset), 0);
}

function withTransactionalProducer(use, transactionalId = freshName("platformatic-transaction")) {
  // By default this client claims to be producer 0, which Kafka fences if it already knows the transactional id.
  return withProducer({ transactionalId, idempotent: true, producerId: -1n, producerEpoch: -1 }, use);
}

/** Begins a transaction and sends `value` to each topic. */
async function begin(producer, topics, value) {
  const transaction = await producer.beginTransaction();
  await transaction.send({ messages: topics.map((topic) => ({ topic, value: bytes(value) })) });
  return transaction;
}

async function expectValues(topic, expected, options = {}) {
  equal((await readAll(topic, expected.length, options)).map(({ value }) => String(value)), expected);
}

async function transactionChecks() {
  await check("transactional", "commits and aborts are atomic across two topics", async () => {
    const topics = [await createTopic("debits"), await createTopic("credits")];
    await withTransactionalProducer(async (producer) => {
      await (await begin(producer, topics, "first")).commit();
      await (await begin(producer, topics, "aborted")).abort();
      await (await begin(producer, topics, "last")).commit();
    });
    for (const topic of topics) await expectValues(topic, ["first", "last"]);
  });
  await check("transactional", "offsets are committed with the transaction, and discarded if it aborts", async () => {
    const [input, output] = [await createTopic("input"), await createTopic("output")];
    const groupId = freshName("platformatic-offsets");
    await withProducer({}, (producer) => producer.send({ messages: numberedMessages(input, 2) }));
    const messages = [];
    const member = await consume(groupId, input, (message) => messages.push(message));
    await until(() => messages.length === 2, "2 records");
    await withTransactionalProducer(async (producer) => {
      for (const [at, end] of ["commit", "abort"].entries()) {
        const transaction = await begin(producer, [output], end);
        await transaction.addConsumer(member.consumer);
        await transaction.addOffset(messages[at]);
        await transaction[end]();
      }
      // The next transaction starts once the previous one is complete.
      await (await begin(producer, [output], "last")).commit();
    });
    await member.leave();
    equal(await committedSum(groupId, input), 1, "the committed offset");
  });
  await check("transactional", "a new producer fences the previous one and aborts its transaction", async () => {
    const topic = await createTopic("fencing");
    const id = freshName("platformatic-fencing");
    await withTransactionalProducer(async (zombie) => {
      const fenced = await begin(zombie, [topic], "fenced");
      await withTransactionalProducer(async (next) => (await begin(next, [topic], "next")).commit(), id);
      const error = await fenced.commit().then(() => "none", deepMessages);
      ensure(/fence|newer producer/i.test(error), `the error: ${error}`);
    }, id);
    await expectValues(topic, ["next"]);
  });
  await check(
    "read_committed",
    "stops at an open transaction and skips it once aborted, unlike read_uncommitted",
    async () => {
      const topic = await createTopic("isolation");
      const send = (text) =>
        withProducer({}, (producer) => producer.send({ messages: [{ topic, value: bytes(text) }] }));
      await withTransactionalProducer(async (producer) => {
        await send("before");
        const transaction = await begin(producer, [topic], "open");
        await send("after");
        await expectValues(topic, ["before"]);
        await expectValues(topic, ["before", "open", "after"], {
          isolationLevel: FetchIsolationLevels.READ_UNCOMMITTED,
        });
        await transaction.abort();
      });
      await expectValues(topic, ["before", "after"]);
    },
  );
}

async function groupChecks() {
  for (const [name, protocol] of Object.entries(PROTOCOLS)) {
    await check(
      name === "classic" ? "group" : "KIP-848",
      `${name} protocol: a new member resumes from the committed offsets`,
      async () => {
        const topic = await createTopic("group", 3);
        const groupId = freshName("platformatic-group");
        for (const from of [0, 30]) {
          await withProducer({}, (producer) => producer.send({ messages: numberedMessages(topic, 30, from) }));
          const seen = [];
          const member = await consume(groupId, topic, ({ value }) => seen.push(String(value)), protocol);
          await until(() => seen.length >= 30, () => `${seen.length} of 30`);
          await member.commitAll();
          equal(await committedSum(groupId, topic), from + 30, "the sum of committed offsets");
          await member.leave();
          equal(seen.sort(), numbered(30, from).sort(), "records consumed by the member");
        }
      },
    );
  }
  await check("group", "list, describe, reset offsets, delete", async () => {
    const topic = await createTopic("group-admin");
    const groupId = freshName("platformatic-group-admin");
    await withProducer({}, (producer) => producer.send({ messages: numberedMessages(topic, 5) }));
    const seen = [];
    const member = await consume(groupId, topic, ({ value }) => seen.push(String(value)));
    await until(() => seen.length === 5, "5 records");
    ensure((await admin.listGroups()).has(groupId), "the group is not listed");
    const described = (await admin.describeGroups({ groups: [groupId] })).get(groupId);
    equal([described.state, described.members.size, described.protocolType], ["Stable", 1, "consumer"], "the group");
    await member.commitAll();
    equal(await committedSum(groupId, topic), 5, "the committed offset");
    await member.leave();
    await admin.alterConsumerGroupOffsets({
      groupId,
      topics: [{ name: topic, partitionOffsets: [{ partition: 0, offset: 2n }] }],
    });
    const again = [];
    const next = await consume(groupId, topic, ({ value }) => again.push(String(value)));
    await until(() => again.length >= 3, "3 records");
    await next.leave();
    equal(again, numbered(3, 2), "records consumed after the offset reset");
    await admin.deleteGroups({ groups: [groupId] });
    ensure(!(await admin.listGroups()).has(groupId), "the group is still listed");
  });
}

async function rebalanceChecks(capability, protocol) {
  await check(capability, "no record is missed while members join and leave during produce", async () => {
    const topic = await createTopic("rebalance", 6);
    const groupId = freshName("platformatic-rebalance");
    const count = 600;
    const seen = new Set();
    const onMessage = ({ value }) => seen.add(String(value));
    const members = [await consume(groupId, topic, onMessage, protocol)];
    let sent = 0;
    const writing = withProducer({}, async (producer) => {
      for (; sent < count; sent += 5) {
        await producer.send({ messages: numberedMessages(topic, 5, sent) });
        await new Promise((resolve) => setTimeout(resolve, 10));
      }
    });
    await until(() => seen.size > 50, "the first member consumes");
    members.push(await consume(groupId, topic, onMessage, protocol));
    await until(() => sent > 250, "half of the records are sent");
    await members[0].commitAll();
    await members[0].leave();
    members.push(await consume(groupId, topic, onMessage, protocol));
    await writing;
    await until(() => seen.size === count, () => `${seen.size} of ${count} records`);
    // This client describes groups with DescribeGroups, which covers only classic groups.
    if (protocol === CLASSIC) {
      equal((await admin.describeGroups({ groups: [groupId] })).get(groupId).members.size, 2, "members");
    }
    for (const member of members.slice(1)) await member.leave();
  });
}

async function adminChecks() {
  await check("admin", "topics: create, reject a duplicate, list, add partitions, delete", async () => {
    const topic = await createTopic("admin", 2, [{ name: "retention.ms", value: "123456" }]);
    const rejection = await admin.createTopics({ topics: [topic] }).then(() => null, (error) => error);
    ensure(
      /already exists/.test(JSON.stringify(rejection?.errors?.map(String)) + deepMessages(rejection)),
      "the duplicate topic was not rejected",
    );
    await until(async () => (await admin.listTopics()).includes(topic), "the topic is listed");
    await admin.createPartitions({ topics: [{ name: topic, count: 5, assignments: null }] });
    const leaders = async () => {
      const { topics } = await admin.metadata({ topics: [topic], forceUpdate: true });
      return topics.get(topic).partitions.filter(({ leader }) => leader >= 0).length;
    };
    await until(async () => await leaders() === 5, "five partitions have a leader");
    await admin.deleteTopics({ topics: [topic] });
    await until(async () => !(await admin.listTopics()).includes(topic), "the topic is deleted");
  });
  await check("admin", "configs: describe and alter", async () => {
    const topic = await createTopic("config", 1, [{ name: "retention.ms", value: "123456" }]);
    const resource = { resourceType: ConfigResourceTypes.TOPIC, resourceName: topic };
    const read = async () => {
      const [{ configs }] = await admin.describeConfigs({ resources: [resource] });
      return Object.fromEntries(configs.map(({ name, value }) => [name, value]));
    };
    await until(
      async () => (await read().catch(() => ({})))["retention.ms"] === "123456",
      "the topic's config override is visible",
    );
    await admin.incrementalAlterConfigs({
      resources: [{
        ...resource,
        configs: [{ name: "retention.ms", configOperation: IncrementalAlterConfigOperationTypes.SET, value: "654321" }],
      }],
    });
    await until(async () => (await read())["retention.ms"] === "654321", "the new value is visible");
    equal((await read())["cleanup.policy"], "delete");
  });
  await check("admin", "delete records, log directories", async () => {
    const topic = await createTopic("trim");
    await withProducer({}, (producer) => producer.send({ messages: numberedMessages(topic, 10) }));
    const [{ partitions }] = await admin.deleteRecords({
      topics: [{ name: topic, partitions: [{ partition: 0, offset: 4n }] }],
    });
    equal(partitions.map(({ lowWatermark }) => lowWatermark), [4], "log start offset");
    const nodes = await admin.describeLogDirs({ topics: [{ name: topic, partitions: [0] }] });
    const replicas = nodes.flatMap(({ results }) => results[0].topics).flatMap(({ partitions }) => partitions);
    equal(replicas.map(({ partitionSize }) => partitionSize > 0n), [true], "replicas with a non-zero size");
  });
}

function deepMessages(error) {
  return [String(error?.message), ...(error?.errors ?? []).map(deepMessages)].join(" ");
}

await produceChecks();
await codecChecks();
await timeChecks();
await idempotentChecks();
await transactionChecks();
await groupChecks();
await rebalanceChecks("rebalance", CLASSIC);
await rebalanceChecks("KIP-848", PROTOCOLS.consumer);
await adminChecks();
await admin.close();
process.exit(0);
