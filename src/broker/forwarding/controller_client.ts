import { LIMITS } from "../../base/limits.ts";
import type { JoiningNode } from "../../cluster/peers.ts";
import type { MetadataLog } from "../../metadata/metadata_log.ts";
import type { NodeRegistration } from "../../metadata/node_registry.ts";
import type { CreateTopicOptions } from "../../partitions/types.ts";
import type { Router } from "../dispatcher.ts";
import { CLUSTER_RPCS } from "../operations/cluster.ts";
import { TOPIC_RPCS } from "../operations/topics.ts";
import type { Forwarder } from "./forwarder.ts";

export interface ControllerClientOptions {
  readonly router: Router;
  readonly forwarder: Forwarder;
  readonly metadata: Pick<MetadataLog, "controller" | "whenApplied">;
}

/** Sends the requests that a node makes to the controller on its own behalf, such as refreshing its metadata. */
export class ControllerClient {
  readonly #options: ControllerClientOptions;
  /** The automatic topic creations that are in flight, by topic. */
  readonly #creations = new Map<string, Promise<void>>();
  /** The refresh that starts when the current one completes. Null if no caller is waiting for one. */
  #nextRefresh: Promise<void> | null = null;
  #currentRefresh: Promise<void> = Promise.resolve();

  constructor(options: ControllerClientOptions) {
    this.#options = options;
  }

  /** Registers a joining node. Fails immediately without a controller, because that node logs the error and retries. */
  async registerNode(joining: JoiningNode): Promise<NodeRegistration> {
    const { router, forwarder, metadata } = this.#options;
    if (metadata.controller === null) throw forwarder.unavailable("The cluster has no leader");
    return await router.run(CLUSTER_RPCS.registerNode, [joining]);
  }

  /** Creates a topic unless it exists. Concurrent calls for the same topic share one request. */
  getOrCreateTopic(name: string, options: CreateTopicOptions): Promise<void> {
    const inFlight = this.#creations.get(name);
    if (inFlight !== undefined) return inFlight;
    const creation = this.#options.router.run(TOPIC_RPCS.getOrCreateTopic, [name, options]);
    this.#creations.set(name, creation);
    const forget = (): void => void this.#creations.delete(name);
    creation.then(forget, forget);
    return creation;
  }

  /**
   * Resolves when this node has applied the metadata that the controller had at the time of the call. This is best
   * effort: it also resolves if there is no controller or the controller does not respond in time.
   */
  refresh(): Promise<void> {
    // A refresh that is already in flight may predate the change that the caller expects, so wait for the next one.
    this.#nextRefresh ??= this.#currentRefresh.then(() => {
      this.#nextRefresh = null;
      this.#currentRefresh = this.#refresh();
      return this.#currentRefresh;
    });
    return this.#nextRefresh;
  }

  /** Like `refresh`, but fails unless a controller that a quorum has confirmed responds. */
  async sync(): Promise<void> {
    const { router, metadata } = this.#options;
    await router.forward({ name: "The cluster", node: () => metadata.controller }, CLUSTER_RPCS.syncMetadata, [true])
      .result;
  }

  /** Like `refresh`, but commits a barrier record to guarantee the result, and fails if that is not possible. */
  async passBarrier(): Promise<void> {
    const { router, metadata } = this.#options;
    await metadata.whenApplied(await router.run(CLUSTER_RPCS.appendBarrier, []));
  }

  /** Retries until this node has applied all changes from before its startup. Returns false if the broker closes first. */
  async catchUp(): Promise<boolean> {
    const { router, forwarder, metadata } = this.#options;
    for (; !forwarder.isClosed; await forwarder.backOff()) {
      if (metadata.controller === null) continue;
      // The timeout is short because an unresponsive controller is soon replaced.
      const { result } = router.call(metadata.controller, CLUSTER_RPCS.syncMetadata, [true], 2 * LIMITS.raftElectionMs);
      if (await result.then(() => true, () => false)) return true;
    }
    return false;
  }

  async #refresh(): Promise<void> {
    const { router, forwarder, metadata: { controller } } = this.#options;
    if (controller === null || controller === forwarder.node) return;
    await router.call(controller, CLUSTER_RPCS.syncMetadata, [], LIMITS.metadataLagMsMax).result.catch(() => {});
  }
}
