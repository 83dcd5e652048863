/**
 * How a node finds its cluster at the start. One that was in a cluster knows all it needs from its data directory. A new
 * one asks all addresses of `--cluster` who is there, until they found a cluster together. A broker that has stood alone
 * is a cluster of one, which the others join.
 */
import { type Address, formatAddress, parseAddress, peerAddressOf } from "../../base/address.ts";
import { PlatformError, SentinelError } from "../../base/errors.ts";
import { makeUuid } from "../../base/ids.ts";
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
  storeMembership,
} from "../../storage/data_directory.ts";
import { isLoopbackHost, namesOtherMachines } from "../listener_validation.ts";
import { PauseAwareClock } from "./pause_aware_clock.ts";
import {
  type BootstrapInfo,
  identityMessage,
  joinedMessage,
  type NodeIdentity,
  PEER_FRAMES,
  refusalMessage,
  writeMessage,
} from "./peer_frames.ts";
import { PeerListener } from "./peer_listener.ts";
import { dialPeer, openPeerNetwork, type PeerDialing } from "./peer_network.ts";
import { PeerPool } from "./peer_pool.ts";

export interface FormationHooks {
  readonly log: (level: "info" | "warn" | "error", message: string) => void;
  /** The process should end: a node that waits for others gives up with `shutting_down`. */
  readonly stopAsked?: Promise<void>;
  /** This node is not in the cluster any more, and the process should end with these words. May be called again. */
  readonly onRemoved?: (reason: string) => void;
}

export interface FormedNode extends ClusterNode {
  /** Where the peer port listens. */
  readonly peerPort: Address;
}

/**
 * Opens the data directory and the peer port, and finds or founds the cluster. Fails with `storage_error` when the
 * directory does not fit, and with `invalid_parameter` when the other nodes do not.
 */
export async function joinCluster(platform: Platform, settings: Settings, hooks: FormationHooks): Promise<FormedNode> {
  const { disk, random, clock } = platform;
  const network = await openPeerNetwork(platform, settings.secretFile);
  const directory = await openNodeDirectory(disk, random, settings.data);
  const buffers = new BufferPool({ spoils: platform.network.spoilsMemory ?? false });
  const dialing = { network, clock, time: new PauseAwareClock(clock), buffers };
  try {
    return await new Bootstrap(platform, dialing, directory, settings.cluster ?? [], hooks).run(peerListener(settings));
  } catch (thrown) {
    await directory.lock.release();
    throw thrown;
  }
}

/** Where the peer port listens: other machines must reach it, whatever the clients' ports are open to. */
function peerListener({ host, port, cluster = [] }: Settings): Address {
  return peerAddressOf({ host: isLoopbackHost(host) && namesOtherMachines(cluster) ? "0.0.0.0" : host, port });
}

/** A node that came later knows who was there then. They must not take themselves for founders because of it. */
function foundingOf({ clusterId, founders = [], hasJoined }: DirectoryIdentity): BootstrapInfo {
  return { clusterId, founders: hasJoined === true ? [] : founders };
}

const FOUNDING_RULE =
  "A cluster begins when all addresses of --cluster have answered once. To begin without a node, take it out of the list " +
  "on all others";

class Bootstrap {
  readonly #platform: Platform;
  readonly #dialing: PeerDialing;
  readonly #directory: NodeDirectory;
  /** The peer ports of `--cluster`. */
  readonly #addresses: readonly Address[];
  readonly #hooks: FormationHooks;
  /** What others are told who ask for a cluster. */
  #me: NodeIdentity;
  #links: PeerPool | null = null;
  #told = "";
  #toldMs = -Infinity;

  constructor(
    platform: Platform,
    dialing: PeerDialing,
    directory: NodeDirectory,
    cluster: readonly Address[],
    hooks: FormationHooks,
  ) {
    this.#platform = platform;
    this.#dialing = dialing;
    this.#directory = directory;
    this.#addresses = cluster.map(peerAddressOf);
    this.#hooks = hooks;
    const runId = makeUuid((into) => platform.random.fill(into));
    const { directoryId, identity, alone } = directory;
    const known = identity ?? alone;
    const founding = known === undefined ? null : foundingOf(known);
    this.#me = { directoryId, runId, list: cluster.map(formatAddress).join(","), founding };
  }

