/**
 * The recovery point: how much of a log is known to be synced. The file `recovery-point` has two slots that are written
 * alternately, and each write is synced before anything relies on it. If one slot is torn or corrupt, the other is
 * used.
 *
 * Layout of a slot, 64 bytes (big-endian). Slot 0 is at 0 and slot 1 at 4096, so that no page holds both:
 *
 *   0  magic u32 0x53525031 ("SRP1")
 *   4  formatVersion u16      1
 *   6  flags u16              bit 0: the log was shut down cleanly at this point
 *   8  sequence i64           the slot with the larger value is current
 *  16  segmentBaseOffset i64
 *  24  position i64           synced bytes of that segment; all earlier segments are fully synced
 *  32  endOffset i64          the offset at that position
 *  40  logStartOffset i64
 *  48  runId i64              the boot id that wrote the clean shutdown marker, or 0
 *  56  generation u32         older versions ignore it, and write zero
 *  60  crc u32                CRC-32C over the log's identity, the slot number and bytes 0 … 59, which detects a
 *                             misdirected write from another log or from the other slot
 */
import { crc32c } from "../bytes/crc32c.ts";
import type { Offset } from "../base/ids.ts";
import type { Disk, DiskFile } from "../platform/disk.ts";

export const RECOVERY_POINT_FILE = "recovery-point";
const SLOT_BYTES = 64;
const SLOT_SPACING = 4096;
const MAGIC = 0x53525031;
const FORMAT_VERSION = 1;
const CLEAN_FLAG = 1;
const CRC_AT = 60;

export interface RecoveryPoint {
  readonly segmentBaseOffset: Offset;
  readonly position: number;
  readonly endOffset: Offset;
  readonly logStartOffset: Offset;
  /** The clean shutdown marker: the log was closed at this point. */
  readonly clean: boolean;
  /** The boot id of the process that closed the log. Default: 0. */
  readonly runId?: number;
  /** Only journal entries with this generation belong to the log; see `segments/journal.ts`. Default: 0. */
  readonly generation?: number;
}

/**
 * Identifies one lifetime of a broker process. A clean shutdown marker guarantees that no data follows it only to the
 * boot directly after the one that wrote it. That boot can therefore append without first clearing the marker.
 */
export interface BootId {
  /** Durable before the first append. */
  readonly id: number;
  /** Null if unknown. */
  readonly previousId: number | null;
}

/** For logs without boot ids. A clean shutdown marker then remains valid until it is cleared. */
export const NO_BOOT_ID: BootId = { id: 0, previousId: 0 };

/** Whether the boot with id `runId` shut the log down cleanly at `point`. */
export function isCleanShutdownOf(runId: number | null, point: RecoveryPoint): boolean {
  return point.clean && (point.runId ?? 0) === runId;
}

/**
 * A lower bound on the log bytes between two points. If they are in different segments, only the later segment is
 * counted.
 */
export function bytesAbove(point: RecoveryPoint, later: RecoveryPoint): number {
  return later.position - (later.segmentBaseOffset === point.segmentBaseOffset ? point.position : 0);
}

/** Encodes one slot. `identity` is the log's topic id and partition. */
export function encodeSlot(point: RecoveryPoint, sequence: number, slot: number, identity: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(SLOT_BYTES);
  const view = new DataView(bytes.buffer);
  view.setUint32(0, MAGIC);
  view.setUint16(4, FORMAT_VERSION);
  view.setUint16(6, point.clean ? CLEAN_FLAG : 0);
  view.setBigInt64(8, BigInt(sequence));
  view.setBigInt64(16, BigInt(point.segmentBaseOffset));
  view.setBigInt64(24, BigInt(point.position));
  view.setBigInt64(32, BigInt(point.endOffset));
  view.setBigInt64(40, BigInt(point.logStartOffset));
  view.setBigInt64(48, BigInt(point.runId ?? 0));
  view.setUint32(56, point.generation ?? 0);
  view.setUint32(CRC_AT, slotCrc(bytes, slot, identity));
  return bytes;
}

