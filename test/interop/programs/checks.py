"""Shared helpers for the Python programs. The output format is described in test/clients/checks.mjs."""

import asyncio
import inspect
import os
import time
import uuid

# A wait that takes longer than this is considered hung.
WAIT_S_MAX = 40
NODES = int(os.environ.get("SENTINEL_TEST_NODES", "1"))


def check(capability, what):
    """A decorator that runs the function immediately as a check and prints the result."""

    def run(body):
        try:
            if inspect.iscoroutinefunction(body):
                asyncio.run(asyncio.wait_for(body(), WAIT_S_MAX + 20))
            else:
                body()
            print(f"ok {capability}: {what}", flush=True)
        except Exception as error:  # any exception fails the check
            reason = " ".join(f"{type(error).__name__}: {error}".split())[:500]
            print(f"failed {capability}: {what}: {reason}", flush=True)

    return run


def equal(found, expected, what="value"):
    if found != expected:
        raise AssertionError(f"{what}: expected {str(expected)[:200]}, got {str(found)[:200]}")


def until(is_done, what):
    end = time.monotonic() + WAIT_S_MAX
    while not is_done():
        if time.monotonic() > end:
            raise AssertionError(f"timed out after {WAIT_S_MAX} s waiting for: {what()}")
        time.sleep(0.02)


def fresh(name):
    """Returns a name that is unique across runs."""
    return f"{name}-{uuid.uuid4().hex[:8]}"


def numbered(count, start=0):
    """Returns sequentially numbered record values."""
    return [b"record %d" % index for index in range(start, start + count)]


# Edge-case keys and values.
SHAPES = [
    (b"plain", b"value"),
    (None, b"without a key"),
    (b"tombstone", None),
    (b"", b""),
    ("ключ".encode(), bytes(range(256))),
    (b"large", b"Sentinel " * 20000),
]
HEADERS = [("one", b"1"), ("one", b"2"), ("empty", b""), ("имя", bytes([0, 255]))]
