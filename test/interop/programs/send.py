"""Produces each line of stdin: send.py CLIENT HOST:PORT TOPIC USER PASSWORD. Fails on a client error."""

import asyncio
import os
import ssl
import sys

client, address, topic, user, password = sys.argv[1:]
values = [line.encode() for line in sys.stdin.read().splitlines()]
BATCH_BYTES = 50_000
MECHANISM = os.environ.get("SEND_MECHANISM", "PLAIN")
CA, IDENTITY = os.environ.get("SEND_CA"), os.environ.get("SEND_IDENTITY")
PROTOCOL = ("SASL_" if MECHANISM else "") + ("SSL" if CA else "PLAINTEXT")
TLS = ssl.create_default_context(cafile=CA) if CA else None
if IDENTITY:
    TLS.load_cert_chain(IDENTITY)
SASL = {
    "bootstrap_servers": address,
    "security_protocol": PROTOCOL,
    "ssl_context": TLS,
    "sasl_mechanism": MECHANISM or "PLAIN",
    "sasl_plain_username": user,
    "sasl_plain_password": password,
}


def kafka_python():
    from kafka import KafkaProducer

    producer = KafkaProducer(**SASL, batch_size=BATCH_BYTES)
    for future in [producer.send(topic, value) for value in values]:
        future.get(60)
    producer.close()


async def aiokafka():
    from aiokafka import AIOKafkaProducer

    async with AIOKafkaProducer(**SASL, max_batch_size=BATCH_BYTES) as producer:
        for future in [await producer.send(topic, value) for value in values]:
            await future


def confluent_kafka():
    from confluent_kafka import Producer

    errors = []
    producer = Producer({
        "bootstrap.servers": address,
        "security.protocol": PROTOCOL,
        **({"sasl.mechanism": MECHANISM, "sasl.username": user, "sasl.password": password} if MECHANISM else {}),
        **({"ssl.ca.location": CA} if CA else {}),
        **({"ssl.certificate.location": IDENTITY, "ssl.key.location": IDENTITY} if IDENTITY else {}),
        "batch.size": BATCH_BYTES,
    })
    for value in values:
        producer.produce(topic, value, on_delivery=lambda error, _: error and errors.append(error))
    left = producer.flush(60)
    if errors or left > 0:
        sys.exit(f"{left} not delivered, {errors[:1]}")


if client == "aiokafka":
    asyncio.run(aiokafka())
else:
    {"kafka-python": kafka_python, "confluent-kafka-python": confluent_kafka}[client]()
