/**
 * Detects a stalled disk: one whose operations neither complete nor fail. A slow disk is not stalled, because it keeps
 * completing operations however long its queue is.
 *
 * Time is counted in timer ticks, so a pause of the whole process is not mistaken for a stall.
 */
import { LIMITS } from "../base/limits.ts";
import type { Cancel, Clock } from "../platform/clock.ts";
import type { Disk, DiskFile } from "../platform/disk.ts";

/** Tracked separately, because the page cache keeps serving reads and writes while every fsync hangs. */
type OperationKind = "read" | "write" | "fsync" | "file system operation";

interface Operations {
  /** Oldest first. */
  readonly pending: Set<{ readonly path: string; readonly startedMs: number }>;
  completedMs: number;
}

export class DiskMonitor {
  /** The monitored disk. Only operations that go through it are observed. */
  readonly disk: Disk;
  /** Describes the operation that hung. Null while the disk is healthy. */
  stall: string | null = null;
  /** Called when the disk stalls or recovers. */
  onChange: () => void = () => {};
  readonly #clock: Clock;
  readonly #operations = new Map<OperationKind, Operations>();
  #nowMs = 0;
  #lastStalledMs = 0;
  #timer: Cancel | null = null;
  #isStopped = false;

  constructor(disk: Disk, clock: Clock) {
    this.#clock = clock;
    const track = <Result>(path: string, work: Promise<Result>) => this.#track("file system operation", path, work);
    this.disk = {
      open: async (path, mode) => this.#monitorFile(path, await track(path, disk.open(path, mode))),
      list: (path) => track(path, disk.list(path)),
      status: (path) => track(path, disk.status(path)),
      createDirectory: (path) => track(path, disk.createDirectory(path)),
      rename: (from, to) => track(to, disk.rename(from, to)),
      remove: (path) => track(path, disk.remove(path)),
      syncDirectory: (path) => this.#track("fsync", path, disk.syncDirectory(path)),
      lock: (path) => disk.lock(path),
      space: (path) => track(path, disk.space(path)),
    };
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.();
  }

  #monitorFile(path: string, file: DiskFile): DiskFile {
    return {
      readAt: (position, into) => this.#track("read", path, file.readAt(position, into)),
      writeAt: (position, slices) => this.#track("write", path, file.writeAt(position, slices)),
      sync: () => this.#track("fsync", path, file.sync()),
      truncate: (sizeBytes) => this.#track("write", path, file.truncate(sizeBytes)),
      sizeBytes: () => file.sizeBytes(),
      close: () => file.close(),
    };
  }

  #track<Result>(kind: OperationKind, path: string, work: Promise<Result>): Promise<Result> {
    let operations = this.#operations.get(kind);
    if (operations === undefined) this.#operations.set(kind, operations = { pending: new Set(), completedMs: 0 });
    const operation = { path, startedMs: this.#nowMs };
    operations.pending.add(operation);
    const onDone = (): void => {
      operations.pending.delete(operation);
      operations.completedMs = this.#nowMs;
    };
    work.then(onDone, onDone);
    this.#scheduleCheck();
    return work;
  }

  #scheduleCheck(): void {
    if (!this.#isStopped) this.#timer ??= this.#clock.after(LIMITS.diskCheckMs, () => this.#check());
  }

  #check(): void {
    this.#timer = null;
    this.#nowMs += LIMITS.diskCheckMs;
    const stall = this.#findStall();
    if (stall !== null) this.#lastStalledMs = this.#nowMs;
    const hasChanged = this.stall === null
      ? stall !== null
      : this.#nowMs - this.#lastStalledMs >= LIMITS.diskRecoveryMs;
    if (hasChanged) {
      this.stall = stall;
      this.onChange();
    }
    const isBusy = [...this.#operations.values()].some(({ pending }) => pending.size > 0);
    if (isBusy || this.stall !== null) this.#scheduleCheck();
  }

  #findStall(): string | null {
    for (const [kind, { pending: [oldest], completedMs }] of this.#operations) {
      if (oldest === undefined) continue;
      const waitedMs = this.#nowMs - oldest.startedMs;
      const silentMs = Math.min(waitedMs, this.#nowMs - completedMs);
      if (silentMs >= LIMITS.diskStallMs || waitedMs >= LIMITS.diskOperationMsMax) {
        return `the ${kind} on ${oldest.path} did not complete within ${waitedMs} ms`;
      }
    }
    return null;
  }
}
