/**
 * The leader epoch cache and voter set history of a log, stored in `leader-epoch-checkpoint` in Kafka's text format.
 *
 * Layout: `0\n` (version), `<count>\n`, then `<epoch> <startOffset>\n` for each epoch, both increasing. If the voters
 * have changed, Sentinel appends `voters <endOffset> <node>.<incarnation> …\n` for each voter set.
 *
 * The file of a replicated log ends with `voters 9007199254740991 0.<CRC-32C of all lines before>\n`. The checksum has
 * the form of a voter set beyond the end of any log, so that older versions parse it and then discard it.
 *
 * The file is replaced atomically (write, sync, rename) before the recovery point passes the first batch of a new
 * epoch. Below the recovery point, compaction may have removed that batch, so the epoch could not be rebuilt from the
 * log.
 */
import type { Epoch, Offset, ReplicaId } from "../base/ids.ts";
import { assert } from "../base/assert.ts";
import { concatBytes } from "../bytes/concat.ts";
import { crc32c } from "../bytes/crc32c.ts";
import { decodeUtf8 } from "../bytes/utf8.ts";
import type { Disk } from "../platform/disk.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import { readSmallFile, replaceFile } from "./file_io.ts";
import { votersOf } from "./voters_batch.ts";

export const LEADER_EPOCH_FILE = "leader-epoch-checkpoint";
/** Larger files are treated as invalid. The limit allows for 65,536 epochs of at most 28 bytes each. */
const FILE_BYTES_MAX = 2 * 1024 * 1024;

const CHECKSUM_PREFIX = `voters ${Number.MAX_SAFE_INTEGER} 0.`;

export interface EpochStart {
  readonly epoch: Epoch;
  readonly startOffset: Offset;
}

/** A voter set. It takes effect when the log reaches `endOffset`, the end of the control batch that contains it. */
export interface LoggedVoters {
  readonly endOffset: Offset;
  readonly voters: readonly ReplicaId[];
}

/** An empty log that starts at `startOffset`, after a record of `epoch`. */
interface LogStart {
  readonly startOffset: Offset;
  readonly epoch: Epoch;
  /** Empty if the voters are unknown. */
  readonly voters: readonly ReplicaId[];
}

export class LeaderEpochs {
  #starts: EpochStart[];
  /** Oldest first. The first set may precede the log start offset. */
  #voterSets: readonly LoggedVoters[];

  constructor(starts: readonly EpochStart[] = [], voterSets: readonly LoggedVoters[] = []) {
    this.#starts = [...starts];
    this.#voterSets = voterSets;
  }

  static before({ startOffset, epoch, voters }: LogStart): LeaderEpochs {
    return new LeaderEpochs(
      startOffset === 0 ? [] : [{ epoch, startOffset: startOffset - 1 }],
      voters.length === 0 ? [] : [{ endOffset: startOffset, voters }],
    );
  }

