import { deepEqual, equal, match } from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { test } from "node:test";
import { SentinelError } from "../../src/base/errors.ts";
import type { CliParts } from "../../src/cli/main.ts";
import { serverCommands } from "../../src/cli/server_commands.ts";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { BROKER_SETTINGS, openBroker } from "../broker/broker_fixture.ts";
import { appendToReplica, OrdersHook } from "../storage/transaction_fixture.ts";
import { cli, noParts } from "./cli_run.ts";

/** Fake log tools that report `lines` and then return the result in `end`. */
function parts(lines: readonly string[], end: { isIntact?: boolean; error?: SentinelError } = {}): CliParts {
  const { isIntact = true, error } = end;
  const report = (onLine: (line: string) => void): Promise<void> => {
    for (const line of lines) onLine(line);
    return error === undefined ? Promise.resolve() : Promise.reject(error);
  };
  return {
    ...noParts,
    logTools: {
      dumpSegment: (_disk, _path, onLine) => report(onLine).then(() => isIntact),
      verifyDataDirectory: (_disk, _path, options) =>
        report(options.onFinding).then(() => ({ isIntact, summary: "so much" })),
    },
  };
}

test("log dump prints the lines of a segment", async () => {
  await using directory = await createTemporaryDirectory();
  const path = `${directory.path}/00000000000000000000.log`;
  await writeFile(path, "");
  deepEqual(await cli(["log", "dump", path], {}, parts(["a", "b"])), { code: 0, out: "a\nb\n", errors: "" });
  const many = Array.from({ length: 50_000 }, (_, index) => `line ${index}`);
  equal((await cli(["log", "dump", path], {}, parts(many))).out, `${many.join("\n")}\n`);
  deepEqual(await cli(["log", "dump", path], {}, parts(["a"], { isIntact: false })), {
    code: 1,
    out: "a\n",
    errors: "",
  });
  const failed = await cli(
    ["log", "dump", path],
    {},
    parts(["a"], { error: new SentinelError("storage_error", "broken") }),
  );
  deepEqual(failed, { code: 1, out: "a\n", errors: "Failed to dump: storage_error: broken\n" });
});

test("log verify exits with 1 on corruption", async () => {
  await using directory = await createTemporaryDirectory();
  const run = (isIntact: boolean) => cli(["log", "verify", directory.path], {}, parts(["note: x"], { isIntact }));
  deepEqual(await run(true), { code: 0, out: "note: x\nso much\n", errors: "" });
  deepEqual(await run(false), { code: 1, out: "note: x\nso much\n", errors: "" });
});

test("log rejects missing paths and unknown subcommands", async () => {
  for (const args of [["log"], ["log", "dump"], ["log", "frob", "x"], ["log", "dump", "a", "b"]]) {
    const { code, errors } = await cli(args);
    equal(code, 2);
    match(errors, /\nUsage:\n {2}sentinel log <command> PATH\n/);
  }
  await using directory = await createTemporaryDirectory();
  equal((await cli(["log", "dump", directory.path])).code, 2);
  equal((await cli(["log", "verify", `${directory.path}/x`])).code, 2);
  equal((await cli(["log", "--help"])).code, 0);
});

test("log dump names transaction markers, and log verify accepts them", async () => {
  const hook = new OrdersHook();
  const { broker, disk } = await openBroker({ commitPolicyOf: hook.commitPolicyOf });
  await broker.createTopic("orders", { partitions: 1 });
  await appendToReplica(hook.replica, "7:a 7:abort 7:b 7:commit 8:c");
  await broker.close();
  const { logTools } = serverCommands(() => disk);
  const lines: string[] = [];
  const onLine = (line: string): void => void lines.push(line);
  const { data } = BROKER_SETTINGS;
  const { isIntact } = await logTools.verifyDataDirectory(disk, data, { onFinding: onLine, onProgress() {} });
  deepEqual([isIntact, lines], [true, []]);
  equal(await logTools.dumpSegment(disk, `${data}/orders-0/00000000000000000000.log`, onLine), true);
  deepEqual(lines.map((line) => / transactional producerId: (\d) producerEpoch: 0(.*)/.exec(line)?.slice(1).join("")), [
    "7",
    "7 marker: abort",
    "7",
    "7 marker: commit",
    "8",
  ]);
});
