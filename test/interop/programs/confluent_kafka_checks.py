"""Runs the confluent-kafka-python (latest librdkafka) checks: confluent_kafka_checks.py HOST:PORT.

See test/clients/checks.mjs for the output format.
"""

import sys
import threading
import time

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka import ConsumerGroupTopicPartitions, ConsumerGroupState, ConsumerGroupType, IsolationLevel
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewPartitions,
    NewTopic,
    OffsetSpec,
)

import checks
from checks import WAIT_S_MAX, check, equal, until

BROKER = sys.argv[1]
BASE = {"bootstrap.servers": BROKER, "log_level": 0}
admin = AdminClient(BASE)


def fresh(name):
    return checks.fresh(f"confluent-{name}")


def numbered(count, start=0):
    return [value.decode() for value in checks.numbered(count, start)]


def results_of(futures):
    return {key: future.result(WAIT_S_MAX) for key, future in futures.items()}


def create_topic(name, partitions=1, config=None):
    topic = fresh(name)
    results_of(admin.create_topics([NewTopic(topic, partitions, 1, config=config or {})]))
    until(lambda: len(metadata_of(topic)) == partitions, lambda: "every partition has a leader")
    return topic


def metadata_of(topic):
    found = admin.list_topics(topic, timeout=10).topics[topic].partitions
    return [partition for partition in found.values() if partition.leader >= 0]


def produce(topic, records, **options):
    """Sends records, given as values or dicts. Raises on any delivery error. Returns (partition, offset) pairs."""
    failures, delivered = [], []

    def report(error, message):
        if error is not None:
            failures.append(error)
        else:
            delivered.append((message.partition(), message.offset()))

    producer = Producer({**BASE, "linger.ms": 2, **options})
    for record in records:
        fields = record if isinstance(record, dict) else {"value": record}
        producer.produce(topic, on_delivery=report, **fields)
        producer.poll(0)
    left = producer.flush(WAIT_S_MAX)
    if failures or left:
        raise AssertionError(f"{left} not delivered, {failures[:1]}")
    return delivered


def member(group, topic, **options):
    consumer = Consumer({
        **BASE,
        "group.id": group,
        "auto.offset.reset": "earliest",
        "auto.commit.interval.ms": 200,
        "fetch.wait.max.ms": 100,
        **options,
    })
    consumer.subscribe([topic])
    return consumer


CLASSIC = {"session.timeout.ms": 10000, "heartbeat.interval.ms": 300}
CONSUMER = {"group.protocol": "consumer"}


def take(consumer, count):
    messages = []
    end = time.monotonic() + WAIT_S_MAX
    while len(messages) < count and time.monotonic() < end:
        message = consumer.poll(0.2)
        if message is None:
            continue
        if message.error():
            if message.error().retriable() or message.error().code() == KafkaError.UNKNOWN_TOPIC_OR_PART:
                continue
            raise KafkaException(message.error())
        messages.append(message)
    equal(len(messages), count, "the number of records")
    return messages


def read_all(topic, count, partitions=1, **options):
    own = {"group.id": fresh("read"), "enable.auto.commit": False, "fetch.wait.max.ms": 100}
    consumer = Consumer({**BASE, **own, **options})
    consumer.assign([TopicPartition(topic, partition, 0) for partition in range(partitions)])
    try:
        return take(consumer, count)
    finally:
        consumer.close()


def values_of(messages):
    return [message.value().decode() for message in messages]


@check("produce", "edge-case keys and values with acks=all")
def _():
    topic = create_topic("shapes")
    records = [
        {"key": b"plain", "value": b"value"},
        {"key": None, "value": b"without a key"},
        {"key": b"tombstone", "value": None},
        {"key": b"", "value": b""},
        {"key": "ключ".encode(), "value": bytes(range(256))},
        {"key": b"large", "value": b"Sentinel " * 20000},
    ]
    produce(topic, records)
    found = [{"key": message.key(), "value": message.value()} for message in read_all(topic, len(records))]
    equal(found, records)


for acks in ["1", "0"]:

    @check("produce", f"acks {acks}")
    def _():
        topic = create_topic(f"acks-{acks}")
        produce(topic, numbered(1000), acks=acks)
        equal(values_of(read_all(topic, 1000)), numbered(1000))


