/**
 * Verifies compatibility with kcat 1.7.1 and librdkafka 2.0.2, the versions in Debian 12 that server scripts commonly
 * use.
 */
import { spawn } from "node:child_process";
import process from "node:process";
import { commandLine, IS_CLUSTER, peerAddress } from "../clients/broker_process.mjs";
import { CODECS, ensure, equal, freshName, numbered, until } from "../clients/checks.mjs";
import { debianProgram, install, PARTITIONS_DEFAULT, runSuite } from "./suite.mjs";

const RUN_MS_MAX = 40_000;

let kcat;
/** Pass as `input` to keep stdin open for the caller to write to. */
const PIPE = Symbol("written by the caller");

/** Runs kcat to completion and returns its stdout. */
function run(args, input = null, mayFail = false) {
  const child = start(args, input);
  return child.ended.then(({ code, out, errors }) => {
    if (code !== 0 && !mayFail) {
      throw new Error(`kcat ${args.join(" ")} exited with ${code}: ${errors.trim().slice(-500)}`);
    }
    return out;
  });
}

function start(args, input = null) {
  const stdio = [input === null ? "ignore" : "pipe", "pipe", "pipe"];
  return watch(spawn(kcat.command, args, { env: kcat.env, stdio }), input);
}

/** Collects a child process's output until it exits. */
function watch(child, input = null) {
  const texts = { out: "", errors: "" };
  child.stdout.setEncoding("utf8").on("data", (chunk) => texts.out += chunk);
  child.stderr.setEncoding("utf8").on("data", (chunk) => texts.errors += chunk);
  if (typeof input === "string") child.stdin.end(input);
  const timer = setTimeout(() => child.kill("SIGKILL"), RUN_MS_MAX);
  const ended = new Promise((resolve) =>
    child.on("close", (code, signal) => {
      clearTimeout(timer);
      resolve({ code: code ?? signal, ...texts });
    })
  );
  return { child, ended, lines: () => texts.out.split("\n").slice(0, -1) };
}

const lines = (values) => values.map((value) => `${value}\n`).join("");
const linesOf = (text) => text.split("\n").slice(0, -1);

async function checkAll(clientRun, broker) {
  const b = ["-b", broker, "-m", "20"];
  const check = async (capability, what, body) => {
    try {
      await body();
      clientRun.add("ok", capability, what);
    } catch (error) {
      clientRun.add("failed", capability, `${what}: ${error.message}`);
    }
  };
  const produce = (topic, input, ...more) => run([...b, "-P", "-t", topic, ...more], input);
  const consume = async (topic, ...more) =>
    linesOf(await run([...b, "-C", "-t", topic, "-o", "beginning", "-e", "-q", ...more]));

  await check("produce", "keys, tombstones and empty values, in an auto-created topic", async () => {
    const topic = freshName("kcat-shapes");
    await produce(topic, "a:1\nb:\n:3\nключ:значение\n", "-K", ":", "-Z", "-p", "0");
    equal(await consume(topic, "-f", "%o %K %k %S %s\\n"), [
      "0 1 a 1 1",
      "1 1 b -1 ",
      "2 -1  1 3",
      "3 8 ключ 16 значение",
    ]);
  });
  for (const acks of ["all", "1", "0"]) {
    await check("produce", `acks ${acks}`, async () => {
      const topic = freshName(`kcat-acks-${acks}`);
      await produce(topic, lines(numbered(1_000)), "-p", "0", "-X", `acks=${acks}`);
      await until(async () => (await consume(topic)).length === 1_000, "1,000 records");
      equal(await consume(topic), numbered(1_000));
    });
  }
  for (const codec of CODECS) {
    await check("codecs", codec, async () => {
      const topic = freshName(`kcat-codec-${codec}`);
      const values = numbered(2_000).map((value) => value.repeat(10));
      await produce(topic, lines(values), "-p", "0", "-z", codec);
      equal(await consume(topic), values);
    });
  }
  await check("headers", "multiple, duplicate and empty headers", async () => {
    const topic = freshName("kcat-headers");
    await produce(topic, "v\n", "-p", "0", "-H", "one=1", "-H", "one=2", "-H", "empty=", "-H", "имя=значение");
    equal(await consume(topic, "-f", "%h\\n"), ["one=1,one=2,empty=,имя=значение"]);
  });
  await check("idempotent", "20,000 records are stored exactly once and in order", async () => {
    const topic = freshName("kcat-idempotent");
    await produce(topic, lines(numbered(20_000)), "-p", "0", "-X", "enable.idempotence=true", "-X", "linger.ms=2");
    equal(await consume(topic), numbered(20_000));
  });
  await check("offsets by time", "query an offset by timestamp, and consume from a timestamp", async () => {
    const topic = freshName("kcat-times");
    await produce(topic, lines(numbered(3)), "-p", "0");
    await new Promise((resolve) => setTimeout(resolve, 30));
    const betweenMs = Date.now();
    await new Promise((resolve) => setTimeout(resolve, 30));
    await produce(topic, lines(numbered(3, 3)), "-p", "0");
    ensure(
      (await run([...b, "-Q", "-t", `${topic}:0:${betweenMs}`])).includes("offset 3"),
      "the query did not return offset 3",
    );
    equal(
      linesOf(await run([...b, "-C", "-t", topic, "-p", "0", "-o", `s@${betweenMs}`, "-e", "-q"])),
      numbered(3, 3),
    );
    ensure((await run([...b, "-Q", "-t", `${topic}:0:-1`])).includes("offset 6"), "the end offset is not 6");
    equal(await consume(topic, "-o", "-2"), numbered(2, 4), "the last two records");
  });
  await groupChecks(check, b, produce);
  await check("admin", "metadata as text and as JSON", async () => {
    const topic = freshName("kcat-list");
    await produce(topic, "a\n");
    const { brokers, topics, controllerid } = JSON.parse(await run([...b, "-L", "-J"]));
    const ids = brokers.map(({ id }) => id).sort();
    equal(ids.length, IS_CLUSTER ? 3 : 1, "brokers");
    ensure(brokers.some(({ name }) => name === broker), "the bootstrap broker is not listed");
    ensure(ids.includes(controllerid), "the controller is not among the brokers");
    const found = topics.find((one) => one.topic === topic);
    equal(found.partitions.map(({ leader }) => ids.includes(leader)), Array(PARTITIONS_DEFAULT).fill(true), "leaders");
  });
  clientRun.add("none", "admin", "topics, settings, groups: kcat only lists");
}

