/**
 * The directory that a broker owns: its lock, its identity and its format version.
 *
 * `meta.properties` is Kafka's file, one `name=value` a line: `version=1`, `cluster.id`, `node.id`, `directory.id`, and
 * our own `sentinel.format`, the version of everything below the directory. It is written last when the directory of a
 * broker that stands alone is initialised: one without it was never used.
 *
 * The directory of a cluster's node has the file earlier, with `sentinel.empty=true` until it is initialised: first with
 * its directory id alone, then with the cluster and its founders (`controller.quorum.voters`, as in Kafka).
 */
import { type Address, formatAddress, parseAddress } from "../base/address.ts";
import { makeUuid, type NodeId, parseUuid } from "../base/ids.ts";
import { isPlatformError, SentinelError } from "../base/errors.ts";
import { decodeUtf8 } from "../bytes/utf8.ts";
import type { Disk, DiskLock } from "../platform/disk.ts";
import type { Random } from "../platform/random.ts";
import { NODE_STATE_FILE } from "./node_state.ts";
import { readSmallFile, replaceFile } from "./file_io.ts";

const META_FILE = "meta.properties";
const META_BYTES_MAX = 64 * 1024;
const LOCK_FILE = ".lock";
/** Raised with every change that an older build cannot read. 2: `node-state`, and clean marks that name their run. */
const FORMAT_VERSION = 2;

/** One of the nodes that founded a cluster. */
export interface InitialVoter {
  readonly id: NodeId;
  /** Where other nodes reach it. */
  readonly address: Address;
  readonly directoryId: string;
}

export interface DirectoryIdentity {
  readonly clusterId: string;
  readonly nodeId: NodeId;
  readonly directoryId: string;
  /** The nodes that founded the cluster, in the order of their ids. Left out: the broker stands alone. */
  readonly founders?: readonly InitialVoter[];
  /** The cluster was there before this node; `founders` are those that were in it then. */
  readonly hasJoined?: true;
}

export interface DataDirectory extends DirectoryIdentity {
  readonly path: string;
  /** Not initialised before: nothing may be expected in it. */
  readonly isNew: boolean;
  readonly lock: DiskLock;
  /** Its files are those of a broker that stands alone, and this start makes it the first node of a cluster. */
  readonly wasAlone?: true;
}

/** The directory of a node that may not have a cluster yet. */
export interface NodeDirectory {
  readonly path: string;
  readonly lock: DiskLock;
  readonly directoryId: string;
  readonly isNew: boolean;
  /** Null: it belongs to no cluster yet. */
  readonly identity: (DirectoryIdentity & { readonly founders: readonly InitialVoter[] }) | null;
  /** Set when it is the directory of a broker that has stood alone so far. */
  readonly alone?: DirectoryIdentity;
}

/**
 * Makes, locks and identifies the directory of a broker that stands alone. Fails with `storage_error` when another
 * process has it, when it belongs to another node or to a cluster, when its format is newer, or when it holds something
 * and has no identity.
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
      const detail = `The data directory ${path} belongs to node ${identity.nodeId} of the cluster ` +
        `${identity.clusterId}: start it with --cluster, or use another directory`;
      throw new SentinelError("storage_error", detail);
    }
    if (identity.nodeId !== nodeId) {
      throw new SentinelError(
        "storage_error",
        `The data directory ${path} belongs to node ${identity.nodeId}, this is node ${nodeId}`,
      );
    }
    return { path, isNew: false, lock, ...identity };
  });
}

/** The same for a node of a cluster. A new directory has its id durably before anybody hears of it. */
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
    if (founders === undefined) return { path, lock, directoryId, isNew: false, identity: null, alone: identity };
    return { path, lock, directoryId, isNew: isEmpty, identity: { ...identity, founders } };
  });
}

/** Writes the identity: from now on the directory is initialised. Durable when it resolves. */
export function storeIdentity(disk: Disk, path: string, identity: DirectoryIdentity): Promise<void> {
  return writeMeta(disk, path, linesOf(identity));
}

/** Writes to which cluster a new directory belongs. There is still nothing in it. Durable when it resolves. */
export function storeMembership(disk: Disk, path: string, identity: DirectoryIdentity): Promise<void> {
  return writeMeta(disk, path, [...linesOf(identity), EMPTY_LINE]);
}

/** Keeps older programs out of a directory that one of them has made, after `convert`. True: it was such a one. */
export async function raiseFormat(disk: Disk, path: string, convert: () => Promise<void>): Promise<boolean> {
  const bytes = await readSmallFile(disk, `${path}/${META_FILE}`, META_BYTES_MAX);
  const text = (bytes && decodeUtf8(bytes)) ?? "";
  const raised = text.replace(/^sentinel\.format=1$/m, `sentinel.format=${FORMAT_VERSION}`);
  if (raised === text) return false;
  await convert();
  try {
    await replaceFile(disk, path, META_FILE, new TextEncoder().encode(raised));
  } catch (thrown) {
    // A full disk is served all the same, and the next start tries again.
    if (!isPlatformError(thrown, "no_space")) throw thrown;
  }
  return true;
}

const EMPTY_LINE = "sentinel.empty=true";

function writeMeta(disk: Disk, path: string, lines: readonly string[]): Promise<void> {
  const text = ["version=1", ...lines, `sentinel.format=${FORMAT_VERSION}`].map((line) => `${line}\n`).join("");
  return replaceFile(disk, path, META_FILE, new TextEncoder().encode(text));
}

