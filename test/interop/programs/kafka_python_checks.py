"""Runs the kafka-python checks: kafka_python_checks.py HOST:PORT. See test/clients/checks.mjs for the output format."""

import sys
import threading
import time

from kafka import KafkaAdminClient, KafkaConsumer, KafkaProducer, TopicPartition
from kafka.admin import ConfigResource
from kafka.errors import MessageSizeTooLargeError, TopicAlreadyExistsError

from checks import HEADERS, NODES, SHAPES, WAIT_S_MAX, check, equal, fresh, numbered, until

BASE = {"bootstrap_servers": sys.argv[1]}
admin = KafkaAdminClient(**BASE)


def create_topic(name, partitions=1, configs=None):
    topic = fresh(f"kafka-python-{name}")
    spec = {"num_partitions": partitions, "replication_factor": 1, "configs": configs or {}}
    admin.create_topics({topic: spec}, wait_for_metadata=True)
    return topic


def produce(topic, records, **options):
    """Sends records, given as values or dicts. Raises if any send fails."""
    producer = KafkaProducer(**{**BASE, "linger_ms": 2, **options})
    sent = [producer.send(topic, **(one if isinstance(one, dict) else {"value": one})) for one in records]
    producer.flush(WAIT_S_MAX)
    for future in sent:
        future.get(WAIT_S_MAX)
    producer.close()


def take(consumer, count):
    found, end = [], time.monotonic() + WAIT_S_MAX
    while len(found) < count and time.monotonic() < end:
        # One long poll: kafka-python 3.0 can drop an assignment that arrives between two polls.
        for records in consumer.poll(WAIT_S_MAX * 1000).values():
            found.extend(records)
    equal(len(found), count, "the number of records")
    return found


def read_all(topic, count):
    consumer = KafkaConsumer(**BASE, fetch_max_wait_ms=100)
    consumer.assign([TopicPartition(topic, 0)])
    consumer.seek_to_beginning()
    try:
        return take(consumer, count)
    finally:
        consumer.close()


def values_of(records):
    return [record.value for record in records]


