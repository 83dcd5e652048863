"""Runs the aiokafka checks: aiokafka_checks.py HOST:PORT. See test/clients/checks.mjs for the output format."""

import asyncio
import sys
import time

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from aiokafka.admin import AIOKafkaAdminClient, NewPartitions, NewTopic
from aiokafka.admin.config_resource import ConfigResource, ConfigResourceType
from aiokafka.errors import MessageSizeTooLargeError, ProducerFenced

from checks import HEADERS, SHAPES, WAIT_S_MAX, check, equal, fresh, numbered

BASE = {"bootstrap_servers": sys.argv[1]}
TOPIC_ALREADY_EXISTS = 36


class Admin:
    async def __aenter__(self):
        self.client = AIOKafkaAdminClient(**BASE)
        await self.client.start()
        return self.client

    async def __aexit__(self, *_):
        await self.client.close()


async def until(is_done, what):
    end = time.monotonic() + WAIT_S_MAX
    while not await is_done():
        if time.monotonic() > end:
            raise AssertionError(f"timed out after {WAIT_S_MAX} s waiting for: {what}")
        await asyncio.sleep(0.02)


async def create_topic(name, partitions=1, configs=None):
    topic = fresh(f"aiokafka-{name}")
    async with Admin() as admin:
        result = await admin.create_topics([NewTopic(topic, partitions, 1, topic_configs=configs or {})])
        equal([error[1] for error in result.topic_errors], [0], "the error")

        async def has_leaders():
            described = (await admin.describe_topics([topic]))[0]
            return len([one for one in described["partitions"] if one["leader"] >= 0]) == partitions

        await until(has_leaders, "every partition has a leader")
    return topic


async def produce(topic, records, **options):
    """Sends records, given as values or dicts. Raises if any send fails."""
    async with AIOKafkaProducer(**{**BASE, "linger_ms": 2, **options}) as producer:
        sent = [
            await producer.send(topic, **(one if isinstance(one, dict) else {"value": one})) for one in records
        ]
        await asyncio.gather(*sent)


async def take(consumer, count):
    found, end = [], time.monotonic() + WAIT_S_MAX
    while len(found) < count and time.monotonic() < end:
        for records in (await consumer.getmany(timeout_ms=200)).values():
            found.extend(records)
    equal(len(found), count, "the number of records")
    return found


async def read_all(topic, count, **options):
    async with AIOKafkaConsumer(**BASE, fetch_max_wait_ms=100, **options) as consumer:
        consumer.assign([TopicPartition(topic, 0)])
        await consumer.seek_to_beginning()
        return await take(consumer, count)


def values_of(records):
    return [record.value for record in records]


def member(group, topic):
    return AIOKafkaConsumer(
        topic,
        **BASE,
        group_id=group,
        auto_offset_reset="earliest",
        auto_commit_interval_ms=200,
        fetch_max_wait_ms=100,
        session_timeout_ms=10000,
        heartbeat_interval_ms=300,
    )


@check("produce", "edge-case keys and values with acks=all")
async def _():
    topic = await create_topic("shapes")
    await produce(topic, [{"key": key, "value": value} for key, value in SHAPES], acks="all")
    equal([(record.key, record.value) for record in await read_all(topic, len(SHAPES))], SHAPES)


for acks in [1, 0]:

    @check("produce", f"acks {acks}")
    async def _():
        topic = await create_topic(f"acks-{acks}")
        await produce(topic, numbered(1000), acks=acks)
        equal(values_of(await read_all(topic, 1000)), numbered(1000))


@check("produce", "an oversized record is rejected and the next one is accepted")
async def _():
    topic = await create_topic("too-large", configs={"max.message.bytes": "20000"})
    try:
        await produce(topic, [b"a" * 30000])
        raise AssertionError("the oversized record was accepted")
    except MessageSizeTooLargeError:
        pass
    await produce(topic, [b"small"])
    equal(values_of(await read_all(topic, 1)), [b"small"])


@check("headers", "multiple, duplicate, empty and binary headers")
async def _():
    topic = await create_topic("headers")
    await produce(topic, [{"value": b"v", "headers": HEADERS}])
    equal([tuple(header) for header in (await read_all(topic, 1))[0].headers], HEADERS)


for codec in [None, "gzip", "snappy", "lz4", "zstd"]:

    @check("codecs", codec or "none")
    async def _():
        topic = await create_topic(f"codec-{codec or 'none'}")
        values = [value * 20 for value in numbered(2000)]
        await produce(topic, values, compression_type=codec)
        equal(values_of(await read_all(topic, 2000)), values)


@check("idempotent", "10,000 records are stored exactly once and in order")
async def _():
    topic = await create_topic("idempotent")
    await produce(topic, numbered(10000), enable_idempotence=True)
    equal(values_of(await read_all(topic, 10000)), numbered(10000))


def transactional_producer(transactional_id=None):
    return AIOKafkaProducer(**BASE, transactional_id=transactional_id or fresh("aiokafka-transaction"))


async def begin(producer, topics, value):
    """Begins a transaction and sends the value to each topic."""
    await producer.begin_transaction()
    for topic in topics:
        await producer.send_and_wait(topic, value)


async def expect_values(topic, expected, isolation_level="read_committed"):
    equal(values_of(await read_all(topic, len(expected), isolation_level=isolation_level)), expected)


@check("transactional", "commits and aborts are atomic across two topics")
async def _():
    topics = [await create_topic("debits"), await create_topic("credits")]
    async with transactional_producer() as producer:
        for value in [b"first", b"aborted", b"last"]:
            await begin(producer, topics, value)
            await (producer.abort_transaction() if value == b"aborted" else producer.commit_transaction())
    for topic in topics:
        await expect_values(topic, [b"first", b"last"])


