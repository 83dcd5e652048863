/** Tests the CLI in shell pipelines: closed pipes, slow input and signals. */
import assert from "node:assert/strict";
import { once } from "node:events";
import process from "node:process";
import { test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { deepTest } from "../test_size.ts";
import { type BrokerProcess, startBroker } from "./broker_process.ts";
import { ended, gather, ownKind, sentinel, shell, shellWord, spawnSentinel } from "./sentinel_command.ts";

/** Enough records to overflow the pipe and the command's output buffer. */
const COUNT = 60_000;

deepTest("consume exits silently when piped to head -1, also with --follow", async () => {
  await using broker = await startBroker();
  await fill(broker, "t", COUNT);
  for (const flags of ["-raw", "-json", "-max-messages 1000000", "-raw -follow"]) {
    const line = `{ ${
      shellWord(ownKind)
    } consume -topic t ${flags} -broker ${broker.binary}; echo "code $?" >&2; } | head -1`;
    const { out, errors } = await shell(line);
    assert.equal(out.split("\n").length, 2, out);
    assert.equal(errors, "code 0\n", flags);
  }
});

test("consume --follow prints records as they arrive, and exits with its footer and 0 on SIGINT", async () => {
  await using broker = await startBroker();
  await fill(broker, "t", 1);
  const consumer = spawnSentinel(ownKind, ["consume", "-topic", "t", "-follow", "-broker", broker.binary]);
  const out = gather(consumer.stdout);
  const exited = ended(consumer, "consume -follow");
  while (!out().includes("value=x\n")) await once(consumer.stdout!, "data");
  await sentinel(["produce", "-topic", "t", "-message", "later", "-broker", broker.binary]);
  while (!out().includes("offset=1 | key=(null) | value=later\n")) await once(consumer.stdout!, "data");
  process.kill(consumer.pid!, "SIGINT");
  assert.deepEqual(await exited, { code: 0, signal: null });
  assert.match(out(), /-{60}\nConsumed 2 message\(s\)\n$/);
});

deepTest("produce sends a line without waiting for the next one", async () => {
  await using broker = await startBroker();
  await fill(broker, "typed", 1);
  const producer = spawnSentinel(ownKind, ["produce", "-topic", "typed", "-broker", broker.binary], {
    stdio: ["pipe", "pipe", "pipe"],
  });
  const out = gather(producer.stdout);
  const exited = ended(producer, "produce");
  producer.stdin!.write("first\n");
  // This hangs if produce buffers the line.
  await waitForRecords(broker, "typed");
  producer.stdin!.end("second");
  assert.deepEqual(await exited, { code: 0, signal: null });
  assert.equal(out(), "✓ Produced 2 record(s) to typed (offset: 1)\n");
});

deepTest("produce --message reports a broker failure and the acknowledged count", async () => {
  await using broker = await startBroker();
  const args = ["produce", "-topic", "t", "-message", "m", "-count", "1000000000", "-broker", broker.binary];
  const producer = spawnSentinel(ownKind, args);
  const errors = gather(producer.stderr);
  const exited = ended(producer, "produce");
  await waitForRecords(broker, "t");
  await broker.kill();
  assert.equal((await exited).code, 1);
  assert.match(
    errors(),
    /^Failed to produce: (connection_reset|closed): [^\n]+; later records may also have been stored\)\n$/,
  );
});

/** Kills the broker and restarts it on the same port. */
async function restart(broker: BrokerProcess, dataPath: string): Promise<BrokerProcess> {
  await broker.kill();
  return await startBroker({ dataPath, args: ["--port", broker.binary.split(":").at(-1)!] });
}

deepTest("produce and consume --follow continue after the broker is killed and restarted", async () => {
  await using directory = await createTemporaryDirectory();
  await using first = await startBroker({ dataPath: directory.path });
  await sentinel(["topics", "create", "t", "-broker", first.binary]);
  const stdio = ["pipe", "pipe", "pipe"] as const;
  const start = (...args: string[]) =>
    spawnSentinel(ownKind, [...args, "-broker", first.binary], { stdio: [...stdio] });
  const producer = start("produce", "-topic", "t");
  const follower = start("consume", "-topic", "t", "-follow", "-raw");
  const member = start("consume", "-topic", "t", "-follow", "-raw", "-group", "g");
  const endings = [producer, follower, member].map((each) => ended(each, "a long-running command"));
  const errors = [producer, follower, member].map((each) => gather(each.stderr));
  const outs = [follower, member].map((each) => gather(each.stdout));
  const lines: string[] = [];
  const send = async (count: number): Promise<void> => {
    const more = Array.from({ length: count }, () => `line ${lines.length}-${"x".repeat(lines.push("") % 500)}`);
    lines.splice(lines.length - count, count, ...more);
    if (!producer.stdin!.write(more.map((line) => `${line}\n`).join(""))) await once(producer.stdin!, "drain");
  };
  const untilRead = async (): Promise<void> => {
    for (const [at, out] of outs.entries()) {
      while (!out().endsWith(`${lines.at(-1)}\n`)) await once([follower, member][at]!.stdout!, "data");
    }
  };
  await send(10);
  await untilRead();
  // Kill the broker while lines are in flight.
  await send(20_000);
  await using second = await restart(first, directory.path);
  await send(10);
  await untilRead();
  producer.stdin!.end();
  assert.deepEqual(await endings[0], { code: 0, signal: null }, errors[0]!());
  for (const each of [follower, member]) process.kill(each.pid!, "SIGTERM");
  for (const ending of endings) assert.deepEqual(await ending, { code: 0, signal: null });
  for (const said of errors) {
    assert.match(said(), /^Lost the connection to the broker \([^\n]+\); reconnecting\nReconnected to the broker\n$/);
  }
  assert.deepEqual(outs[0]!().trimEnd().split("\n"), lines);
  // A member can reprint uncommitted records in general, but here no other member took over its partitions.
  assert.deepEqual(outs[1]!().trimEnd().split("\n"), lines);
  assert.equal(second.hasExited, false);
});

