/**
 * An in-memory disk that models power loss. Each file tracks its synced bytes and later writes, and each directory its
 * synced entries. `crash` returns the disk that the next startup would see.
 *
 * Hooks observe every operation. `before` can delay it or throw to inject a fault, and `after` can take a crash image
 * at that exact point.
 */
import { Buffer } from "node:buffer";
import { PlatformError, type PlatformErrorCode } from "../../src/base/errors.ts";
import type { Disk, DiskFile, DiskLock, DiskSpace, FileStatus, OpenMode } from "../../src/platform/disk.ts";
import type { SeededRandom } from "../seeded_random.ts";

export type Operation =
  | "open"
  | "create"
  | "write"
  | "truncate"
  | "sync"
  | "rename"
  | "remove"
  | "sync directory"
  | "make directory";

export interface Effect {
  readonly operation: Operation;
  readonly path: string;
}

/**
 * Which unsynced changes survive a crash. `kill`: all of them (only the process died). `lost`: none. `some`: a random
 * subset of writes and directory entries, with writes torn at any byte.
 */
export type CrashMode = "kill" | "lost" | "some";

type Change = { readonly kind: "write"; readonly position: number; readonly bytes: Uint8Array } | {
  readonly kind: "size";
  readonly bytes: number;
};

class FileNode {
  readonly kind = "file";
  bytes = new Uint8Array(0);
  synced = new Uint8Array(0);
  unsynced: Change[] = [];
  locked = false;

  apply(change: Change): void {
    this.bytes = applied(this.bytes, change);
    this.unsynced.push(change);
  }

  sync(): void {
    this.synced = this.bytes.slice();
    this.unsynced = [];
  }
}

class DirectoryNode {
  readonly kind = "directory";
  entries = new Map<string, FileNode | DirectoryNode>();
  synced = new Map<string, FileNode | DirectoryNode>();
}

function applied(bytes: Uint8Array, change: Change): Uint8Array<ArrayBuffer> {
  const sizeBytes = change.kind === "size"
    ? change.bytes
    : Math.max(bytes.length, change.position + change.bytes.length);
  const changed = new Uint8Array(sizeBytes);
  changed.set(bytes.subarray(0, sizeBytes));
  if (change.kind === "write") changed.set(change.bytes, change.position);
  return changed;
}

const partsOf = (path: string): string[] => path.split("/").filter((part) => part !== "" && part !== ".");

export class FaultyDisk implements Disk {
  readonly root = new DirectoryNode();
  before: (effect: Effect) => void | Promise<void> = () => {};
  /** Reads are not effects, so they have their own hook. */
  beforeRead: (path: string, bytes: number) => void | Promise<void> = () => {};
  after: (effect: Effect) => void = () => {};
  readonly effects: Effect[] = [];
  /** The number of open files. A nonzero value at the end of a test is a leak. */
  openFiles = 0;

  /** Counts the operations of one kind on paths that end with `suffix`. */
  count(operation: Operation, suffix = ""): number {
    return this.effects.filter((effect) => effect.operation === operation && effect.path.endsWith(suffix)).length;
  }

  /** Fails the next operation of this kind on a path that ends with `suffix`, after letting `skip` of them succeed. */
  failNext(
    operation: Operation,
    code: PlatformErrorCode,
    options: { readonly suffix?: string; readonly skip?: number } = {},
  ): void {
    const { suffix = "" } = options;
    let skip = options.skip ?? 0;
    const { before } = this;
    this.before = async (effect) => {
      if (effect.operation === operation && effect.path.endsWith(suffix) && skip-- === 0) {
        this.before = before;
        throw new PlatformError(code, operation, effect.path);
      }
      await before(effect);
    };
  }

