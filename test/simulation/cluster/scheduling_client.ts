/**
 * Schedules records through random nodes, and cancels some of them close to their due time. A scheduled record is
 * published once and never early, or it is canceled, but never both (I59).
 */
import { SentinelError } from "../../../src/base/errors.ts";
import type { Offset } from "../../../src/base/ids.ts";
import { LIMITS } from "../../../src/base/limits.ts";
import { readRecords } from "../../../src/records/read_records.ts";
import type { StoredRecord } from "../../../src/records/record.ts";
import { ClusterClient } from "./cluster_client.ts";
import type { ClusterWorld } from "./cluster_world.ts";
import { failureOf } from "./sequenced_producer.ts";

export const DELAYED_TOPIC = "delayed";
const DELAY_MS_MAX = 3_000;

interface Job {
  readonly name: string;
  readonly delayMs: number;
  /** The virtual time of the first attempt. */
  readonly sentMs: number;
  id: Offset | null;
  /** `unknown` if a cancellation got no response. */
  canceled: "no" | "unknown" | "yes";
}

export class SchedulingClient {
  readonly #client: ClusterClient;
  readonly #jobs = new Map<string, Job>();
  /** The offset at which each job was read. */
  readonly #published = new Map<string, Offset>();
  /** How far ahead the cluster's clock has been. */
  #clockOffsetMsMax = 0;
  #nextOffset = 0;
  #lastFailure = "";

  constructor(world: ClusterWorld) {
    this.#client = new ClusterClient(world, "scheduler", true);
  }

  async schedule(): Promise<void> {
    const { world, random } = this.#client;
    for (let step = 0; !world.isEnding; step++) {
      await world.sleep(random.below(2 * world.configuration.thinkMs));
      const [name, delayMs] = [`job ${step}`, random.below(DELAY_MS_MAX)];
      if (!world.decides(name, `is delayed by ${delayMs} ms`)) continue;
      const job: Job = { name, delayMs, sentMs: world.nowMs, id: null, canceled: "no" };
      this.#jobs.set(name, job);
      const cancelMs = random.chance(1, 2) ? delayMs + random.pick([-1_000, -10, -2, 0, 2, 10, 100]) : null;
      world.spawn(async () => {
        if (!await this.#send(job) || cancelMs === null) return;
        await world.sleep(Math.max(0, job.sentMs + cancelMs - world.nowMs));
        await this.#cancel(job);
      });
    }
  }

  async follow(): Promise<void> {
    const { world } = this.#client;
    for (; !world.isEnding; await world.sleep(100)) await this.#read();
  }

  async watchClocks(): Promise<void> {
    const { world } = this.#client;
    for (; !world.isEnding; await world.sleep(20)) {
      const offsets = world.hosts.map(({ wallOffsetMs }) => wallOffsetMs).sort((one, other) => one - other);
      this.#clockOffsetMsMax = Math.max(this.#clockOffsetMsMax, offsets[offsets.length >> 1]!);
    }
  }

  /** Waits until nothing is pending, and compares the topic with the responses. Call it once the cluster has recovered. */
  async finish(): Promise<void> {
    const { world, random } = this.#client;
    const eventually = (what: string, condition: () => Promise<boolean>): Promise<void> =>
      world.eventually(() => `${what}: ${this.#lastFailure}`, condition);
    // A clock that jumps back postpones the records that are pending.
    const offsetMs = this.#clockOffsetMsMax + LIMITS.clockSkewMsMax;
    if (world.hasFault("clock jump")) { for (const host of world.hosts) host.moveClock(offsetMs - host.wallOffsetMs); }
    const unsent = [...this.#jobs.values()].filter(({ id }) => id === null);
    await Promise.all(unsent.map((job) => eventually("a record cannot be scheduled", () => this.#send(job))));
    await eventually("scheduled records stay pending", () =>
      this.#attempt(async () => {
        const host = random.pick(world.hosts);
        return (await this.#client.call(host, ({ scheduled }) => scheduled.list(DELAYED_TOPIC, 0, 1))).total === 0;
      }));
    this.#nextOffset = 0;
    this.#published.clear();
    await eventually(`${DELAYED_TOPIC} cannot be read`, () => this.#read());
    for (const { name, canceled } of this.#jobs.values()) {
      const isPublished = this.#published.has(name);
      if (isPublished && canceled === "yes") world.violate("I59", `${name} was canceled and published`);
      if (!isPublished && canceled === "no") world.violate("I59", `${name} was scheduled and never published`);
    }
  }

  #send(job: Job): Promise<boolean> {
    const { world, random } = this.#client;
    const record = { key: null, value: new TextEncoder().encode(job.name), headers: [] };
    const records = [{ record, dedupId: job.name, schedule: { delayMs: job.delayMs } }];
    return this.#attempt(async () => {
      const { outcomes: [failure], scheduled } = await this.#client.call(
        random.pick(world.hosts),
        (broker) => broker.scheduled.produce(DELAYED_TOPIC, null, records, { acks: "all" }),
      );
      if (failure?.ok === false) throw failure.error;
      job.id = scheduled.get(0)!.offset;
      return true;
    });
  }

  async #cancel(job: Job): Promise<void> {
    const { world, random } = this.#client;
    try {
      await this.#client.call(random.pick(world.hosts), ({ scheduled }) => scheduled.cancel(DELAYED_TOPIC, job.id!));
      job.canceled = "yes";
    } catch (thrown) {
      const code = thrown instanceof SentinelError ? thrown.code : failureOf(thrown).name;
      if (code !== "already_published" && code !== "unknown_scheduled_record") job.canceled = "unknown";
    }
  }

  /** Reads up to the end of the topic. Returns false if a fetch fails. */
  #read(): Promise<boolean> {
    const { world, random } = this.#client;
    return this.#attempt(async () => {
      while (true) {
        const partitions = [{ topic: DELAYED_TOPIC, partition: 0, offset: this.#nextOffset, maxBytes: 1_000_000 }];
        const request = { partitions, minBytes: 0, waitMs: 0, maxBytes: 1_000_000 };
        const [fetched] = await this.#client.call(random.pick(world.hosts), (broker) => broker.fetch(request).result);
        if (fetched!.error !== undefined) throw fetched!.error;
        if (fetched!.batches.length === 0) return true;
        for (const batch of fetched!.batches) {
          for (const record of readRecords(batch) as StoredRecord[]) this.#onPublished(record);
          this.#nextOffset = batch.endOffset;
        }
      }
    });
  }

  #onPublished({ value, offset }: StoredRecord): void {
    const { world } = this.#client;
    const { name, sentMs, delayMs } = this.#jobs.get(new TextDecoder().decode(value!))!;
    if (this.#published.has(name)) {
      world.violate("I59", `${name} is at offsets ${this.#published.get(name)} and ${offset}`);
    }
    this.#published.set(name, offset);
    // Due times follow the cluster's clock, which can jump if several hosts' clocks do.
    if (world.hasFault("clock jump")) return;
    const earlyMs = sentMs + delayMs - world.nowMs;
    if (earlyMs > 1) world.violate("I59", `${name} was published ${earlyMs} ms early`);
  }

  async #attempt(work: () => Promise<boolean>): Promise<boolean> {
    try {
      return await work();
    } catch (thrown) {
      this.#lastFailure = String(failureOf(thrown));
      return false;
    }
  }
}
