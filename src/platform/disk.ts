/**
 * The file system interface. The durability and concurrency guarantees of each method are part of the contract, which
 * `test/conformance/disk.ts` verifies for every adapter. All failures are `PlatformError`s.
 */

/** `read`: the file must exist. `write`: read-write, created if missing. `create`: read-write, must not exist. */
export type OpenMode = "read" | "write" | "create";

export interface FileStatus {
  readonly kind: "file" | "directory" | "other";
  readonly sizeBytes: number;
}

export interface DiskSpace {
  /** Null if the capacity is unlimited. */
  readonly totalBytes: number | null;
  /** Free space available to this process. */
  readonly freeBytes: number;
}

export interface Disk {
  open(path: string, mode: OpenMode): Promise<DiskFile>;
  /** Names (not paths) in a directory, sorted by code unit. */
  list(directory: string): Promise<string[]>;
  /** Returns null if the path does not exist. Symbolic links are not followed and have the kind `other`. */
  status(path: string): Promise<FileStatus | null>;
  /**
   * Creates the directory and its parents with mode 0700, unless it exists. Durable after `syncDirectory` of the
   * parent.
   */
  createDirectory(path: string): Promise<void>;
  /** Atomic, replaces `to`. Durable after `syncDirectory` of the parent. */
  rename(from: string, to: string): Promise<void>;
  /** Removes a file or an empty directory, or fails with `not_found`. Durable after `syncDirectory` of the parent. */
  remove(path: string): Promise<void>;
  /** Makes all creations, renames and removals in the directory durable. */
  syncDirectory(path: string): Promise<void>;
  /**
   * Acquires an exclusive lock on a file, creating the file if needed. Processes on all runtimes respect the lock. It
   * is held until `release` or process exit. Fails with `locked` if the lock is already held.
   */
  lock(path: string): Promise<DiskLock>;
  /** Returns the capacity and free space of the file system that contains `path`. */
  space(path: string): Promise<DiskSpace>;
}

export interface DiskLock {
  release(): Promise<void>;
}

/**
 * An open file. Reads may run concurrently with each other, a write and a sync. Only one write or truncate may run at a
 * time.
 */
export interface DiskFile {
  /**
   * Fills `into` from `position` and returns the byte count, which is short only at end of file. Never waits for a
   * running sync.
   */
  readAt(position: number, into: Uint8Array): Promise<number>;
  /**
   * Writes all slices contiguously from `position`. After a failure, the contents from `position` onward are undefined.
   * The caller must not modify the slices until the write completes. The data is then in the page cache but not yet
   * durable.
   */
  writeAt(position: number, slices: readonly Uint8Array[]): Promise<void>;
  /**
   * Makes the data of all completed writes durable, along with the file size needed to read it (fdatasync). Never retry
   * a failed sync: the data may have been lost even if the retry succeeds.
   */
  sync(): Promise<void>;
  truncate(sizeBytes: number): Promise<void>;
  sizeBytes(): Promise<number>;
  /** Waits for running operations, then closes the file. Idempotent. Other methods fail with `closed` afterward. */
  close(): Promise<void>;
}
