/** Verifies that `sentinel consume --group` and a Kafka consumer can share one group's partitions and offsets. */
import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { join } from "node:path";
import process from "node:process";
import { setTimeout as pause } from "node:timers/promises";
import type { NativeClient } from "../../src/client/native/native_client.ts";
import { ROOT } from "../../tools/paths.mjs";
import { HANG_MS_MAX } from "../test_timeout.ts";
import { deepTest } from "../test_size.ts";
import { type BrokerProcess, startBroker } from "./broker_process.ts";
import { ended, gather, ownKind, spawnSentinel } from "./sentinel_command.ts";

const TOPIC = "orders";
const GROUP = "reports";
const PARTITIONS = 4;
const RECORDS_A_ROUND = 40;
const POLL_MS = 20;

/** A record as a member printed it. */
interface Seen {
  readonly partition: number;
  readonly offset: number;
  readonly value: string;
}

class Member {
  readonly #child: ChildProcess;
  readonly #out: () => string;
  readonly #errors: () => string;
  readonly #parse: (line: string) => Seen;
  readonly #ended: Promise<unknown>;

  constructor(child: ChildProcess, parse: (line: string) => Seen) {
    this.#child = child;
    this.#parse = parse;
    this.#out = gather(child.stdout);
    this.#errors = gather(child.stderr);
    this.#ended = ended(child, "a member", 2 ** 30);
  }

  /** The records of all complete output lines so far. */
  get seen(): Seen[] {
    return this.#out().split("\n").slice(0, -1).map(this.#parse);
  }

  get errors(): string {
    return this.#errors();
  }

  /** Sends SIGTERM, so that the member commits and leaves. */
  async leave(): Promise<void> {
    process.kill(this.#child.pid!, "SIGTERM");
    await this.#ended;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#child.kill("SIGKILL");
    await this.#ended;
  }
}

function startNative({ binary }: BrokerProcess): Member {
  const args = ["consume", "-topic", TOPIC, "-group", GROUP, "-from-beginning", "-follow", "-json", "-broker", binary];
  return new Member(spawnSentinel(ownKind, args), (line) => JSON.parse(line));
}

function startKafka({ binary }: BrokerProcess): Member {
  const program = join(ROOT, "test/clients/group_member.mjs");
  const child = spawn("node", [program, binary, TOPIC, GROUP], { stdio: ["ignore", "pipe", "pipe"] });
  return new Member(child, (line) => {
    const [partition, offset, value] = line.split(" ");
    return { partition: Number(partition), offset: Number(offset), value: value! };
  });
}

/** Polls until the condition holds. Polling is necessary because the state is in other processes. */
async function until(
  what: string,
  condition: () => boolean | Promise<boolean>,
  members: readonly Member[],
): Promise<void> {
  for (let waitedMs = 0; waitedMs < HANG_MS_MAX; waitedMs += POLL_MS) {
    if (await condition()) return;
    await pause(POLL_MS);
  }
  assert.fail(`${what}: not after ${HANG_MS_MAX} ms; ${members.map(({ errors }) => errors).join(" ")}`);
}

class Run {
  readonly client: NativeClient;
  readonly members: Member[] = [];
  #produced = 0;

  constructor(client: NativeClient) {
    this.client = client;
  }

  join(member: Member): Member {
    this.members.push(member);
    return member;
  }

  /** Waits until the group is stable with `count` members and evenly assigned partitions. */
  async untilShared(count: number): Promise<void> {
    await until(`${count} members share`, async () => {
      const exists = (await this.client.groups.list()).some(({ group }) => group === GROUP);
      if (!exists) return false;
      const { state, members } = await this.client.groups.describe(GROUP);
      return state === "Stable" && members.length === count &&
        members.every(({ partitions }) => partitions.length === PARTITIONS / count);
    }, this.members);
  }

  /** Produces to every partition and waits until all records so far were consumed. */
  async round(): Promise<void> {
    for (let count = 0; count < RECORDS_A_ROUND; count++) {
      const number = this.#produced++;
      const value = new TextEncoder().encode(`${number}`);
      await this.client.produce({ topic: TOPIC, partition: number % PARTITIONS }, [{ key: null, value, headers: [] }]);
    }
    await until(`${this.#produced} records were read`, () => this.seen.length >= this.#produced, this.members);
  }

  get seen(): Seen[] {
    return this.members.flatMap(({ seen }) => seen);
  }

  /** Asserts that each record was consumed exactly once across all members. */
  assertOnce(): void {
    const places = this.seen.map(({ partition, offset }) => `${partition}:${offset}`).sort();
    assert.deepEqual(places, [...new Set(places)], "a record was read twice");
    assert.equal(places.length, this.#produced);
    const values = this.seen.map(({ value }) => Number(value)).sort((left, right) => left - right);
    assert.deepEqual(values, Array.from({ length: this.#produced }, (_, number) => number));
  }
}

deepTest(
  "consumer group shares partitions and offsets between a native and a Kafka member, and rebalances",
  async () => {
    await using broker = await startBroker({ args: ["--group-initial-rebalance-delay-ms", "0"] });
    const client = await broker.connect();
    await client.createTopic(TOPIC, { partitions: PARTITIONS });
    const run = new Run(client);

    await using native = run.join(startNative(broker));
    await run.untilShared(1);
    await run.round();
    await using kafka = run.join(startKafka(broker));
    await run.untilShared(2);
    const before = native.seen.length;
    await run.round();
    assert.equal(native.seen.length - before, RECORDS_A_ROUND / 2, "each reads its half");
    assert.equal(kafka.seen.length, RECORDS_A_ROUND / 2);

    // When the native member leaves, the Kafka member resumes its partitions from the committed offsets.
    await native.leave();
    await run.untilShared(1);
    await run.round();
    run.assertOnce();
    assert.equal(kafka.seen.length, RECORDS_A_ROUND / 2 + RECORDS_A_ROUND);

    // Repeat with the roles reversed.
    await using again = run.join(startNative(broker));
    await run.untilShared(2);
    await run.round();
    await kafka.leave();
    await run.untilShared(1);
    await run.round();
    await again.leave();
    run.assertOnce();

    const ends = Array.from(
      { length: PARTITIONS },
      (_, partition) => run.seen.filter((one) => one.partition === partition),
    );
    const offsets = await (await fetch(`${broker.http}/v1/groups/${GROUP}/offsets`)).json();
    const committed = offsets.offsets.map((each: Record<string, unknown>) => [each["partition"], each["offset"]]);
    assert.deepEqual(committed.sort(), ends.map(({ length }, partition) => [partition, length]));
    client.close();
  },
);