async function groupChecks(check, b, produce) {
  const member = (group, topic, ...more) =>
    start([
      ...b,
      "-G",
      group,
      "-q",
      "-u",
      "-X",
      "auto.offset.reset=earliest",
      "-X",
      "heartbeat.interval.ms=300",
      "-X",
      "session.timeout.ms=10000",
      "-X",
      "auto.commit.interval.ms=200",
      ...more,
      topic,
    ]);
  await check("group", "a new member resumes from the committed offsets", async () => {
    const [topic, group] = [freshName("kcat-group"), freshName("kcat-group")];
    for (const from of [0, 40]) {
      await produce(topic, lines(numbered(40, from)), "-p", "-1");
      const one = member(group, topic);
      await until(() => one.lines().length >= 40, () => `${one.lines().length} of 40 records`);
      one.child.kill("SIGTERM");
      const { out } = await one.ended;
      equal(linesOf(out).sort(), numbered(40, from).sort(), "records consumed by the member");
    }
  });
  await check("rebalance", "no record is missed while members join and leave during produce", async () => {
    const [topic, group] = [freshName("kcat-rebalance"), freshName("kcat-rebalance")];
    const count = 600;
    await produce(topic, lines(numbered(1)), "-p", "0");
    const members = [member(group, topic)];
    const seen = () => new Set(members.flatMap((one) => one.lines()));
    const writer = start([...b, "-P", "-t", topic, "-p", "-1", "-X", "linger.ms=5"], PIPE);
    for (let from = 1; from < count; from += 10) {
      writer.child.stdin.write(lines(numbered(Math.min(10, count - from), from)));
      await new Promise((resolve) => setTimeout(resolve, 40));
      if (from === 101 || from === 401) members.push(member(group, topic));
      if (from === 301) members[0].child.kill("SIGTERM");
    }
    writer.child.stdin.end();
    equal((await writer.ended).code, 0, "the producer's exit code");
    await until(() => seen().size === count, () => `${seen().size} of ${count} records`);
    for (const one of members) one.child.kill("SIGTERM");
    await Promise.all(members.map((one) => one.ended));
  });
  // The remaining check needs the native protocol, which Kafka lacks.
  if (peerAddress() !== null) return;
  await check(
    "rebalance",
    "shares a group with sentinel consume: each takes over from the other, without duplicates",
    async () => {
      const [topic, group] = [freshName("kcat-mixed"), freshName("kcat-mixed")];
      await produce(topic, lines(numbered(1)), "-p", "0");
      const [program, ...first] = commandLine(process.env.SENTINEL_INTEROP_RUNTIME ?? "bun");
      const flags = ["-topic", topic, "-group", group, "-from-beginning", "-follow", "-raw", "-broker", b[1]];
      const native = () =>
        watch(spawn(program, [...first, "consume", ...flags], { stdio: ["ignore", "pipe", "pipe"] }));
      let produced = 1;
      const members = [];
      const seen = () => members.flatMap((one) => one.lines());
      /** Produces records until every member in `sharing` has consumed some. */
      const untilShared = async (...sharing) => {
        const before = sharing.map((one) => one.lines().length);
        for (let round = 0; sharing.some((one, at) => one.lines().length === before[at]); round++) {
          ensure(round < 150, "a member receives no records");
          await produce(topic, lines(numbered(40, produced)), "-p", "-1");
          produced += 40;
          // A native member learns of a rebalance at its next heartbeat, which it sends every 3.3 s.
          await new Promise((resolve) => setTimeout(resolve, 100));
          await until(() => seen().length >= produced, () => `${seen().length} of ${produced} records`);
        }
      };
      const join = (one) => {
        members.push(one);
        return one;
      };
      const one = join(member(group, topic));
      await untilShared(one);
      const two = join(native());
      await untilShared(one, two);
      one.child.kill("SIGTERM");
      await one.ended;
      await untilShared(two);
      const three = join(member(group, topic));
      await untilShared(two, three);
      two.child.kill("SIGTERM");
      equal((await two.ended).code, 0, "the native member's exit code");
      await untilShared(three);
      three.child.kill("SIGTERM");
      await three.ended;
      equal(seen().sort(), numbered(produced).sort(), "records consumed by all members");
    },
  );
}

await runSuite("kcat", {
  prepare(cache) {
    kcat = debianProgram(cache, "kcat", ["kcat", "librdkafka1", "libyajl2"]);
    const text = install(kcat.command, ["-V"], { env: kcat.env });
    return { version: `${/Version (\S+)/.exec(text)[1]}, librdkafka ${/librdkafka (\S+)/.exec(text)[1]}` };
  },
  run: checkAll,
  codecs: Object.fromEntries(CODECS.map((codec) => [`kcat-codec-${codec}`, codec === "none" ? "none" : codec])),
});
