/**
 * What a node must remember beside its logs: which run this is, which replicas it has made, and how they have voted. One
 * slot file for all of them, `node-state`, bound to the directory's id.
 *
 * Row 0 is the run's id, an i64. Layout of the others (big-endian):
 *
 *   standing u8        0 free, 1 made, 2 being removed
 *   since i64          see `ReplicaRow`; a free row keeps it, and ends here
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
import { SlotFile, type SlotFilePlace } from "./slot_file.ts";

export const NODE_STATE_FILE = "node-state";
const [FREE, MADE, BEING_REMOVED] = [0, 1, 2];
const INTEGRITIES = [undefined, "suspect", "corrupt"] as const;

/** A replica's identity and its vote. */
export interface StoredReplica {
  readonly epoch: Epoch;
  readonly votedFor: ReplicaId | null;
  /** See `ReplicaId`. */
  readonly incarnation: number;
  /**
   * The voters when the log names none: those with which the partition began, or a later set that was committed.
   * Empty: the replica was made later, and its leader will tell.
   */
  readonly voters: readonly ReplicaId[];
  /** See `StoredLoss` in `raft/raft_output.ts` for both. */
  readonly integrity?: "suspect" | "corrupt" | undefined;
  readonly minEndOffset?: Offset;
}

export interface ReplicaRow extends StoredReplica {
  /** `<topic id>-<partition>`. */
  readonly group: string;
  /** It was made, or is removed, because of metadata below this offset: older ones say nothing of it. −1: not known. */
  readonly since: Offset;
  /** The replica counts no longer. The row stays until its files are gone. */
  readonly isRemoved: boolean;
}

interface StateDirectory {
  readonly path: string;
  readonly directoryId: string;
}

export class NodeState {
  /** The directory was in use, and has no rows that can be read. Nothing is stored until `begin`. */
  readonly wasLost: boolean;
  readonly #file: SlotFile;
  readonly #rows = new Map<string, { readonly slot: number; readonly row: ReplicaRow }>();
  readonly #freeSlots: number[] = [];
  #slots = 1;
  #run: BootId;
  #metadataOffset: Offset = 0;
  /** A file with some of the rows would say that the others were never made. */
  readonly #whole = Promise.withResolvers<void>();

  private constructor(file: SlotFile, run: BootId, wasLost: boolean) {
    this.#file = file;
    this.#run = run;
    this.wasLost = wasLost;
    if (!wasLost) this.#whole.resolve();
  }

  /** Reads and mends the file, and begins a new run. A new directory gets its file with its first row. */
  static async open(disk: Disk, random: Random, directory: StateDirectory & { isNew: boolean }): Promise<NodeState> {
    const place = placeOf(disk, directory);
    const file = directory.isNew ? null : await SlotFile.read(place);
    if (file === null) {
      const run = { id: 1 + random.uint32() * 2 ** 20, previousId: null };
      const state = new NodeState(new SlotFile(place), run, !directory.isNew);
      state.#setRun();
      return state;
    }
    // The last process may have been killed right after it replaced the file: a power loss would bring back the old one.
    await disk.syncDirectory(directory.path);
    const previousId = runIdOf(file);
    const state = new NodeState(file, { id: previousId + 1, previousId }, false);
    state.#load();
    try {
      // First: the only good copy of a slot must not be written over.
      await file.store(0);
      state.#setRun();
      await file.store(0);
    } catch (thrown) {
      if (!isPlatformError(thrown, "no_space")) throw thrown;
      // Some file systems need room to write in place. A full disk is served all the same, under the old id.
      state.#run = { id: previousId, previousId };
      state.#setRun();
    }
    return state;
  }

  /** The id of the last run in a directory, or null. Nothing is changed. */
  static async readRunId(disk: Disk, directory: StateDirectory): Promise<number | null> {
    const file = await SlotFile.read(placeOf(disk, directory));
    return file === null ? null : runIdOf(file);
  }

  get run(): BootId {
    return this.#run;
  }

  /** The largest `since` that a row has had. */
  get metadataOffset(): Offset {
    return this.#metadataOffset;
  }

  /** Null: this node has no such replica. */
  get(group: string): ReplicaRow | null {
    const row = this.rowOf(group);
    return row?.isRemoved === false ? row : null;
  }

  /** Also of a replica that is being removed. */
  rowOf(group: string): ReplicaRow | null {
    return this.#rows.get(group)?.row ?? null;
  }

  rows(): ReplicaRow[] {
    return [...this.#rows.values()].map(({ row }) => row);
  }

  /** A replica's vote or voters. Durable when it resolves. */
  put(group: string, replica: StoredReplica): Promise<void> {
    const { since = -1, isRemoved = false } = this.rowOf(group) ?? {};
    return this.putRows([{ ...replica, group, since, isRemoved }]);
  }

  /** They count at once, and are durable when it resolves. After a `PlatformError` they may be stored or not. */
  async putRows(rows: readonly ReplicaRow[]): Promise<void> {
    let slotMax = 0;
    for (const row of rows) {
      const slot = this.#set(row);
      // A removal needs no room: a row that the file is too short for was never stored.
      if (!row.isRemoved) slotMax = Math.max(slotMax, slot);
    }
    if (rows.length > 0) await this.#store(slotMax);
  }

  /** Gives a row to a replica that was found without one. In memory, until `begin`. */
  adopt(row: ReplicaRow): void {
    this.#set(row);
  }

  /** Every replica that there is has its row now. Stores them. */
  begin(): Promise<void> {
    this.#whole.resolve();
    return this.#store(this.#slots - 1);
  }

  /** The files of these replicas are gone. */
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
    this.#whole.resolve();
  }

  async #store(slotMax: number): Promise<void> {
    await this.#whole.promise;
    await this.#file.store(slotMax);
  }

  #setRun(): void {
    const writer = new ByteWriter(8);
    writer.int64(this.#run.id);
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
      // A crash while one was freed and the next one written: neither has answered anybody since.
      else if (this.#rows.has(row.group)) this.#free(slot, row.since);
      else this.#rows.set(row.group, { slot, row });
    }
  }
}

function placeOf(disk: Disk, { path, directoryId }: StateDirectory): SlotFilePlace {
  return { disk, directory: path, name: NODE_STATE_FILE, identity: new TextEncoder().encode(directoryId) };
}

function runIdOf(file: SlotFile): number {
  return new ByteReader(file.rows[0]!).int64();
}

function encodeRow(row: ReplicaRow): Uint8Array {
  const { isRemoved, since, group, incarnation, epoch, votedFor, voters, integrity, minEndOffset = 0 } = row;
  const writer = new ByteWriter(128);
  writer.uint8(isRemoved ? BEING_REMOVED : MADE);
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