  /** Returns the disk that the next startup would see. This disk is not affected. */
  crash(mode: CrashMode, random?: SeededRandom): FaultyDisk {
    const disk = new FaultyDisk();
    const copies = new Map<FileNode | DirectoryNode, FileNode | DirectoryNode>();
    const survives = (): boolean => mode === "kill" || (mode === "some" && random!.below(2) === 0);
    const copy = (node: FileNode | DirectoryNode): FileNode | DirectoryNode => {
      const known = copies.get(node);
      if (known !== undefined) return known;
      const copied = node.kind === "file" ? copyFile(node) : new DirectoryNode();
      copies.set(node, copied);
      if (node.kind === "directory") copyEntries(node, copied as DirectoryNode);
      return copied;
    };
    const copyFile = (node: FileNode): FileNode => {
      const file = new FileNode();
      file.bytes = node.synced.slice();
      for (const change of node.unsynced) {
        if (!survives()) continue;
        const isTorn = mode === "some" && change.kind === "write" && random!.below(3) === 0;
        file.bytes = applied(
          file.bytes,
          isTorn ? { ...change, bytes: change.bytes.slice(0, random!.below(change.bytes.length + 1)) } : change,
        );
      }
      file.sync();
      return file;
    };
    const copyEntries = (node: DirectoryNode, copied: DirectoryNode): void => {
      for (const name of new Set([...node.synced.keys(), ...node.entries.keys()])) {
        const before = node.synced.get(name);
        const now = node.entries.get(name);
        const kept = before === now || !survives() ? before : now;
        if (kept !== undefined) copied.entries.set(name, copy(kept));
      }
      copied.synced = new Map(copied.entries);
    };
    copyEntries(this.root, disk.root);
    return disk;
  }

  /** Returns the current bytes of a file, for inspection or corruption. */
  bytesOf(path: string): Uint8Array {
    return this.#file(path).bytes;
  }

  /** Replaces the contents of a file durably, without calling the hooks. */
  put(path: string, bytes: Uint8Array): void {
    const { directory, name } = this.#parent("open", path);
    const node = directory.entries.get(name) ?? new FileNode();
    if (node.kind !== "file") throw new PlatformError("io", "open", path);
    node.bytes = bytes.slice();
    node.sync();
    directory.entries.set(name, node);
    directory.synced.set(name, node);
  }

