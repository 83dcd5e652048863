/**
 * Feature levels make rolling upgrades safe, like Kafka's `metadata.version` (KIP-778).
 *
 * Each node reports the highest level that it supports in the peer handshake. A node that reports none has level 0.
 * Once every node of the cluster supports a level, the controller commits it to the metadata log. The level never
 * decreases, and nodes that do not support it are rejected from then on.
 */

/** The highest level that this version supports. */
export const FEATURE_LEVEL_MAX = 1;

/**
 * The level that enables each feature. List here every record type, peer message and disk format that an older node
 * would mishandle. Never change the level of a feature that has been released.
 */
export const FEATURES = {
  addressChanges: 1,
  consumerGroups: 1,
  deduplication: 1,
  dynamicBrokerConfigs: 1,
  journal: 1,
  largeMessageLimit: 1,
  metadataObservers: 1,
  nodeFencing: 1,
  nodeReplacement: 1,
  queueSettings: 1,
  racks: 1,
  reassignmentThrottle: 1,
  signingKeys: 1,
  scheduledRecords: 1,
  streams: 1,
  transactions: 1,
} as const satisfies Record<string, number>;

export type Feature = keyof typeof FEATURES;

/** Returns the reason why a node that supports levels up to `supported` cannot be in the cluster, or null. */
export function featureLevelMismatch(node: string, supported: number, clusterLevel: number): string | null {
  if (supported >= clusterLevel) return null;
  return `${node} supports feature level ${supported}, but the cluster has been upgraded to level ${clusterLevel}. ` +
    "Run a newer version of Sentinel, without --feature-level-max";
}
