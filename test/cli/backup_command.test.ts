import assert from "node:assert/strict";
import { test } from "node:test";
import type { BackupStatus } from "../../src/partitions/types.ts";
import { FakeBroker } from "../protocols/fake_broker.ts";
import { cli, openBroker } from "./cli_run.ts";

/** Runs `backup status` against a broker that is behind until it is asked to upload. */
async function status(behind: BackupStatus, ...flags: string[]) {
  const broker = new FakeBroker();
  let current = behind;
  broker.backupStatus = async (upload) => current = upload ? { behindMs: 0, pendingBytes: 0, errors: [] } : current;
  const opened = await openBroker(broker);
  try {
    const { code, out } = await opened.run(["backup", "status", ...flags]);
    return [code, out];
  } finally {
    await opened.close();
  }
}

test("backup status prints the lag, and fails if it is unknown or uploads fail", async () => {
  const behind = { behindMs: 600_000, pendingBytes: 7, errors: [] };
  assert.deepEqual(await status(behind), [0, "Behind by: 600.0 s\nNot uploaded: about 7 bytes\n"]);
  assert.equal((await status({ ...behind, behindMs: null }))[0], 1);
  const failing = { ...behind, errors: ["Cannot upload orders-0"] };
  assert.deepEqual(await status(failing, "--json"), [1, `${JSON.stringify(failing)}\n`]);
});

test("backup status --wait requests an upload, and fails at its timeout", async () => {
  const behind = { behindMs: 600_000, pendingBytes: 7, errors: [] };
  assert.deepEqual(await status(behind, "--wait"), [0, "The bucket is up to date\n"]);
  assert.equal((await status(behind, "--wait", "--timeout-ms=0"))[0], 1);
});

test("backup verify requires a valid bucket URL", async () => {
  for (const flags of [[], ["--bucket", "logs"]]) assert.equal((await cli(["backup", "verify", ...flags])).code, 2);
});