def member(group, topic):
    return KafkaConsumer(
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
def _():
    topic = create_topic("shapes")
    produce(topic, [{"key": key, "value": value} for key, value in SHAPES])
    equal([(record.key, record.value) for record in read_all(topic, len(SHAPES))], SHAPES)


for acks in [1, 0]:

    @check("produce", f"acks {acks}")
    def _():
        topic = create_topic(f"acks-{acks}")
        produce(topic, numbered(1000), acks=acks, enable_idempotence=False)
        equal(values_of(read_all(topic, 1000)), numbered(1000))


@check("produce", "an oversized record is rejected and the next one is accepted")
def _():
    topic = create_topic("too-large", configs={"max.message.bytes": "20000"})
    try:
        produce(topic, [b"a" * 30000])
        raise AssertionError("the oversized record was accepted")
    except MessageSizeTooLargeError:
        pass
    produce(topic, [b"small"])
    equal(values_of(read_all(topic, 1)), [b"small"])


@check("headers", "multiple, duplicate, empty and binary headers")
def _():
    topic = create_topic("headers")
    produce(topic, [{"value": b"v", "headers": HEADERS}])
    equal([tuple(header) for header in read_all(topic, 1)[0].headers], HEADERS)


for codec in [None, "gzip", "snappy", "lz4", "zstd"]:

    @check("codecs", codec or "none")
    def _():
        topic = create_topic(f"codec-{codec or 'none'}")
        values = [value * 20 for value in numbered(2000)]
        produce(topic, values, compression_type=codec)
        equal(values_of(read_all(topic, 2000)), values)


@check("idempotent", "10,000 records are stored exactly once and in order")
def _():
    topic = create_topic("idempotent")
    produce(topic, numbered(10000), enable_idempotence=True)
    equal(values_of(read_all(topic, 10000)), numbered(10000))


@check("offsets by time", "by timestamp, earliest and latest; none after the last record")
def _():
    topic = create_topic("times")
    start = int(time.time() * 1000) - 100_000
    produce(topic, [{"value": b"v", "timestamp_ms": start + index * 1000} for index in range(10)])
    partition = TopicPartition(topic, 0)
    consumer = KafkaConsumer(**BASE)
    found = []
    for after in [-1, 0, 3500, 9000, 9001]:
        result = consumer.offsets_for_times({partition: start + after})[partition]
        found.append(None if result is None else result.offset)
    ends = [consumer.beginning_offsets([partition])[partition], consumer.end_offsets([partition])[partition]]
    consumer.close()
    equal(found + ends, [0, 0, 4, 9, None, 0, 10])


@check("group", "a new member resumes from the committed offsets; list, describe, delete the group")
def _():
    topic, group = create_topic("group", 3), fresh("kafka-python-group")
    for start in [0, 40]:
        produce(topic, [{"key": value, "value": value} for value in numbered(40, start)])
        consumer = member(group, topic)
        found = values_of(take(consumer, 40))
        consumer.commit()
        consumer.close()
        equal(sorted(found), sorted(numbered(40, start)))
    offsets = admin.list_group_offsets({group: None})[group]
    equal(sum(one.offset for one in offsets.values()), 80, "the sum of committed offsets")
    equal(group in str(admin.list_groups()), True, "listed")
    admin.delete_groups([group])
    equal(group in str(admin.list_groups()), False, "listed after the deletion")


@check("rebalance", "no record is missed while members join and leave during produce")
def _():
    topic, group, count = create_topic("rebalance", 6), fresh("kafka-python-rebalance"), 1000
    seen, stops, threads, failures = set(), [], [], []

    def read(stop):
        consumer = member(group, topic)
        try:
            while not stop.is_set():
                for records in consumer.poll(1000).values():
                    seen.update(values_of(records))
        except Exception as error:
            failures.append(error)
        finally:
            consumer.close()

    def join():
        stops.append(threading.Event())
        threads.append(threading.Thread(target=read, args=(stops[-1],)))
        threads[-1].start()

    join()
    producer = KafkaProducer(**BASE, linger_ms=2)
    for index, value in enumerate(numbered(count)):
        producer.send(topic, value, key=value)
        time.sleep(0.002)
        if index in (200, 700):
            join()
        if index == 500:
            stops[0].set()
    producer.close()
    try:
        until(lambda: len(seen) == count, lambda: f"{len(seen)} of {count} records, {failures}")
    finally:
        for stop in stops:
            stop.set()
        for thread in threads:
            thread.join()
    equal(failures, [])


@check("admin", "topics: create, reject a duplicate, add partitions, delete")
def _():
    topic = create_topic("admin", 2)
    try:
        admin.create_topics({topic: {"num_partitions": 1, "replication_factor": 1}})
        raise AssertionError("the duplicate topic was not rejected")
    except TopicAlreadyExistsError:
        pass
    admin.create_partitions({topic: 5})
    until(lambda: len(admin.describe_topics([topic])[0]["partitions"]) == 5, lambda: "five partitions")
    admin.delete_topics([topic])
    until(lambda: topic not in admin.list_topics(), lambda: "the topic is deleted")


@check("admin", "configs: describe, set one")
def _():
    topic = create_topic("config", configs={"retention.ms": "123456"})

    def read():
        return str(admin.describe_configs([ConfigResource("topic", topic)])["topic"][topic]["retention.ms"])

    equal("123456" in read(), True, "described")
    admin.alter_configs([ConfigResource("topic", topic, {"retention.ms": "654321"})])
    until(lambda: "654321" in read(), read)


@check("admin", "delete records, describe the cluster")
def _():
    topic = create_topic("trim")
    produce(topic, numbered(10))
    partition = TopicPartition(topic, 0)
    admin.delete_records({partition: 4})
    consumer = KafkaConsumer(**BASE)
    equal(consumer.beginning_offsets([partition])[partition], 4)
    consumer.close()
    equal(len(admin.describe_cluster()["brokers"]), NODES)