  async #effect(operation: Operation, path: string, work: () => void): Promise<void> {
    const effect = { operation, path };
    await this.before(effect);
    work();
    this.effects.push(effect);
    this.after(effect);
  }

  async open(path: string, mode: OpenMode): Promise<DiskFile> {
    const { directory, name } = this.#parent("open", path);
    await this.before({ operation: "open", path });
    const known = directory.entries.get(name);
    if (known === undefined && mode === "read") throw new PlatformError("not_found", "open", path);
    if (known !== undefined && mode === "create") throw new PlatformError("already_exists", "open", path);
    if (known?.kind === "directory") throw new PlatformError("io", "open", path, { detail: "EISDIR" });
    const node = known ?? new FileNode();
    if (known === undefined) await this.#effect("create", path, () => void directory.entries.set(name, node));
    this.openFiles += 1;
    return this.#opened(path, node);
  }

  #opened(path: string, node: FileNode): DiskFile {
    let isOpen = true;
    const mustBeOpen = (operation: string): void => {
      if (!isOpen) throw new PlatformError("closed", operation, path);
    };
    return {
      readAt: async (position, into) => {
        mustBeOpen("read");
        await this.beforeRead(path, into.length);
        const found = node.bytes.subarray(position, position + into.length);
        into.set(found);
        return found.length;
      },
      writeAt: async (position, slices) => {
        mustBeOpen("write");
        const bytes = new Uint8Array(Buffer.concat(slices));
        try {
          await this.#effect("write", path, () => node.apply({ kind: "write", position, bytes }));
        } catch (thrown) {
          // A failed write is partly applied.
          if (bytes.length > 1) node.apply({ kind: "write", position, bytes: bytes.slice(0, bytes.length >> 1) });
          throw thrown;
        }
      },
      sync: async () => {
        mustBeOpen("sync");
        const pending = node.bytes.slice();
        const count = node.unsynced.length;
        // Only what was written before the call is known to be durable after it.
        await this.#effect("sync", path, () => {
          node.synced = pending;
          node.unsynced = node.unsynced.slice(count);
        });
      },
      truncate: async (sizeBytes) => {
        mustBeOpen("truncate");
        await this.#effect("truncate", path, () => node.apply({ kind: "size", bytes: sizeBytes }));
      },
      sizeBytes: () => Promise.resolve(node.bytes.length),
      close: () => {
        if (isOpen) this.openFiles -= 1;
        isOpen = false;
        return Promise.resolve();
      },
    };
  }

  async list(directory: string): Promise<string[]> {
    await Promise.resolve();
    return [...this.#directory("list", directory).entries.keys()].sort((a, b) => (a < b ? -1 : a > b ? 1 : 0));
  }

  async status(path: string): Promise<FileStatus | null> {
    await Promise.resolve();
    const node = this.#find(path);
    return node === null ? null : { kind: node.kind, sizeBytes: node.kind === "file" ? node.bytes.length : 0 };
  }

  async createDirectory(path: string): Promise<void> {
    let directory = this.root;
    for (const part of partsOf(path)) {
      const next = directory.entries.get(part);
      if (next?.kind === "file") throw new PlatformError("not_a_directory", "make directory", path);
      const parent = directory;
      directory = next ?? new DirectoryNode();
      if (next === undefined) {
        await this.#effect("make directory", path, () => void parent.entries.set(part, directory));
      }
    }
  }

  async rename(from: string, to: string): Promise<void> {
    const source = this.#parent("rename", from);
    const target = this.#parent("rename", to);
    const node = source.directory.entries.get(source.name);
    if (node === undefined) throw new PlatformError("not_found", "rename", from);
    const replaced = target.directory.entries.get(target.name);
    if (replaced?.kind === "directory" && replaced.entries.size > 0) {
      throw new PlatformError("directory_not_empty", "rename", to);
    }
    await this.#effect("rename", to, () => {
      source.directory.entries.delete(source.name);
      target.directory.entries.set(target.name, node);
    });
  }

  async remove(path: string): Promise<void> {
    const { directory, name } = this.#parent("remove", path);
    const node = directory.entries.get(name);
    if (node === undefined) throw new PlatformError("not_found", "remove", path);
    if (node.kind === "directory" && node.entries.size > 0) {
      throw new PlatformError("directory_not_empty", "remove", path);
    }
    await this.#effect("remove", path, () => void directory.entries.delete(name));
  }

  async syncDirectory(path: string): Promise<void> {
    const node = this.#directory("sync directory", path);
    await this.#effect("sync directory", path, () => void (node.synced = new Map(node.entries)));
  }

  async lock(path: string): Promise<DiskLock> {
    await Promise.resolve();
    const { directory, name } = this.#parent("lock", path);
    const node = directory.entries.get(name) ?? new FileNode();
    if (node.kind !== "file" || node.locked) throw new PlatformError("locked", "lock", path);
    directory.entries.set(name, node);
    node.locked = true;
    return { release: () => Promise.resolve(void (node.locked = false)) };
  }

  space(): Promise<DiskSpace> {
    return Promise.resolve({ totalBytes: null, freeBytes: Number.MAX_SAFE_INTEGER });
  }

  #find(path: string): FileNode | DirectoryNode | null {
    let node: FileNode | DirectoryNode = this.root;
    for (const part of partsOf(path)) {
      const next: FileNode | DirectoryNode | undefined = node.kind === "directory" ? node.entries.get(part) : undefined;
      if (next === undefined) return null;
      node = next;
    }
    return node;
  }

  #file(path: string): FileNode {
    const node = this.#find(path);
    if (node?.kind !== "file") throw new PlatformError("not_found", "open", path);
    return node;
  }

  #directory(operation: string, path: string): DirectoryNode {
    const node = this.#find(path);
    if (node?.kind !== "directory") throw new PlatformError("not_found", operation, path);
    return node;
  }

  #parent(operation: string, path: string): { readonly directory: DirectoryNode; readonly name: string } {
    const parts = partsOf(path);
    const name = parts.pop();
    if (name === undefined) throw new PlatformError("permission_denied", operation, path);
    return { directory: this.#directory(operation, parts.join("/")), name };
  }
}
