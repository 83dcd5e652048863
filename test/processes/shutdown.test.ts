/** Verifies that SIGTERM loses no acknowledged record and that no client can block shutdown. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { test } from "node:test";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { SeededRandom } from "../seeded_random.ts";
import { bySize, deepTest } from "../test_size.ts";
import { addressOf, type BrokerProcess, startBroker } from "./broker_process.ts";
import { compareTopics, Ledger } from "./ledger.ts";
import { LOAD_TOPICS, makeLoadTopics, startLoad } from "./load.ts";
import { openReader, openStalledReader, PROTOCOLS } from "./raw_readers.ts";

const STOPS = bySize(1, 6, 60);
/** Each of these shutdowns takes until its deadline. */
const STREAM_STOPS = bySize(1, 5, 60);
const CLEAN = { code: 0, signal: null };
const MIB = 1024 * 1024;

test(`shutdown under load keeps every acknowledged record and exits with 0, ${STOPS} times`, async () => {
  await using directory = await createTemporaryDirectory();
  const random = new SeededRandom(60);
  const ledger = new Ledger();
  for (let stop = 0; stop < STOPS; stop++) {
    await using broker = await startBroker({ dataPath: directory.path });
    if (stop === 0) await makeLoadTopics(broker);
    const load = startLoad(broker, ledger, stop);
    await load.acknowledged(100 + random.below(200));
    assert.deepEqual(await broker.stop(), CLEAN, broker.errors);
    await load.ended;
    assert.match(broker.out, /\n\nShutting down\.\.\.\n$/);
  }
  await using broker = await startBroker({ dataPath: directory.path });
  // A clean shutdown leaves nothing to truncate.
  assert.doesNotMatch(broker.errors, /Truncated|offline|corrupt/);
  await compareTopics(broker, ledger, LOAD_TOPICS);
});

deepTest(
  `shutdown with stalled streams of every protocol exits with 0 at the deadline, ${STREAM_STOPS} times`,
  async () => {
    await using directory = await createTemporaryDirectory();
    for (let stop = 0; stop < STREAM_STOPS; stop++) {
      await using broker = await startBroker({ dataPath: directory.path, args: ["--shutdown-timeout-ms", "1500"] });
      // More than the socket buffers hold, so that the broker has unsent responses.
      if (stop === 0) await fill(broker, "large", 24 * MIB);
      const sockets: Socket[] = [];
      for (const protocol of Object.keys(PROTOCOLS)) {
        sockets.push(
          await openStalledReader(broker, protocol, "large"),
          await openReader(broker, protocol, "large", 24),
        );
      }
      assert.deepEqual(await broker.stop(), CLEAN, broker.errors);
      for (const socket of sockets) socket.destroy();
    }
    await using after = await startBroker({ dataPath: directory.path });
    const client = await after.connect();
    assert.equal((await client.offsets("large", 0, "latest")).offset, 24);
    client.close();
  },
);

deepTest("shutdown does not wait for long polls, streams or idle connections", async () => {
  await using directory = await createTemporaryDirectory();
  // The deadline exceeds the test timeout, so a shutdown that waits for it fails the test.
  await using broker = await startBroker({ dataPath: directory.path, args: ["--shutdown-timeout-ms", "3600000"] });
  await fill(broker, "small", 1);
  const client = await broker.connect();
  const idle = await broker.connect();
  const idleSocket = await openSocket(broker.http);
  const nativePoll = client.fetch({ topic: "small", partition: 0, offset: 1, waitMs: 30_000 }).then(
    (page) => page.records.length,
    (thrown) => String(thrown),
  );
  const httpPoll = fetch(`${broker.http}/v1/topics/small/partitions/0/records?from=1&wait=25`).then(
    (response) => response.status,
  );
  const stream = await fetch(`${broker.http}/v1/topics/small/records?from=earliest`, {
    headers: { accept: "text/event-stream" },
  });
  const events = stream.body!.getReader();
  assert.match(new TextDecoder().decode((await events.read()).value), /^event: records/);
  assert.deepEqual(await broker.stop(), CLEAN, broker.errors);
  // The poll gets an empty response or a closed connection, and never runs to its own timeout.
  const polled = await nativePoll;
  assert.ok(polled === 0 || /shutting_down|closed|reset/.test(String(polled)), String(polled));
  assert.ok([200, 503].includes(await httpPoll));
  let rest = "";
  for (let chunk = await events.read(); !chunk.done; chunk = await events.read()) {
    rest += new TextDecoder().decode(chunk.value);
  }
  assert.match(rest, /event: end/);
  client.close();
  idle.close();
  idleSocket.destroy();
});

for (const second of ["SIGTERM", "SIGINT"] as const) {
  deepTest(`shutdown exits immediately on a second signal (${second}) and loses no acknowledged record`, async () => {
    await using directory = await createTemporaryDirectory();
    await using broker = await startBroker({ dataPath: directory.path, args: ["--shutdown-timeout-ms", "3600000"] });
    await fill(broker, "large", 24 * MIB);
    const reader = await openStalledReader(broker, "http", "large");
    broker.signal("SIGTERM");
    while (!broker.out.includes("Shutting down...")) await broker.nextOutput();
    broker.signal(second);
    assert.deepEqual(await broker.stop({ signalSent: true }), { code: 1, signal: null });
    reader.destroy();
    await using after = await startBroker({ dataPath: directory.path });
    const client = await after.connect();
    assert.equal((await client.offsets("large", 0, "latest")).offset, 24);
    client.close();
  });
}

deepTest("shutdown of an in-memory broker exits with 0", async () => {
  await using broker = await startBroker();
  await fill(broker, "small", 1);
  assert.deepEqual(await broker.stop(), CLEAN);
});

/** Produces 24 records of about `bytes` in total, or a single record if `bytes` is at most 1 MiB. */
async function fill(broker: BrokerProcess, topic: string, bytes: number): Promise<void> {
  const client = await broker.connect();
  const value = new Uint8Array(Math.floor(bytes / 24) - (bytes > MIB ? 1_024 : 0)).fill(0x61);
  const count = bytes > MIB ? 24 : 1;
  for (let index = 0; index < count; index++) {
    await client.produce({ topic, partition: 0 }, [{ key: null, value, headers: [] }]);
  }
  client.close();
}

async function openSocket(address: string): Promise<Socket> {
  const { host, port } = addressOf(address.replace("http://", ""));
  const socket = connect({ host, port });
  socket.on("error", () => {});
  await once(socket, "connect");
  return socket;
}
