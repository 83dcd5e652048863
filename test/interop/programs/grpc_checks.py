"""Runs the grpcio checks: grpc_checks.py PROCESS_ID ADDRESS. The last check stops the broker."""

import os
import signal
import sys
import threading
import time

import grpc
import sentinel_pb2 as pb
import sentinel_pb2_grpc as rpc
from checks import WAIT_S_MAX, check, equal
from google.protobuf import descriptor_pb2
from grpc_health.v1 import health_pb2, health_pb2_grpc
from grpc_reflection.v1alpha.proto_reflection_descriptor_database import ProtoReflectionDescriptorDatabase

PROCESS_ID, ADDRESS = int(sys.argv[1]), sys.argv[2]
MIB = 1024 * 1024

channel = grpc.insecure_channel(ADDRESS, options=[("grpc.max_send_message_length", 64 * MIB)])
log = rpc.SentinelStub(channel)


def produce(topic, values, **more):
    request = pb.ProduceRequest(topic=topic, records=[pb.Record(value=value) for value in values], acks=pb.ProduceRequest.ALL)
    return log.Produce(request, timeout=WAIT_S_MAX, **more).base_offset


def consume(topic, offset=0, timeout=WAIT_S_MAX, **more):
    return log.Consume(pb.ConsumeRequest(topic=topic, offset=offset), timeout=timeout, **more)


def status(call):
    """Returns the status code and details of a call."""
    try:
        call()
    except grpc.RpcError as error:
        return f"{error.code().name} {error.details()}"
    return "OK"


def ensure(condition, what):
    if not condition:
        raise AssertionError(f"expected: {what}")


def resident_bytes():
    with open(f"/proc/{PROCESS_ID}/statm") as file:
        return int(file.read().split()[1]) * os.sysconf("SC_PAGE_SIZE")


@check("unary", "records round-trip with key, timestamp and offset")
def unary_and_stream():
    record = pb.Record(key=b"k", value=b"v", timestamp=1765990000123000000)
    first = log.Produce(pb.ProduceRequest(topic="unary", records=[record] * 3, acks=2), timeout=WAIT_S_MAX)
    equal([first.base_offset, first.timestamp], [0, record.timestamp], "the first response")
    equal(produce("unary", [b"w"]), 3, "the next offset")
    found = [(one.key, one.value, one.offset) for one in consume("unary", 2)]
    equal(found, [(b"k", b"v", 2), (b"", b"w", 3)], "the records")


@check("status", "errors have the expected codes and messages")
def errors():
    equal(status(lambda: produce("", [b"v"])), "INVALID_ARGUMENT topic is required")
    equal(status(lambda: list(consume("nö"))), "NOT_FOUND topic nö not found")
    raw = channel.unary_unary("/sentinel.Sentinel/Produce")
    ensure(status(lambda: raw(b"\xff\xff", timeout=WAIT_S_MAX)).startswith("INVALID_ARGUMENT"), "garbage is rejected")
    nope = channel.unary_unary("/sentinel.Sentinel/Nope")
    ensure(status(lambda: nope(b"", timeout=WAIT_S_MAX)).startswith("UNIMPLEMENTED"), "an unknown method is rejected")


@check("stream", "2,000 records in order")
def many_records():
    produce("many", [b"x" * 100] * 2_000)
    equal([one.offset for one in consume("many")], list(range(2_000)), "the offsets")


@check("deadline", "a stream ends at its deadline")
def deadline():
    start = time.monotonic()
    call = consume("many", -1, 0.5, metadata=[("sentinel-follow", "true")])
    equal(status(lambda: list(call)).split()[0], "DEADLINE_EXCEEDED")
    ensure(time.monotonic() - start < WAIT_S_MAX / 2, "it ends in time")


@check("cancel", "a stream can be cancelled")
def cancel():
    call = consume("many")
    equal(next(call).offset, 0)
    call.cancel()
    equal(status(lambda: list(call)).split()[0], "CANCELLED")
    equal(produce("cancel", [b"v"]), 0, "the offset produced on the same connection")


