/** Creates and deletes topics through whichever node accepts the request. */
import { type ErrorCode, SentinelError } from "../../../src/base/errors.ts";
import type { BrokerApi } from "../../../src/broker/broker_api.ts";
import { GROUP_PARTITIONS, GROUP_TOPIC } from "../group_model.ts";
import { Violation } from "../observation.ts";
import { ClusterClient, LeaderSearch } from "./cluster_client.ts";
import type { ClusterWorld } from "./cluster_world.ts";
import { DEDUP_TOPIC } from "./dedup_callers.ts";
import { TopicHistory } from "./history.ts";
import { JOBS_TOPIC } from "./queue/queue_model.ts";
import { DELAYED_TOPIC } from "./scheduling_client.ts";
import { failureOf } from "./sequenced_producer.ts";

const STEP_MS = 2_000;
const RESTART_AFTER_MS = 10_000;
/** The time limit for one topic change while faults are active. */
const CHANGE_MS_MAX = 120_000;

export class TopicAdmin {
  readonly #client: ClusterClient;
  readonly #controller: LeaderSearch;
  /** The ids of all topics created so far. */
  readonly #ids = new Set<string>();
  readonly #former: TopicHistory[] = [];
  #deleted: string[] = [];
  #lastNumber = 0;

  constructor(world: ClusterWorld) {
    this.#client = new ClusterClient(world, "admin");
    this.#controller = new LeaderSearch(world.hosts, 0);
  }

  /** Creates the initial topics. */
  async createInitialTopics(): Promise<void> {
    const { world } = this.#client;
    const { topics, groups, groupMembers } = world.configuration;
    if (groupMembers > 0) await this.#create(GROUP_TOPIC, GROUP_PARTITIONS);
    if (world.configuration.hasDedupCallers) await this.#create(DEDUP_TOPIC, 1);
    if (world.configuration.hasDelayedRecords) await this.#create(DELAYED_TOPIC, 1);
    if (world.configuration.hasQueues) await this.#create(JOBS_TOPIC, 1);
    if (groups > 0) await this.#create("positions", 1);
    for (let at = 0; at < topics; at++) await this.#add(this.#newName());
  }

  async run(): Promise<void> {
    const { world, random } = this.#client;
    const { deleteOneIn, topics } = world.configuration;
    for (let step = 0; !world.isEnding && deleteOneIn > 0; step++) {
      await world.sleep(random.between(1, STEP_MS));
      const deletes = world.topics.length > 1 && random.chance(1, deleteOneIn);
      const name = random.chance(1, 2) ? this.#deleted.pop() ?? this.#newName() : this.#newName();
      if (!deletes && world.topics.length > topics) continue;
      if (!world.decides(`admin ${step}`, deletes ? "deletes a topic" : `creates ${name}`)) continue;
      if (deletes) await this.#delete(random.pick(world.topics));
      else await this.#add(name);
    }
  }

  /** Creates one more topic, after faults have ended. */
  addTopic(): Promise<void> {
    return this.#add(this.#newName());
  }

  #newName(): string {
    return `topic.${this.#lastNumber++}`;
  }

  /** Creates a topic and makes it available to the clients. */
  async #add(name: string): Promise<void> {
    const { world, random } = this.#client;
    const partitions = random.between(1, world.configuration.partitionsMax);
    const topicId = await this.#create(name, partitions);
    const topic = new TopicHistory(name, topicId, partitions);
    const before = this.#former.filter((each) => each.name === name).flatMap((each) => each.partitions);
    for (const { partition, inFlight } of before) {
      inFlight.forEach((value) => topic.partitions[partition]?.sent.add(value));
    }
    world.topics.push(topic);
    world.probes.sometimes("a topic was recreated", before.length > 0);
  }

  /**
   * Creates a topic and returns its id once enough nodes know it that no earlier topic with the same name has a quorum
   * to accept records.
   */
  async #create(name: string, partitions: number): Promise<string> {
    const { world } = this.#client;
    const config = { "segment.bytes": String(world.configuration.segmentBytes), ...world.topicConfig };
    let topicId: string | undefined;
    const isRecreated = this.#former.some((former) => former.name === name);
    const isKnown = (id: string) =>
      world.isKnownToMajority(name, id) && (!isRecreated || world.isKnownToAllButOne(name, id));
    await this.#change(`${name} cannot be created`, async (broker) => {
      await ignoreError("topic_exists", broker.createTopic(name, { partitions, config }));
      topicId = broker.describeTopic(name)?.topicId;
    }, () => topicId !== undefined && !this.#ids.has(topicId) && isKnown(topicId));
    this.#ids.add(topicId!);
    return topicId!;
  }

  async #delete(topic: TopicHistory): Promise<void> {
    const { world } = this.#client;
    const { name, topicId } = topic;
    world.topics.splice(world.topics.indexOf(topic), 1);
    let isDeleted = false;
    await this.#change(`${name} cannot be deleted`, async (broker) => {
      await ignoreError("unknown_topic", broker.deleteTopic(name, topicId));
      isDeleted = true;
      // A CreateTopics request that timed out may arrive only now, and create a second topic with this name.
      const late = broker.describeTopic(name)?.topicId;
      if (late !== undefined && !this.#ids.has(late)) {
        await ignoreError("unknown_topic", broker.deleteTopic(name, late));
      }
    }, () => isDeleted && world.isKnownToMajority(name, null));
    this.#former.push(topic);
    this.#deleted.push(name);
    world.probes.sometimes("a topic was deleted");
  }

  /** Retries `work` until `condition` holds, because responses can be lost and nodes can lag. */
  async #change(
    description: string,
    work: (broker: BrokerApi) => Promise<void>,
    condition: () => boolean,
  ): Promise<void> {
    const { world } = this.#client;
    const endMs = world.nowMs + CHANGE_MS_MAX;
    let restartMs = world.nowMs + RESTART_AFTER_MS;
    let lastFailure = "";
    while (!condition()) {
      if (world.violation !== null) throw world.violation;
      if (world.nowMs > endMs) throw new Violation("I52", `${description}: ${lastFailure}`);
      // Restart nodes with failed disks, as their log output tells an operator to do.
      if (world.nowMs > restartMs) {
        restartMs = world.nowMs + RESTART_AFTER_MS;
        world.restartFailed();
      }
      const { host } = this.#controller;
      try {
        await this.#client.call(host, work);
      } catch (thrown) {
        lastFailure = `${host.name}: ${failureOf(thrown)}`;
        this.#controller.next();
      }
      await world.sleep(50);
    }
  }
}

/** Ignores the error `code`, which a retry receives if an earlier attempt succeeded but its response was lost. */
async function ignoreError(code: ErrorCode, change: Promise<unknown>): Promise<void> {
  try {
    await change;
  } catch (thrown) {
    if (!(thrown instanceof SentinelError) || thrown.code !== code) throw thrown;
  }
}
