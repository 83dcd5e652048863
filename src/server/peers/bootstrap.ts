/**
 * Finds or bootstraps the cluster at startup. A node that is already a member reads its identity from the data
 * directory. A new node probes all addresses of `--cluster` until it can bootstrap a cluster with them or join theirs.
 * A standalone broker with data becomes a single-node cluster that the others join.
 */
import { type Address, formatAddress, isSameAddress, parseAddress, peerAddressOf } from "../../base/address.ts";
import { PlatformError, SentinelError } from "../../base/errors.ts";
import { randomUuid } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Settings } from "../../base/settings.ts";
import { BufferPool } from "../../bytes/buffer_pool.ts";
import type { ClusterNode } from "../../cluster/peers.ts";
import type { Platform } from "../../platform/platform.ts";
import { readPayload } from "../../protocols/native/wire/payload.ts";
import {
  type DirectoryIdentity,
  type NodeDirectory,
  openNodeDirectory,
  RECOVERY_REPORT_FILE,
  storeMembership,
} from "../../storage/data_directory.ts";
import { hasRemoteNodes, isLoopbackHost } from "../listener_validation.ts";
import { AddressMonitor, ownAddress, type Probed } from "./address_monitor.ts";
import { PauseAwareClock } from "./pause_aware_clock.ts";
import {
  type BootstrapInfo,
  type Greeting,
  identityMessage,
  joinedMessage,
  type NodeIdentity,
  PEER_FRAMES,
  type ProbeResult,
  rejectionMessage,
  writeMessage,
} from "./peer_frames.ts";
import { PeerListener } from "./peer_listener.ts";
import { dialPeer, openPeerNetwork, type PeerDialing } from "./peer_network.ts";
import { PeerPool } from "./peer_pool.ts";
import { SettingsCheck, sharedSettingsOf } from "./shared_settings.ts";

export interface BootstrapHooks {
  readonly log: (level: "info" | "warn" | "error", message: string) => void;
  /** Resolves when shutdown is requested. A node that is waiting for peers then throws `shutting_down`. */
  readonly shutdownRequested?: Promise<void>;
  /** Called, possibly repeatedly, if this node was removed from the cluster. The process should exit with `reason`. */
  readonly onRemoved?: (reason: string) => void;
  /** Called if this process runs on a copy of a running node's data directory. It should exit with `reason`. */
  readonly onDuplicate?: (reason: string) => void;
  /** Called with what the node is waiting for before it can be a member of a cluster. */
  readonly onWaiting?: (reason: string) => void;
  /** Called if `FormedNode.ownAddress` changes. */
  readonly onMoved?: () => void;
}

export interface FormedNode extends ClusterNode {
  /** The bound address of the peer port. */
  readonly peerPort: Address;
  /** The peer address that reaches this node, or else the one with which it joined. */
  ownAddress(): Address | undefined;
}

/**
 * Opens the data directory and the peer port, then joins or bootstraps the cluster. Throws `storage_error` if the data
 * directory is unusable, and `invalid_parameter` if it conflicts with the other nodes.
 */
export async function joinCluster(platform: Platform, settings: Settings, hooks: BootstrapHooks): Promise<FormedNode> {
  const { disk, random, clock } = platform;
  const network = await openPeerNetwork(platform, settings.secretFile);
  const directory = await openNodeDirectory(disk, random, settings.data);
  const buffers = new BufferPool({ poisons: platform.network.poisonsMemory ?? false });
  const dialing = { network, clock, time: new PauseAwareClock(clock), buffers };
  try {
    const report = `${directory.path}/${RECOVERY_REPORT_FILE}`;
    if (await disk.status(report) !== null) {
      const detail = "This node was prepared for a recovery. Finish it with sentinel cluster recover --survivors. To " +
        `cancel it before any node has been recovered, delete ${report}`;
      throw new SentinelError("storage_error", detail);
    }
    return await new Bootstrap(platform, dialing, directory, settings, hooks).run(peerListener(settings));
  } catch (thrown) {
    await directory.lock.release();
    throw thrown;
  }
}

/** Returns the listen address of the peer port. Remote nodes must reach it even if the client ports are on loopback. */
function peerListener({ host, port, cluster = [] }: Settings): Address {
  return peerAddressOf({ host: isLoopbackHost(host) && hasRemoteNodes(cluster) ? "0.0.0.0" : host, port });
}

/**
 * A node that joined later stores the members at that time. It hides them so that they do not act as initial voters.
 */