@check("flow control", "stalled readers use little memory and receive everything when they resume")
def slow_reader():
    for _ in range(60):
        produce("slow", [os.urandom(50_000)] * 18)
    before = resident_bytes()
    calls = [consume("slow") for _ in range(20)]
    for call in calls:
        next(call)
    time.sleep(2)
    grown = resident_bytes() - before
    for call in calls[1:]:
        call.cancel()
    ensure(grown < 200 * MIB, f"under 200 MiB of RSS growth for 20 stalled readers of 54 MB, not {grown} bytes")
    equal(sum(1 for _ in calls[0]), 60 * 18 - 1, "records received after resuming")


@check("size", "a 15 MB message is accepted and a 17 MB message is rejected")
def message_sizes():
    equal(produce("large", [bytes(1_000_000)] * 15), 0)
    rejection = status(lambda: produce("large", [bytes(1_000_000)] * 17))
    ensure(rejection.startswith("RESOURCE_EXHAUSTED"), f"17 MB is rejected: {rejection}")
    equal(produce("large", [b"after"]), 15, "the offset produced on the same connection")
    equal(len(next(consume("large")).value), 1_000_000)


@check("size", "8 concurrent messages of 9 MB")
def concurrent_large():
    calls = [
        log.Produce.future(pb.ProduceRequest(topic="at-once", records=[pb.Record(value=bytes(900_000))] * 10, acks=2))
        for _ in range(8)
    ]
    equal(sorted(call.result(WAIT_S_MAX).base_offset for call in calls), list(range(0, 80, 10)))


@check("compression", "a gzip-compressed request")
def compression():
    equal(produce("gzip", [b"v" * 50_000], compression=grpc.Compression.Gzip), 0)
    equal(next(consume("gzip")).value, b"v" * 50_000)


@check("health", "Check and Watch")
def health():
    stub = health_pb2_grpc.HealthStub(channel)
    for service in ["", "sentinel.Sentinel"]:
        equal(stub.Check(health_pb2.HealthCheckRequest(service=service), timeout=WAIT_S_MAX).status, 1)
    equal(next(stub.Watch(health_pb2.HealthCheckRequest(), timeout=WAIT_S_MAX)).status, 1)


@check("reflection", "the descriptor matches the repository's .proto file")
def reflection():
    database = ProtoReflectionDescriptorDatabase(channel)
    ensure("sentinel.Sentinel" in database.get_services(), "the service is listed")
    reflected = database.FindFileContainingSymbol("sentinel.Sentinel")
    known = descriptor_pb2.FileDescriptorProto()
    pb.DESCRIPTOR.CopyToProto(known)
    known.ClearField("options")
    for message in known.message_type:
        for field in message.field:
            field.ClearField("json_name")
    equal(sorted(map(str, reflected.message_type)), sorted(map(str, known.message_type)), "message descriptors")
    equal(str(reflected.service), str(known.service))
    database.FindFileContainingSymbol("grpc.health.v1.Health")


@check("concurrency", "3,000 concurrent calls")
def concurrency():
    calls = [log.Produce.future(pb.ProduceRequest(topic="calls", records=[pb.Record(value=b"v")])) for _ in range(3_000)]
    equal(sorted(call.result(WAIT_S_MAX).base_offset for call in calls), list(range(3_000)))


@check("stop", "open streams end with UNAVAILABLE")
def stop():
    """Sends SIGTERM to the broker while streams of every kind are open."""
    produce("stop", [b"v"])
    following = consume("stop", metadata=[("sentinel-follow", "true")])
    equal(next(following).value, b"v")
    watching = health_pb2_grpc.HealthStub(channel).Watch(health_pb2.HealthCheckRequest(), timeout=WAIT_S_MAX)
    next(watching)
    # Disable window growth. Otherwise the client could buffer the entire topic before shutdown and end with OK.
    narrow = grpc.insecure_channel(ADDRESS, options=[("grpc.http2.bdp_probe", 0)])
    unread = rpc.SentinelStub(narrow).Consume(pb.ConsumeRequest(topic="slow"), timeout=WAIT_S_MAX)
    next(unread)
    threading.Timer(0.2, lambda: os.kill(PROCESS_ID, signal.SIGTERM)).start()
    for name, call in [("follow", following), ("watch", watching), ("unread", unread)]:
        equal(status(lambda: list(call)).split()[0], "UNAVAILABLE", name)
