import { equal } from "node:assert/strict";
import { stat } from "node:fs/promises";
import { test } from "node:test";
import { describeDisk } from "../conformance/disk.ts";
import { currentDisk, currentRuntime } from "./current.ts";
import { createTemporaryDirectory } from "./temporary_directory.ts";

describeDisk(currentRuntime, async () => {
  const directory = await createTemporaryDirectory();
  return { disk: currentDisk(), directory: directory.path, [Symbol.asyncDispose]: () => directory.remove() };
});

describeDisk(`${currentRuntime} with short writes`, async () => {
  const directory = await createTemporaryDirectory();
  const disk = currentDisk({ writeBytesMax: 997 });
  return { disk, directory: directory.path, [Symbol.asyncDispose]: () => directory.remove() };
});

test("disk creates files and directories that only their owner can access", async () => {
  await using directory = await createTemporaryDirectory();
  const disk = currentDisk();
  const nested = `${directory.path}/data/a`;
  await disk.createDirectory(nested);
  for (const mode of ["create", "write"] as const) await (await disk.open(`${nested}/${mode}`, mode)).close();
  await (await disk.lock(`${nested}/lock`)).release();
  const modeOf = async (path: string): Promise<string> => ((await stat(path)).mode & 0o777).toString(8);
  equal(await modeOf(`${directory.path}/data`), "700");
  equal(await modeOf(nested), "700");
  for (const name of ["create", "write", "lock"]) equal(await modeOf(`${nested}/${name}`), "600", name);
});
