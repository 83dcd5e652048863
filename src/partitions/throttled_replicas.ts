/** Decides which replicas are throttled, from Kafka's throttle configs and the throttle of `sentinel cluster`. */
import type { NodeId } from "../base/ids.ts";
import type { ThrottleRates } from "../cluster/replication_throttle.ts";
import type { TopicEntry } from "../metadata/topic_table.ts";
import type { TopicRegistry } from "./topic_registry.ts";

export interface ThrottledReplicasOptions {
  readonly node: NodeId;
  readonly topics: Pick<TopicRegistry, "get" | "nameOf" | "brokerConfigs">;
  readonly reassignments: { readonly bytesPerSecond: number | null };
}

type Side = keyof ThrottleRates;

export class ThrottledReplicas {
  readonly #options: ThrottledReplicasOptions;
  /** The parsed lists of throttled replicas. A list can have thousands of items, and is consulted for every append. */
  readonly #lists = new WeakMap<TopicEntry["config"], Record<Side, ReadonlySet<string>>>();

  constructor(options: ThrottledReplicasOptions) {
    this.#options = options;
  }

  /** See `ReplicationThrottle.ratesOf`. The metadata log is not a topic, and is never throttled. */
  ratesOf(group: string, followerNode: NodeId): ThrottleRates | null {
    const { node, topics, reassignments: { bytesPerSecond } } = this.#options;
    const separator = group.lastIndexOf("-");
    const entry = topics.get(topics.nameOf(group.slice(0, separator)) ?? "")?.entry;
    if (entry === undefined) return null;
    const partition = Number(group.slice(separator + 1));
    const isAdded = entry.moves.get(partition)?.includes(followerNode) === false;
    if (isAdded && bytesPerSecond !== null) return { leader: bytesPerSecond, follower: bytesPerSecond };
    const rateOf = (side: Side, id: NodeId): number | null => {
      const list = this.#listsOf(entry)[side];
      if (!list.has("*") && !list.has(`${partition}:${id}`)) return null;
      return topics.brokerConfigs.throttledRate(`${side}.replication.throttled.rate`, id);
    };
    const [leader, follower] = [rateOf("leader", node), rateOf("follower", followerNode)];
    return leader === null && follower === null ? null : { leader, follower };
  }

  #listsOf({ config }: TopicEntry): Record<Side, ReadonlySet<string>> {
    const parse = (side: Side): Set<string> =>
      new Set(config[`${side}.replication.throttled.replicas`]?.split(",").map((item) => item.trim()));
    if (!this.#lists.has(config)) this.#lists.set(config, { leader: parse("leader"), follower: parse("follower") });
    return this.#lists.get(config)!;
  }
}
