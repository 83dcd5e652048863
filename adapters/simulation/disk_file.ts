/** An open file of a simulated disk. */
import { assert } from "../../src/base/assert.ts";
import { PlatformError } from "../../src/base/errors.ts";
import type { DiskFile } from "../../src/platform/disk.ts";
import type { SimulatedDisk } from "./disk.ts";
import type { DiskFault, DiskOperation } from "./disk_faults.ts";
import type { FileNode } from "./volume.ts";

/** The minimum piece size for reads. Smaller pieces would make a scan of a large file generate too many events. */
const READ_PIECE_BYTES_MIN = 8_192;
/** For the same reason, a write has at most this many pieces. The last piece contains the remainder. */
const WRITE_PIECES_MAX = 8;

interface OpenedFile {
  readonly path: string;
  readonly node: FileNode;
  readonly isReadOnly: boolean;
}

export class SimulatedFile implements DiskFile {
  readonly #disk: SimulatedDisk;
  readonly #path: string;
  readonly #node: FileNode;
  readonly #isReadOnly: boolean;
  readonly #onClose: () => void;
  #running = 0;
  #isChanging = false;
  #idle: (() => void) | null = null;
  #closing: Promise<void> | null = null;

  constructor(disk: SimulatedDisk, { path, node, isReadOnly }: OpenedFile, onClose: () => void) {
    this.#disk = disk;
    this.#path = path;
    this.#node = node;
    this.#isReadOnly = isReadOnly;
    this.#onClose = onClose;
  }

  readAt(position: number, into: Uint8Array): Promise<number> {
    return this.#run("read", async () => {
      const pieceBytesMax = Math.max(this.#disk.pieceBytesMax, READ_PIECE_BYTES_MIN);
      let filled = 0;
      do {
        const piece = into.subarray(filled, Math.min(into.length, filled + pieceBytesMax));
        const from = position + filled;
        const count = await this.#disk.perform(
          "read",
          this.#path,
          piece.length,
          () => this.#node.visible.read(from, piece),
        );
        filled += count;
        if (count < piece.length) break;
      } while (filled < into.length);
      return filled;
    });
  }

  writeAt(position: number, slices: readonly Uint8Array[]): Promise<void> {
    return this.#run("write", () =>
      this.#change("write", async () => {
        let at = position;
        for (const piece of this.#piecesOf(slices)) {
          const from = at;
          await this.#disk.perform("write", this.#path, piece.length, (fault) => this.#write(from, piece, fault));
          at += piece.length;
        }
      }));
  }

  sync(): Promise<void> {
    return this.#run("sync", async () => {
      const { volume } = this.#disk;
      // A sync does not cover bytes that are written while it runs.
      const { sequence } = volume;
      await this.#disk.perform("sync", this.#path, 0, (fault) => {
        if (fault?.effect === "lost") volume.loseSync(this.#node, sequence);
        else volume.sync(this.#node, sequence);
        this.#disk.changed("sync", this.#path);
      });
    });
  }

  truncate(sizeBytes: number): Promise<void> {
    return this.#run(
      "truncate",
      () =>
        this.#change("truncate", () =>
          this.#disk.perform("truncate", this.#path, 0, () => {
            if (!this.#disk.volume.truncate(this.#node, sizeBytes)) {
              throw new PlatformError("no_space", "truncate", this.#path);
            }
            this.#disk.changed("truncate", this.#path);
          })),
    );
  }

  sizeBytes(): Promise<number> {
    return this.#run("measure", () => this.#disk.perform("measure", this.#path, 0, () => this.#node.visible.sizeBytes));
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    if (this.#running > 0) await new Promise<void>((resolve) => this.#idle = resolve);
    await this.#disk.perform("close", this.#path, 0, this.#onClose);
  }

  async #run<Result>(operation: DiskOperation, work: () => Promise<Result>): Promise<Result> {
    if (this.#closing !== null) throw new PlatformError("closed", operation, this.#path);
    this.#running += 1;
    try {
      return await work();
    } finally {
      this.#running -= 1;
      if (this.#running === 0) this.#idle?.();
    }
  }

  /** Enforces the `DiskFile` contract that only one write or truncate runs at a time. */
  async #change(operation: DiskOperation, work: () => Promise<void>): Promise<void> {
    if (this.#isReadOnly) {
      throw new PlatformError("permission_denied", operation, this.#path, { detail: "opened for reading" });
    }
    assert(!this.#isChanging, () => `${this.#path}: ${operation} started while another write or truncate was running`);
    this.#isChanging = true;
    try {
      await work();
    } finally {
      this.#isChanging = false;
    }
  }

  #write(position: number, piece: Uint8Array, fault: DiskFault | null): void {
    const bytes = fault?.effect === "part" ? piece.subarray(0, piece.length >>> 1) : piece;
    const written = this.#disk.volume.write(this.#node, position, bytes);
    if (written > 0) this.#disk.changed("write", this.#path);
    if (written < bytes.length) throw new PlatformError("no_space", "write", this.#path);
  }

  /** Concatenates the slices and splits them into the pieces that are written separately. */
  *#piecesOf(slices: readonly Uint8Array[]): Generator<Uint8Array> {
    const filled = slices.filter((slice) => slice.length > 0);
    const sizeBytes = filled.reduce((sum, slice) => sum + slice.length, 0);
    if (sizeBytes === 0) return;
    const combined = filled.length === 1 ? filled[0]! : joined(filled, sizeBytes);
    for (let at = 0, pieces = 1; at < sizeBytes; pieces += 1) {
      const end = pieces === WRITE_PIECES_MAX ? sizeBytes : Math.min(sizeBytes, at + this.#disk.pieceBytesMax);
      yield combined.subarray(at, end);
      at = end;
    }
  }
}

function joined(slices: readonly Uint8Array[], sizeBytes: number): Uint8Array {
  const combined = new Uint8Array(sizeBytes);
  let at = 0;
  for (const slice of slices) {
    combined.set(slice, at);
    at += slice.length;
  }
  return combined;
}
