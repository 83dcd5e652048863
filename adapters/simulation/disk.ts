/**
 * The disk of one simulated process: file handles on a `Volume`. Each change is a numbered *effect*, so a run can be
 * crashed after any of them. Disk calls of a halted process never complete.
 *
 * A new process on the same volume sees what a killed process left behind. `afterPowerLoss(volume, …)` returns the
 * state after a power loss. `Volume.copy()` takes a snapshot, so that many crashes can be tried from one state.
 */
import { PlatformError } from "../../src/base/errors.ts";
import type { Disk, DiskFile, DiskLock, DiskSpace, FileStatus, OpenMode } from "../../src/platform/disk.ts";
import { type DiskFault, DiskFaults, type DiskOperation, faultError } from "./disk_faults.ts";
import { type DiskLatency, noLatency } from "./disk_latency.ts";
import { SimulatedFile } from "./disk_file.ts";
import type { ProcessEventQueue } from "./process_events.ts";
import { DirectoryNode, type EntryUpdate, FileNode, type MemoryNode, partsOf, type Volume } from "./volume.ts";

/** One change to the volume. */
export interface DiskEffect {
  /** Starts at 1. */
  readonly number: number;
  readonly operation: DiskOperation;
  readonly path: string;
}

export interface SimulatedDiskOptions {
  /** By default, operations complete in order with no latency. */
  readonly latency?: DiskLatency;
  /** Splits reads and writes into pieces of this size, between which other operations may run. Unlimited by default. */
  readonly pieceBytesMax?: number;
  /** The process dies right after the effect with this number, before the call returns. */
  readonly crashAfterEffect?: number;
  /** Called after each effect, before the call returns. It may halt the disk or copy the volume. */
  readonly onEffect?: (effect: DiskEffect) => void;
  /** The queue that delivers completions to the process. By default the process is never paused. */
  readonly events?: ProcessEventQueue;
}

/** The result of any call in a dead process. */
const never = <Result>(): Promise<Result> => new Promise<Result>(() => {});

export class SimulatedDisk implements Disk {
  readonly volume: Volume;
  readonly faults = new DiskFaults();
  readonly pieceBytesMax: number;
  /** Resolves when the process has died. */
  readonly halted: Promise<void>;
  readonly #options: SimulatedDiskOptions;
  readonly #latency: DiskLatency;
  readonly #open = new Set<FileNode[]>();
  #isHalted = false;
  #effects = 0;
  #resolveHalted: () => void = () => {};

