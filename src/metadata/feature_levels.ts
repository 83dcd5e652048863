/** Stores the cluster's feature level in the metadata log. See `base/feature_level.ts`. */
import { SentinelError } from "../base/errors.ts";
import { type Feature, featureLevelMismatch, FEATURES } from "../base/feature_level.ts";
import type { NodeId } from "../base/ids.ts";
import type { ClusterMember } from "../cluster/cluster_member.ts";
import type { MetadataLog, MetadataRecord } from "./metadata_log.ts";

export interface FeatureLevelsOptions {
  readonly member: Pick<ClusterMember, "node" | "featureLevel" | "isEnabled" | "peers">;
  readonly metadata: Pick<MetadataLog, "append">;
  /** The highest level that this node supports. */
  readonly supported: number;
}

export class FeatureLevels {
  readonly #options: FeatureLevelsOptions;

  constructor(options: FeatureLevelsOptions) {
    this.#options = options;
  }

  /** Throws if `apply` would, without changing anything. Returns false for records of other tables. */
  validate({ type, level }: MetadataRecord): boolean {
    if (type !== "feature_level") return false;
    if (typeof level !== "number" || !Number.isSafeInteger(level)) {
      throw new SentinelError("storage_error", "Invalid feature_level record in the metadata log");
    }
    const { member, supported } = this.#options;
    const mismatch = featureLevelMismatch(`Node ${member.node}`, supported, level);
    if (mismatch !== null) throw new SentinelError("invalid_config", mismatch);
    return true;
  }

  /** Applies a metadata record. Returns false for records of other tables. */
  apply(record: MetadataRecord): boolean {
    if (!this.validate(record)) return false;
    const { member } = this.#options;
    member.featureLevel = Math.max(member.featureLevel, record["level"] as number);
    return true;
  }

  /** Returns the records for a snapshot. Level 0 has none, because older versions cannot load the record type. */
  snapshot(): MetadataRecord[] {
    const { featureLevel: level } = this.#options.member;
    return level === 0 ? [] : [{ type: "feature_level", level }];
  }

  /** On the controller, commits the highest level that all of `nodes` support. A node that is down prevents that. */
  async raise(nodes: readonly NodeId[]): Promise<void> {
    const { member, metadata } = this.#options;
    const level = Math.min(...nodes.map((id) => member.peers.featureLevelOf(id) ?? 0));
    if (level > member.featureLevel) await metadata.append([{ type: "feature_level", level }]);
  }

  /** Returns why the feature is not enabled, naming the nodes that hold it back, or null if it is enabled. */
  whyDisabled(feature: Feature, nodes: readonly NodeId[]): string | null {
    const { member } = this.#options;
    if (member.isEnabled(feature)) return null;
    const obstacles = nodes.flatMap((id) => {
      const level = member.peers.featureLevelOf(id);
      if (level === null) return [`node ${id} is down and may run an older version. Start or remove it`];
      return level < FEATURES[feature] ? [`node ${id} runs an older version or has --feature-level-max set`] : [];
    });
    return `this needs feature level ${FEATURES[feature]}, but the cluster is at level ${member.featureLevel}: ` +
      (obstacles.join("; ") || "the controller has not raised it yet. Retry shortly");
  }
}
