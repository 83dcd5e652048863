"""Produces and consumes with librdkafka's OIDC support until it is killed. Prints each value that it consumes.

Arguments: the broker, the token endpoint, and the name of the OAuth client, topic and group.
"""
import itertools
import sys
import time

from confluent_kafka import Consumer, KafkaException, Producer

address, endpoint, name = sys.argv[1:]
settings = {
    "bootstrap.servers": address,
    "client.id": name,
    "security.protocol": "SASL_PLAINTEXT",
    "sasl.mechanism": "OAUTHBEARER",
    "sasl.oauthbearer.method": "oidc",
    "sasl.oauthbearer.token.endpoint.url": endpoint,
    "sasl.oauthbearer.client.id": name,
    "sasl.oauthbearer.client.secret": "secret",
    "sasl.oauthbearer.scope": name,
}


def check(error, _message):
    if error is not None:
        raise KafkaException(error)


producer = Producer({**settings, "enable.idempotence": True})
consumer = Consumer({**settings, "group.id": name, "auto.offset.reset": "earliest"})
consumer.subscribe([name])
for number in itertools.count():
    producer.produce(name, str(number), on_delivery=check)
    producer.flush()
    for message in consumer.consume(100, 0):
        check(message.error(), message)
        print(message.value().decode(), flush=True)
    time.sleep(0.1)
