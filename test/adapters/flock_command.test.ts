/** Node.js has no flock(2), so its disk runs the `flock` command. That disk works on every runtime. */
import assert from "node:assert/strict";
import process from "node:process";
import { test } from "node:test";
import { nodeDisk } from "../../adapters/node/disk.ts";
import { rejectsWith } from "../conformance/disk.ts";
import { createTemporaryDirectory } from "./temporary_directory.ts";

test("nodeDisk().lock() keeps the lock after the flock command exits, until release()", async () => {
  const directory = await createTemporaryDirectory();
  const path = `${directory.path}/.lock`;
  const lock = await nodeDisk().lock(path);
  await rejectsWith("locked", nodeDisk().lock(path));
  await lock.release();
  await (await nodeDisk().lock(path)).release();
  await directory.remove();
});

test("nodeDisk().lock() explains what to install if the flock command is missing", async () => {
  const directory = await createTemporaryDirectory();
  const path = process.env["PATH"];
  process.env["PATH"] = directory.path;
  try {
    await assert.rejects(nodeDisk().lock(`${directory.path}/.lock`), {
      code: "io",
      message: /^Cannot lock .*: io \(file locking on Node\.js requires the flock command; install util-linux\)$/,
    });
  } finally {
    process.env["PATH"] = path;
  }
  await directory.remove();
});
