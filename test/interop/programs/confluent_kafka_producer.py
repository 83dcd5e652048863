"""A confluent-kafka-python (librdkafka) producer for test/faults/cluster/producer_program.ts."""

import os
import sys
import threading

from confluent_kafka import Producer

addresses, topic, partitions, name = sys.argv[1:]
settings = {"bootstrap.servers": addresses, "enable.idempotence": True, "log_level": 0}
if "REQUEST_TIMEOUT_MS" in os.environ:
    # librdkafka only passes request.timeout.ms to the broker. The client-side timeout is socket.timeout.ms.
    settings["request.timeout.ms"] = settings["socket.timeout.ms"] = os.environ["REQUEST_TIMEOUT_MS"]
producer = Producer(settings)
stopping = threading.Event()


def wait_for_end():
    sys.stdin.read()
    stopping.set()


def send(number):
    def report(error, message):
        line = f"error {error}" if error is not None else f"{message.partition()} {message.offset()} {number}"
        print(line, flush=True)

    producer.produce(topic, f"{name} {number}", partition=number % int(partitions), on_delivery=report)


threading.Thread(target=wait_for_end, daemon=True).start()
number = 0
while not stopping.is_set():
    send(number)
    number += 1
    producer.poll(0)
    stopping.wait(0.01)
left = producer.flush(60)
if left > 0:
    print(f"error {left} records got no response", flush=True)
