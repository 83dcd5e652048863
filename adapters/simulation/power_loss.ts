/**
 * Simulates a power loss, which preserves a volume's durable state and some of its pending changes. The modes are those
 * of FoundationDB's AsyncFileNonDurable, plus those needed for exhaustive runs. Each can occur on a real disk.
 */
import { FileContent } from "./file_content.ts";
import type { SimulatedRandom } from "./random.ts";
import { applyEntry, applyFileChange, DirectoryNode, FileNode, Volume } from "./volume.ts";
import type { EntryChange, FileChange, MemoryNode } from "./volume.ts";

/** Which pending changes survive the power loss. */
export type PowerLoss =
  | { readonly kind: "all-lost" }
  | { readonly kind: "all-kept" }
  /** All but one survive. `index` counts pending changes from the oldest. */
  | { readonly kind: "one-lost"; readonly index: number }
  /**
   * Each write is kept, lost, or torn at page and sector boundaries. `names` selects the surviving directory changes: a
   * random prefix, as with a journal, or any subset, which is also permitted.
   */
  | { readonly kind: "random"; readonly random: SimulatedRandom; readonly names: "prefix" | "subset" };

const PAGE_BYTES = 4096;
const SECTOR_BYTES = 512;

/** Returns the sequence numbers of all changes that a power loss could discard, oldest first. */
export function pendingSequences(volume: Volume): number[] {
  const sequences = volume.pendingEntries.map((change) => change.sequence);
  for (const file of filesOf(volume)) for (const change of file.pending) sequences.push(change.sequence);
  return sequences.sort((a, b) => a - b);
}

/** Returns a new volume as the next startup would find it. `volume` is unchanged, so many losses can be tried on it. */
export function afterPowerLoss(volume: Volume, loss: PowerLoss): Volume {
  const lostSequence = loss.kind === "one-lost" ? pendingSequences(volume)[loss.index] : undefined;
  const keptEntries = new Map<DirectoryNode, Map<string, MemoryNode>>();
  for (const change of keptNames(volume.pendingEntries, loss, lostSequence)) {
    for (const entry of change.entries) {
      const entries = keptEntries.get(entry.directory) ?? new Map(entry.directory.durableEntries);
      applyEntry(entries, entry);
      keptEntries.set(entry.directory, entries);
    }
  }
  const files = new Map<FileNode, FileNode>();
  const directories = new Set<DirectoryNode>();
  const build = (old: DirectoryNode): DirectoryNode => {
    const directory = new DirectoryNode();
    directories.add(old);
    for (const [name, child] of sortedEntries(keptEntries.get(old) ?? old.durableEntries)) {
      if (child.kind === "file") {
        const file = files.get(child) ?? fileAfter(child, loss, lostSequence);
        files.set(child, file);
        directory.entries.set(name, file);
      } else if (!directories.has(child)) directory.entries.set(name, build(child));
    }
    directory.durableEntries = new Map(directory.entries);
    return directory;
  };
  const after = new Volume();
  after.root = build(volume.root);
  after.capacityBytes = volume.capacityBytes;
  after.recount(volume.sequence);
  return after;
}

function filesOf(volume: Volume): Set<FileNode> {
  const files = new Set<FileNode>();
  const seen = new Set<DirectoryNode>();
  const visit = (node: MemoryNode): void => {
    if (node.kind === "file") {
      files.add(node);
      return;
    }
    if (seen.has(node)) return;
    seen.add(node);
    for (const child of node.entries.values()) visit(child);
    for (const child of node.durableEntries.values()) visit(child);
  };
  visit(volume.root);
  for (const change of volume.pendingEntries) for (const { node } of change.entries) if (node !== null) visit(node);
  return files;
}

/** Sorts by name, so that a file's random draws do not depend on the order of creation. */
function sortedEntries(entries: ReadonlyMap<string, MemoryNode>): [string, MemoryNode][] {
  return [...entries].sort(([a], [b]) => (a < b ? -1 : a > b ? 1 : 0));
}

function keptNames(pending: readonly EntryChange[], loss: PowerLoss, lost: number | undefined): readonly EntryChange[] {
  switch (loss.kind) {
    case "all-lost":
      return [];
    case "all-kept":
      return pending;
    case "one-lost":
      return pending.filter((change) => change.sequence !== lost);
    case "random":
      if (loss.names === "prefix") return pending.slice(0, loss.random.below(pending.length + 1));
      return pending.filter(() => loss.random.chance(1, 2));
  }
}

function fileAfter(file: FileNode, loss: PowerLoss, lost: number | undefined): FileNode {
  const content = file.durable.copy();
  for (const change of file.pending) {
    if (loss.kind === "random") applySome(content, change, loss.random);
    else if (loss.kind !== "all-lost" && change.sequence !== lost) applyFileChange(content, change);
  }
  const after = new FileNode();
  after.durable = content;
  after.visible = content.copy();
  return after;
}

function applySome(content: FileContent, change: FileChange, random: SimulatedRandom): void {
  const outcome = random.below(3);
  if (outcome === 0) return;
  if (outcome === 1 || change.kind === "truncate") {
    applyFileChange(content, change);
    return;
  }
  const { position, bytes } = change;
  const end = position + bytes.length;
  // The new size may be there without the data; then the data reads as zeros.
  if (random.chance(1, 2) && content.sizeBytes < end) content.resize(end);
  forEachUnit(position, end, PAGE_BYTES, (from, to) => {
    const pageOutcome = random.below(3);
    if (pageOutcome === 0) return;
    if (pageOutcome === 1) content.write(from, bytes.subarray(from - position, to - position));
    else {forEachUnit(from, to, SECTOR_BYTES, (start, stop) =>
        applySector(content, start, bytes.subarray(start - position, stop - position), random));}
  });
}

/**
 * Leaves one sector with its old contents, its new contents or garbage. Leading bytes that the write does not change
 * are never corrupted. Logs append within a sector and startup rewrites the retained tail in place, and both rely on
 * this property of the device (SQLite's "powersafe overwrite").
 */
function applySector(content: FileContent, position: number, bytes: Uint8Array, random: SimulatedRandom): void {
  switch (random.below(4)) {
    case 0:
      return;
    case 1: {
      const same = commonPrefixBytes(content.view().subarray(position, position + bytes.length), bytes);
      content.write(position, bytes.subarray(0, same));
      content.write(position + same, random.bytes(bytes.length - same));
      return;
    }
    default:
      content.write(position, bytes);
  }
}

/** Returns the length of the common prefix. */
function commonPrefixBytes(one: Uint8Array, other: Uint8Array): number {
  let at = 0;
  while (at < one.length && at < other.length && one[at] === other[at]) at += 1;
  return at;
}

/** Splits [from, end) at multiples of `unitBytes` and calls `visit` for each part. */
function forEachUnit(from: number, end: number, unitBytes: number, visit: (from: number, to: number) => void): void {
  for (let at = from; at < end;) {
    const to = Math.min(end, (Math.floor(at / unitBytes) + 1) * unitBytes);
    visit(at, to);
    at = to;
  }
}