function bootstrapInfoOf({ clusterId, founders = [], hasJoined }: DirectoryIdentity): BootstrapInfo {
  return { clusterId, founders: hasJoined === true ? [] : founders };
}

type Membership = NonNullable<NodeDirectory["identity"]>;

const BOOTSTRAP_HINT =
  "A new cluster starts once every address in --cluster has responded. To start without a node, remove it from " +
  "--cluster on all other nodes";

class Bootstrap {
  readonly #platform: Platform;
  readonly #dialing: PeerDialing;
  readonly #directory: NodeDirectory;
  /** The peer addresses of the nodes in `--cluster`. */
  readonly #addresses: readonly Address[];
  readonly #hooks: BootstrapHooks;
  readonly #featureLevel: number;
  readonly #sharedSettings: ReturnType<typeof sharedSettingsOf>;
  /** The identity that this node returns to probes. */
  #me: NodeIdentity;
  #pool: PeerPool | null = null;
  #lastLogged = "";
  #lastLoggedMs = -Infinity;

  constructor(
    platform: Platform,
    dialing: PeerDialing,
    directory: NodeDirectory,
    settings: Settings,
    hooks: BootstrapHooks,
  ) {
    const { cluster = [], featureLevelMax } = settings;
    this.#sharedSettings = sharedSettingsOf(settings);
    this.#platform = platform;
    this.#dialing = dialing;
    this.#directory = directory;
    this.#addresses = cluster.map(peerAddressOf);
    this.#hooks = hooks;
    this.#featureLevel = featureLevelMax;
    const runId = randomUuid((into) => platform.random.fill(into));
    const { directoryId, identity, standalone } = directory;
    const known = identity ?? standalone;
    const founding = known === undefined ? null : bootstrapInfoOf(known);
    this.#me = { directoryId, runId, list: cluster.map(formatAddress).join(","), founding };
  }

  async run(address: Address): Promise<FormedNode> {
    const { log } = this.#hooks;
    const port = await PeerListener.open({
      ...this.#dialing,
      address,
      log,
      whoAmI: () => ({ ...this.#me, removed: this.#pool?.removed.slice(-LIMITS.removedNodesProbedMax) ?? [] }),
      onJoin: (joining) =>
        this.#pool?.admit(joining) ??
          Promise.reject(new SentinelError("not_leader", "the node is not in a cluster yet")),
      onHello: (hello, stream) =>
        this.#pool === null ? { reason: "the node is not in a cluster yet" } : this.#pool.accept(hello, stream),
    });
    try {
      const { identity: known } = this.#directory;
      const probed = known === null ? [] : await this.#probeAtRestart(known);
      const identity = known ?? await this.#discover();
      const { founders, clusterId, nodeId } = identity;
      const names = founders.map((voter) => formatAddress(voter.address)).join(", ");
      const others = identity.hasJoined === true ? `joined with peers ${names}` : `bootstrapped with ${names}`;
      log("info", `This is node ${nodeId} of cluster ${clusterId}, ${others}`);
      return this.#connect(identity, port, probed);
    } catch (thrown) {
      await port.close();
      throw thrown;
    }
  }

  /** Starts dialing the peers. `probed` is empty for a new member, which has just found its own address. */
  #connect(identity: Membership, port: PeerListener, probed: readonly Probed[]): FormedNode {
    const { log, onMoved = () => {} } = this.#hooks;
    const { lock, path, isNew, standalone } = this.#directory;
    const { founders, nodeId } = identity;
    const me = this.#greetingOf(identity, probed);
    const onDuplicate = (reason: string): void => {
      monitor.stop();
      pool.close();
      this.#hooks.onDuplicate?.(reason);
    };
    const onRemoved = (reason: string): void => void this.#reportRemoved(reason);
    const settings = new SettingsCheck(me, log);
    const compareSettings = (): string[] => settings.compare(pool.greetings, pool.nodeCount);
    const pool: PeerPool = this.#pool = new PeerPool({
      ...this.#dialing,
      log,
      me,
      onRemoved,
      onDuplicate,
      onCheck: compareSettings,
    });
    const { clock } = this.#platform;
    const probe = (address: Address): Promise<ProbeResult> => this.#probe(address);
    const monitor = new AddressMonitor({ me, pool, clock, listed: this.#addresses, probe, log, onMoved, onDuplicate });
    this.#me = { ...this.#me, nodeId };
    pool.setNodes(founders);
    return {
      directory: { ...identity, lock, path, isNew, ...(standalone === undefined ? {} : { wasStandalone: true }) },
      initialVoters: founders,
      peers: pool,
      peerPort: port.address,
      ownAddress: () => me.address,
      notReadyReasons: () => [monitor.notReadyReason ?? [], compareSettings()].flat(),
      begin(events) {
        monitor.start(probed);
        pool.begin(events);
      },
      setNodes: (nodes, removed) => pool.setNodes(nodes, removed),
      setFeatureLevel: (level) => pool.featureLevel = level,
      async close() {
        monitor.stop();
        await port.close();
        pool.close();
      },
    };
  }

  /** Tells the process to exit, and returns the message for the operator. */
  #reportRemoved(reason: string): string {
    const message =
      `${reason}. To join again, start with an empty data directory. Keep ${this.#directory.path} until ` +
      "you are sure that no records are missing, because sentinel cluster recover can still use it";
    this.#hooks.onRemoved?.(message);
    return message;
  }