function linesOf({ clusterId, nodeId, directoryId, founders, hasJoined }: DirectoryIdentity): string[] {
  const lines = [`cluster.id=${clusterId}`, `node.id=${nodeId}`, `directory.id=${directoryId}`];
  if (founders === undefined) return lines;
  const voters = founders.map(({ id, address }) => `${id}@${formatAddress(address)}`);
  return [
    ...lines,
    `controller.quorum.voters=${voters.join(",")}`,
    `sentinel.founder.directories=${founders.map((founder) => founder.directoryId).join(",")}`,
    ...(hasJoined === true ? ["sentinel.joined=true"] : []),
  ];
}

/** Whose directory it is, as it says; null: it does not. Nothing is locked or changed. */
export async function readIdentity(disk: Disk, path: string): Promise<DirectoryIdentity | null> {
  return (await readMeta(disk, path))?.identity ?? null;
}

/** `use` gets the lock and what the directory says of itself; the lock is free again when it fails. */
async function openLocked<Opened>(
  disk: Disk,
  path: string,
  use: (lock: DiskLock, meta: Meta | null) => Opened | Promise<Opened>,
): Promise<Opened> {
  await makeRoot(disk, path);
  const lock = await lockDirectory(disk, path);
  try {
    const meta = await readMeta(disk, path);
    if (meta === null) await assertUnused(disk, path);
    return await use(lock, meta);
  } catch (thrown) {
    await lock.release();
    throw thrown;
  }
}

const newUuid = (random: Random): string => makeUuid((into) => random.fill(into));

async function makeRoot(disk: Disk, path: string): Promise<void> {
  const status = await disk.status(path);
  if (status !== null && status.kind !== "directory") {
    // A symbolic link too: what it points to may change while the broker runs.
    throw new SentinelError("storage_error", `The data directory ${path} is not a directory`);
  }
  if (status !== null) return;
  // The directory's own name must outlive a power loss too, and those of the parents that are made with it.
  const made: string[] = [];
  for (let missing = path; await disk.status(missing) === null; missing = parentOf(missing)) {
    made.push(parentOf(missing));
  }
  await disk.makeDirectory(path);
  for (const parent of made) await disk.syncDirectory(parent);
}

function parentOf(path: string): string {
  const slash = path.replace(/\/+$/, "").lastIndexOf("/");
  return slash < 0 ? "." : slash === 0 ? "/" : path.slice(0, slash);
}

async function lockDirectory(disk: Disk, path: string): Promise<DiskLock> {
  try {
    return await disk.lock(`${path}/${LOCK_FILE}`);
  } catch (thrown) {
    if (!isPlatformError(thrown, "locked")) throw thrown;
    throw new SentinelError("storage_error", `The data directory ${path} is in use by another broker`, {
      cause: thrown,
    });
  }
}

async function assertUnused(disk: Disk, path: string): Promise<void> {
  for (const name of await disk.list(path)) {
    // The metadata log and its row are made before the identity; a crash in between leaves them alone here.
    const isEarly = name === NODE_STATE_FILE || name.startsWith("__cluster_metadata-");
    if (isEarly || name === LOCK_FILE || name === "lost+found" || name.endsWith(".tmp")) continue;
    const detail =
      `The data directory ${path} holds ${name} and no ${META_FILE}: it is not a new one, and not a broker's`;
    throw new SentinelError("storage_error", detail);
  }
}

/** What `meta.properties` says. */
interface Meta {
  readonly directoryId: string;
  readonly identity: DirectoryIdentity | null;
  /** Nothing was made in the directory yet. */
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
  if (format !== undefined && /^\d{1,9}$/.test(format) && Number(format) > FORMAT_VERSION) {
    throw new SentinelError(
      "storage_error",
      `The data directory ${path} has format ${format}; this program reads up to ${FORMAT_VERSION}`,
    );
  }
  const meta = (format === "1" || format === String(FORMAT_VERSION)) && values.get("version") === "1"
    ? parseMeta(values)
    : null;
  if (meta === null) throw new SentinelError("storage_error", `The file ${path}/${META_FILE} is damaged`);
  return meta;
}

/** Null: the values are damaged. */
function parseMeta(values: ReadonlyMap<string, string>): Meta | null {
  const directoryId = values.get("directory.id") ?? "";
  if (parseUuid(directoryId) === null) return null;
  const [clusterId, nodeId, empty] = ["cluster.id", "node.id", "sentinel.empty"].map((name) => values.get(name));
  const isEmpty = empty === "true";
  if (isEmpty && clusterId === undefined && nodeId === undefined) return { directoryId, identity: null, isEmpty };
  const founders = parseFounders(values);
  if (founders === null || (clusterId ?? "") === "" || !/^\d{1,10}$/.test(nodeId ?? "")) return null;
  // Only a node of a cluster has an identity before it has anything else.
  if (empty !== undefined && (!isEmpty || founders === undefined)) return null;
  const joined = values.get("sentinel.joined");
  if (joined !== undefined && (joined !== "true" || founders === undefined)) return null;
  const identity = {
    ...{ clusterId: clusterId!, nodeId: Number(nodeId), directoryId },
    ...(joined === undefined ? {} : { hasJoined: true as const }),
  };
  return { directoryId, identity: founders === undefined ? identity : { ...identity, founders }, isEmpty };
}

/** Undefined: there are none. Null: they are damaged. */
function parseFounders(values: ReadonlyMap<string, string>): readonly InitialVoter[] | undefined | null {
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
