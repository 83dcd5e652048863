/** A simulated consumer group member. It joins, commits, leaves or stops heartbeating, and joins again. */
import { SimulatedClock } from "../../adapters/simulation/clock.ts";
import type { SimulatedHost } from "../../adapters/simulation/network.ts";
import type { SimulatedRandom } from "../../adapters/simulation/random.ts";
import { SentinelError } from "../../src/base/errors.ts";
import { GroupSession } from "../../src/client/native/group_session.ts";
import { connectNative, type NativeClient } from "../../src/client/native/native_client.ts";
import { BROKER_ADDRESS } from "./broker_node.ts";
import { GROUP, GROUP_PARTITIONS, GROUP_TOPIC } from "./group_model.ts";
import { recordError } from "./outcomes.ts";
import type { World } from "./world.ts";

const REQUEST_MS_MAX = 5_000;
const SESSION_MS = 2_000;
const REBALANCE_MS = 3_000;

export class GroupActor {
  readonly #world: World;
  readonly #name: string;
  readonly #clock: SimulatedClock;
  readonly #host: SimulatedHost;
  #client: NativeClient | null = null;

  constructor(world: World, index: number) {
    this.#world = world;
    this.#name = `member${index}`;
    this.#clock = new SimulatedClock(world.scheduler);
    this.#host = world.networks.host(this.#name);
  }

  async run(): Promise<void> {
    const world = this.#world;
    void world.guard(() => this.#closeWhenRunEnds());
    for (let iteration = 0; !world.isEnding; iteration++) {
      const random = world.random.stream(`${this.#name} ${iteration}`);
      await world.sleep(random.skewed(500, 4_000) + 1);
      if (!world.isEnding && world.decides(`${this.#name} ${iteration}`, "member")) await this.#runSession(random);
    }
  }

  /**
   * Joins as the only member at the end of a run and commits to each partition. Returns the number of assigned
   * partitions, or null if a request failed.
   */
  async joinAlone(): Promise<number | null> {
    return await this.#withClient(async (client) => {
      await this.#ensureTopic(client);
      const session = this.#session(client);
      const partitions = await this.#join(session);
      await this.#fetchOffsets(client);
      for (const partition of partitions) await this.#commitNext(client, session, partition);
      await session.leave();
      return partitions.length;
    });
  }

  /** Fetches and checks the committed offsets. Returns whether the request succeeded. */
  async checkOffsets(): Promise<boolean> {
    return await this.#withClient(async (client) => {
      await this.#fetchOffsets(client);
      return true;
    }) ?? false;
  }

  /** Closes the connection when the run ends, because a rebalance can block for minutes. */
  async #closeWhenRunEnds(): Promise<void> {
    while (!this.#world.isEnding) await this.#world.sleep(200);
    this.#client?.close();
  }

  async #runSession(random: SimulatedRandom): Promise<void> {
    await this.#withClient(async (client) => {
      await this.#ensureTopic(client);
      const session = this.#session(client);
      try {
        for (let round = random.between(1, 4); round > 0 && !this.#world.isEnding; round--) {
          await this.#runGeneration(client, session, random);
        }
        if (random.chance(1, 2)) await session.leave();
      } finally {
        session.abandon();
      }
      return null;
    });
  }

  /** Takes part in one generation, until the group rebalances or a random number of steps has passed. */
  async #runGeneration(client: NativeClient, session: GroupSession, random: SimulatedRandom): Promise<void> {
    const world = this.#world;
    const partitions = await this.#join(session);
    world.probes.sometimes(
      "a group shared its partitions",
      partitions.length > 0 && partitions.length < GROUP_PARTITIONS,
    );
    await this.#fetchOffsets(client);
    for (let step = random.between(1, 20); step > 0 && !session.mustJoin && !world.isEnding; step--) {
      await world.sleep(random.skewed(200, 2_000) + 1);
      if (partitions.length > 0) await this.#commitNext(client, session, random.pick(partitions));
    }
  }

  async #join(session: GroupSession): Promise<readonly number[]> {
    const world = this.#world;
    const before = world.groups.snapshot;
    const partitions = (await session.join()).map(({ partition }) => partition);
    world.check(() => world.groups.onAssigned(this.#name, session.generation, partitions, before));
    return partitions;
  }

  /** Fetches the committed offsets and checks them against the model. */
  async #fetchOffsets(client: NativeClient): Promise<ReadonlyMap<number, number>> {
    const world = this.#world;
    const before = world.groups.snapshot;
    const committed = await client.groups.committed(GROUP);
    const offsets = new Map(committed.map(({ partition, offset }) => [partition, offset]));
    world.check(() => {
      for (let partition = 0; partition < GROUP_PARTITIONS; partition++) {
        world.groups.onOffsetFetched(partition, offsets.get(partition) ?? null, before);
      }
    });
    return offsets;
  }

  async #commitNext(client: NativeClient, session: GroupSession, partition: number): Promise<void> {
    const world = this.#world;
    const offset = ((await this.#fetchOffsets(client)).get(partition) ?? 0) + 1;
    const { generation } = session;
    const before = world.groups.snapshot;
    world.groups.onCommitSent(partition, offset);
    const isAccepted = await session.commit([{ topic: GROUP_TOPIC, partition, offset }]);
    world.probes.sometimes("a group's commit was fenced", !isAccepted);
    if (!isAccepted) return;
    world.probes.sometimes("a group committed");
    world.check(() => world.groups.onCommitAcknowledged(partition, offset, generation, before));
  }

  #session(client: NativeClient): GroupSession {
    const times = { sessionTimeoutMs: SESSION_MS, rebalanceTimeoutMs: REBALANCE_MS };
    return new GroupSession(client, this.#clock, { group: GROUP, topics: [GROUP_TOPIC], ...times });
  }

  async #ensureTopic(client: NativeClient): Promise<void> {
    try {
      await client.createTopic(GROUP_TOPIC, { partitions: GROUP_PARTITIONS });
    } catch (thrown) {
      if (!(thrown instanceof SentinelError) || thrown.code !== "topic_exists") throw thrown;
    }
  }

  /** Runs `work` on a new connection. Returns its result, or null if a request failed. */
  async #withClient<Result>(work: (client: NativeClient) => Promise<Result>): Promise<Result | null> {
    try {
      this.#client = await connectNative(this.#host, this.#clock, BROKER_ADDRESS, { requestTimeoutMs: REQUEST_MS_MAX });
      return await work(this.#client);
    } catch (thrown) {
      if (thrown instanceof Error && thrown.name === "Violation") throw thrown;
      recordError(this.#world, thrown);
      return null;
    } finally {
      this.#client?.close();
      this.#client = null;
    }
  }
}
