/** What simulated members of both protocols share: finding the coordinator, and consuming and revoking partitions. */
import type { SimulatedRandom } from "../../../../adapters/simulation/random.ts";
import type { ErrorCode } from "../../../../src/base/errors.ts";
import type { Dispatcher } from "../../../../src/broker/dispatcher.ts";
import { type ClusterClient, LeaderSearch, NoResponse } from "../cluster_client.ts";
import type { ClusterWorld } from "../cluster_world.ts";
import type { NodeHost } from "../node_host.ts";
import { assertExclusive, type Believer } from "./ownership_model.ts";

export const CONSUMER_SESSION_MS = 3_000;
export const CONSUMER_HEARTBEAT_MS = 200;
/** Longer than a run, so that only its session decides whether a member is live. */
export const REBALANCE_MS = 600_000;
const REVOCATION_MS_MAX = 1_000;

/** Gains partitions. */
export const GROWING_TOPIC = "events.growing";
/** Is deleted and created again. */
export const RECREATED_TOPIC = "events.recreated";
/** Matches the members' pattern, but some of them may not describe it. */
export const SECRET_TOPIC = "events.secret";
export const CONSUMER_TOPICS = [GROWING_TOPIC, RECREATED_TOPIC, SECRET_TOPIC];

export interface SimulatedGroup {
  readonly groupId: string;
  readonly assignor: string;
  readonly members: Set<Member>;
}

/** One process of an application. A restart creates a new `Member`. */
export abstract class Member implements Believer {
  readonly name: string;
  owned: ReadonlySet<string> = new Set();
  liveUntilMs = 0;
  /** The names of the topics that the member should be assigned. */
  abstract readonly topics: readonly string[];
  /** When the member started the last heartbeat that succeeded, along with the rejoin that it may have caused. */
  lastBeatMs = -1;
  /** The error after which a real client would stop, or null. */
  fatalError: ErrorCode | null = null;
  protected readonly world: ClusterWorld;
  protected readonly random: SimulatedRandom;
  protected readonly group: SimulatedGroup;
  readonly #client: ClusterClient;
  readonly #coordinator: LeaderSearch;

  constructor(client: ClusterClient, group: SimulatedGroup) {
    this.name = client.name;
    this.world = client.world;
    this.random = client.random;
    this.group = group;
    this.#client = client;
    this.#coordinator = new LeaderSearch(client.world.hosts, 0);
  }

  /** Takes part in the group until `isDone`, and then leaves it or crashes. */
  async run(isDone: () => boolean): Promise<void> {
    const { world, random, group } = this;
    group.members.add(this);
    while (!isDone() && this.fatalError === null) {
      const startMs = world.nowMs;
      const isSuccess = await this.beat();
      if (isSuccess) this.lastBeatMs = startMs;
      const isPaused = !world.isEnding && random.chance(1, 80);
      await world.sleep(isPaused ? random.below(2 * CONSUMER_SESSION_MS) : isSuccess ? CONSUMER_HEARTBEAT_MS : 50);
    }
    this.owned = new Set();
    group.members.delete(this);
    if (random.chance(5, 6)) await this.leave();
  }

  /** Sends one heartbeat and acts on the response. Returns whether that succeeded. */
  protected abstract beat(): Promise<boolean>;

  protected abstract leave(): Promise<void>;

  /** Records a response that renewed the session, and starts consuming `assigned`. */
  protected renew(sentMs: number, assigned: Iterable<string> = []): void {
    this.liveUntilMs = sentMs + CONSUMER_SESSION_MS;
    this.owned = new Set([...this.owned, ...assigned]);
    assertExclusive(this, this.group.members, this.world.nowMs);
  }

  /** How long the application takes to finish its work on revoked partitions. */
  protected revocationMs(): number {
    return this.world.isEnding || this.random.chance(1, 3) ? 0 : this.random.below(REVOCATION_MS_MAX);
  }

  /** Returns null if there was no response, or if the node is not the coordinator. The next request goes elsewhere. */
  protected async request<Result extends { readonly error: ErrorCode | null }>(
    work: (broker: Dispatcher, host: NodeHost) => Promise<Result | null>,
  ): Promise<Result | null> {
    const { host } = this.#coordinator;
    let result: Result | null = null;
    try {
      result = await this.#client.call(host, (broker) => work(broker as Dispatcher, host));
    } catch (thrown) {
      if (!(thrown instanceof NoResponse)) throw thrown;
    }
    if (result === null || result.error === "not_coordinator" || result.error === "coordinator_unavailable") {
      this.#coordinator.next();
      return null;
    }
    return result.error === "coordinator_loading" ? null : result;
  }
}
