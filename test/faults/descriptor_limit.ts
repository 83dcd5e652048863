/**
 * File descriptor exhaustion. Operations that need a new descriptor fail or wait, all others continue, and the process
 * survives.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { SentinelError } from "../../src/base/errors.ts";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { HANG_MS_MAX } from "../test_timeout.ts";
import { addressOf, type BrokerProcess, startBroker } from "../processes/broker_process.ts";
import { compareTopics, Ledger } from "../processes/ledger.ts";
import type { Fault, FaultRun, FaultStats } from "./fault.ts";
import { Writer } from "./writer.ts";

const DESCRIPTORS = 160;
const TOPICS_MAX = 200;

/** Creates topics until the broker rejects one. Returns the names of the created topics. */
async function createTopics(broker: BrokerProcess): Promise<string[]> {
  const client = await broker.connect();
  const topics: string[] = [];
  try {
    while (topics.length < TOPICS_MAX) {
      await client.createTopic(`topic-${topics.length}`, { partitions: 1 });
      topics.push(`topic-${topics.length}`);
    }
    assert.fail("The broker never ran out of file descriptors");
  } catch (thrown) {
    if (!(thrown instanceof SentinelError)) throw thrown;
    assert.equal(thrown.code, "storage_error", thrown.message);
  } finally {
    client.close();
  }
  return topics;
}

/**
 * Writes once to each topic and returns the number of rejected writes. The first write to a topic may need a new
 * descriptor, because the sync thread opens its own. A topic that was written to before must accept the write.
 */
async function writeToAll(writer: Writer, topics: readonly string[]): Promise<number> {
  let rejections = 0;
  for (const topic of topics) {
    const code = await writer.send(topic, 0, { count: 3 });
    assert.ok(
      code === null || (code === "storage_error" && topic !== "first"),
      `${topic} rejected a write with ${code}`,
    );
    if (code !== null) rejections += 1;
  }
  return rejections;
}

/** Deletes every second topic, keeping the first. Returns the remaining topics. */
async function deleteHalf(broker: BrokerProcess, topics: readonly string[]): Promise<string[]> {
  const client = await broker.connect();
  const remaining = topics.filter((_, at) => at % 2 === 0);
  for (const topic of topics) if (!remaining.includes(topic)) await client.deleteTopic(topic);
  client.close();
  return remaining;
}

/** Opens more connections to the binary port than the broker has descriptors. Failed connections are expected. */
async function openMany(broker: BrokerProcess): Promise<Socket[]> {
  const sockets: Socket[] = [];
  for (let count = 0; count < DESCRIPTORS; count++) {
    const socket = connect(addressOf(broker.binary));
    socket.on("error", () => {});
    sockets.push(socket);
    await Promise.race([once(socket, "connect"), once(socket, "close")]);
  }
  return sockets;
}

/**
 * Each cycle creates topics up to the limit, writes to all of them, opens connections up to the limit, frees
 * descriptors, and restarts the broker.
 */
export const descriptorLimit: Fault = {
  name: "descriptors",
  summary: `limit of ${DESCRIPTORS} descriptors: excess topics and connections are rejected, everything else works`,
  cycles: 10,
  async run({ kind, cycles, seed, onProgress }: FaultRun): Promise<FaultStats> {
    let topicsCreated = 0;
    let acknowledged = 0;
    let rejections = 0;
    for (let done = 0; done < cycles; done++) {
      await using directory = await createTemporaryDirectory();
      const ledger = new Ledger();
      let topics: string[] = [];
      {
        const options = { kind, dataPath: directory.path, descriptorsMax: DESCRIPTORS };
        await using broker = await startBroker(options);
        const writer = await Writer.open(broker, ledger);
        assert.equal(await writer.send("first", 0), null);
        topics = ["first", ...await createTopics(broker)];
        topicsCreated += topics.length;
        rejections += await writeToAll(writer, topics);
        const sockets = await openMany(broker);
        rejections += await writeToAll(writer, topics);
        for (const socket of sockets) socket.destroy();
        await compareTopics(broker, ledger, topics);
        // Once descriptors are available again, every remaining topic accepts writes, even if it rejected them before.
        topics = await deleteHalf(broker, topics);
        assert.equal(await writeToAll(writer, topics), 0, "A write was rejected after descriptors were freed");
        assert.equal(broker.hasExited, false, broker.errors);
        writer.close();
        const response = await fetch(`${broker.http}/readyz`, { signal: AbortSignal.timeout(HANG_MS_MAX) });
        assert.equal(response.status, 200);
        if ((done + seed) % 2 === 0) await broker.kill();
        else assert.deepEqual(await broker.stop(), { code: 0, signal: null }, broker.errors);
      }
      await using restarted = await startBroker({ kind, dataPath: directory.path });
      await compareTopics(restarted, ledger, topics);
      await restarted.kill();
      acknowledged += ledger.acknowledgedCount;
      onProgress(done + 1, `${topicsCreated} topics`);
    }
    return { cycles, topics: topicsCreated, rejections, acknowledged, lost: 0 };
  },
};
