"""Generates load with confluent-kafka-python (librdkafka). Usage: confluent_load.py HOST:PORT JSON

JSON is one of the commands on the left. The result on the right is printed as one line of JSON:
  {"do": "create", "topic", "partitions", "config", "replicas"}  {}: "replicas" is optional
  {"do": "delete", "topic"}                                      {}
  {"do": "produce", "topic", "bytes", "seconds"}                 {"records", "seconds"}: with acks=all
  {"do": "consume", "topic", "partitions", "records"}            {"records", "bytes", "seconds"}
  {"do": "latency", "topic", "rate", "seconds"}                  {"p50", "p99", "records"}: ms from send to poll
  {"do": "spread", "topic", "partitions", "rate", "seconds"}     {"p50", "p99", "records"}: ms until acknowledged
Each command also accepts "client", an object with additional librdkafka settings.
"""

import json
import struct
import sys
import threading
import time

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

BASE = {"bootstrap.servers": sys.argv[1], "log_level": 0}
WAIT_S_MAX = 60


def settle(futures):
    for future in futures.values():
        future.result(WAIT_S_MAX)


def create(topic, partitions, config, replicas=1):
    admin = AdminClient(BASE)
    settle(admin.create_topics([NewTopic(topic, partitions, replicas, config=config)]))
    end = time.monotonic() + WAIT_S_MAX
    while time.monotonic() < end:
        found = admin.list_topics(topic, timeout=10).topics[topic].partitions
        if sum(partition.leader >= 0 for partition in found.values()) == partitions:
            return {}
        time.sleep(0.05)
    raise TimeoutError(topic)


def delete(topic):
    admin = AdminClient(BASE)
    settle(admin.delete_topics([topic]))
    return {}


def produce(topic, bytes, seconds):
    failures = []
    producer = Producer({
        "acks": "all",
        "linger.ms": 5,
        "batch.size": 1_000_000,
        "queue.buffering.max.messages": 200_000,
        "delivery.report.only.error": True,
        "on_delivery": lambda error, _: failures.append(error),
        **BASE,
    })
    value = (b"Sentinel 0123456789 abcdefghijklmnopqrstuvwxyz " * (bytes // 40 + 1))[:bytes]
    start = time.monotonic()
    count = 0
    while time.monotonic() - start < seconds:
        for _ in range(500):
            while True:
                try:
                    producer.produce(topic, value)
                    break
                except BufferError:
                    producer.poll(0.01)
        count += 500
        producer.poll(0)
    left = producer.flush(WAIT_S_MAX)
    if left or failures:
        raise RuntimeError(f"{left} records were not delivered; first error: {failures[:1]}")
    return {"records": count, "seconds": time.monotonic() - start}


def consume(topic, partitions, records):
    consumer = Consumer({**BASE, "group.id": "bench", "enable.auto.commit": False, "fetch.message.max.bytes": 4_000_000,
                         "queued.min.messages": 1_000_000, "queued.max.messages.kbytes": 131_072})
    consumer.assign([TopicPartition(topic, partition, 0) for partition in range(partitions)])
    start = time.monotonic()
    count = size = 0
    while count < records and time.monotonic() - start < WAIT_S_MAX:
        for message in consumer.consume(10_000, 0.5):
            if message.error():
                raise RuntimeError(message.error())
            count += 1
            size += len(message)
    seconds = time.monotonic() - start
    consumer.close()
    if count < records:
        raise RuntimeError(f"Consumed only {count} of {records} records")
    return {"records": count, "bytes": size, "seconds": seconds}


def latency(topic, rate, seconds):
    total = rate * seconds
    found = []
    consumer = Consumer({**BASE, "group.id": "bench", "enable.auto.commit": False, "fetch.wait.max.ms": 500})
    consumer.assign([TopicPartition(topic, 0, 0)])

    def read():
        while len(found) < total:
            # Poll single messages, because consume() would wait for a full batch.
            message = consumer.poll(1.0)
            if message is not None:
                found.append(time.monotonic_ns() - struct.unpack_from(">q", message.value())[0])

    reader = threading.Thread(target=read, daemon=True)
    reader.start()
    producer = Producer({**BASE, "acks": "all", "linger.ms": 1})
    start = time.monotonic()
    padding = b"x" * 92
    for sent in range(total):
        ahead = start + sent / rate - time.monotonic()
        if ahead > 0.001:
            time.sleep(ahead)
        producer.produce(topic, struct.pack(">q", time.monotonic_ns()) + padding, partition=0)
        producer.poll(0)
    producer.flush(WAIT_S_MAX)
    reader.join(WAIT_S_MAX)
    # Discard the first second, which includes connection setup and JIT warm-up.
    counted = sorted(found[rate:])
    if len(found) < total:
        raise RuntimeError(f"Consumed only {len(found)} of {total} records")
    at = lambda share: counted[min(len(counted) - 1, int(len(counted) * share))] / 1e6
    return {"p50": at(0.5), "p99": at(0.99), "records": len(counted)}


def spread(topic, partitions, rate, seconds):
    """Sends 1 KB records to the partitions in turn, at a fixed rate and with librdkafka's defaults."""
    total = rate * seconds
    found, failures = [], []
    producer = Producer(BASE)
    producer.list_topics(topic, timeout=WAIT_S_MAX)
    start = time.monotonic()
    for sent in range(total):
        due = start + sent / rate
        time.sleep(max(0, due - time.monotonic()))

        # Measure from the time at which the record was due, so that a stalled sender does not hide latency.
        def delivered(error, _, due=due):
            if error:
                failures.append(error)
            found.append((due, time.monotonic() - due))

        producer.produce(topic, b"x" * 1000, partition=sent % partitions, on_delivery=delivered)
        producer.poll(0)
    left = producer.flush(WAIT_S_MAX)
    if left or failures:
        raise RuntimeError(f"{left} records were not delivered; first error: {failures[:1]}")
    # Discard the first second, which includes connection setup.
    counted = sorted(took for due, took in found if due >= start + 1)
    at = lambda share: counted[int(len(counted) * share)] * 1e3
    return {"p50": at(0.5), "p99": at(0.99), "records": len(counted)}


options = json.loads(sys.argv[2])
BASE.update(options.pop("client", {}))
commands = {command.__name__: command for command in [create, delete, produce, consume, latency, spread]}
run = commands[options.pop("do")]
print(json.dumps(run(**options)))
