/** Commits increasing offsets for a consumer group without members, and fetches the committed offset. */
import { type ErrorCode, SentinelError } from "../../../src/base/errors.ts";
import { CommittedOffsetChecker } from "./checkers/committed_offsets.ts";
import { ClusterClient, LeaderSearch } from "./cluster_client.ts";
import type { ClusterWorld } from "./cluster_world.ts";
import { failureOf } from "./sequenced_producer.ts";

const NO_MEMBER = { memberId: "", instanceId: null, generation: -1 };
/** The partition that the offsets belong to. Its topic is created during setup and never deleted. */
const TOPIC_PARTITION = { topic: "positions", partition: 0 };

export class GroupCommitter {
  lastFailure = "";
  readonly #checker: CommittedOffsetChecker;
  readonly #client: ClusterClient;
  readonly #coordinator: LeaderSearch;
  #lastNode = "";

  constructor(world: ClusterWorld, group: string) {
    this.#client = new ClusterClient(world, group);
    this.#checker = new CommittedOffsetChecker(group, this.#client.isRouted);
    this.#coordinator = new LeaderSearch(world.hosts, 0);
  }

  async run(): Promise<void> {
    const { world, random, name } = this.#client;
    for (let step = 0; !world.isEnding; step++) {
      await world.sleep(random.below(4 * world.configuration.thinkMs + 1));
      const commits = random.chance(1, 2);
      if (!world.decides(`${name} ${step}`, commits ? "commits" : "looks")) continue;
      if (commits) await this.#commit();
      else await this.fetchOffset();
    }
  }

  /** Fetches and checks the committed offset. Returns whether the request succeeded. */
  async fetchOffset(): Promise<boolean> {
    const { known, group } = this.#checker;
    return await this.#request(async ({ groups }) => {
      await groups.whenLoaded(group);
      return groups.fetchOffsets(group, [TOPIC_PARTITION]);
    }, ({ error, offsets }, node) => {
      if (error !== null) return error;
      this.#checker.observe(node, offsets[0]!.committed?.offset ?? 0, known);
      const { probes } = this.#client.world;
      probes.sometimes("a group offset was fetched from another coordinator", !["", node].includes(this.#lastNode));
      this.#lastNode = node;
      return null;
    });
  }

  async #commit(): Promise<void> {
    const checker = this.#checker;
    const offset = checker.sent += 1;
    checker.inFlight.add(offset);
    const commit = { ...TOPIC_PARTITION, offset, leaderEpoch: -1, metadata: "" };
    await this.#request(
      ({ groups }) => groups.commitOffsets(checker.group, NO_MEMBER, [commit]),
      ([outcome], node) => {
        if (outcome!.error !== null) return outcome!.error;
        checker.acknowledge(node, offset);
        this.#client.world.probes.sometimes("a group offset was committed");
        return null;
      },
    );
  }

  async #request<Result>(
    request: Parameters<typeof ClusterClient.prototype.call<Result>>[1],
    handle: (result: Result, node: string) => ErrorCode | null,
  ): Promise<boolean> {
    const { host } = this.#coordinator;
    try {
      const error = handle(await this.#client.call(host, request), host.name);
      if (error === null) return true;
      const rejection = new SentinelError(error, error);
      if (!rejection.definition.retryable) {
        this.#client.world.violate("I30", `${host.name} rejected a group request: ${error}`);
      }
      this.lastFailure = `${host.name}: ${error}`;
    } catch (thrown) {
      this.lastFailure = `${host.name}: ${failureOf(thrown)}`;
    }
    this.#coordinator.next();
    return false;
  }
}
