/**
 * The broker's data directory: its lock, identity and format version.
 *
 * `meta.properties` is Kafka's file, with one `name=value` per line: `version=1`, `cluster.id`, `node.id`,
 * `directory.id`, and Sentinel's own `sentinel.format`, the format version of everything in the directory. A standalone
 * broker writes it last during initialization, so a directory without it was never used.
 *
 * A cluster node writes the file earlier, with `sentinel.empty=true` until the directory is initialized: first with
 * only the directory id, then with the cluster id and the initial voters (`controller.quorum.voters`, as in Kafka).
 */
import { type Address, formatAddress, parseAddress } from "../base/address.ts";
import { type NodeId, parseUuid, randomUuid } from "../base/ids.ts";
import { isPlatformError, PlatformError, SentinelError } from "../base/errors.ts";
import { decodeUtf8 } from "../bytes/utf8.ts";
import type { Disk, DiskLock } from "../platform/disk.ts";
import type { Random } from "../platform/random.ts";
import { NODE_STATE_FILE } from "./node_state.ts";
import { readSmallFile, replaceFile } from "./file_io.ts";

const META_FILE = "meta.properties";
const META_BYTES_MAX = 64 * 1024;
const LOCK_FILE = ".lock";
/**
 * Incremented for every change that an older build cannot read. Version 2 added `node-state` and the boot id in clean
 * shutdown markers.
 */
const FORMAT_VERSION = 2;
/** Replaces `FORMAT_VERSION` while the directory has a journal, whose records an older build would drop. */
const FORMAT_WITH_JOURNAL = 3;
/** Exists while the node takes part in a recovery from quorum loss; see `broker/unsafe_recovery.ts`. */
export const RECOVERY_REPORT_FILE = "recovery-report.json";
const FORMAT_LINE_REGEXP = /^[ \t]*sentinel\.format[ \t]*=.*$/m;
const EMPTY_LINE = "sentinel.empty=true";

/** One of the nodes that bootstrapped a cluster. */
export interface InitialVoter {
  readonly id: NodeId;
  /** The node's peer address. */
  readonly address: Address;
  readonly directoryId: string;
}

export interface DirectoryIdentity {
  readonly clusterId: string;
  readonly nodeId: NodeId;
  readonly directoryId: string;
  /** The initial voters of the cluster, sorted by id. Absent for a standalone broker. */
  readonly founders?: readonly InitialVoter[];
  /** Set if this node joined an existing cluster. `founders` then lists the members at the time it joined. */
  readonly hasJoined?: true;
}

export interface DataDirectory extends DirectoryIdentity {
  readonly path: string;
  /** True if the directory has not been initialized, so no file can be expected in it. */
  readonly isNew: boolean;
  readonly lock: DiskLock;
  /** Set if this startup converts the directory of a standalone broker into the first node of a cluster. */
  readonly wasStandalone?: true;
}

/** The data directory of a node that may not belong to a cluster yet. */
export interface NodeDirectory {
  readonly path: string;
  readonly lock: DiskLock;
  readonly directoryId: string;
  readonly isNew: boolean;
  /** Null if the directory does not belong to a cluster yet. */
  readonly identity: (DirectoryIdentity & { readonly founders: readonly InitialVoter[] }) | null;
  /** Set if the directory has so far belonged to a standalone broker. */
  readonly standalone?: DirectoryIdentity;
}

/**
 * Creates and locks the data directory of a standalone broker and reads its identity. Rejects with `storage_error` if
 * another process holds the lock, if the directory belongs to another node or to a cluster, if its format is too new,
 * or if it contains files but no `meta.properties`.
 */