@check("produce", "topic auto-creation")
def _():
    topic = fresh("created-by-producing")
    produce(topic, numbered(1))
    equal(values_of(read_all(topic, 1, len(metadata_of(topic)))), numbered(1))


@check("produce", "an oversized record is rejected and the next one is accepted")
def _():
    topic = create_topic("too-large", config={"max.message.bytes": "20000"})
    try:
        produce(topic, ["a" * 30000])
        raise AssertionError("the oversized record was accepted")
    except AssertionError as error:
        if "MSG_SIZE_TOO_LARGE" not in str(error):
            raise
    produce(topic, ["small"])
    equal(values_of(read_all(topic, 1)), ["small"])


@check("headers", "multiple, duplicate, null, empty and binary headers")
def _():
    topic = create_topic("headers")
    headers = [("one", b"1"), ("one", b"2"), ("null", None), ("empty", b""), ("имя", bytes([0, 255]))]
    produce(topic, [{"value": b"v", "headers": headers}, {"value": b"none"}])
    first, second = read_all(topic, 2)
    equal(first.headers(), headers)
    equal(second.headers(), None)


for codec in ["none", "gzip", "snappy", "lz4", "zstd"]:

    @check("codecs", codec)
    def _():
        topic = create_topic(f"codec-{codec}")
        values = [value * 20 for value in numbered(5000)]
        produce(topic, values, **{"compression.type": codec})
        equal(values_of(read_all(topic, 5000)), values)


@check("idempotent", "50,000 records are stored exactly once and in order")
def _():
    topic = create_topic("idempotent")
    produce(topic, numbered(50000), **{"enable.idempotence": True})
    equal(values_of(read_all(topic, 50000)), numbered(50000))


@check("offsets by time", "by timestamp, earliest, latest and max timestamp; none after the last record")
def _():
    topic = create_topic("times")
    start = int(time.time() * 1000) - 100_000
    produce(topic, [{"value": str(index), "timestamp": start + index * 1000} for index in range(10)])
    consumer = Consumer({**BASE, "group.id": fresh("times")})
    times = [start - 1, start, start + 3500, start + 9000, start + 9001]
    found = [consumer.offsets_for_times([TopicPartition(topic, 0, at)], timeout=10)[0].offset for at in times]
    consumer.close()
    equal(found[:4], [0, 0, 4, 9])
    equal(found[4] in (-1, -1001), True, f"after the last: {found[4]}")
    specs = [OffsetSpec.earliest(), OffsetSpec.latest(), OffsetSpec.max_timestamp(), OffsetSpec.for_timestamp(start + 1)]
    listed = [results_of(admin.list_offsets({TopicPartition(topic, 0): spec})) for spec in specs]
    equal([list(result.values())[0].offset for result in listed], [0, 10, 9, 1], "listed offsets")


def transactional_producer(transactional_id=None):
    producer = Producer({**BASE, "transactional.id": transactional_id or fresh("transaction")})
    producer.init_transactions(WAIT_S_MAX)
    return producer


def begin(producer, topics, value):
    """Begins a transaction and sends the value to each topic."""
    producer.begin_transaction()
    for topic in topics:
        # Without metadata, librdkafka waits up to a second before it sends to a new topic.
        producer.list_topics(topic, WAIT_S_MAX)
        producer.produce(topic, value)
    equal(producer.flush(WAIT_S_MAX), 0, "not delivered")


def expect_values(topic, expected, isolation="read_committed"):
    equal(values_of(read_all(topic, len(expected), **{"isolation.level": isolation})), expected)


@check("transactional", "commits and aborts are atomic across two topics")
def _():
    topics, producer = [create_topic("debits"), create_topic("credits")], transactional_producer()
    for value in ["first", "aborted", "last"]:
        begin(producer, topics, value)
        (producer.abort_transaction if value == "aborted" else producer.commit_transaction)(WAIT_S_MAX)
    for topic in topics:
        expect_values(topic, ["first", "last"])