deepTest(
  "produce sends the complete lines it has read on a signal, and exits with 128 plus the signal number",
  async () => {
    await using broker = await startBroker();
    for (const [signal, code] of [["SIGINT", 130], ["SIGTERM", 143]] as const) {
      const producer = spawnSentinel(ownKind, ["produce", "-topic", signal, "-broker", broker.binary], {
        stdio: ["pipe", "pipe", "pipe"],
      });
      const out = gather(producer.stdout);
      const exited = ended(producer, "produce");
      producer.stdin!.write("first\nhalf a li");
      await waitForRecords(broker, signal, 0);
      process.kill(producer.pid!, signal);
      assert.equal((await exited).code, code);
      assert.equal(out(), `✓ Produced 1 record(s) to ${signal} (offset: 0)\n`);
    }
  },
);

deepTest("consume --follow starts over when an in-memory broker restarts", async () => {
  await using first = await startBroker();
  await fill(first, "t", 3);
  const flags = ["consume", "-topic", "t", "-follow", "-raw", "-broker", first.binary];
  const readers = [flags, [...flags, "-group", "g"]].map((args) => spawnSentinel(ownKind, args));
  const outs = readers.map((each) => gather(each.stdout));
  const errors = readers.map((each) => gather(each.stderr));
  const endings = readers.map((each) => ended(each, "consume -follow"));
  const untilPrinted = async (text: string): Promise<void> => {
    for (const [at, out] of outs.entries()) {
      const exited = endings[at]!.then(() => true, () => true);
      while (!out().endsWith(text)) {
        const hasExited = await Promise.race([once(readers[at]!.stdout!, "data").then(() => false), exited]);
        assert.ok(!hasExited, `Consumer ${at} exited. Output:\n${out()}Errors:\n${errors[at]!()}`);
      }
    }
  };
  await untilPrinted("x-0\nx-1\nx-2\n");
  // With nothing left to commit, the member's first request to the new broker would be to leave the group.
  while (!(await (await fetch(`${first.http}/v1/groups/g/offsets`)).text()).includes('"offset":3')) await delay(50);
  await first.kill();
  await using second = await startBroker({ args: ["--port", first.binary.split(":").at(-1)!] });
  // Produce more than before, so that a consumer that resumed at its old offset would skip records.
  await fill(second, "t", 5);
  await untilPrinted("x-2\nx-0\nx-1\nx-2\nx-3\nx-4\n");
  for (const each of readers) process.kill(each.pid!, "SIGINT");
  for (const ending of endings) assert.deepEqual(await ending, { code: 0, signal: null });
  for (const said of errors) {
    assert.match(
      said(),
      /\nReconnected to the broker\nThe broker lost its data; reading t from the beginning\n$/,
    );
  }
});

deepTest("produce reports input that cannot be read", async () => {
  await using broker = await startBroker();
  await using directory = await createTemporaryDirectory();
  const pipe = `${directory.path}/pipe`;
  const command = `${shellWord(ownKind)} produce -topic t -broker ${broker.binary}`;
  const { errors } = await shell(`mkfifo ${pipe}; (echo a > ${pipe} &); ${command} -file ${pipe}; ${command} < /`);
  const [first, second, ...more] = errors.split("\n");
  assert.match(
    first!,
    /^Failed to produce: invalid_request: Cannot read [^ ]+pipe as a regular file\. .+ standard input$/,
  );
  assert.match(second!, /^Failed to produce: io: Cannot read from standard input: .+EISDIR/);
  assert.deepEqual(more, [""]);
});

async function fill(broker: BrokerProcess, topic: string, count: number): Promise<void> {
  const args = ["produce", "-topic", topic, "-message", "x", "-count", String(count), "-broker", broker.binary];
  const result = await sentinel(args);
  assert.equal(result.code, 0, result.errors);
}

/** Waits for records at or after an offset. The topic does not have to exist yet. */
async function waitForRecords(broker: BrokerProcess, topic: string, from = 1): Promise<readonly unknown[]> {
  while (true) {
    const response = await fetch(`${broker.http}/v1/topics/${topic}/partitions/0/records?from=${from}&wait=20`);
    const { records } = await response.json();
    if (response.ok) return records;
  }
}