@check("transactional", "offsets are committed with the transaction, and discarded if it aborts")
async def _():
    topic, group = await create_topic("offsets"), fresh("aiokafka-offsets")
    partition = TopicPartition(topic, 0)
    async with transactional_producer() as producer:
        for offset, end in [(1, producer.commit_transaction), (2, producer.abort_transaction)]:
            await begin(producer, [topic], b"v")
            await producer.send_offsets_to_transaction({partition: offset}, group)
            await end()
        # The next transaction starts once the previous one is complete.
        await begin(producer, [topic], b"last")
        await producer.commit_transaction()
    async with Admin() as admin:
        equal((await admin.list_consumer_group_offsets(group))[partition].offset, 1, "the committed offset")


@check("transactional", "a new producer fences the previous one and aborts its transaction")
async def _():
    topic, transactional_id = await create_topic("fencing"), fresh("aiokafka-fencing")
    async with transactional_producer(transactional_id) as zombie:
        await begin(zombie, [topic], b"fenced")
        async with transactional_producer(transactional_id) as producer:
            await begin(producer, [topic], b"next")
            await producer.commit_transaction()
        try:
            await zombie.commit_transaction()
            raise AssertionError("the fenced producer committed")
        except ProducerFenced:
            pass
    await expect_values(topic, [b"next"])


@check("read_committed", "stops at an open transaction and skips it once aborted, unlike read_uncommitted")
async def _():
    topic = await create_topic("isolation")
    async with transactional_producer() as producer:
        await produce(topic, [b"before"], acks="all")
        await begin(producer, [topic], b"open")
        await produce(topic, [b"after"], acks="all")
        await expect_values(topic, [b"before"])
        await expect_values(topic, [b"before", b"open", b"after"], "read_uncommitted")
        await producer.abort_transaction()
    await expect_values(topic, [b"before", b"after"])


@check("offsets by time", "by timestamp, earliest and latest; none after the last record")
async def _():
    topic = await create_topic("times")
    start = int(time.time() * 1000) - 100_000
    await produce(topic, [{"value": b"v", "timestamp_ms": start + index * 1000} for index in range(10)])
    partition = TopicPartition(topic, 0)
    found = []
    async with AIOKafkaConsumer(**BASE) as consumer:
        for after in [-1, 0, 3500, 9000, 9001]:
            result = (await consumer.offsets_for_times({partition: start + after}))[partition]
            found.append(None if result is None else result.offset)
        found.append((await consumer.beginning_offsets([partition]))[partition])
        found.append((await consumer.end_offsets([partition]))[partition])
    equal(found, [0, 0, 4, 9, None, 0, 10])


@check("group", "a new member resumes from the committed offsets; list the group and its offsets")
async def _():
    topic, group = await create_topic("group", 3), fresh("aiokafka-group")
    for start in [0, 40]:
        await produce(topic, [{"key": value, "value": value} for value in numbered(40, start)])
        async with member(group, topic) as consumer:
            found = values_of(await take(consumer, 40))
            await consumer.commit()
        equal(sorted(found), sorted(numbered(40, start)))
    async with Admin() as admin:
        offsets = await admin.list_consumer_group_offsets(group)
        equal(sum(one.offset for one in offsets.values()), 80, "the sum of committed offsets")
        equal((group, "consumer") in await admin.list_consumer_groups(), True, "listed")


@check("rebalance", "no record is missed while members join and leave during produce")
async def _():
    topic, group, count = await create_topic("rebalance", 6), fresh("aiokafka-rebalance"), 1000
    seen, stops, members = set(), [], []

    async def read(stop):
        async with member(group, topic) as consumer:
            while not stop.is_set():
                for records in (await consumer.getmany(timeout_ms=100)).values():
                    seen.update(values_of(records))

    def join():
        stops.append(asyncio.Event())
        members.append(asyncio.create_task(read(stops[-1])))

    join()
    async with AIOKafkaProducer(**BASE, linger_ms=2) as producer:
        for index, value in enumerate(numbered(count)):
            await producer.send(topic, value, key=value)
            await asyncio.sleep(0.002)
            if index in (200, 700):
                join()
            if index == 500:
                stops[0].set()

    async def is_complete():
        return len(seen) == count

    try:
        await until(is_complete, "every record")
    finally:
        for stop in stops:
            stop.set()
        await asyncio.gather(*members)


print("none KIP-848: consumer protocol: aiokafka does not implement it", flush=True)


@check("admin", "topics: create, reject a duplicate, add partitions, delete")
async def _():
    topic = await create_topic("admin", 2)
    async with Admin() as admin:
        again = await admin.create_topics([NewTopic(topic, 1, 1)])
        equal([error[1] for error in again.topic_errors], [TOPIC_ALREADY_EXISTS])
        await admin.create_partitions({topic: NewPartitions(5)})

        async def has_grown():
            return len((await admin.describe_topics([topic]))[0]["partitions"]) == 5

        await until(has_grown, "five partitions")
        await admin.delete_topics([topic])

        async def is_deleted():
            return topic not in await admin.list_topics()

        await until(is_deleted, "the topic is deleted")


@check("admin", "configs: describe, set one")
async def _():
    topic = await create_topic("config", configs={"retention.ms": "123456"})
    async with Admin() as admin:

        async def read():
            results = await admin.describe_configs([ConfigResource(ConfigResourceType.TOPIC, topic)])
            return {entry[0]: entry[1] for entry in results[0].resources[0][4]}["retention.ms"]

        equal(await read(), "123456")
        changed = ConfigResource(ConfigResourceType.TOPIC, topic, {"retention.ms": "654321"})
        await admin.alter_configs([changed])

        async def is_set():
            return await read() == "654321"

        await until(is_set, "the new value")