export async function openDataDirectory(
  disk: Disk,
  random: Random,
  path: string,
  nodeId: NodeId,
): Promise<DataDirectory> {
  return await openLocked(disk, path, (lock, meta) => {
    const identity = meta?.identity ?? null;
    if (identity === null) {
      const directoryId = meta?.directoryId ?? newUuid(random);
      return { path, isNew: true, lock, clusterId: newUuid(random), nodeId, directoryId };
    }
    if (identity.founders !== undefined) {
      const detail = `The data directory ${path} belongs to node ${identity.nodeId} of cluster ` +
        `${identity.clusterId}. Start the node with --cluster, or use another directory`;
      throw new SentinelError("storage_error", detail);
    }
    if (identity.nodeId !== nodeId) {
      throw new SentinelError(
        "storage_error",
        `The data directory ${path} belongs to node ${identity.nodeId}, but this is node ${nodeId}`,
      );
    }
    return { path, isNew: false, lock, ...identity };
  });
}

/** Like `openDataDirectory`, for a cluster node. The id of a new directory is durable before any peer can learn it. */
export async function openNodeDirectory(disk: Disk, random: Random, path: string): Promise<NodeDirectory> {
  return await openLocked(disk, path, async (lock, meta) => {
    if (meta === null) {
      const directoryId = newUuid(random);
      await writeMeta(disk, path, [`directory.id=${directoryId}`, EMPTY_LINE]);
      return { path, lock, directoryId, isNew: true, identity: null };
    }
    const { directoryId, identity, isEmpty } = meta;
    if (identity === null) return { path, lock, directoryId, isNew: true, identity };
    const { founders } = identity;
    if (founders === undefined) {
      return { path, lock, directoryId, isNew: false, identity: null, standalone: identity };
    }
    return { path, lock, directoryId, isNew: isEmpty, identity: { ...identity, founders } };
  });
}

/** Durably writes the identity, which marks the directory as initialized. */
export function storeIdentity(disk: Disk, path: string, identity: DirectoryIdentity): Promise<void> {
  return writeMeta(disk, path, linesOf(identity));
}

/** Durably records the cluster of a new directory, which remains marked as empty. */
export function storeMembership(disk: Disk, path: string, identity: DirectoryIdentity): Promise<void> {
  return writeMeta(disk, path, [...linesOf(identity), EMPTY_LINE]);
}

/**
 * If the directory has format 1, runs `convert` and raises the format so that older versions no longer open it. Returns
 * true if the directory had format 1.
 */
export async function raiseFormat(disk: Disk, path: string, convert: () => Promise<void>): Promise<boolean> {
  const text = await readMetaText(disk, path);
  const raised = text.replace(/^sentinel\.format=1$/m, `sentinel.format=${FORMAT_VERSION}`);
  if (raised === text) return false;
  await convert();
  try {
    await replaceFile(disk, path, META_FILE, new TextEncoder().encode(raised));
  } catch (thrown) {
    // The broker must start even with a full disk. The next startup retries.
    if (!isPlatformError(thrown, "no_space")) throw thrown;
  }
  return true;
}

/** Whether the directory has a journal that must be replayed; see `segments/journal.ts`. */
export async function hasJournal(disk: Disk, path: string): Promise<boolean> {
  const [line = ""] = FORMAT_LINE_REGEXP.exec(await readMetaText(disk, path)) ?? [];
  return Number(line.split("=")[1]) === FORMAT_WITH_JOURNAL;
}

/** Durably sets the result of `hasJournal`. Rejects with a `PlatformError`. */
export async function storeHasJournal(disk: Disk, path: string, isPresent: boolean): Promise<void> {
  const text = await readMetaText(disk, path);
  if (!FORMAT_LINE_REGEXP.test(text)) throw new PlatformError("not_found", "read", `${path}/${META_FILE}`);
  const line = `sentinel.format=${isPresent ? FORMAT_WITH_JOURNAL : FORMAT_VERSION}`;
  await replaceFile(disk, path, META_FILE, new TextEncoder().encode(text.replace(FORMAT_LINE_REGEXP, line)));
}

/** What an operator can do about a corrupt journal that no other node can make up for. */
export function journalRemedy(path: string): string {
  return "Restore the directory from a backup, or accept the loss of recent records by setting " +
    `sentinel.format=${FORMAT_VERSION} in ${path}/${META_FILE}`;
}

