/**
 * Two queues on one topic: workers poll the first, and the broker pushes the second. Meanwhile partitions are added,
 * dead letters are redriven, retention deletes jobs and owners are revoked. At the end both queues are drained, and
 * compared with their models (I60 to I63).
 */
import type { SimulatedRandom } from "../../../../adapters/simulation/random.ts";
import type { Offset, PartitionId } from "../../../../src/base/ids.ts";
import type { BrokerApi } from "../../../../src/broker/broker_api.ts";
import type { QueueStatus, TopicDepth } from "../../../../src/coordinator/group/lease/leases_api.ts";
import type { QueueSettings } from "../../../../src/coordinator/group/lease/queue_settings.ts";
import { readRecords } from "../../../../src/records/read_records.ts";
import type { StoredRecord } from "../../../../src/records/record.ts";
import type { ClusterWorld } from "../cluster_world.ts";
import { QueueClient } from "./queue_client.ts";
import { type DeadLetter, type Job, jobId, JOBS_TOPIC, QueueModel, textOf } from "./queue_model.ts";
import { QueueOwners } from "./queue_owners.ts";
import { POISON, PUSH_HOST, PushEndpoint, QueueWorker } from "./queue_workers.ts";
import { LogWatch, watchLeases } from "./watch_queues.ts";

const PARTITIONS_MAX = 3;
const WORKERS = 3;
const SECRET = `whsec_${btoa("a secret that signs push requests")}`;

function drawSettings(random: SimulatedRandom, isPushed: boolean): QueueSettings {
  const [batchSize, concurrency] = [random.pick([1, 4]), random.pick([2, 10])];
  const push = { url: `http://${PUSH_HOST}/`, secrets: [SECRET], batchSize, concurrency, ratePerSecond: null };
  return {
    topics: [JOBS_TOPIC],
    ordering: random.pick(["none", "partition", "key"] as const),
    visibilityTimeoutMs: random.pick([300, 1_000]),
    maxAttempts: random.pick([1, 2, 3, 5]),
    backoff: { initialMs: 50, maxMs: random.pick([50, 1_000]) },
    start: "earliest",
    retainUnfinished: random.chance(1, 3),
    ...isPushed && { push: { ...push, timeoutMs: 500 } },
  };
}

export class QueueScenario {
  readonly #world: ClusterWorld;
  readonly #client: QueueClient;
  readonly #models: readonly QueueModel[];
  readonly #workers: readonly QueueWorker[];
  readonly #endpoint: PushEndpoint;
  readonly #owners: QueueOwners;
  readonly #logs: LogWatch;
  /** The jobs that are known to be committed, by id. */
  readonly #jobs = new Map<string, Job>();
  #enqueued = 0;
  #isFinished = false;

