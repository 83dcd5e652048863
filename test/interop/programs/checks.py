"""What the Python programs share: the lines that test/clients/checks.mjs describes."""

import asyncio
import inspect
import os
import time
import uuid

# A check that waits longer than that for anything never gets it.
WAIT_S_MAX = 40
NODES = int(os.environ.get("SENTINEL_TEST_NODES", "1"))


def check(capability, what):
    """Runs the function below it, at once, and prints how it went."""

    def run(body):
        try:
            if inspect.iscoroutinefunction(body):
                asyncio.run(asyncio.wait_for(body(), WAIT_S_MAX + 20))
            else:
                body()
            print(f"ok {capability}: {what}", flush=True)
        except Exception as error:  # what a check throws is its failure
            reason = " ".join(f"{type(error).__name__}: {error}".split())[:500]
            print(f"failed {capability}: {what}: {reason}", flush=True)

    return run


def equal(found, wanted, what="value"):
    if found != wanted:
        raise AssertionError(f"{what} is {str(found)[:200]}, not {str(wanted)[:200]}")


def until(is_done, what):
    end = time.monotonic() + WAIT_S_MAX
    while not is_done():
        if time.monotonic() > end:
            raise AssertionError(f"after {WAIT_S_MAX} s not yet: {what()}")
        time.sleep(0.02)


def fresh(name):
    """A name that no run before has used."""
    return f"{name}-{uuid.uuid4().hex[:8]}"


def numbered(count, start=0):
    """The values of counted records."""
    return [b"record %d" % index for index in range(start, start + count)]


# Keys and values of all shapes.
SHAPES = [
    (b"plain", b"value"),
    (None, b"without a key"),
    (b"tombstone", None),
    (b"", b""),
    ("ключ".encode(), bytes(range(256))),
    (b"large", b"Sentinel " * 20000),
]
HEADERS = [("one", b"1"), ("one", b"2"), ("empty", b""), ("имя", bytes([0, 255]))]