async function readMetaText(disk: Disk, path: string): Promise<string> {
  const bytes = await readSmallFile(disk, `${path}/${META_FILE}`, META_BYTES_MAX);
  return (bytes && decodeUtf8(bytes)) ?? "";
}

async function writeMeta(disk: Disk, path: string, lines: readonly string[]): Promise<void> {
  const format = await hasJournal(disk, path) ? FORMAT_WITH_JOURNAL : FORMAT_VERSION;
  const text = ["version=1", ...lines, `sentinel.format=${format}`].map((line) => `${line}\n`).join("");
  await replaceFile(disk, path, META_FILE, new TextEncoder().encode(text));
}

function linesOf({ clusterId, nodeId, directoryId, founders, hasJoined }: DirectoryIdentity): string[] {
  const lines = [`cluster.id=${clusterId}`, `node.id=${nodeId}`, `directory.id=${directoryId}`];
  if (founders === undefined) return lines;
  const voters = founders.map(({ id, address }) => `${id}@${formatAddress(address)}`);
  return [
    ...lines,
    `controller.quorum.voters=${voters.join(",")}`,
    `sentinel.founder.directories=${founders.map((voter) => voter.directoryId).join(",")}`,
    ...(hasJoined === true ? ["sentinel.joined=true"] : []),
  ];
}

/** Reads the directory's identity without locking or modifying it. Returns null if it has none. */
export async function readIdentity(disk: Disk, path: string): Promise<DirectoryIdentity | null> {
  return (await readMeta(disk, path))?.identity ?? null;
}

/** Calls `use` with the lock and the parsed `meta.properties`. Releases the lock on failure. */
async function openLocked<Opened>(
  disk: Disk,
  path: string,
  use: (lock: DiskLock, meta: Meta | null) => Opened | Promise<Opened>,
): Promise<Opened> {
  const lock = await lockDataDirectory(disk, path);
  try {
    const meta = await readMeta(disk, path);
    if (meta === null) await assertUnused(disk, path);
    return await use(lock, meta);
  } catch (thrown) {
    await lock.release();
    throw thrown;
  }
}

const newUuid = (random: Random): string => randomUuid((into) => random.fill(into));

async function createRoot(disk: Disk, path: string): Promise<void> {
  const status = await disk.status(path);
  if (status !== null && status.kind !== "directory") {
    // Symbolic links are rejected too, because the target could change while the broker runs.
    throw new SentinelError("storage_error", `The data directory ${path} is not a directory`);
  }
  if (status !== null) return;
  // The directory entries of the new directory, and of any parents created with it, must survive a power loss.
  const parentsToSync: string[] = [];
  for (let missing = path; await disk.status(missing) === null; missing = parentOf(missing)) {
    parentsToSync.push(parentOf(missing));
  }
  await disk.createDirectory(path);
  for (const parent of parentsToSync) await disk.syncDirectory(parent);
}

function parentOf(path: string): string {
  const slash = path.replace(/\/+$/, "").lastIndexOf("/");
  return slash < 0 ? "." : slash === 0 ? "/" : path.slice(0, slash);
}

/** Creates the directory if necessary. Rejects with `storage_error` if another process holds the lock. */
export async function lockDataDirectory(disk: Disk, path: string): Promise<DiskLock> {
  await createRoot(disk, path);
  try {
    return await disk.lock(`${path}/${LOCK_FILE}`);
  } catch (thrown) {
    if (!isPlatformError(thrown, "locked")) throw thrown;
    throw new SentinelError("storage_error", `The data directory ${path} is in use by another broker`, {
      cause: thrown,
    });
  }
}