for capability, options in {"transactional": CLASSIC, "KIP-848": CONSUMER}.items():

    @check(capability, "offsets are committed with the transaction, and discarded if it aborts")
    def _():
        source, output, producer = create_topic("input"), create_topic("output"), transactional_producer()
        produce(source, numbered(2))
        consumer = member(fresh("offsets"), source, **options, **{"enable.auto.commit": False})
        for message, end in zip(take(consumer, 2), [producer.commit_transaction, producer.abort_transaction]):
            begin(producer, [output], message.value())
            offsets = [TopicPartition(source, 0, message.offset() + 1)]
            producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), WAIT_S_MAX)
            end(WAIT_S_MAX)
        equal(consumer.committed([TopicPartition(source, 0)], WAIT_S_MAX)[0].offset, 1, "the committed offset")
        consumer.close()


@check("transactional", "a new producer fences the previous one and aborts its transaction")
def _():
    topic, transactional_id = create_topic("fencing"), fresh("fencing")
    zombie = transactional_producer(transactional_id)
    begin(zombie, [topic], "fenced")
    producer = transactional_producer(transactional_id)
    begin(producer, [topic], "next")
    producer.commit_transaction(WAIT_S_MAX)
    try:
        zombie.commit_transaction(WAIT_S_MAX)
        raise AssertionError("the fenced producer committed")
    except KafkaException as error:
        equal(error.args[0].code(), KafkaError._FENCED, "the error")
    expect_values(topic, ["next"])


@check("read_committed", "stops at an open transaction and skips it once aborted, unlike read_uncommitted")
def _():
    topic, producer = create_topic("isolation"), transactional_producer()
    produce(topic, ["before"])
    begin(producer, [topic], "open")
    produce(topic, ["after"])
    request = {TopicPartition(topic, 0): OffsetSpec.latest()}
    ends = results_of(admin.list_offsets(request, isolation_level=IsolationLevel.READ_COMMITTED))
    equal([end.offset for end in ends.values()], [1], "the last stable offset")
    expect_values(topic, ["before", "open", "after"], "read_uncommitted")
    producer.abort_transaction(WAIT_S_MAX)
    expect_values(topic, ["before", "after"])


@check("KIP-848", "a regex subscription with the range assignor; describe the group")
def _():
    topic, group = create_topic("regex", 2), fresh("regex")
    create_topic("regex")
    produce(topic, numbered(5))
    consumer = member(group, f"^{topic[:-1]}.", **CONSUMER, **{"group.remote.assignor": "range"})
    take(consumer, 5)
    described = results_of(admin.describe_consumer_groups([group]))[group]
    equal((described.type, described.partition_assignor), (ConsumerGroupType.CONSUMER, "range"), "the group")
    assigned = [(one.topic, one.partition) for one in described.members[0].assignment.topic_partitions]
    equal(sorted(assigned), [(topic, 0), (topic, 1)], "the assignment")
    consumer.close()


for capability, options in {"group": CLASSIC, "KIP-848": CONSUMER}.items():

    @check(capability, "a new member resumes from the committed offsets")
    def _():
        topic, group = create_topic("group", 3), fresh("group")
        for start in [0, 40]:
            produce(topic, [{"key": value, "value": value} for value in numbered(40, start)])
            consumer = member(group, topic, **options)
            found = values_of(take(consumer, 40))
            consumer.commit(asynchronous=False)
            consumer.close()
            equal(sorted(found), sorted(numbered(40, start)))


@check("group", "list, describe, fetch and alter offsets, delete the group")
def _():
    topic, group = create_topic("group-admin"), fresh("group-admin")
    produce(topic, numbered(5))
    consumer = member(group, topic, **CLASSIC)
    take(consumer, 5)
    consumer.commit(asynchronous=False)
    listed = admin.list_consumer_groups().result(WAIT_S_MAX).valid
    equal([one.state for one in listed if one.group_id == group], [ConsumerGroupState.STABLE], "listed")
    described = results_of(admin.describe_consumer_groups([group]))[group]
    equal((described.state, len(described.members)), (ConsumerGroupState.STABLE, 1), "described")
    consumer.close()
    request = [ConsumerGroupTopicPartitions(group)]
    found = results_of(admin.list_consumer_group_offsets(request))[group]
    equal([one.offset for one in found.topic_partitions], [5], "committed")
    moved = ConsumerGroupTopicPartitions(group, [TopicPartition(topic, 0, 2)])
    results_of(admin.alter_consumer_group_offsets([moved]))
    consumer = member(group, topic, **CLASSIC)
    equal(values_of(take(consumer, 3)), numbered(3, 2), "records after the offset reset")
    consumer.close()
    results_of(admin.delete_consumer_groups([group]))
    listed = admin.list_consumer_groups().result(WAIT_S_MAX).valid
    equal([one for one in listed if one.group_id == group], [], "listed after the deletion")


