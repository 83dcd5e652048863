/** Tests that the CLI rejects common mistakes and explains them accurately. */
import { deepEqual, doesNotMatch, equal, match, rejects } from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import process from "node:process";
import { test } from "node:test";
import { memoryDisk } from "../../adapters/memory/disk.ts";
import { startBroker } from "../../adapters/node/testing.ts";
import { settingsWith } from "../../src/base/settings.ts";
import { serverCommands } from "../../src/cli/server_commands.ts";
import { startServer } from "../../src/server/server.ts";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { cli, openBroker, platform } from "./cli_run.ts";

const UNREACHABLE = ["--broker", "127.0.0.1:1"];

async function startSecuredBroker() {
  const directory = await createTemporaryDirectory();
  const secretFile = `${directory.path}/secret`;
  await writeFile(secretFile, (await cli(["secret"])).out, { mode: 0o600 });
  const settings = settingsWith({ port: 0, httpPort: 0, data: "/memory", memory: true, secretFile });
  const server = await startServer({ ...platform, disk: memoryDisk() }, settings, { log: () => {} });
  const connection = ["--broker", `127.0.0.1:${server.binary.port}`, "--secret-file", secretFile];
  return {
    secretFile,
    http: `http://127.0.0.1:${server.http.port}`,
    run: (...args: readonly string[]) => cli([...args, ...connection]),
    async [Symbol.asyncDispose]() {
      await server.stop(1_000);
      await directory[Symbol.asyncDispose]();
    },
  };
}

test("a subcommand rejects a flag that it does not use", async () => {
  for (
    const line of [
      "groups delete g --dry-run",
      "groups redrive g --dry-run",
      "groups delete g --topic orders",
      "quotas remove app --producer-byte-rate 1",
      "topics delete x --config a=b",
      "topics alter x --replicas 3",
      "tokens revoke id --days 1",
      "users remove app --new-password-file f",
      "acls list app --read t",
      "cluster remove 3 --unsafe",
      "cluster recover --broker h:1",
    ]
  ) {
    const args = line.split(" ");
    const { code, errors } = await cli([...args, ...UNREACHABLE]);
    const flag = args.find((each) => each.startsWith("--"));
    deepEqual([code, errors.split("\n")[0]], [2, `Error: ${args[0]} ${args[1]} does not support ${flag}`]);
  }
  for (const line of ["groups --to 1", "secret --secret-file f", "tokens create --admin --read t"]) {
    equal((await cli(line.split(" "))).code, 2, line);
  }
  equal((await cli(["groups", "list", ...UNREACHABLE], { environment: { SENTINEL_TO: "1" } })).code, 1);
});

test("acls add and tokens create reject rules that cannot match, and acls remove accepts them", async () => {
  for (const rule of ["deny all topic *-prod", "deny all topic a,b", "deny read group a*b*", "deny all cluster x"]) {
    equal((await cli(["acls", "add", "bob", "--rule", rule, ...UNREACHABLE])).code, 2, rule);
    equal((await cli(["tokens", "create", "--rule", rule, ...UNREACHABLE])).code, 2, rule);
    match((await cli(["acls", "remove", "bob", "--rule", rule, ...UNREACHABLE])).errors, /connection_refused/);
  }
});

test("acls accepts a user with the User: prefix", async () => {
  await using broker = await startSecuredBroker();
  await broker.run("acls", "add", "User:bob", "--read", "t");
  equal((await broker.run("acls", "list", "bob")).out, "ACLs:\n  bob: read topic t\n");
  equal((await broker.run("acls", "remove", "User:bob")).out, "✓ Removed: bob: read topic t\n");
});

test("tokens revoke accepts an ID that starts with a dash", async () => {
  await using broker = await startSecuredBroker();
  for (const id of ["-w5ndioa", "--W5n_io"]) match((await broker.run("tokens", "revoke", id)).errors, /unknown_token/);
  match((await broker.run("tokens", "create", "--metric")).errors, /unknown flag --metric/);
});