  constructor(volume: Volume, options: SimulatedDiskOptions = {}) {
    this.volume = volume;
    this.#options = options;
    this.#latency = options.latency ?? noLatency;
    this.pieceBytesMax = options.pieceBytesMax ?? Infinity;
    this.halted = new Promise((resolve) => this.#resolveHalted = resolve);
  }

  /** The number of effects so far. */
  get effects(): number {
    return this.#effects;
  }

  get openFiles(): number {
    return this.#open.size;
  }

  get isHalted(): boolean {
    return this.#isHalted;
  }

  /** Kills the process: no call completes afterward, and its open files and locks are released. */
  halt(): void {
    if (this.#isHalted) return;
    this.#isHalted = true;
    for (const [node] of this.#open) this.volume.release(node!);
    this.#open.clear();
    for (const [node, holder] of this.volume.locks) {
      if (holder === this) {
        this.volume.locks.delete(node);
        this.volume.release(node);
      }
    }
    this.#resolveHalted();
  }

  /**
   * Runs one operation with simulated latency. If an injected fault matches and its effect is not `none`, `effect`
   * receives it and decides how much of the operation happens. The operation then fails with the fault's error.
   */
  async perform<Result>(
    operation: DiskOperation,
    path: string,
    bytes: number,
    effect: (fault: DiskFault | null) => Result,
  ): Promise<Result> {
    if (this.#isHalted) return await never();
    let fault: DiskFault | null = null;
    try {
      const result = await this.#latency.perform(operation, bytes, () => {
        if (this.#isHalted) throw new PlatformError("closed", operation, path);
        fault = this.faults.take(operation, path);
        if (fault !== null && fault.effect === "none") throw faultError(fault, path);
        const done = effect(fault);
        if (fault !== null) throw faultError(fault, path);
        return done;
      });
      if (this.#isSuspended) await this.#untilResumed();
      return result;
    } catch (thrown) {
      if (this.#isSuspended) await this.#untilResumed();
      if (fault !== null) this.faults.onReported?.(fault, path);
      throw thrown;
    }
  }

  get #isSuspended(): boolean {
    return this.#isHalted || this.#options.events?.isStopped === true;
  }

  /** A paused process gets its result when it resumes. A dead process never does. */
  async #untilResumed(): Promise<void> {
    if (!this.#isHalted) await new Promise<void>((resolve) => this.#options.events?.sleep(resolve));
    if (this.#isHalted) await never();
  }

  /** Must be called after each change to the volume. */
  changed(operation: DiskOperation, path: string): void {
    this.#effects += 1;
    this.#options.onEffect?.({ number: this.#effects, operation, path });
    if (this.#effects === this.#options.crashAfterEffect) this.halt();
  }

  // -- Directory operations ------------------------------------------------------------------------------------------

  open(path: string, mode: OpenMode): Promise<DiskFile> {
    return this.perform("open", path, 0, () => {
      const node = this.#openNode("open", path, mode);
      // The set holds one entry for each open file; a node can be open several times.
      const entry = [node];
      this.#open.add(entry);
      return new SimulatedFile(this, { path, node, isReadOnly: mode === "read" }, () => {
        if (this.#open.delete(entry)) this.volume.release(node);
      });
    });
  }

  list(directory: string): Promise<string[]> {
    return this.perform("list", directory, 0, () => {
      const names = [...this.#directory("list", directory).entries.keys()];
      return names.sort((a, b) => (a < b ? -1 : a > b ? 1 : 0));
    });
  }

  status(path: string): Promise<FileStatus | null> {
    return this.perform("look at", path, 0, () => {
      const node = this.volume.find(path);
      return node === null ? null : { kind: node.kind, sizeBytes: node.kind === "file" ? node.visible.sizeBytes : 0 };
    });
  }

  async createDirectory(path: string): Promise<void> {
    const parts = partsOf(path);
    // One directory at a time: a crash may come between a parent and its child.
    for (let depth = 1; depth <= parts.length; depth++) {
      await this.perform("make directory", path, 0, () => {
        const directory = this.#directoryOfParts(parts.slice(0, depth - 1), path);
        const name = parts[depth - 1]!;
        const found = directory.entries.get(name);
        if (found?.kind === "file") throw new PlatformError("not_a_directory", "make directory", path);
        if (found === undefined) {
          this.#changeEntries("make directory", path, [{ directory, name, node: new DirectoryNode() }]);
        }
      });
    }
  }

  rename(from: string, to: string): Promise<void> {
    return this.perform("rename", from, 0, () => {
      const source = this.#parent("rename", from);
      const node = source.directory.entries.get(source.name);
      if (node === undefined) throw new PlatformError("not_found", "rename", from);
      const target = this.#parent("rename", to);
      const replaced = target.directory.entries.get(target.name);
      if (replaced === node) return;
      if (replaced !== undefined) checkReplace(node, replaced, to);
      this.#changeEntries("rename", from, [{ ...target, node }, { ...source, node: null }]);
    });
  }

  remove(path: string): Promise<void> {
    return this.perform("remove", path, 0, () => {
      const { directory, name } = this.#parent("remove", path);
      const node = directory.entries.get(name);
      if (node === undefined) throw new PlatformError("not_found", "remove", path);
      if (node.kind === "directory" && node.entries.size > 0) {
        throw new PlatformError("directory_not_empty", "remove", path);
      }
      this.#changeEntries("remove", path, [{ directory, name, node: null }]);
    });
  }

  async syncDirectory(path: string): Promise<void> {
    const { sequence } = this.volume;
    await this.perform("sync directory", path, 0, (fault) => {
      const directory = this.#directory("sync directory", path);
      if (fault?.effect === "lost") return;
      this.volume.syncDirectory(directory, sequence);
      this.changed("sync directory", path);
    });
  }

  lock(path: string): Promise<DiskLock> {
    return this.perform("lock", path, 0, () => {
      const { volume } = this;
      const node = this.#openNode("lock", path, "write");
      if (volume.locks.has(node)) {
        volume.release(node);
        throw new PlatformError("locked", "lock", path);
      }
      volume.locks.set(node, this);
      let isReleased = false;
      return {
        release: async () => {
          if (!isReleased && volume.locks.get(node) === this) {
            volume.locks.delete(node);
            volume.release(node);
          }
          isReleased = true;
        },
      };
    });
  }

  space(path: string): Promise<DiskSpace> {
    return this.perform("measure", path, 0, () => {
      if (this.volume.find(path) === null) throw new PlatformError("not_found", "measure", path);
      return { totalBytes: this.volume.capacityBytes, freeBytes: this.volume.freeBytes };
    });
  }

  // -- Internals -----------------------------------------------------------------------------------------------------

  /** Returns the file with a reference added for the caller. */
  #openNode(operation: DiskOperation, path: string, mode: OpenMode): FileNode {
    if (this.#open.size >= this.faults.openFilesMax) throw new PlatformError("too_many_open_files", operation, path);
    const { directory, name } = this.#parent(operation, path);
    let node = directory.entries.get(name);
    if (node !== undefined && mode === "create") throw new PlatformError("already_exists", operation, path);
    if (node === undefined && mode === "read") throw new PlatformError("not_found", operation, path);
    if (node?.kind === "directory") throw new PlatformError("io", operation, path, { detail: "EISDIR" });
    if (node === undefined) {
      node = new FileNode();
      this.#changeEntries(operation, path, [{ directory, name, node }]);
    }
    this.volume.hold(node);
    return node;
  }

  #changeEntries(operation: DiskOperation, path: string, entries: readonly EntryUpdate[]): void {
    this.volume.changeEntries(entries);
    this.changed(operation, path);
  }

  #directory(operation: DiskOperation, path: string): DirectoryNode {
    const node = this.volume.find(path);
    if (node === null) throw new PlatformError("not_found", operation, path);
    if (node.kind === "file") throw new PlatformError("not_a_directory", operation, path);
    return node;
  }

  #directoryOfParts(parts: readonly string[], path: string): DirectoryNode {
    let directory = this.volume.root;
    for (const part of parts) {
      const next = directory.entries.get(part);
      if (next === undefined) throw new PlatformError("not_found", "make directory", path);
      if (next.kind === "file") throw new PlatformError("not_a_directory", "make directory", path);
      directory = next;
    }
    return directory;
  }

  #parent(operation: DiskOperation, path: string): { directory: DirectoryNode; name: string } {
    const parts = partsOf(path);
    const name = parts.pop();
    if (name === undefined) throw new PlatformError("permission_denied", operation, path, { detail: "root directory" });
    const parent = parts.join("/");
    const node = this.volume.find(parent);
    // A file in place of any ancestor directory yields `not_a_directory` instead of `not_found`.
    if (node === null && this.#hasFileOn(parts)) throw new PlatformError("not_a_directory", operation, path);
    return { directory: this.#directory(operation, parent), name };
  }

  #hasFileOn(parts: readonly string[]): boolean {
    let node: MemoryNode | undefined = this.volume.root;
    for (const part of parts) {
      if (node === undefined) return false;
      if (node.kind === "file") return true;
      node = node.entries.get(part);
    }
    return false;
  }
}

function checkReplace(node: MemoryNode, replaced: MemoryNode, to: string): void {
  if (node.kind === "directory" && replaced.kind === "file") throw new PlatformError("not_a_directory", "rename", to);
  if (node.kind === "file" && replaced.kind === "directory") {
    throw new PlatformError("io", "rename", to, { detail: "EISDIR" });
  }
  if (replaced.kind === "directory" && replaced.entries.size > 0) {
    throw new PlatformError("directory_not_empty", "rename", to);
  }
}
