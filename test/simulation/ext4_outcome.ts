/**
 * Checks whether the state of a real file system after a power loss is one that the simulated disk could also produce.
 */
import { FileContent } from "../../adapters/simulation/file_content.ts";
import { applyEntry, applyFileChange } from "../../adapters/simulation/volume.ts";
import type { DirectoryNode, FileNode, MemoryNode, Volume } from "../../adapters/simulation/volume.ts";

/** The contents of a file, or the entries of a directory. */
export type FoundTree = Uint8Array | Map<string, FoundTree>;

const SECTOR_BYTES = 512;

/** Returns one line for each finding that the model cannot explain. */
export function unexplained(volume: Volume, found: FoundTree): string[] {
  return explainDirectory(volume, volume.root, found, "");
}

function explainDirectory(volume: Volume, directory: DirectoryNode, found: FoundTree, path: string): string[] {
  if (found instanceof Uint8Array) return [`${path} is a file`];
  const lines: string[] = [];
  const states = possibleEntries(volume, directory);
  for (const name of new Set([...found.keys(), ...states.flatMap((state) => [...state.keys()])])) {
    const nodes = new Set(states.map((state) => state.get(name)));
    const actual = found.get(name);
    if (actual === undefined) {
      if (!nodes.has(undefined)) lines.push(`${path}/${name} is missing`);
      continue;
    }
    const mismatches = [...nodes].filter((node) => node !== undefined).map((node) =>
      explainNode(volume, node, actual, `${path}/${name}`)
    );
    if (mismatches.length === 0) lines.push(`${path}/${name} should not exist`);
    else if (mismatches.every((each) => each.length > 0)) lines.push(...mismatches[0]!);
  }
  return lines;
}

function explainNode(volume: Volume, node: MemoryNode, found: FoundTree, path: string): string[] {
  if (node.kind === "directory") return explainDirectory(volume, node, found, path);
  if (!(found instanceof Uint8Array)) return [`${path} is a directory`];
  return explainFile(node, found, path);
}

/** Returns the directory's entries after each prefix of the pending changes. The journal preserves their order. */
function possibleEntries(volume: Volume, directory: DirectoryNode): Map<string, MemoryNode>[] {
  const state = new Map(directory.durableEntries);
  const states = [new Map(state)];
  for (const change of volume.pendingEntries) {
    for (const entry of change.entries) if (entry.directory === directory) applyEntry(state, entry);
    states.push(new Map(state));
  }
  return states;
}

/** Each sector must match a version of the file since its last sync, or be all zeros where the file grew. */
function explainFile(file: FileNode, found: Uint8Array, path: string): string[] {
  const content = file.durable.copy();
  const versions: FileContent[] = [content.copy()];
  for (const change of file.pending) {
    applyFileChange(content, change);
    versions.push(content.copy());
  }
  const sizes = versions.map((version) => version.sizeBytes);
  if (found.length < Math.min(...sizes) || found.length > Math.max(...sizes)) {
    return [`${path} has ${found.length} bytes, expected ${Math.min(...sizes)} to ${Math.max(...sizes)}`];
  }
  for (let at = 0; at < found.length; at += SECTOR_BYTES) {
    const sector = found.subarray(at, at + SECTOR_BYTES);
    const isZero = sector.every((byte) => byte === 0) && at + sector.length > file.durable.sizeBytes;
    if (!isZero && !versions.some((version) => startsWithSector(version.view().subarray(at), sector))) {
      return [`${path}: the sector at ${at} matches no written version`];
    }
  }
  return [];
}

/** Returns whether `version` starts with `sector`. A version that ends inside the sector is padded with zeros. */
function startsWithSector(version: Uint8Array, sector: Uint8Array): boolean {
  return sector.every((byte, at) => byte === (version[at] ?? 0));
}