  copy(): LeaderEpochs {
    return new LeaderEpochs(this.#starts, this.#voterSets);
  }

  get voterSets(): readonly LoggedVoters[] {
    return this.#voterSets;
  }

  /** Records the batch's epoch and, if it contains one, its voter set. */
  append(batch: RecordBatch): void {
    this.assign(batch.leaderEpoch, batch.baseOffset);
    this.recordVoters(batch);
  }

  /** Records only the batch's voter set. Ignores a batch that was already recorded. */
  recordVoters(batch: RecordBatch): void {
    const voters = batch.isControl ? votersOf(batch) : null;
    const { endOffset } = batch;
    if (voters === null || endOffset <= (this.#voterSets.at(-1)?.endOffset ?? -1)) return;
    this.#voterSets = [...this.#voterSets, { endOffset, voters }];
  }

  get starts(): readonly EpochStart[] {
    return this.#starts;
  }

  /** Every offset that can hold a Raft control batch: the start of an epoch that had an election, or a voter set. */
  raftBatchOffsets(): Set<Offset> {
    return new Set([
      ...this.#starts.filter(({ epoch }) => epoch > 0).map(({ startOffset }) => startOffset),
      ...this.#voterSets.map(({ endOffset }) => endOffset - 1),
    ]);
  }

  /** The latest epoch, or -1 if there is none. */
  get latest(): Epoch {
    return this.#starts.at(-1)?.epoch ?? -1;
  }

  /** Records that `epoch` starts at `startOffset`. Returns true if the epoch is new. */
  assign(epoch: Epoch, startOffset: Offset): boolean {
    const last = this.#starts.at(-1);
    if (last !== undefined && last.epoch === epoch) return false;
    assert(
      last === undefined || (epoch > last.epoch && startOffset >= last.startOffset),
      () => `epoch ${epoch} at offset ${startOffset} must follow epoch ${last?.epoch} at offset ${last?.startOffset}`,
    );
    // Replace an epoch in which nothing was written.
    if (last !== undefined && last.startOffset === startOffset) this.#starts.pop();
    this.#starts.push({ epoch, startOffset });
    return true;
  }

  /** Returns a copy with the state as of log end offset `offset`. */
  below(offset: Offset): LeaderEpochs {
    const below = this.copy();
    below.truncateFrom(offset);
    return below;
  }

  epochAt(offset: Offset): Epoch {
    // Searches backward: an old log has many epochs, and Raft asks for the latest one with every message.
    for (let at = this.#starts.length - 1; at >= 0; at -= 1) {
      if (this.#starts[at]!.startOffset <= offset) return this.#starts[at]!.epoch;
    }
    return -1;
  }

  /**
   * Returns the start offset of the next epoch, or `logEnd` for the latest epoch, or null if `epoch` is not in this
   * log.
   */
  endOffsetFor(epoch: Epoch, logEnd: Offset): Offset | null {
    const at = this.#starts.findIndex((start) => start.epoch === epoch);
    if (at < 0) return null;
    return this.#starts[at + 1]?.startOffset ?? logEnd;
  }

  /** Removes the entries that start at or after `offset`. Returns true if an epoch was removed. */
  truncateFrom(offset: Offset): boolean {
    const before = this.#starts.length;
    this.#starts = this.#starts.filter((start) => start.startOffset < offset);
    if (this.#voterSets.length > 0) this.#voterSets = this.#voterSets.filter((set) => set.endOffset <= offset);
    return this.#starts.length !== before;
  }

  /**
   * Removes the entries that a log starting at `offset` no longer needs. The epoch of the preceding record is retained,
   * so that the log still knows its last epoch if it is empty or is truncated to `offset`. Returns true if the epochs
   * changed.
   */
  trimBefore(offset: Offset): boolean {
    const from = Math.max(0, offset - 1);
    // Keep the voter set that is in effect at the log start offset.
    const firstSet = this.#voterSets.findLastIndex((set) => set.endOffset <= offset);
    if (firstSet > 0) this.#voterSets = this.#voterSets.slice(firstSet);
    const kept = this.#starts.filter((_, at) => (this.#starts[at + 1]?.startOffset ?? Infinity) > from);
    const first = kept[0];
    if (first !== undefined && first.startOffset < from) kept[0] = { epoch: first.epoch, startOffset: from };
    const changed = kept.length !== this.#starts.length || kept[0] !== this.#starts[0];
    this.#starts = kept;
    return changed;
  }
}

export function encodeLeaderEpochs({ starts, voterSets }: Pick<LeaderEpochs, "starts" | "voterSets">): Uint8Array {
  const lines = starts.map((start) => `${start.epoch} ${start.startOffset}\n`);
  for (const { endOffset, voters } of voterSets) {
    lines.push(`voters ${endOffset} ${voters.map(({ node, incarnation }) => `${node}.${incarnation}`).join(" ")}\n`);
  }
  return new TextEncoder().encode(`0\n${starts.length}\n${lines.join("")}`);
}

/** Returns null if the bytes are invalid. The caller then rebuilds the epochs from the segments. */
export function decodeLeaderEpochs(bytes: Uint8Array): LeaderEpochs | null {
  const lines = decodeUtf8(bytes)?.split("\n");
  if (lines === undefined || lines[0] !== "0" || lines.at(-1) !== "") return null;
  const entries = lines.slice(2, -1);
  const epochLines = entries.filter((line) => !line.startsWith("voters "));
  const voterSets = decodeVoterSets(entries.slice(epochLines.length));
  if (voterSets === null || lines[1] !== String(epochLines.length)) return null;
  const starts: EpochStart[] = [];
  for (const line of epochLines) {
    const match = /^(\d{1,10}) (\d{1,16})$/.exec(line);
    if (match === null) return null;
    const start = { epoch: Number(match[1]), startOffset: Number(match[2]) };
    const last = starts.at(-1);
    if (last !== undefined && (start.epoch <= last.epoch || start.startOffset <= last.startOffset)) return null;
    starts.push(start);
  }
  return new LeaderEpochs(starts, voterSets);
}

function decodeVoterSets(entries: readonly string[]): LoggedVoters[] | null {
  const sets: LoggedVoters[] = [];
  for (const line of entries) {
    const match = /^voters (\d{1,16})((?: \d{1,10}\.\d{1,16})+)$/.exec(line);
    if (match === null) return null;
    const voters = match[2]!.slice(1).split(" ").map((voter) => {
      const [node, incarnation] = voter.split(".").map(Number) as [number, number];
      return { node, incarnation };
    });
    const endOffset = Number(match[1]);
    if (endOffset <= (sets.at(-1)?.endOffset ?? -1)) return null;
    sets.push({ endOffset, voters });
  }
  return sets;
}

/** Loads the checkpoint from a log directory. Returns null if the file is missing or invalid. */
export async function loadLeaderEpochs(disk: Disk, directory: string): Promise<LeaderEpochs | null> {
  const bytes = await readSmallFile(disk, `${directory}/${LEADER_EPOCH_FILE}`, FILE_BYTES_MAX);
  if (bytes === null) return null;
  // The file is ASCII, so positions in the text are positions in the bytes.
  const text = decodeUtf8(bytes) ?? "";
  const at = text.lastIndexOf(CHECKSUM_PREFIX);
  if (at < 0) return decodeLeaderEpochs(bytes);
  const content = bytes.subarray(0, at);
  return text.slice(at) === checksumLine(content) ? decodeLeaderEpochs(content) : null;
}

/** Replaces the checkpoint atomically and durably. */
export function storeLeaderEpochs(disk: Disk, directory: string, epochs: LeaderEpochs): Promise<void> {
  const content = encodeLeaderEpochs(epochs);
  const isReplicated = epochs.latest > 0 || epochs.voterSets.length > 0;
  const checksum = new TextEncoder().encode(isReplicated ? checksumLine(content) : "");
  return replaceFile(disk, directory, LEADER_EPOCH_FILE, concatBytes([content, checksum]));
}

function checksumLine(content: Uint8Array): string {
  return `${CHECKSUM_PREFIX}${crc32c(content)}\n`;
}
