"""Prints the first values of partition 0: read.py CLIENT HOST:PORT TOPIC COUNT."""

import asyncio
import sys

client, address, topic, count = *sys.argv[1:4], int(sys.argv[4])


def kafka_python():
    from kafka import KafkaConsumer, TopicPartition

    consumer = KafkaConsumer(bootstrap_servers=address, auto_offset_reset="earliest")
    consumer.assign([TopicPartition(topic, 0)])
    values = [next(consumer).value for _ in range(count)]
    consumer.close()
    return values


async def aiokafka():
    from aiokafka import AIOKafkaConsumer, TopicPartition

    async with AIOKafkaConsumer(bootstrap_servers=address, auto_offset_reset="earliest") as consumer:
        consumer.assign([TopicPartition(topic, 0)])
        return [(await consumer.getone()).value for _ in range(count)]


def confluent_kafka():
    from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

    consumer = Consumer({"bootstrap.servers": address, "group.id": "unused", "enable.auto.commit": False})
    consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
    return [message.value() for message in consumer.consume(count)]


readers = {"kafka-python": kafka_python, "confluent-kafka-python": confluent_kafka}
for value in asyncio.run(aiokafka()) if client == "aiokafka" else readers[client]():
    print(value.decode())