/** Rejects with `storage_error` if a directory without an identity has files that a broker did not create. */
export async function assertUnused(disk: Disk, path: string): Promise<void> {
  for (const name of await disk.list(path)) {
    // The metadata log and its node state entry are created before the identity, so a crash can leave only them.
    const isEarly = name === NODE_STATE_FILE || name.startsWith("__cluster_metadata-");
    if (isEarly || name === LOCK_FILE || name === "lost+found" || name.endsWith(".tmp")) continue;
    const detail =
      `The data directory ${path} contains ${name} but no ${META_FILE}. Use an empty directory or a broker's data directory`;
    throw new SentinelError("storage_error", detail);
  }
}

/** The parsed contents of `meta.properties`. */
interface Meta {
  readonly directoryId: string;
  readonly identity: DirectoryIdentity | null;
  /** True if the directory has not been initialized yet. */
  readonly isEmpty: boolean;
}

async function readMeta(disk: Disk, path: string): Promise<Meta | null> {
  const bytes = await readSmallFile(disk, `${path}/${META_FILE}`, META_BYTES_MAX);
  if (bytes === null) return null;
  const values = new Map<string, string>();
  for (const line of (decodeUtf8(bytes) ?? "").split("\n")) {
    const equals = line.indexOf("=");
    if (equals > 0 && !line.startsWith("#")) values.set(line.slice(0, equals).trim(), line.slice(equals + 1).trim());
  }
  const format = values.get("sentinel.format");
  if (format !== undefined && /^\d{1,9}$/.test(format) && Number(format) > FORMAT_WITH_JOURNAL) {
    throw new SentinelError(
      "storage_error",
      `The data directory ${path} has format ${format}, but this version supports formats up to ${FORMAT_WITH_JOURNAL}`,
    );
  }
  const meta =
    ["1", `${FORMAT_VERSION}`, `${FORMAT_WITH_JOURNAL}`].includes(format ?? "") && values.get("version") === "1"
      ? parseMeta(values)
      : null;
  if (meta === null) throw new SentinelError("storage_error", `The file ${path}/${META_FILE} is corrupt`);
  return meta;
}

/** Returns null if the values are invalid. */
function parseMeta(values: ReadonlyMap<string, string>): Meta | null {
  const directoryId = values.get("directory.id") ?? "";
  if (parseUuid(directoryId) === null) return null;
  const [clusterId, nodeId, empty] = ["cluster.id", "node.id", "sentinel.empty"].map((name) => values.get(name));
  const isEmpty = empty === "true";
  if (isEmpty && clusterId === undefined && nodeId === undefined) return { directoryId, identity: null, isEmpty };
  const founders = parseInitialVoters(values);
  if (founders === null || (clusterId ?? "") === "" || !/^\d{1,10}$/.test(nodeId ?? "")) return null;
  // Only a cluster node can have an identity in an empty directory.
  if (empty !== undefined && (!isEmpty || founders === undefined)) return null;
  const joined = values.get("sentinel.joined");
  if (joined !== undefined && (joined !== "true" || founders === undefined)) return null;
  const identity = {
    clusterId: clusterId!,
    nodeId: Number(nodeId),
    directoryId,
    ...(joined === undefined ? {} : { hasJoined: true as const }),
  };
  return { directoryId, identity: founders === undefined ? identity : { ...identity, founders }, isEmpty };
}

/** Returns undefined if no initial voters are listed, and null if the list is invalid. */
function parseInitialVoters(values: ReadonlyMap<string, string>): readonly InitialVoter[] | undefined | null {
  const voters = values.get("controller.quorum.voters");
  const directories = values.get("sentinel.founder.directories");
  if (voters === undefined && directories === undefined) return undefined;
  const [voterTexts, directoryIds] = [(voters ?? "").split(","), (directories ?? "").split(",")];
  const founders = voterTexts.flatMap((voter, place): InitialVoter[] => {
    const [, id, text] = /^(\d{1,10})@(.+)$/.exec(voter) ?? [];
    const address = parseAddress(text ?? "");
    const directoryId = directoryIds[place] ?? "";
    return address === null || parseUuid(directoryId) === null ? [] : [{ id: Number(id), address, directoryId }];
  });
  return founders.length === voterTexts.length && founders.length === directoryIds.length ? founders : null;
}