/** Returns null if the slot is torn or corrupt, belongs to another log, or has a newer format. */
export function decodeSlot(
  bytes: Uint8Array,
  slot: number,
  identity: Uint8Array,
): { readonly sequence: number; readonly point: RecoveryPoint } | null {
  if (bytes.length !== SLOT_BYTES) return null;
  const view = new DataView(bytes.buffer, bytes.byteOffset, SLOT_BYTES);
  if (view.getUint32(0) !== MAGIC || view.getUint16(4) !== FORMAT_VERSION) return null;
  if (view.getUint32(CRC_AT) !== slotCrc(bytes, slot, identity)) return null;
  const runId = Number(view.getBigInt64(48));
  const generation = view.getUint32(56);
  return {
    sequence: Number(view.getBigInt64(8)),
    point: {
      segmentBaseOffset: Number(view.getBigInt64(16)),
      position: Number(view.getBigInt64(24)),
      endOffset: Number(view.getBigInt64(32)),
      logStartOffset: Number(view.getBigInt64(40)),
      clean: (view.getUint16(6) & CLEAN_FLAG) !== 0,
      ...(runId === 0 ? {} : { runId }),
      ...(generation === 0 ? {} : { generation }),
    },
  };
}

function slotCrc(bytes: Uint8Array, slot: number, identity: Uint8Array): number {
  const seed = crc32c(Uint8Array.of(...identity, slot));
  return crc32c(bytes, 0, CRC_AT, seed);
}

/**
 * Reads the recovery point of a log that is not open. Returns null if the file is missing or corrupt. Modifies nothing.
 */
export async function readRecoveryPoint(
  disk: Disk,
  directory: string,
  identity: Uint8Array,
): Promise<RecoveryPoint | null> {
  if (await disk.status(`${directory}/${RECOVERY_POINT_FILE}`) === null) return null;
  const { file, point } = await RecoveryPointFile.open(disk, directory, identity);
  await file.close();
  return point;
}

/** An open `recovery-point` file. Calls must not overlap. */
export class RecoveryPointFile {
  readonly #file: DiskFile;
  readonly #identity: Uint8Array;
  #sequence: number;

  private constructor(file: DiskFile, identity: Uint8Array, sequence: number) {
    this.#file = file;
    this.#identity = identity;
    this.#sequence = sequence;
  }

  /** Opens or creates the file in a log directory. `point` is null if neither slot is valid. */
  static async open(
    disk: Disk,
    directory: string,
    identity: Uint8Array,
  ): Promise<{ readonly file: RecoveryPointFile; readonly point: RecoveryPoint | null }> {
    const file = await disk.open(`${directory}/${RECOVERY_POINT_FILE}`, "write");
    let newest: { sequence: number; point: RecoveryPoint } | null = null;
    const buffer = new Uint8Array(SLOT_SPACING + SLOT_BYTES);
    const bytes = buffer.subarray(0, await file.readAt(0, buffer));
    for (const slot of [0, 1]) {
      const at = slot * SLOT_SPACING;
      const decoded = decodeSlot(bytes.subarray(at, at + SLOT_BYTES), slot, identity);
      if (decoded !== null && (newest === null || decoded.sequence > newest.sequence)) newest = decoded;
    }
    const opened = new RecoveryPointFile(file, identity, newest?.sequence ?? 0);
    return { file: opened, point: newest?.point ?? null };
  }

  /** Durable when it resolves. */
  async write(point: RecoveryPoint): Promise<void> {
    await this.#writeSlot(point);
    await this.#file.sync();
  }

  /**
   * Writes and syncs both slots, one after the other. Use it when the older slot would contradict the new state: for a
   * lower position before a truncation, or to clear a clean shutdown marker. Otherwise, corruption of the new slot
   * would bring back the old one and cause a false corruption report.
   */
  async writeBoth(point: RecoveryPoint): Promise<void> {
    await this.write(point);
    await this.write(point);
  }

  close(): Promise<void> {
    return this.#file.close();
  }

  async #writeSlot(point: RecoveryPoint): Promise<void> {
    const sequence = this.#sequence + 1;
    const slot = sequence % 2;
    await this.#file.writeAt(slot * SLOT_SPACING, [encodeSlot(point, sequence, slot, this.#identity)]);
    // Advance only on success. A failed write leaves its slot undefined, so the next write must reuse that slot.
    this.#sequence = sequence;
  }
}
