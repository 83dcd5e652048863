/** Verifies for every protocol that stalled consumers use bounded memory and do not block other clients. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import type { Socket } from "node:net";
import { LIMITS } from "../../src/base/limits.ts";
import { connectNative } from "../../src/client/native/native_client.ts";
import { currentPlatform } from "../adapters/current.ts";
import { HANG_MS_MAX } from "../test_timeout.ts";
import { bySize, deepTest } from "../test_size.ts";
import { addressOf, type BrokerProcess, startBroker } from "./broker_process.ts";
import { openReader, PROTOCOLS } from "./raw_readers.ts";

const MIB = 1024 * 1024;
const READERS = bySize(0, 100, 500);
/** The connection memory limit, plus twice as much for copies that have not been garbage collected yet. */
const ADDED_BYTES_MAX = 3 * LIMITS.binaryBytesMax;

for (const protocol of Object.keys(PROTOCOLS)) {
  deepTest(`broker bounds the memory of ${READERS} connections that never read: ${protocol}`, async () => {
    await using broker = await startBroker();
    const { network, clock } = currentPlatform();
    const client = await connectNative(network, clock, addressOf(broker.binary), { requestTimeoutMs: HANG_MS_MAX });
    const produce = (topic: string, bytes: number) =>
      client.produce({ topic, partition: 0 }, [{ key: null, value: new Uint8Array(bytes), headers: [] }]);
    for (let count = 0; count < 24; count++) await produce("large", MIB - 1_024);
    const idleBytes = residentBytes(broker);
    let mostBytes = 0;
    const slow = await openReader(broker, protocol, "large", 0);
    const sockets: Socket[] = [slow];
    while (sockets.length < READERS) {
      sockets.push(await openReader(broker, protocol, "large", 0));
      if (sockets.length % 20 > 0) continue;
      // One consumer reads occasionally and the rest are stalled, while a producer must still be served.
      slow.read(10 * 1_024);
      await produce("small", 9);
      mostBytes = Math.max(mostBytes, residentBytes(broker));
    }
    for (let count = 0; count < 40; count++) {
      await produce("small", 9);
      mostBytes = Math.max(mostBytes, residentBytes(broker));
    }
    const addedMib = Math.round((mostBytes - idleBytes) / MIB);

    assert.ok(addedMib < ADDED_BYTES_MAX / MIB, `${addedMib} MiB more than idle`);
    for (const socket of sockets) socket.destroy();
    client.close();
  });
}

function residentBytes({ pid }: BrokerProcess): number {
  return 1024 * Number(execFileSync("ps", ["-o", "rss=", "-p", String(pid)], { encoding: "utf8" }));
}
