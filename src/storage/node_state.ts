/**
 * The state that a node persists in addition to its logs: the boot id, the replicas that it has created, and their
 * votes. All of it is stored in one slot file, `node-state`, which is bound to the directory id.
 *
 * Row 0 is the boot id, an i64. Layout of the other rows (big-endian):
 *
 *   status u8          0 free, 1 created, 2 being removed
 *   since i64          see `ReplicaRow`; a free row keeps this field and ends after it
 *   group              u8 length, then `<topic id>-<partition>`
 *   incarnation i64
 *   epoch i32
 *   votedFor, voters   each a u8 count, then for each replica its node i32 and its incarnation i64
 *   integrity u8       0 intact, 1 suspect, 2 corrupt
 *   minEndOffset i64   older versions ignore these two fields, and write zeros
 */
import { isPlatformError } from "../base/errors.ts";
import type { Epoch, Offset, ReplicaId } from "../base/ids.ts";
import { ByteReader } from "../bytes/byte_reader.ts";
import { ByteWriter } from "../bytes/byte_writer.ts";
import type { Disk } from "../platform/disk.ts";
import type { Random } from "../platform/random.ts";
import type { BootId } from "./recovery_point.ts";
import { SlotFile, type SlotFileLocation } from "./slot_file.ts";

export const NODE_STATE_FILE = "node-state";
const [FREE, CREATED, BEING_REMOVED] = [0, 1, 2];
const INTEGRITIES = [undefined, "suspect", "corrupt"] as const;

/** A replica's identity and its vote. */
export interface StoredReplica {
  readonly epoch: Epoch;
  readonly votedFor: ReplicaId | null;
  /** See `ReplicaId`. */
  readonly incarnation: number;
  /**
   * The voters to use if the log contains no voter set: the partition's initial voters, or a later committed set. Empty
   * for a replica that was added later and learns the voters from its leader.
   */
  readonly voters: readonly ReplicaId[];
  /** `StoredLoss` in `raft/messages.ts` documents this field and `minEndOffset`. */
  readonly integrity?: "suspect" | "corrupt" | undefined;
  readonly minEndOffset?: Offset;
}

export interface ReplicaRow extends StoredReplica {
  /** `<topic id>-<partition>`. */
  readonly group: string;
  /**
   * The replica was created or removed by a metadata record below this offset, so older metadata does not apply to it.
   * -1 if unknown.
   */
  readonly since: Offset;
  /** The replica has been removed. Its row remains until its files are deleted. */
  readonly isRemoved: boolean;
}

interface StateDirectory {
  readonly path: string;
  readonly directoryId: string;
}

export class NodeState {
  /**
   * True if the directory was in use but the file is missing or unreadable. Nothing is stored until `finishRebuild`.
   */
  readonly wasLost: boolean;
  readonly #file: SlotFile;
  readonly #rows = new Map<string, { readonly slot: number; readonly row: ReplicaRow }>();
  readonly #freeSlots: number[] = [];
  #slots = 1;
  #bootId: BootId;
  #metadataOffset: Offset = 0;
  /**
   * Blocks stores until all rows are present. A partial file would imply that the other replicas were never created.
   */
  readonly #complete = Promise.withResolvers<void>();

  private constructor(file: SlotFile, bootId: BootId, wasLost: boolean) {
    this.#file = file;
    this.#bootId = bootId;
    this.wasLost = wasLost;
    if (!wasLost) this.#complete.resolve();
  }

  /**
   * Reads and repairs the file, and advances the boot id. In a new directory, the file is created with the first row.
   */
  static async open(
    disk: Disk,
    random: Random,
    directory: StateDirectory & { isNew: boolean },
  ): Promise<NodeState> {
    const location = locationOf(disk, directory);
    const file = directory.isNew ? null : await SlotFile.read(location);
    if (file === null) {
      const bootId = { id: 1 + random.uint32() * 2 ** 20, previousId: null };
      const state = new NodeState(new SlotFile(location), bootId, !directory.isNew);
      state.#setBootId();
      return state;
    }
    // The last process may have been killed right after it replaced the file: a power loss would bring back the old one.
    await disk.syncDirectory(directory.path);
    const previousId = bootIdOf(file);
    const state = new NodeState(file, { id: previousId + 1, previousId }, false);
    state.#load();
    try {
      // Repair first, so that the next write cannot overwrite the only intact copy of a slot.
      await file.store(0);
      state.#setBootId();
      await file.store(0);
    } catch (thrown) {
      if (!isPlatformError(thrown, "no_space")) throw thrown;
      // Some file systems need free space to overwrite in place. Start with the old boot id if the disk is full.
      state.#bootId = { id: previousId, previousId };
      state.#setBootId();
    }
    return state;
  }

  /** Returns the last boot id of a directory, or null. Modifies nothing. */
  static async readBootId(disk: Disk, directory: StateDirectory): Promise<number | null> {
    const file = await SlotFile.read(locationOf(disk, directory));
    return file === null ? null : bootIdOf(file);
  }

  get bootId(): BootId {
    return this.#bootId;
  }

  /** The largest `since` of any current or freed row. */
  get metadataOffset(): Offset {
    return this.#metadataOffset;
  }

  /** Returns null if this node has no such replica. */
  get(group: string): ReplicaRow | null {
    const row = this.rowOf(group);
    return row?.isRemoved === false ? row : null;
  }