test("keys creates, lists and revokes a signing key, and rejects incomplete flags", async () => {
  await using broker = await startSecuredBroker();
  for (
    const flags of ["--read t", "--name web", "--name web --read t --max-ttl 25h", "--name web --read t --max-ttl 60"]
  ) {
    equal((await broker.run("keys", "create", ...flags.split(" "))).code, 2, flags);
  }
  const created = await broker.run("keys", "create", "-name", "web", "-read", "chat-*", "-max-ttl", "15m");
  match(created.out, /^sentinel_key_[\w-]+\n$/);
  const [, id] = /^ {2}(\S+) web: read topic chat-\*; tokens last at most 900 s$/m.exec(
    (await broker.run("keys")).out,
  )!;
  equal((await broker.run("keys", "revoke", id!)).code, 0);
  match((await broker.run("keys", "revoke", "-w5ndioa_bcd")).errors, /unknown_signing_key/);
});

test("--broker with a secured dashboard URL works with a token and explains other credentials", async () => {
  await using broker = await startSecuredBroker();
  const list = (...args: readonly string[]) => cli(["topics", "list", "--broker", broker.http, ...args]);
  const tokenFile = `${broker.secretFile}.token`;
  await writeFile(tokenFile, (await broker.run("tokens", "create", "--read", "t")).out);
  deepEqual(await list("--token-file", tokenFile), { code: 0, out: "Topics:\n", errors: "" });
  const { errors } = await list("--secret-file", broker.secretFile);
  match(errors, /requires a token.*--token-file/);
  doesNotMatch(errors, /:9092/);
  await writeFile(tokenFile, "wrong");
  match((await list("--token-file", tokenFile)).errors, /rejected the token/);
});

test("quotas remove fails if the quota does not exist", async () => {
  await using broker = await startSecuredBroker();
  const errors = "Failed to remove quota: there is no quota for user nope\n";
  deepEqual(await broker.run("quotas", "remove", "nope"), { code: 1, out: "", errors });
});

test("errors name the actual mistake", async () => {
  for (
    const [line, expected] of [
      ["topics --broker 21092", /host is missing\. Use --broker localhost:21092\n/],
      ["topics alter orders", /requires --partitions or --config/],
      ["--broker log topics list", /flags must come after the command\nRun "sentinel topics --help"/],
      ["--data log --nope", /unknown flag --nope/],
      ["help nope", /unknown command "nope"/],
      ["groups dead-letters g --broker 127.0.0.1:1", /^Failed to list dead letters: /],
    ] as const
  ) match((await cli(line.split(" "))).errors, expected);
  match((await cli(["serve"], { environment: { SENTINEL_PORT: "x" } })).errors, /^Error: SENTINEL_PORT: x is not/);
  match((await cli(["serve"], { environment: { SENTINEL_HOST: "10.0.0.1" } })).errors, /^Error: SENTINEL_HOST: /);
});

test("serve does not blame storage for a missing or invalid secret file", async () => {
  await using directory = await createTemporaryDirectory();
  await writeFile(`${directory.path}/invalid`, "hunter2");
  for (const name of ["invalid", "missing"]) {
    const args = ["serve", "--memory", "--secret-file", `${directory.path}/${name}`];
    const { errors } = await cli(args, {}, serverCommands(memoryDisk));
    match(errors, /^Failed to create server: invalid_config: The secret file /);
  }
});

test("help COMMAND prints the help of that command", async () => {
  deepEqual(await cli(["help", "topics"]), await cli(["topics", "--help"]));
});

test("topics create uses the singular for one partition", async () => {
  const { run, close } = await openBroker();
  const { out } = await run(["topics", "create", "t", "--partitions", "1"]);
  await close();
  equal(out, "✓ Created topic t (1 partition)\n");
});

test("startBroker() names the required version on an older Node.js", async () => {
  const original = Object.getOwnPropertyDescriptor(process.versions, "node")!;
  Object.defineProperty(process.versions, "node", { ...original, value: "20.1.0" });
  const started = startBroker();
  Object.defineProperty(process.versions, "node", original);
  await rejects(started.then((broker) => broker.stop()), /needs Node\.js 22\.18 or later; this is 20\.1\.0/);
});
