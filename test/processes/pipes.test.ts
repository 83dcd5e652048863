/** Commands in pipelines: a reader that has seen enough, input that comes slowly, an end by Ctrl-C. */
import assert from "node:assert/strict";
import { once } from "node:events";
import process from "node:process";
import { test } from "node:test";
import { makeTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { deepTest } from "../test_size.ts";
import { type BrokerProcess, startBroker } from "./broker_process.ts";
import { ended, gather, ownKind, sentinel, shell, shellWord, spawnSentinel } from "./sentinel_command.ts";

/** More than a pipe and the command's own buffer hold. */
const COUNT = 60_000;

deepTest("consume | head -1 ends quietly, also with -follow", async () => {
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

test("consume -follow shows a record when it comes, and Ctrl-C ends it with its footer and 0", async () => {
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

deepTest("produce acknowledges a line before the next one is typed", async () => {
  await using broker = await startBroker();
  await fill(broker, "typed", 1);
  const producer = spawnSentinel(ownKind, ["produce", "-topic", "typed", "-broker", broker.binary], {
    stdio: ["pipe", "pipe", "pipe"],
  });
  const out = gather(producer.stdout);
  const exited = ended(producer, "produce");
  producer.stdin!.write("first\n");
  // This waits for ever when produce holds the line back.
  await waitForRecords(broker, "typed");
  producer.stdin!.end("second");
  assert.deepEqual(await exited, { code: 0, signal: null });
  assert.equal(out(), "✓ Produced 2 record(s) to typed (offset: 1)\n");
});

deepTest("a broker that dies under produce -message is said, with what was acknowledged", async () => {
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
    /^Failed to produce: (connection_reset|closed): [^\n]+; the next ones may be stored, too\)\n$/,
  );
});

/** The same port again, as a service has it. */
async function restart(broker: BrokerProcess, dataPath: string): Promise<BrokerProcess> {
  await broker.kill();
  return await startBroker({ dataPath, args: ["--port", broker.binary.split(":").at(-1)!] });
}

deepTest("a piped produce and consume -follow go on when the broker was killed and started again", async () => {
  await using directory = await makeTemporaryDirectory();
  await using first = await startBroker({ dataPath: directory.path });
  await sentinel(["topics", "create", "t", "-broker", first.binary]);
  const stdio = ["pipe", "pipe", "pipe"] as const;
  const start = (...args: string[]) =>
    spawnSentinel(ownKind, [...args, "-broker", first.binary], { stdio: [...stdio] });
  const producer = start("produce", "-topic", "t");
  const follower = start("consume", "-topic", "t", "-follow", "-raw");
  const member = start("consume", "-topic", "t", "-follow", "-raw", "-group", "g");
  const endings = [producer, follower, member].map((each) => ended(each, "a command that goes on"));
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
  // The broker dies while lines are on their way.
  await send(20_000);
  await using second = await restart(first, directory.path);
  await send(10);
  await untilRead();
  producer.stdin!.end();
  assert.deepEqual(await endings[0], { code: 0, signal: null }, errors[0]!());
  for (const each of [follower, member]) process.kill(each.pid!, "SIGTERM");
  for (const ending of endings) assert.deepEqual(await ending, { code: 0, signal: null });
  for (const said of errors) {
    assert.match(said(), /^The broker is gone \([^\n]+\); waiting until it is back\nThe broker is back; going on\n$/);
  }
  assert.deepEqual(outs[0]!().trimEnd().split("\n"), lines);
  // A member may print again what it had not committed; here nobody else has taken its place.
  assert.deepEqual(outs[1]!().trimEnd().split("\n"), lines);
  assert.equal(second.hasExited, false);
});

deepTest("produce sends what it has read when it is stopped, and tells the signal by its exit code", async () => {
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
});

deepTest("consume -follow reads from the beginning when a broker in memory was started again", async () => {
  await using first = await startBroker();
  await fill(first, "t", 3);
  const flags = ["consume", "-topic", "t", "-follow", "-raw", "-broker", first.binary];
  const readers = [flags, [...flags, "-group", "g"]].map((args) => spawnSentinel(ownKind, args));
  const outs = readers.map((each) => gather(each.stdout));
  const errors = readers.map((each) => gather(each.stderr));
  const endings = readers.map((each) => ended(each, "consume -follow"));
  const untilPrinted = async (text: string): Promise<void> => {
    for (const [at, out] of outs.entries()) while (!out().endsWith(text)) await once(readers[at]!.stdout!, "data");
  };
  await untilPrinted("x-0\nx-1\nx-2\n");
  await first.kill();
  await using second = await startBroker({ args: ["--port", first.binary.split(":").at(-1)!] });
  // More than before: a reader that went on at its old offset would miss the first ones.
  await fill(second, "t", 5);
  await untilPrinted("x-2\nx-0\nx-1\nx-2\nx-3\nx-4\n");
  for (const each of readers) process.kill(each.pid!, "SIGINT");
  for (const ending of endings) assert.deepEqual(await ending, { code: 0, signal: null });
  for (const said of errors) {
    assert.match(
      said(),
      /\nThe broker is back; going on\nThe broker has lost its data; reading t from its beginning\n$/,
    );
  }
});

deepTest("produce says what is wrong with an input that is no file or no stream", async () => {
  await using broker = await startBroker();
  await using directory = await makeTemporaryDirectory();
  const pipe = `${directory.path}/pipe`;
  const command = `${shellWord(ownKind)} produce -topic t -broker ${broker.binary}`;
  const { errors } = await shell(`mkfifo ${pipe}; (echo a > ${pipe} &); ${command} -file ${pipe}; ${command} < /`);
  const [first, second, ...more] = errors.split("\n");
  assert.match(first!, /^Failed to produce: invalid_request: [^ ]+pipe cannot be read as a file; .+ standard input$/);
  assert.match(second!, /^Failed to produce: io: Cannot read from standard input: .+EISDIR/);
  assert.deepEqual(more, [""]);
});

async function fill(broker: BrokerProcess, topic: string, count: number): Promise<void> {
  const args = ["produce", "-topic", topic, "-message", "x", "-count", String(count), "-broker", broker.binary];
  const result = await sentinel(args);
  assert.equal(result.code, 0, result.errors);
}

/** The records from an offset on, as soon as there are any; the topic may not be there yet. */
async function waitForRecords(broker: BrokerProcess, topic: string, from = 1): Promise<readonly unknown[]> {
  while (true) {
    const response = await fetch(`${broker.http}/v1/topics/${topic}/partitions/0/records?from=${from}&wait=20`);
    const { records } = await response.json();
    if (response.ok) return records;
  }
}