  /** Like `get`, but includes a replica that is being removed. */
  rowOf(group: string): ReplicaRow | null {
    return this.#rows.get(group)?.row ?? null;
  }

  rows(): ReplicaRow[] {
    return [...this.#rows.values()].map(({ row }) => row);
  }

  /** Durably stores a replica's vote and voters. */
  put(group: string, replica: StoredReplica): Promise<void> {
    const { since = -1, isRemoved = false } = this.rowOf(group) ?? {};
    return this.putRows([{ ...replica, group, since, isRemoved }]);
  }

  /**
   * The rows take effect immediately and are durable when this resolves. After a `PlatformError`, they may or may not
   * be stored.
   */
  async putRows(rows: readonly ReplicaRow[]): Promise<void> {
    let slotMax = 0;
    for (const row of rows) {
      const slot = this.#set(row);
      // A removal never grows the file: a row beyond the end of the file was never stored.
      if (!row.isRemoved) slotMax = Math.max(slotMax, slot);
    }
    if (rows.length > 0) await this.#store(slotMax);
  }

  /** Adds a row for a replica that was found on disk without one. It stays in memory until `finishRebuild`. */
  adopt(row: ReplicaRow): void {
    this.#set(row);
  }

  /** Stores all rows. Call it when every existing replica has a row. */
  finishRebuild(): Promise<void> {
    this.#complete.resolve();
    return this.#store(this.#slots - 1);
  }

  /** Frees the rows of replicas whose files have been deleted. */
  async remove(groups: readonly string[]): Promise<void> {
    const found = groups.flatMap((group) => this.#rows.get(group) ?? []);
    for (const { slot, row } of found) {
      this.#rows.delete(row.group);
      this.#free(slot, row.isRemoved ? row.since : 0);
    }
    if (found.length > 0) await this.#store(0);
  }

  async close(): Promise<void> {
    await this.#file.close();
    this.#complete.resolve();
  }

  async #store(slotMax: number): Promise<void> {
    await this.#complete.promise;
    await this.#file.store(slotMax);
  }

  #setBootId(): void {
    const writer = new ByteWriter(8);
    writer.int64(this.#bootId.id);
    this.#file.set(0, writer.written);
  }

  #set(row: ReplicaRow): number {
    const slot = this.#rows.get(row.group)?.slot ?? this.#freeSlots.pop() ?? this.#slots++;
    this.#rows.set(row.group, { slot, row });
    this.#metadataOffset = Math.max(this.#metadataOffset, row.since);
    this.#file.set(slot, encodeRow(row));
    return slot;
  }

  #free(slot: number, since: Offset): void {
    const writer = new ByteWriter(9);
    writer.uint8(FREE);
    writer.int64(since);
    this.#file.set(slot, writer.written);
    this.#freeSlots.push(slot);
  }

  #load(): void {
    const { rows } = this.#file;
    this.#slots = rows.length;
    for (let slot = rows.length - 1; slot > 0; slot--) {
      const row = decodeRow(rows[slot]!);
      this.#metadataOffset = Math.max(this.#metadataOffset, row.since);
      if (rows[slot]![0] === FREE) this.#freeSlots.push(slot);
      // A duplicate is left by a crash between freeing one slot and writing the next. Neither row has been acted on
      // since.
      else if (this.#rows.has(row.group)) this.#free(slot, row.since);
      else this.#rows.set(row.group, { slot, row });
    }
  }
}

function locationOf(disk: Disk, { path, directoryId }: StateDirectory): SlotFileLocation {
  return { disk, directory: path, name: NODE_STATE_FILE, identity: new TextEncoder().encode(directoryId) };
}

function bootIdOf(file: SlotFile): number {
  return new ByteReader(file.rows[0]!).int64();
}

function encodeRow(row: ReplicaRow): Uint8Array {
  const { isRemoved, since, group, incarnation, epoch, votedFor, voters, integrity, minEndOffset = 0 } = row;
  const writer = new ByteWriter(128);
  writer.uint8(isRemoved ? BEING_REMOVED : CREATED);
  writer.int64(since);
  writer.uint8(group.length);
  writer.text(group);
  writer.int64(incarnation);
  writer.int32(epoch);
  for (const replicas of [votedFor === null ? [] : [votedFor], voters]) {
    writer.uint8(replicas.length);
    for (const replica of replicas) {
      writer.int32(replica.node);
      writer.int64(replica.incarnation);
    }
  }
  writer.uint8(INTEGRITIES.indexOf(integrity));
  writer.int64(minEndOffset);
  return writer.written;
}

function decodeRow(bytes: Uint8Array): ReplicaRow {
  const reader = new ByteReader(bytes);
  const replicas = (): ReplicaId[] =>
    Array.from({ length: reader.uint8() }, () => ({ node: reader.int32(), incarnation: reader.int64() }));
  const row = {
    isRemoved: reader.uint8() === BEING_REMOVED,
    since: reader.int64(),
    group: reader.text(reader.uint8()),
    incarnation: reader.int64(),
    epoch: reader.int32(),
    votedFor: replicas()[0] ?? null,
    voters: replicas(),
  };
  const [integrity, minEndOffset] = [INTEGRITIES[reader.uint8()], reader.int64()];
  return { ...row, ...integrity === undefined ? {} : { integrity }, ...minEndOffset === 0 ? {} : { minEndOffset } };
}
