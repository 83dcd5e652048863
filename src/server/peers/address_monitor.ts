/**
 * Finds out at which address this node and its peers run, because a data directory can be moved or copied.
 *
 * A node probes its registered address and those of `--cluster`, and recognizes itself by its run ID. It announces the
 * address that reaches it in the handshake. Peers then dial that address, which works without a quorum and therefore
 * also after all nodes have moved, and the controller commits it to the metadata log.
 *
 * Of two processes with the same data directory, the one at the registered address is the node.
 */
import { type Address, formatAddress, isSameAddress } from "../../base/address.ts";
import { FEATURES } from "../../base/feature_level.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Cancel, Clock } from "../../platform/clock.ts";
import { duplicateReason, type Greeting, type ProbeResult } from "./peer_frames.ts";
import type { PeerPool } from "./peer_pool.ts";

export interface Probed {
  readonly address: Address;
  readonly result: ProbeResult;
}

export interface AddressMonitorOptions {
  readonly me: Greeting;
  readonly pool: PeerPool;
  readonly clock: Clock;
  /** The peer addresses of `--cluster`. */
  readonly listed: readonly Address[];
  readonly probe: (address: Address) => Promise<ProbeResult>;
  readonly log: (level: "info" | "warn", message: string) => void;
  /** Called when `address` changes after `start`. */
  readonly onMoved: () => void;
  /** Called if this process runs on a copy of a running node's data directory. */
  readonly onDuplicate: (reason: string) => void;
}

/** Returns the address that reaches this process, preferring `registered`, or null. */
export function ownAddress(runId: string, registered: Address | null, probed: readonly Probed[]): Address | null {
  const own = probed.filter(({ result }) => "runId" in result && result.runId === runId).map(({ address }) => address);
  return own.find((address) => isSameAddress(address, registered)) ?? own[0] ?? null;
}

export class AddressMonitor {
  readonly #options: AddressMonitorOptions;
  /** What the last probe of the registered address found instead of this node. */
  #finding = "no response";
  #loggedReason: string | null = null;
  #cancel: Cancel = () => {};
  #isStopped = false;

  constructor(options: AddressMonitorOptions) {
    this.#options = options;
  }

  /** Call it once the local metadata is loaded, with the results of the probes at startup. */
  start(probed: readonly Probed[]): void {
    this.#apply(probed);
    // The controller may register a new address before the first check.
    if (!this.#isStopped && this.#options.me.isAddressVerified === true) this.#logReason();
    this.#schedule();
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancel();
  }

  /** Why the other nodes cannot rely on this node's registered address, or null if they can. */
  get notReadyReason(): string | null {
    const { pool, me } = this.#options;
    const [registered, own] = [pool.registeredAddress(me.nodeId), pool.verifiedAddress(me.nodeId)];
    // Behind NAT, a node may be unable to reach itself although its peers can.
    if (registered === null || isSameAddress(own, registered) || (own === null && pool.isDialedByPeer)) return null;
    const from = `The address of this node is not registered: node ${me.nodeId} is registered at ${
      formatAddress(registered)
    } (${this.#finding})`;
    if (own === null) {
      return `${from}, and no address in --cluster reaches it. If it has moved, add its new address to --cluster`;
    }
    const moved = `${from}, but runs at ${formatAddress(own)}`;
    if (pool.featureLevel >= FEATURES.addressChanges) return `${moved}. Waiting for the controller to register that`;
    return `${moved}. Changing an address needs feature level ${FEATURES.addressChanges}, but the cluster is at level ` +
      `${pool.featureLevel}. Upgrade all nodes and remove --feature-level-max, or move the node back`;
  }

  #schedule(): void {
    if (!this.#isStopped) this.#cancel = this.#options.clock.after(LIMITS.addressCheckMs, () => void this.#check());
  }

  /** Returns `notReadyReason`, and logs it if it has changed. */
  #logReason(): string | null {
    const reason = this.notReadyReason;
    if (reason !== null && reason !== this.#loggedReason) this.#options.log("warn", reason);
    return this.#loggedReason = reason;
  }

  async #check(): Promise<void> {
    const { pool, me, listed, probe } = this.#options;
    const reason = this.#logReason();
    const registered = pool.registeredAddress(me.nodeId);
    const addresses = reason !== null
      ? [registered!, ...listed.filter((address) => !isSameAddress(address, registered))]
      : pool.unexplained(listed);
    const probed = await Promise.all(addresses.map(async (address) => ({ address, result: await probe(address) })));
    if (!this.#isStopped) this.#apply(probed);
    this.#schedule();
  }

  #apply(probed: readonly Probed[]): void {
    const { pool, me, onMoved, onDuplicate } = this.#options;
    const registered = pool.registeredAddress(me.nodeId);
    const found = probed.find(({ address }) => isSameAddress(address, registered))?.result;
    if (found !== undefined && "runId" in found && found.runId !== me.runId && found.directoryId === me.directoryId) {
      return onDuplicate(duplicateReason(me.nodeId, registered!));
    }
    if (found !== undefined) this.#finding = describeFinding(found, me);
    const own = ownAddress(me.runId, registered, probed);
    const verified = pool.verifiedAddress(me.nodeId);
    // Keep a working address unless the registered one was probed as well.
    if (own !== null && !isSameAddress(own, verified) && (verified === null || found !== undefined)) {
      pool.setOwnAddress(own);
      onMoved();
    }
    for (const { address, result } of probed) {
      if ("error" in result || result.nodeId === undefined || result.founding?.clusterId !== me.clusterId) continue;
      pool.suggestAddress(result.nodeId, address);
    }
  }
}

function describeFinding(found: ProbeResult, me: Greeting): string {
  if ("error" in found) return found.error;
  if (found.runId === me.runId) return "no response";
  if (found.founding?.clusterId !== me.clusterId) return "a process outside this cluster runs there";
  return "another node runs there, so data directories may have been swapped";
}