  constructor(world: ClusterWorld) {
    this.#world = world;
    this.#client = new QueueClient(world, "queues");
    const polled = new QueueModel("polled", drawSettings(this.#client.random, false));
    const pushed = new QueueModel("pushed", drawSettings(this.#client.random, true));
    this.#models = [polled, pushed];
    this.#logs = new LogWatch(world);
    this.#owners = new QueueOwners(world, this.#models, (model) => this.#logs.positionsOf(model).lettersEnd);
    this.#workers = Array.from({ length: WORKERS }, (_, at) => new QueueWorker(world, `worker${at}`, polled));
    this.#endpoint = new PushEndpoint(world, pushed, (value) => this.#owners.onPushed(value));
    watchLeases(world, this.#models, (model, lease) => {
      world.probes.sometimes("a redriven job was delivered", lease.topic !== JOBS_TOPIC);
      if (lease.topic === JOBS_TOPIC) { for (const record of lease.records) this.#learn(lease.partition, record); }
      model.onGranted(lease, this.#logs.positionsOf(model));
    });
  }

  async run(): Promise<void> {
    const { world, random } = this.#client;
    void world.guard(async () => {
      for (; !this.#isFinished; await world.sleep(20)) this.#logs.collect();
    });
    await this.#endpoint.listen();
    if (!await this.#owners.appoint()) return;
    for (const worker of this.#workers) world.spawn(() => worker.run());
    if (random.chance(1, 2)) world.spawn(() => this.#owners.rotate());
    world.spawn(() => this.#administer());
    // This follows the settings in the metadata log, so no node applies it without `retainUnfinished`.
    const config = { "retention.ms": String(random.pick([-1, 300, 2_000])), "segment.bytes": "1000" };
    world.spawn(async () => void await this.#client.retry((broker) => broker.alterTopic(JOBS_TOPIC, { config })));
    for (let step = 0; !world.isEnding; step++) {
      await world.sleep(random.below(4 * world.configuration.thinkMs));
      if (world.decides(`jobs ${step}`, "enqueues jobs")) world.spawn(() => this.#enqueue());
    }
  }

  /** Call this once the cluster has recovered. */
  async finish(): Promise<void> {
    const client = this.#client;
    const config = { "retention.ms": "-1" };
    await client.complete("alter a topic", (broker) => broker.alterTopic(JOBS_TOPIC, { config }));
    await this.#owners.appointLast();
    await this.#setPaused(true);
    await this.#enqueue();
    const before: TopicDepth[] = [];
    for (const model of this.#models) {
      before.push(await this.#untilDepth(model, "its leases do not end", (each) => each.inFlight + each.delayed === 0));
      model.delivered.clear();
    }
    this.#endpoint.isHealthy = true;
    await this.#setPaused(false);
    for (const [at, model] of this.#models.entries()) await this.#drain(model, before[at]!);
    this.#isFinished = true;
  }

  async #enqueue(): Promise<void> {
    const { random } = this.#client;
    const records = Array.from({ length: random.between(1, 4) }, () => {
      const value = `job ${this.#enqueued++}${random.chance(1, 6) ? ` ${POISON}` : ""}`;
      this.#owners.onEnqueuing(value);
      const key = random.chance(1, 6) ? null : bytesOf(`key ${random.below(4)}`);
      return { record: { key, value: bytesOf(value), headers: [] } };
    });
    const response = await this.#client.attempt((broker) =>
      broker.produceRecords(JOBS_TOPIC, records, { acks: "all" })
    );
    for (const outcome of response?.value ?? []) {
      if (!outcome.ok) continue;
      const { partition, first } = outcome.ack;
      outcome.indexes.forEach((index, at) => this.#learn(partition, { ...records[index]!.record, offset: first + at }));
    }
  }

  async #administer(): Promise<void> {
    const { world, random } = this.#client;
    for (let step = 0, partitions = 1; !world.isEnding; step++) {
      await world.sleep(random.below(1_000));
      const model = random.pick(this.#models);
      const action = random.pick(["redrive", "redrive", "resume", "grow"] as const);
      if (!world.decides(`queue admin ${step}`, `${action} ${model.group}`)) continue;
      const send = (request: (broker: BrokerApi) => Promise<unknown>): void =>
        world.spawn(async () => void await this.#client.attempt(request));
      if (action === "resume") send(({ groups }) => groups.queues.setPaused("pushed", false));
      else if (action === "redrive") {
        const upTo = this.#logs.positionsOf(model).lettersEnd - random.between(1, 3);
        if (upTo < 0) continue;
        model.redriveEnd = Math.max(model.redriveEnd, upTo + 1);
        send(({ groups }) => groups.queues.redrive(model.group, { topic: JOBS_TOPIC, upTo }));
      } else if (partitions < PARTITIONS_MAX) {
        const change = { partitions: ++partitions };
        send((broker) => broker.alterTopic(JOBS_TOPIC, change));
      }
    }
  }

  async #setPaused(isPaused: boolean): Promise<void> {
    for (const { group } of this.#models) {
      await this.#client.complete("pause or resume a queue", ({ groups }) => groups.queues.setPaused(group, isPaused));
    }
  }

  /** `before` is the depth while the queue was paused. What it counted as ready must now be delivered. */
  async #drain(model: QueueModel, before: TopicDepth): Promise<void> {
    const world = this.#world;
    let letters: DeadLetter[] = [];
    const depth = await this.#untilDepth(model, "it does not drain", async ({ ready, inFlight, delayed }) => {
      if (model.settings.push === undefined) await Promise.all(this.#workers.map((worker) => worker.drain()));
      return ready + inFlight + delayed === 0;
    }).then(async () => {
      // The last jobs may still be on their way to the dead-letter topic.
      await world.sleep(5_000);
      return await this.#untilDepth(model, "it does not stay empty", ({ inFlight }) => inFlight === 0);
    });
    let gaps = 0;
    const partitionCount = (topic: string): number =>
      Math.max(...world.hosts.map(({ broker }) => broker?.partitionCount(topic) ?? 0));
    for (let partition = 0; partition < partitionCount(JOBS_TOPIC); partition++) {
      const log = await this.#read(JOBS_TOPIC, partition);
      for (const record of log.records) this.#learn(partition, record);
      gaps += log.gaps;
    }
    if (partitionCount(model.lettersTopic) > 0) {
      const log = await this.#read(model.lettersTopic, 0);
      letters = log.records.map((record) => this.#toDeadLetter(record));
      gaps += log.gaps;
    }
    const jobs = [...this.#jobs.values()];
    model.checkOrder(jobs, letters);
    model.checkFinished(jobs, letters, depth, this.#logs.positionsOf(model));
    this.#owners.checkDeadLetters(model, letters);
    // `ready` includes the gaps that no poll has passed.
    const { size } = model.delivered;
    if (before.ready < size || before.ready > size + gaps + depth.expired - before.expired) {
      world.violate(
        "I62",
        `group ${model.group} had ${before.ready} ready jobs and ${gaps} gaps, but delivered ${size}`,
      );
    }
    world.probes.sometimes("a job was dead-lettered", letters.length > 0);
    world.probes.sometimes("retention deleted an unfinished job", depth.expired > 0);
  }

  async #untilDepth(
    { group }: QueueModel,
    failure: string,
    condition: (depth: TopicDepth) => boolean | Promise<boolean>,
  ): Promise<TopicDepth> {
    let status: QueueStatus | null = null;
    const describe = () => JSON.stringify({ ...status, settings: status?.settings?.ordering });
    await this.#world.eventually(() => `group ${group} is stuck (I62): ${failure}: ${describe()}`, async () => {
      status = await this.#client.complete("get the status of a queue", ({ groups }) => groups.queues.status(group));
      if (status?.owner !== this.#owners.owner) this.#world.violate("I63", `group ${group} has owner ${status?.owner}`);
      return await condition(status!.topics[0]!) && !status!.problem?.includes("the depth may be too low");
    });
    return status!.topics[0]!;
  }

  /** Reads a whole partition. `gaps` is the number of its offsets that have no record. */
  #read(topic: string, partition: PartitionId): Promise<{ records: StoredRecord[]; gaps: number }> {
    return this.#client.complete(`read ${topic}`, async (broker) => {
      const records: StoredRecord[] = [];
      const start = topic === JOBS_TOPIC ? this.#logs.positionsOf(this.#models[0]!).starts[partition] ?? 0 : 0;
      for (let offset = start;;) {
        const partitions = [{ topic, partition, offset, maxBytes: 1_000_000 }];
        const [fetched] = await broker.fetch({ partitions, minBytes: 0, waitMs: 0, maxBytes: 1_000_000 }).result;
        const { error, batches, highWatermark } = fetched!;
        if (error !== undefined) throw error;
        for (const batch of batches) if (!batch.isControl) records.push(...readRecords(batch) as StoredRecord[]);
        offset = batches.at(-1)?.endOffset ?? highWatermark;
        if (offset >= highWatermark) return { records, gaps: highWatermark - start - records.length };
      }
    });
  }

  #toDeadLetter({ offset, key, value, headers }: StoredRecord): DeadLetter {
    const header = (name: string) => Number(textOf(headers.find(({ key }) => key === `dead-letter-${name}`)!.value));
    const [partition, origin] = [header("partition"), header("offset")];
    this.#learn(partition, { key, value, offset: origin });
    return { offset, value: textOf(value)!, origin: jobId(JOBS_TOPIC, partition, origin) };
  }

  #learn(partition: PartitionId, record: Pick<StoredRecord, "key" | "value"> & { readonly offset: Offset }): void {
    const job = { partition, offset: record.offset, key: textOf(record.key), value: textOf(record.value)! };
    const id = jobId(JOBS_TOPIC, job.partition, job.offset);
    const { value } = this.#jobs.get(id) ?? job;
    if (value !== job.value) this.#world.violate("I19", `${id} is both ${value} and ${job.value}`);
    this.#jobs.set(id, job);
  }
}

function bytesOf(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}
