/** A file system of a few megabytes that a test can fill. Requires root. */
import { mkdir, open, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { HANG_MS_MAX } from "../test_timeout.ts";
import { runTool } from "./external_command.ts";

export type FileSystemKind = "tmpfs" | "ext4";

export interface SmallDisk extends AsyncDisposable {
  /** A path on the file system for the broker's data directory. */
  readonly dataPath: string;
  /** Deletes the ballast file, which frees space for writes. */
  release(): Promise<void>;
  /** Recreates the ballast file. */
  load(): Promise<void>;
  /** Grows the ballast file until no space is left. */
  fill(): Promise<void>;
  /** Blocks every write to the file system until `thaw`. Requires ext4. */
  freeze(): void;
  thaw(): void;
  /** Discards all unsynced data and remounts, which replays the journal. Requires ext4 and no open files. */
  losePower(): void;
}

/** EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH, which is how xfstests simulates a power loss. */
const SHUT_DOWN =
  "import fcntl, os, struct, sys; fcntl.ioctl(os.open(sys.argv[1], 0), 0x8004587D, struct.pack('I', 2))";
const BALLAST_BYTES = 3 * 1024 * 1024;

export async function mountSmallDisk(kind: FileSystemKind, mebibytes: number): Promise<SmallDisk> {
  const directory = await createTemporaryDirectory();
  const path = join(directory.path, "mounted");
  const image = join(directory.path, "image");
  await mkdir(path);
  try {
    if (kind === "tmpfs") {
      runTool("mount", ["-t", "tmpfs", "-o", `size=${mebibytes}m`, "tmpfs", path]);
    } else {
      runTool("truncate", ["-s", `${mebibytes}M`, image]);
      runTool("mkfs.ext4", ["-q", "-F", "-m", "0", image]);
      runTool("mount", ["-o", "loop", image, path]);
    }
  } catch (thrown) {
    await directory.remove();
    throw thrown;
  }
  const ballast = join(path, "ballast");
  const load = (): Promise<void> => writeFile(ballast, new Uint8Array(BALLAST_BYTES));
  await load();
  return {
    dataPath: join(path, "data"),
    release: () => rm(ballast),
    load,
    fill: () => fillDisk(ballast),
    freeze: () => void runTool("fsfreeze", ["--freeze", path]),
    thaw: () => void runTool("fsfreeze", ["--unfreeze", path]),
    losePower() {
      runTool("python3", ["-c", SHUT_DOWN, path]);
      runTool("umount", [path]);
      // Another mount namespace may still hold the file system that was shut down, and mounting the same image would
      // reuse it. Mount a copy instead.
      runTool("cp", [image, `${image}.copy`]);
      runTool("mv", [`${image}.copy`, image]);
      runTool("mount", ["-o", "loop", image, path]);
    },
    async [Symbol.asyncDispose]() {
      runTool("umount", [path]);
      await directory.remove();
    },
  };
}

/** Waits until a broker under load uses its journal, so that a power loss tests the replay. */
export async function waitForJournal(dataPath: string): Promise<void> {
  const endMs = performance.now() + HANG_MS_MAX;
  while (!(await readFile(join(dataPath, "meta.properties"), "utf8")).includes("sentinel.format=3")) {
    if (performance.now() > endMs) throw new Error(`The broker in ${dataPath} has not created a journal`);
    await pause(10);
  }
}

/** Appends ever smaller chunks to a file until the file system is full. */
async function fillDisk(path: string): Promise<void> {
  const file = await open(path, "a");
  try {
    for (const bytes of [1024 * 1024, 4_096, 1]) {
      while (await tryWrite(() => file.write(new Uint8Array(bytes)))) {
        // Repeat until ENOSPC.
      }
    }
  } finally {
    await file.close();
  }
}

async function tryWrite(write: () => Promise<unknown>): Promise<boolean> {
  try {
    await write();
    return true;
  } catch (thrown) {
    if (thrown instanceof Error && "code" in thrown && thrown.code === "ENOSPC") return false;
    throw thrown;
  }
}