  #greetingOf({ founders, clusterId, nodeId, directoryId }: Membership, probed: readonly Probed[]): Greeting {
    const { runId } = this.#me;
    const initial = founders.find(({ id }) => id === nodeId)?.address ?? null;
    const verified = probed.length === 0 ? initial : ownAddress(runId, initial, probed);
    const address = verified ?? initial;
    return {
      clusterId,
      nodeId,
      directoryId,
      runId,
      featureLevel: this.#featureLevel,
      ...address && { address: { ...address }, isAddressVerified: verified !== null },
      ...this.#sharedSettings,
    };
  }

  /** Briefly probes `--cluster` and the address with which this node joined. Throws if the list is another cluster's. */
  async #probeAtRestart({ founders, clusterId, nodeId }: Membership): Promise<Probed[]> {
    const listed = this.#addresses;
    const unlisted = founders.filter(({ id, address }) =>
      id === nodeId && !listed.some((other) => isSameAddress(address, other))
    );
    const late = this.#pause(LIMITS.foreignClusterProbeMsMax).then(() => ({ error: "no response" }));
    const probed = await Promise.all(
      [...listed, ...unlisted.map(({ address }) => address)].map(async (address) => ({
        address,
        result: await Promise.race([this.#probe(address), late]),
      })),
    );
    // Stop before storage is opened, so that a removed node's files stay as they are.
    const isRemoved = probed.some(({ result }) =>
      !("error" in result) && result.founding?.clusterId === clusterId && result.removed?.includes(nodeId) === true
    );
    if (isRemoved) {
      throw new SentinelError(
        "shutting_down",
        this.#reportRemoved(`Node ${nodeId} was removed from cluster ${clusterId}`),
      );
    }
    const error = clusterIdMismatch(this.#me, listed, probed.slice(0, listed.length).map(({ result }) => result));
    if (error === null) return probed;
    throw new SentinelError("invalid_parameter", `The data directory ${this.#directory.path} ${error}`);
  }

  /** Probes all addresses until this node is in a cluster, and returns its identity in that cluster. */
  async #discover(): Promise<NonNullable<NodeDirectory["identity"]>> {
    const { disk, random } = this.#platform;
    const { path, directoryId } = this.#directory;
    const stopped = this.#hooks.shutdownRequested?.then(() => null) ?? new Promise<null>(() => {});
    while (true) {
      const results = await Promise.race([
        stopped,
        Promise.all(this.#addresses.map((address) => this.#probe(address))),
      ]);
      if (results === null) {
        throw new SentinelError("shutting_down", "The node was shut down while waiting for its peers");
      }
      const step = nextStep(this.#me, this.#addresses, results);
      if (step.kind === "reject") throw new SentinelError("invalid_parameter", step.reason);
      if (step.kind === "wait") {
        this.#logWaiting(step.reasons, BOOTSTRAP_HINT);
        await this.#pause();
        continue;
      }
      if (step.kind === "grow") {
        // The broker persists this identity after converting its partitions to replicas. No peer is accepted until
        // then.
        const standalone = this.#directory.standalone!;
        return { ...standalone, founders: [{ id: standalone.nodeId, address: step.address, directoryId }] };
      }
      if (step.kind === "join") {
        const joined = await this.#join(step);
        if (joined !== null) return joined;
        continue;
      }
      const founding: BootstrapInfo = step.kind === "founded"
        ? step.founding
        : { clusterId: randomUuid((into) => random.fill(into)), founders: step.founders };
      const nodeId = founding.founders.find((voter) => voter.directoryId === directoryId)!.id;
      const identity = { ...founding, nodeId, directoryId };
      await storeMembership(disk, path, identity);
      // Announce the cluster to peers only after it is durable.
      this.#me = { ...this.#me, founding };
      return identity;
    }
  }

  /** Sends a join request to each member in turn. Returns null if none could accept it yet. */
  async #join(
    { address, members }: Extract<BootstrapStep, { kind: "join" }>,
  ): Promise<NonNullable<NodeDirectory["identity"]> | null> {
    const { path, directoryId } = this.#directory;
    const reasons: string[] = [];
    for (const member of members) {
      try {
        const message = writeMessage({ directoryId, address: { ...address }, featureLevel: this.#featureLevel });
        const { stream, response } = await dialPeer(this.#dialing, member, { type: PEER_FRAMES.join, message });
        stream.close("the response was received");
        if (response.type !== PEER_FRAMES.joined) {
          reasons.push(`${formatAddress(member)}: ${readPayload(response.payload, rejectionMessage).reason}`);
          continue;
        }
        const { clusterId, nodeId, nodes } = readPayload(response.payload, joinedMessage);
        const identity = { clusterId, nodeId, directoryId, founders: nodes, hasJoined: true as const };
        await storeMembership(this.#platform.disk, path, identity);
        this.#me = { ...this.#me, founding: bootstrapInfoOf(identity) };
        const hint = "If it was a member before, check that its disk is mounted";
        this.#hooks.log("info", `This node joined the cluster as a new, empty node. ${hint}`);
        return identity;
      } catch (thrown) {
        if (!(thrown instanceof PlatformError || thrown instanceof SentinelError)) throw thrown;
        reasons.push(`${formatAddress(member)} is unreachable (${thrown.message})`);
      }
    }
    this.#logWaiting(reasons, "Retrying until the cluster accepts this node");
    await this.#pause();
    return null;
  }

  #pause(durationMs: number = LIMITS.bootstrapProbeMs): Promise<void> {
    return new Promise((resolve) => void this.#platform.clock.after(durationMs, resolve));
  }

  async #probe(address: Address): Promise<ProbeResult> {
    try {
      const who = { type: PEER_FRAMES.who, message: writeMessage({}) };
      const { stream, response } = await dialPeer(this.#dialing, address, who);
      stream.close("the response was received");
      if (response.type !== PEER_FRAMES.identity) return { error: "not a Sentinel peer port" };
      return readPayload(response.payload, identityMessage);
    } catch (thrown) {
      if (thrown instanceof SentinelError) return { error: thrown.message };
      if (!(thrown instanceof PlatformError)) throw thrown;
      const isOther = thrown.code === "tls_failed";
      return { error: isOther ? "its --secret-file is different or missing" : thrown.code.replaceAll("_", " ") };
    }
  }

  #logWaiting(reasons: readonly string[], hint: string): void {
    const nowMs = this.#platform.clock.monotonicMs();
    const text = reasons.join("; ");
    if (text !== "") this.#hooks.onWaiting?.(`Waiting for a cluster: ${text}. ${hint}`);
    if (text === "" || (text === this.#lastLogged && nowMs - this.#lastLoggedMs < LIMITS.bootstrapLogMs)) return;
    this.#lastLogged = text;
    this.#lastLoggedMs = nowMs;
    this.#hooks.log("info", `Waiting for a cluster: ${text}. ${hint}`);
  }
}

export type BootstrapStep =
  /** This node is an initial voter of an existing cluster (`founded`), or bootstraps a new one (`begin`). */
  | { readonly kind: "founded"; readonly founding: BootstrapInfo }
  | { readonly kind: "begin"; readonly founders: BootstrapInfo["founders"] }
  /** A cluster exists. This node, reachable at `address`, must send a join request to one of `members`. */
  | { readonly kind: "join"; readonly address: Address; readonly members: readonly Address[] }
  /** This standalone broker has data, and becomes a single-node cluster that others join at `address`. */
  | { readonly kind: "grow"; readonly address: Address }
  /** `reasons` is empty if the first node of the list is about to bootstrap the cluster. */
  | { readonly kind: "wait"; readonly reasons: readonly string[] }
  | { readonly kind: "reject"; readonly reason: string };

/** A peer that is already in a cluster. `name` is its peer address. */
interface Member {
  readonly name: string;
  readonly founding: BootstrapInfo;
}

const NOT_LISTED = "none of the addresses belongs to this node";

/**
 * Decides what a node without a cluster does next, given the probe results for `addresses` (the peer ports).
 *
 * A cluster is bootstrapped only after every address has responded from a distinct node that has no cluster and has the
 * same list. The first node of the list then persists the initial voters, and the others learn them from their next
 * probe. This guarantees that one list never creates two clusters.
 */
export function nextStep(
  me: NodeIdentity,
  addresses: readonly Address[],
  results: readonly ProbeResult[],
): BootstrapStep {
  const nodes = results.flatMap((result, index) =>
    "error" in result ? [] : [{ ...result, name: formatAddress(addresses[index]!) }]
  );
  const index = results.findIndex((result) => "runId" in result && result.runId === me.runId);
  const members = otherMembers(me, addresses, results);
  if (me.founding !== null) return growStep(me.founding.clusterId, members, addresses[index] ?? null);
  if (members.length > 0) return joinMembers(me, members, addresses[index] ?? null);
  const reasons = results.flatMap((result, index) =>
    "error" in result ? [`${formatAddress(addresses[index]!)} is unreachable (${result.error})`] : []
  );
  for (const node of nodes) {
    if (node.list !== me.list) reasons.push(`${node.name} has a different node list: --cluster ${node.list}`);
    const duplicate = nodes.find((other) => other !== node && other.directoryId === node.directoryId);
    if (duplicate === undefined || nodes.indexOf(duplicate) > nodes.indexOf(node)) continue;
    const what = duplicate.runId === node.runId ? "are the same node" : "have the same data directory: one is a copy";
    reasons.push(`${duplicate.name} and ${node.name} ${what}`);
  }
  if (index < 0 && nodes.length === results.length) reasons.push(NOT_LISTED);
  if (reasons.length > 0 || index > 0) return { kind: "wait", reasons };
  const founders = nodes.map(({ directoryId }, at) => ({ id: at + 1, address: addresses[at]!, directoryId }));
  return { kind: "begin", founders };
}

/**
 * Returns an error message if at least half of the listed nodes are in a different cluster than this node, otherwise
 * null. One misconfigured node out of three therefore does not prevent the other two from starting.
 */
function clusterIdMismatch(
  me: NodeIdentity,
  addresses: readonly Address[],
  results: readonly ProbeResult[],
): string | null {
  const { clusterId } = me.founding!;
  const foreign = otherMembers(me, addresses, results).filter(({ founding }) => founding.clusterId !== clusterId);
  if (2 * foreign.length < addresses.length) return null;
  const { name, founding: { clusterId: other } } = foreign[0]!;
  return `belongs to cluster ${clusterId}, but ${name} is in cluster ${other}. ` +
    `Use another directory, or empty this one to join ${other}`;
}

function otherMembers(me: NodeIdentity, addresses: readonly Address[], results: readonly ProbeResult[]): Member[] {
  return results.flatMap((result, index) =>
    "error" in result || result.founding === null || result.runId === me.runId
      ? []
      : [{ name: formatAddress(addresses[index]!), founding: result.founding }]
  );
}

/** A broker with data does not wait for the other nodes, so it keeps serving clients while they join. */
function growStep(clusterId: string, [other]: readonly Member[], address: Address | null): BootstrapStep {
  if (other === undefined) {
    return address === null ? { kind: "wait", reasons: [NOT_LISTED] } : { kind: "grow", address };
  }
  const reason = other.founding.clusterId === clusterId
    ? `${other.name} has the same data as this broker, so this directory is a copy. Empty it to join as a new node`
    : `This broker (cluster ${clusterId}) and ${other.name} (cluster ${other.founding.clusterId}) both have data. ` +
      "Clusters cannot be merged: one of them must start with an empty directory";
  return { kind: "reject", reason };
}

function joinMembers(
  { directoryId }: NodeIdentity,
  members: readonly Member[],
  address: Address | null,
): BootstrapStep {
  const [first] = members as [Member];
  const { clusterId, founders } = first.founding;
  const other = members.find(({ founding }) => founding.clusterId !== clusterId);
  if (other !== undefined) {
    const reason =
      `${first.name} is in cluster ${clusterId} and ${other.name} in cluster ${other.founding.clusterId}: ` +
      "--cluster must name the nodes of one cluster";
    return { kind: "reject", reason };
  }
  if (founders.some((voter) => voter.directoryId === directoryId)) {
    return { kind: "founded", founding: first.founding };
  }
  if (address !== null) return { kind: "join", address, members: members.map(({ name }) => parseAddress(name)!) };
  const reason = `${first.name} is in cluster ${clusterId}. To join it, add this node's own address to --cluster`;
  return { kind: "wait", reasons: [reason] };
}
