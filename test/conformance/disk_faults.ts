/** Tests a real disk with stalled syncs, failed writes and lock contention between processes. */
import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { test } from "node:test";
import type { Disk } from "../../src/platform/disk.ts";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { HANG_MS_MAX } from "../test_timeout.ts";
import { pattern, rejectsWith } from "./disk.ts";

export interface DiskFaultsUnderTest {
  createDisk(faults: {
    readonly beforeSync?: (path: string) => Promise<void>;
    readonly beforeWrite?: (path: string) => Promise<void>;
    readonly writeBytesMax?: number;
  }): Disk;
  /** Occupies one thread of the runtime's pool until the returned function is called. */
  occupyThread(fifo: string): () => void;
  /** Commands that run a TypeScript file, one for each runtime. */
  readonly runtimes: readonly (readonly string[])[];
}

const LOCK_HOLDER = fileURLToPath(new URL("../adapters/lock_holder.ts", import.meta.url));

/** Starts a process that tries to acquire the lock, and waits for its output: `held` or `locked`. */
async function startHolder(command: readonly string[], path: string): Promise<{ child: ChildProcess; output: string }> {
  const child = spawn(command[0]!, [...command.slice(1), LOCK_HOLDER, path], { stdio: ["pipe", "pipe", "inherit"] });
  const [chunk] = await once(child.stdout!, "data");
  return { child, output: String(chunk).trim() };
}

async function kill(child: ChildProcess): Promise<void> {
  const ended = once(child, "exit");
  child.kill("SIGKILL");
  await ended;
}

export function describeDiskFaults(name: string, under: DiskFaultsUnderTest): void {
  test(`${name}: a stalled sync delays no read, write, list or open of any file`, async () => {
    await using directory = await createTemporaryDirectory();
    let release: () => void = () => {};
    const stalled = new Promise<void>((resolve) => release = resolve);
    let stalls = 0;
    const disk = under.createDisk({ beforeSync: () => (stalls++, stalled) });
    const files = await Promise.all([0, 1, 2, 3].map((index) => disk.open(`${directory.path}/${index}`, "create")));
    for (const file of files) await file.writeAt(0, [pattern(0, 1000)]);
    let synced = 0;
    const syncs = files.map((file) => file.sync().then(() => synced++));
    for (const file of files) {
      const into = new Uint8Array(1000);
      assert.equal(await file.readAt(0, into), 1000);
      assert.deepEqual(into, pattern(0, 1000));
      await file.writeAt(1000, [pattern(1000, 10)]);
    }
    assert.equal((await disk.list(directory.path)).length, 4);
    assert.ok(stalls > 0);
    assert.equal(synced, 0);
    release();
    await Promise.all(syncs);
    assert.equal(stalls, 4);
    for (const file of files) await file.close();
  });

  test(`${name}: reads proceed while a pool thread is blocked`, async () => {
    await using directory = await createTemporaryDirectory();
    const disk = under.createDisk({});
    const file = await disk.open(`${directory.path}/file`, "create");
    await file.writeAt(0, [pattern(0, 1000)]);
    const release = under.occupyThread(`${directory.path}/fifo`);
    const into = new Uint8Array(1000);
    assert.equal(await file.readAt(0, into), 1000);
    release();
    await file.close();
  });

  test(`${name}: syncs run in FIFO order`, async () => {
    await using directory = await createTemporaryDirectory();
    const order: string[] = [];
    const disk = under.createDisk({
      beforeSync: (path) => {
        order.push(path.slice(-1));
        return Promise.resolve();
      },
    });
    const names = ["a", "b", "c", "d", "e"];
    const files = await Promise.all(names.map((each) => disk.open(`${directory.path}/${each}`, "create")));
    await Promise.all(files.map((file) => file.sync()));
    assert.deepEqual(order, names);
    for (const file of files) await file.close();
  });

  test(`${name}: a failed write maps every runtime's error format to the right code`, async () => {
    await using directory = await createTemporaryDirectory();
    let failure: unknown = null;
    const disk = under.createDisk({
      beforeWrite: () => (failure === null ? Promise.resolve() : Promise.reject(failure)),
    });
    const file = await disk.open(`${directory.path}/file`, "create");
    const cases: readonly (readonly [unknown, "no_space" | "io"])[] = [
      [Object.assign(new Error("no space left on device, write"), { code: "ENOSPC", errno: -28 }), "no_space"],
      [new Error("File too large (os error 27)"), "no_space"],
      [new Error("Disk quota exceeded (os error 122)"), "no_space"],
      [Object.assign(new Error("x"), { errno: -28 }), "no_space"],
      [new Error("Input/output error (os error 5)"), "io"],
      [new Error("something else"), "io"],
    ];
    for (const [error, code] of cases) {
      failure = error;
      await rejectsWith(code, file.writeAt(0, [pattern(0, 10)]));
    }
    failure = null;
    await file.writeAt(0, [pattern(0, 10)]);
    await file.close();
  });

  test(`${name}: a write is retried after EINTR`, async () => {
    await using directory = await createTemporaryDirectory();
    let interruptions = 3;
    const disk = under.createDisk({
      beforeWrite: () =>
        interruptions-- > 0 ? Promise.reject(new Error("Interrupted system call (os error 4)")) : Promise.resolve(),
    });
    const file = await disk.open(`${directory.path}/file`, "create");
    await file.writeAt(0, [pattern(0, 10)]);
    const into = new Uint8Array(10);
    assert.equal(await file.readAt(0, into), 10);
    assert.deepEqual(into, pattern(0, 10));
    await file.close();
  });

  test(`${name}: a write to /dev/full fails with no_space`, async () => {
    const disk = under.createDisk({});
    const full = await disk.open("/dev/full", "write");
    await rejectsWith("no_space", full.writeAt(0, [pattern(0, 10)]));
    await full.close();
  });

  for (const command of under.runtimes) {
    test(`${name}: lock() excludes ${command[0]!.split("/").at(-1)} and is released when its holder is killed`, {
      timeout: HANG_MS_MAX,
    }, async () => {
      await using directory = await createTemporaryDirectory();
      const disk = under.createDisk({});
      const path = `${directory.path}/.lock`;
      const holder = await startHolder(command, path);
      assert.equal(holder.output, "held");
      await rejectsWith("locked", disk.lock(path));
      await kill(holder.child);
      const lock = await disk.lock(path);
      const second = await startHolder(command, path);
      assert.equal(second.output, "locked");
      await kill(second.child);
      await lock.release();
    });
  }

  test(`${name}: files and directories are accessible only to their owner`, async () => {
    const { stat } = await import("node:fs/promises");
    await using directory = await createTemporaryDirectory();
    const disk = under.createDisk({});
    await disk.createDirectory(`${directory.path}/a/b`);
    await (await disk.open(`${directory.path}/a/file`, "create")).close();
    await (await disk.lock(`${directory.path}/a/.lock`)).release();
    for (const [path, mode] of [["a", 0o700], ["a/b", 0o700], ["a/file", 0o600], ["a/.lock", 0o600]] as const) {
      assert.equal((await stat(`${directory.path}/${path}`)).mode & 0o777, mode, path);
    }
  });
}