def rebalance(options):
    topic, group, count = create_topic("rebalance", 6), fresh("rebalance"), 1500
    seen, stops, threads, failures = set(), [], [], []

    def read(stop):
        consumer = member(group, topic, **options)
        try:
            while not stop.is_set():
                message = consumer.poll(0.1)
                if message is not None and not message.error():
                    seen.add(message.value().decode())
        except Exception as error:
            failures.append(error)
        finally:
            consumer.close()

    def join():
        stops.append(threading.Event())
        threads.append(threading.Thread(target=read, args=(stops[-1],)))
        threads[-1].start()

    join()
    producer = Producer({**BASE, "linger.ms": 2})
    for index, value in enumerate(numbered(count)):
        producer.produce(topic, value, key=value)
        producer.poll(0.002)
        if index in (400, 1000):
            join()
        if index == 700:
            stops[0].set()
    equal(producer.flush(WAIT_S_MAX), 0, "not delivered")
    try:
        until(lambda: len(seen) == count, lambda: f"{len(seen)} of {count} records, {failures}")
    finally:
        for stop in stops:
            stop.set()
        for thread in threads:
            thread.join()
    equal(failures, [])


for name, options in {
    "eager": CLASSIC,
    "cooperative": {**CLASSIC, "partition.assignment.strategy": "cooperative-sticky"},
    "consumer protocol": CONSUMER,
}.items():
    capability = "KIP-848" if options is CONSUMER else "rebalance"

    @check(capability, f"{name}: no record is missed while members join and leave during produce")
    def _():
        rebalance(options)


@check("admin", "topics: create, reject a duplicate, describe, add partitions, delete")
def _():
    topic = create_topic("admin", 2, {"retention.ms": "123456"})
    try:
        results_of(admin.create_topics([NewTopic(topic, 1, 1)]))
        raise AssertionError("the duplicate topic was not rejected")
    except KafkaException as error:
        equal(error.args[0].code(), KafkaError.TOPIC_ALREADY_EXISTS)
    results_of(admin.create_partitions([NewPartitions(topic, 5)]))
    until(lambda: len(metadata_of(topic)) == 5, lambda: "five partitions")
    results_of(admin.delete_topics([topic]))
    until(lambda: topic not in admin.list_topics(timeout=10).topics, lambda: "the topic is deleted")


@check("admin", "configs: describe, set and delete one")
def _():
    topic = create_topic("config", 1, {"retention.ms": "123456"})
    resource = ConfigResource(ConfigResource.Type.TOPIC, topic)

    def read():
        return results_of(admin.describe_configs([resource]))[resource]

    equal(read()["retention.ms"].value, "123456")

    def alter(operation, value):
        entry = ConfigEntry("retention.ms", value, incremental_operation=operation)
        changed = ConfigResource(ConfigResource.Type.TOPIC, topic, incremental_configs=[entry])
        results_of(admin.incremental_alter_configs([changed]))

    alter(AlterConfigOpType.SET, "654321")
    until(lambda: read()["retention.ms"].value == "654321", lambda: "the new value")
    alter(AlterConfigOpType.DELETE, None)
    until(lambda: read()["retention.ms"].value == "604800000", lambda: "the default")


@check("admin", "delete records, describe the cluster")
def _():
    topic = create_topic("trim")
    produce(topic, numbered(10))
    found = results_of(admin.delete_records([TopicPartition(topic, 0, 4)]))
    equal([one.low_watermark for one in found.values()], [4])
    cluster = admin.describe_cluster().result(WAIT_S_MAX)
    equal(cluster.controller.id in [node.id for node in cluster.nodes], True, "the controller is a broker")
