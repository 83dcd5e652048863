/**
 * File access for Bun and Node.js through the callback API of node:fs. Every call runs in the runtime's thread pool and
 * is positional (pread, pwrite). One descriptor serves concurrent reads, writes and syncs, because neither the runtimes
 * nor the kernel serialize them.
 */
import * as fs from "node:fs";
import type { OpenMode } from "../../src/platform/disk.ts";
import { FILE_MODE, type RawFile } from "./file_system_disk.ts";

const FLAGS: Readonly<Record<OpenMode, number>> = {
  read: fs.constants.O_RDONLY,
  write: fs.constants.O_RDWR | fs.constants.O_CREAT,
  create: fs.constants.O_RDWR | fs.constants.O_CREAT | fs.constants.O_EXCL,
};

type Callback<Result> = (error: Error | null, result: Result) => void;

function call<Result>(start: (done: Callback<Result>) => void): Promise<Result> {
  return new Promise((resolve, reject) => start((error, result) => (error ? reject(error) : resolve(result))));
}

class DescriptorFile implements RawFile {
  readonly #descriptor: number;

  constructor(descriptor: number) {
    this.#descriptor = descriptor;
  }

  read(position: number, into: Uint8Array): Promise<number> {
    return call((done) => fs.read(this.#descriptor, into, 0, into.length, position, done));
  }

  write(position: number, slices: readonly Uint8Array[]): Promise<number> {
    if (slices.length === 1) {
      const only = slices[0]!;
      return call((done) => fs.write(this.#descriptor, only, 0, only.length, position, done));
    }
    return call((done) => fs.writev(this.#descriptor, slices, position, done));
  }

  sync(): Promise<void> {
    return call((done: Callback<void>) => fs.fdatasync(this.#descriptor, (error) => done(error)));
  }

  truncate(sizeBytes: number): Promise<void> {
    return call((done: Callback<void>) => fs.ftruncate(this.#descriptor, sizeBytes, (error) => done(error)));
  }

  async sizeBytes(): Promise<number> {
    const status = await call((done: Callback<fs.Stats>) => fs.fstat(this.#descriptor, done));
    return status.size;
  }

  close(): Promise<void> {
    return closeDescriptor(this.#descriptor);
  }
}

/** `moreFlags` are added to the open(2) flags of the mode. */
export function openDescriptor(path: string, mode: OpenMode, moreFlags = 0): Promise<number> {
  return call((done) => fs.open(path, FLAGS[mode] | moreFlags, FILE_MODE, done));
}

export function closeDescriptor(descriptor: number): Promise<void> {
  return call((done: Callback<void>) => fs.close(descriptor, (error) => done(error ?? null)));
}

export async function openFile(path: string, mode: OpenMode): Promise<RawFile> {
  return new DescriptorFile(await openDescriptor(path, mode));
}

export async function syncDirectory(path: string): Promise<void> {
  const descriptor = await openDescriptor(path, "read", fs.constants.O_DIRECTORY);
  try {
    await call((done: Callback<void>) => fs.fsync(descriptor, (error) => done(error)));
  } finally {
    await closeDescriptor(descriptor);
  }
}

/** Returns the first valid thread count among the environment variables `names`, or null. */
export function threadsFromEnvironment(names: readonly string[]): number | null {
  for (const name of names) {
    const count = Number(process.env[name]);
    if (Number.isSafeInteger(count) && count > 0) return count;
  }
  return null;
}