  async run(address: Address): Promise<FormedNode> {
    const { log } = this.#hooks;
    const port = await PeerListener.open({
      ...this.#dialing,
      address,
      log,
      whoAmI: () => this.#me,
      onJoin: (newcomer) =>
        this.#links?.admit(newcomer) ??
          Promise.reject(new SentinelError("not_leader", "the node has no cluster yet")),
      onHello: (hello, stream) =>
        this.#links === null ? { reason: "the node has no cluster yet" } : this.#links.accept(hello, stream),
    });
    try {
      const { lock, path, isNew, identity: known, alone } = this.#directory;
      if (known !== null) await this.#assertNoStranger();
      const identity = known ?? await this.#meet();
      const { founders, clusterId, nodeId, directoryId } = identity;
      const names = founders.map((founder) => formatAddress(founder.address)).join(", ");
      const others = identity.hasJoined === true ? `in which it found ${names}` : `which began with ${names}`;
      log("info", `This is node ${nodeId} of cluster ${clusterId}, ${others}`);
      const own = founders.find(({ id }) => id === nodeId);
      const links = new PeerPool({
        ...this.#dialing,
        log,
        onRemoved: (reason) => this.#hooks.onRemoved?.(`${reason}. Empty the directory ${path} to join again`),
        me: { clusterId, nodeId, directoryId, runId: this.#me.runId, ...own && { address: { ...own.address } } },
      });
      this.#links = links;
      links.setNodes(founders);
      return {
        directory: { ...identity, lock, path, isNew, ...(alone === undefined ? {} : { wasAlone: true }) },
        founders,
        peers: links,
        peerPort: port.address,
        begin: (events) => links.begin(events),
        setNodes: (nodes, gone) => links.setNodes(nodes, gone),
        async close() {
          await port.close();
          links.close();
        },
      };
    } catch (thrown) {
      await port.close();
      throw thrown;
    }
  }

  async #assertNoStranger(): Promise<void> {
    const late = this.#pause(LIMITS.foreignClusterProbeMsMax).then(() => ({ fault: "no answer" }));
    const answers = await Promise.all(this.#addresses.map((address) => Promise.race([this.#ask(address), late])));
    const fault = clusterIdMismatch(this.#me, this.#addresses, answers);
    if (fault !== null) {
      throw new SentinelError("invalid_parameter", `The data directory ${this.#directory.path} ${fault}`);
    }
  }

  /** Asks all addresses until there is a cluster, and writes down which one. */
  async #meet(): Promise<NonNullable<NodeDirectory["identity"]>> {
    const { disk, random } = this.#platform;
    const { path, directoryId } = this.#directory;
    const stopped = this.#hooks.stopAsked?.then(() => null) ?? new Promise<null>(() => {});
    while (true) {
      const answers = await Promise.race([stopped, Promise.all(this.#addresses.map((address) => this.#ask(address)))]);
      if (answers === null) throw new SentinelError("shutting_down", "The node was stopped while it waited for others");
      const step = nextStep(this.#me, this.#addresses, answers);
      if (step.kind === "refuse") throw new SentinelError("invalid_parameter", step.reason);
      if (step.kind === "wait") {
        this.#tell(step.reasons, FOUNDING_RULE);
        await this.#pause();
        continue;
      }
      if (step.kind === "grow") {
        // The broker writes it down, when its partitions have become replicas. No peer is accepted before that.
        const alone = this.#directory.alone!;
        return { ...alone, founders: [{ id: alone.nodeId, address: step.address, directoryId }] };
      }
      if (step.kind === "join") {
        const joined = await this.#join(step);
        if (joined !== null) return joined;
        continue;
      }
      const founding: BootstrapInfo = step.kind === "founded"
        ? step.founding
        : { clusterId: makeUuid((into) => random.fill(into)), founders: step.founders };
      const nodeId = founding.founders.find((founder) => founder.directoryId === directoryId)!.id;
      const identity = { ...founding, nodeId, directoryId };
      await storeMembership(disk, path, identity);
      // Others hear of the cluster when a crash can no longer undo it.
      this.#me = { ...this.#me, founding };
      return identity;
    }
  }

  /** Asks the nodes of a cluster to let this one in; null: none could yet. */
  async #join(
    { address, members }: Extract<FoundingStep, { kind: "join" }>,
  ): Promise<NonNullable<NodeDirectory["identity"]> | null> {
    const { path, directoryId } = this.#directory;
    const reasons: string[] = [];
    for (const member of members) {
      try {
        const message = writeMessage({ directoryId, address: { ...address } });
        const { stream, answer } = await dialPeer(this.#dialing, member, { type: PEER_FRAMES.join, message });
        stream.close("it has answered");
        if (answer.type !== PEER_FRAMES.joined) {
          reasons.push(`${formatAddress(member)}: ${readPayload(answer.payload, refusalMessage).reason}`);
          continue;
        }
        const { clusterId, nodeId, nodes } = readPayload(answer.payload, joinedMessage);
        const identity = { clusterId, nodeId, directoryId, founders: nodes, hasJoined: true as const };
        await storeMembership(this.#platform.disk, path, identity);
        this.#me = { ...this.#me, founding: foundingOf(identity) };
        const hint = "If it was in the cluster before, its disk may not be mounted";
        this.#hooks.log("info", `This node is new in the cluster, and has nothing yet. ${hint}`);
        return identity;
      } catch (thrown) {
        if (!(thrown instanceof PlatformError || thrown instanceof SentinelError)) throw thrown;
        reasons.push(`${formatAddress(member)} does not answer (${thrown.message})`);
      }
    }
    this.#tell(reasons, "It asks again until the cluster can let it in");
    await this.#pause();
    return null;
  }

  #pause(durationMs: number = LIMITS.bootstrapProbeMs): Promise<void> {
    return new Promise((resolve) => void this.#platform.clock.after(durationMs, resolve));
  }

  async #ask(address: Address): Promise<FoundingAnswer> {
    try {
      const who = { type: PEER_FRAMES.who, message: writeMessage({}) };
      const { stream, answer } = await dialPeer(this.#dialing, address, who);
      stream.close("it has answered");
      if (answer.type !== PEER_FRAMES.identity) return { fault: "it is no node of this kind" };
      return readPayload(answer.payload, identityMessage);
    } catch (thrown) {
      if (thrown instanceof SentinelError) return { fault: thrown.message };
      if (!(thrown instanceof PlatformError)) throw thrown;
      const isOther = thrown.code === "tls_failed";
      return { fault: isOther ? "it has another --secret-file, or none" : thrown.code.replaceAll("_", " ") };
    }
  }

  #tell(reasons: readonly string[], rule: string): void {
    const nowMs = this.#platform.clock.monotonicMs();
    const text = reasons.join("; ");
    if (text === "" || (text === this.#told && nowMs - this.#toldMs < LIMITS.bootstrapLogMs)) return;
    this.#told = text;
    this.#toldMs = nowMs;
    this.#hooks.log("info", `Waiting for a cluster: ${text}. ${rule}`);
  }
}

/** What a node without a cluster makes of the answers of all addresses in `--cluster`. */

/** What one address has answered: a node's identity, or why there is none. */
export type FoundingAnswer = NodeIdentity | { readonly fault: string };

export type FoundingStep =
  /** This node is among the founders of a cluster that has begun, or begins one now. */
  | { readonly kind: "founded"; readonly founding: BootstrapInfo }
  | { readonly kind: "begin"; readonly founders: BootstrapInfo["founders"] }
  /** There is a cluster: this node, which others reach at `address`, asks one of its nodes to let it in. */
  | { readonly kind: "join"; readonly address: Address; readonly members: readonly Address[] }
  /** This broker has data, and becomes a cluster of one that the others join at `address`. */
  | { readonly kind: "grow"; readonly address: Address }
  /** For what; empty: the first node is about to begin. */
  | { readonly kind: "wait"; readonly reasons: readonly string[] }
  | { readonly kind: "refuse"; readonly reason: string };

/** Another node that is in a cluster, by its address. */
interface Member {
  readonly name: string;
  readonly founding: BootstrapInfo;
}

const NOT_LISTED = "none of these addresses leads to this node";

/**
 * A cluster begins only when every address has answered, from a node of its own, without a cluster, and with the same
 * list. Then the first of the list writes down who the founders are, and the others learn it when they ask again. So one
 * list never founds two clusters. `addresses` are the peer ports.
 */
export function nextStep(
  me: NodeIdentity,
  addresses: readonly Address[],
  answers: readonly FoundingAnswer[],
): FoundingStep {
  const nodes = answers.flatMap((answer, place) =>
    "fault" in answer ? [] : [{ ...answer, name: formatAddress(addresses[place]!) }]
  );
  const place = answers.findIndex((answer) => "runId" in answer && answer.runId === me.runId);
  const members = otherMembers(me, addresses, answers);
  if (me.founding !== null) return growStep(me.founding.clusterId, members, addresses[place] ?? null);
  if (members.length > 0) return joinMembers(me, members, addresses[place] ?? null);
  const reasons = answers.flatMap((answer, place) =>
    "fault" in answer ? [`${formatAddress(addresses[place]!)} does not answer (${answer.fault})`] : []
  );
  for (const node of nodes) {
    if (node.list !== me.list) reasons.push(`${node.name} has another list: --cluster ${node.list}`);
    const twin = nodes.find((other) => other !== node && other.directoryId === node.directoryId);
    if (twin === undefined || nodes.indexOf(twin) > nodes.indexOf(node)) continue;
    const what = twin.runId === node.runId ? "are the same node" : "have the same data directory: one is a copy";
    reasons.push(`${twin.name} and ${node.name} ${what}`);
  }
  if (place < 0 && nodes.length === answers.length) reasons.push(NOT_LISTED);
  if (reasons.length > 0 || place > 0) return { kind: "wait", reasons };
  const founders = nodes.map(({ directoryId }, at) => ({ id: at + 1, address: addresses[at]!, directoryId }));
  return { kind: "begin", founders };
}

/**
 * Why a node that has a cluster must not start with this list, or null. One node of another cluster among three does
 * not stop the other two.
 */
function clusterIdMismatch(
  me: NodeIdentity,
  addresses: readonly Address[],
  answers: readonly FoundingAnswer[],
): string | null {
  const { clusterId } = me.founding!;
  const strangers = otherMembers(me, addresses, answers).filter(({ founding }) => founding.clusterId !== clusterId);
  if (2 * strangers.length < addresses.length) return null;
  const { name, founding: { clusterId: other } } = strangers[0]!;
  return `belongs to cluster ${clusterId}, ${name} is in ${other}. Use another directory, or empty this one to join ${other}`;
}

function otherMembers(me: NodeIdentity, addresses: readonly Address[], answers: readonly FoundingAnswer[]): Member[] {
  return answers.flatMap((answer, place) =>
    "fault" in answer || answer.founding === null || answer.runId === me.runId
      ? []
      : [{ name: formatAddress(addresses[place]!), founding: answer.founding }]
  );
}

/** A broker with data does not wait: its clients go on while the others come. */
function growStep(clusterId: string, [other]: readonly Member[], address: Address | null): FoundingStep {
  if (other === undefined) {
    return address === null ? { kind: "wait", reasons: [NOT_LISTED] } : { kind: "grow", address };
  }
  const reason = other.founding.clusterId === clusterId
    ? `${other.name} has the data of this broker too: this directory is a copy. Empty it to join as a new node`
    : `This broker has data of its own (cluster ${clusterId}), and so has ${other.name} (cluster ${other.founding.clusterId}). ` +
      "They cannot become one cluster: one of them must start with an empty directory";
  return { kind: "refuse", reason };
}

function joinMembers(
  { directoryId }: NodeIdentity,
  members: readonly Member[],
  address: Address | null,
): FoundingStep {
  const [first] = members as [Member];
  const { clusterId, founders } = first.founding;
  const other = members.find(({ founding }) => founding.clusterId !== clusterId);
  if (other !== undefined) {
    const reason =
      `${first.name} is in cluster ${clusterId} and ${other.name} in cluster ${other.founding.clusterId}: ` +
      "--cluster must name the nodes of one cluster";
    return { kind: "refuse", reason };
  }
  if (founders.some((founder) => founder.directoryId === directoryId)) {
    return { kind: "founded", founding: first.founding };
  }
  if (address !== null) return { kind: "join", address, members: members.map(({ name }) => parseAddress(name)!) };
  const reason = `${first.name} is in cluster ${clusterId}. To let this node in, --cluster must name an address that ` +
    "leads to it";
  return { kind: "wait", reasons: [reason] };
}
