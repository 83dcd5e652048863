import { deepEqual, equal, match } from "node:assert/strict";
import { test } from "node:test";
import { startTestBroker } from "../server/standalone_broker.ts";
import { currentPlatform } from "../adapters/current.ts";
import { cli } from "./cli_run.ts";

test("cluster status exits with 1 for a standalone broker unless downtime is allowed", async () => {
  const broker = await startTestBroker(currentPlatform({ memory: true }), {});
  const status = (...flags: string[]) => cli(["cluster", "status", "--broker", broker.http, ...flags]);
  const strict = await status("--wait");
  equal(strict.code, 1, strict.errors);
  match(strict.out, /It is not safe to stop a node:\n {2}Only one replica: the metadata log.*\n.*--allow-downtime\n$/);
  const allowed = await status("--allow-downtime", "--json");
  const { isSafeToStop, unsafeReasons, voters } = JSON.parse(allowed.out);
  deepEqual([allowed.code, isSafeToStop, unsafeReasons, voters], [0, false, [], [1]]);

  await broker.stop();
  const gone = await status("--wait", "--timeout-ms", "500");
  equal(gone.code, 1);
  match(gone.errors, /Failed to get the cluster status: connection_refused/);
});
