/** Compares the flags that should be equal on all nodes of a cluster. Nodes exchange them in the peer handshake. */
import type { NodeId } from "../../base/ids.ts";
import { nameOf } from "../../base/option.ts";
import type { Settings } from "../../base/settings.ts";
import type { Greeting } from "./peer_frames.ts";

/**
 * The harm that a difference does, or null if it only makes defaults and limits depend on which node is the controller or
 * coordinator. Flags that are not listed affect only their own node.
 */
const SHARED_SETTINGS = {
  partitioner: "records with the same key would go to different partitions",
  durability: "the replicas of a partition would disagree about when to sync",
  bucket: "records that one node uploads and deletes locally would be missing for the others",
  autoCreate: null,
  partitions: null,
  storageEngine: null,
  offsetsTopicPartitions: null,
  offsetsRetentionMinutes: null,
  groupInitialRebalanceDelayMs: null,
  groupMaxSize: null,
  groupMinSessionTimeoutMs: null,
  groupMaxSessionTimeoutMs: null,
  groupConsumerSessionTimeoutMs: null,
  groupConsumerHeartbeatIntervalMs: null,
  groupConsumerAssignmentIntervalMs: null,
  groupConsumerMaxSize: null,
  groupConsumerMigrationPolicy: null,
  autoReplace: null,
  replaceNodeAfterMs: null,
  flushIntervalMs: null,
  bucketUploadInterval: null,
} as const satisfies Partial<Record<keyof Settings, string | null>>;

const FLAGS = Object.entries(SHARED_SETTINGS).map(([key, harm]) => ({ key, flag: nameOf(key), harm }));

/** Returns the fields of the handshake that describe this node's settings. */
export function sharedSettingsOf(settings: Settings): Pick<Greeting, "settings" | "allowedMismatches"> {
  // A trailing slash does not make a different bucket.
  const valueOf = (key: string): string => String(settings[key as keyof Settings] ?? "(not set)").replace(/\/$/, "");
  return {
    settings: Object.fromEntries(FLAGS.map(({ key, flag }) => [flag, valueOf(key)])),
    allowedMismatches: [...settings.allowMismatch],
  };
}

export class SettingsCheck {
  readonly #me: Greeting;
  readonly #log: (level: "warn", message: string) => void;
  /** The flags whose value a majority has confirmed. One misconfigured peer must not make this node unready. */
  readonly #confirmed = new Set<string>();
  /** The process of each peer whose differences have been logged. */
  readonly #loggedRuns = new Map<NodeId, string>();

  constructor(me: Greeting, log: (level: "warn", message: string) => void) {
    this.#me = me;
    this.#log = log;
  }

  /**
   * Returns the harmful differences that make this node unready, and logs all differences once. `peers` are the other
   * nodes that are up, in a cluster of `nodeCount` nodes.
   */
  compare(peers: readonly Greeting[], nodeCount: number): string[] {
    for (const peer of peers) this.#logDifferences(peer);
    return FLAGS.flatMap(({ flag, harm }) => {
      if (harm === null) return [];
      const differing = peers.filter((peer) => this.#differs(peer, flag) && !this.#isAllowed(peer, flag));
      if (2 * (1 + peers.length - differing.length) > nodeCount) this.#confirmed.add(flag);
      if (2 * differing.length > nodeCount) this.#confirmed.delete(flag);
      if (differing.length === 0 || this.#confirmed.has(flag)) return [];
      return [`This node has a different --${flag} than its peers: ${this.#describe(differing[0]!, flag, harm)}`];
    });
  }

  #logDifferences(peer: Greeting): void {
    if (this.#loggedRuns.get(peer.nodeId) === peer.runId) return;
    this.#loggedRuns.set(peer.nodeId, peer.runId);
    for (const { flag, harm } of FLAGS) {
      if (this.#differs(peer, flag)) this.#log("warn", this.#describe(peer, flag, harm));
    }
  }

  /** An older version reports no settings. */
  #differs({ settings }: Greeting, flag: string): boolean {
    return settings?.[flag] !== undefined && settings[flag] !== this.#me.settings![flag];
  }

  #isAllowed(peer: Greeting, flag: string): boolean {
    return [this.#me, peer].some(({ allowedMismatches }) => allowedMismatches?.includes(flag));
  }

  #describe(peer: Greeting, flag: string, harm: string | null): string {
    const values = `--${flag} is ${this.#me.settings![flag]} on this node and ${
      peer.settings![flag]
    } on node ${peer.nodeId}`;
    if (harm === null || this.#isAllowed(peer, flag)) return `${values}. Use the same value on all nodes`;
    return `${values}, so ${harm}. Use the same value on all nodes, or add --allow-mismatch ${flag} while you change it`;
  }
}
