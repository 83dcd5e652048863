"""Uses the official Python client of Durable Streams. The argument is the URL of a new stream."""
import sys
import threading

from durable_streams import DurableStream, stream

url = sys.argv[1]
handle = DurableStream.create(url, content_type="application/json")
handle.append({"n": 0})

for live in ["long-poll", "sse"]:
    with stream(url, live=False) as response:
        known = response.read_json()
    expected = known + [{"n": len(known)}]
    received = []
    # The protocol requires an offset for live reads, and this client sends none by default.
    with stream(url, offset="-1", live=live) as response:
        for message in response.iter_json():
            received.append(message)
            if received == known:
                threading.Thread(target=handle.append, args=[expected[-1]]).start()
            if len(received) == len(expected):
                break
    assert received == expected, (live, received)

assert handle.head().content_type == "application/json"
handle.delete()
print("ok")
