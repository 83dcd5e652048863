/** Commits the positions of a group that has no members, each one further, and looks at what is committed. */
import { type ErrorCode, SentinelError } from "../../../src/base/errors.ts";
import { GroupPosition } from "./checkers/committed_offsets.ts";
import { ClusterClient, LeaderSearch } from "./cluster_client.ts";
import type { ClusterWorld } from "./cluster_world.ts";
import { failureOf } from "./sequenced_producer.ts";

const NOBODY = { memberId: "", instanceId: null, generation: -1 };
/** The group reads it; nobody makes or deletes it. */
const PLACE = { topic: "positions", partition: 0 };

export class GroupCommitter {
  lastFailure = "";
  readonly #position: GroupPosition;
  readonly #client: ClusterClient;
  readonly #coordinator: LeaderSearch;
  #lastNode = "";

  constructor(world: ClusterWorld, group: string) {
    this.#client = new ClusterClient(world, group);
    this.#position = new GroupPosition(group);
    this.#coordinator = new LeaderSearch(world.hosts, 0);
  }

  async run(): Promise<void> {
    const { world, random, name } = this.#client;
    for (let turn = 0; !world.isEnding; turn++) {
      await world.sleep(random.below(4 * world.configuration.thinkMs + 1));
      const commits = random.chance(1, 2);
      if (!world.decides(`${name} ${turn}`, commits ? "commits" : "looks")) continue;
      if (commits) await this.#commit();
      else await this.look();
    }
  }

  /** Asks for the committed position. Whether it was answered. */
  async look(): Promise<boolean> {
    const { known, group } = this.#position;
    return await this.#ask(async ({ groups }) => {
      await groups.whenLoaded(group);
      return groups.fetchOffsets(group, [PLACE]);
    }, ({ error, offsets }, node) => {
      if (error !== null) return error;
      this.#position.show(node, offsets[0]!.committed?.offset ?? 0, known);
      const { probes } = this.#client.world;
      probes.sometimes("a group's position was read from another coordinator", !["", node].includes(this.#lastNode));
      this.#lastNode = node;
      return null;
    });
  }

  async #commit(): Promise<void> {
    const position = this.#position;
    const offset = position.sent += 1;
    position.underWay.add(offset);
    const place = { ...PLACE, offset, leaderEpoch: -1, metadata: "" };
    await this.#ask(
      ({ groups }) => groups.commitOffsets(position.group, NOBODY, [place]),
      ([outcome], node) => {
        if (outcome!.error !== null) return outcome!.error;
        position.underWay.delete(offset);
        position.show(node, offset, 0);
        this.#client.world.probes.sometimes("a group's position was committed");
        return null;
      },
    );
  }

  async #ask<Answer>(
    question: Parameters<typeof ClusterClient.prototype.call<Answer>>[1],
    take: (answer: Answer, node: string) => ErrorCode | null,
  ): Promise<boolean> {
    const { host } = this.#coordinator;
    try {
      const error = take(await this.#client.call(host, question), host.name);
      if (error === null) return true;
      const refusal = new SentinelError(error, error);
      if (!refusal.definition.retryable) this.#client.world.violate("I30", `${host.name} refuses a group: ${error}`);
      this.lastFailure = `${host.name}: ${error}`;
    } catch (thrown) {
      this.lastFailure = `${host.name}: ${failureOf(thrown)}`;
    }
    this.#coordinator.next();
    return false;
  }
}
