/** Lease workers and a push endpoint that are slow, fail, and disappear with their jobs. */
import type { SimulatedRandom } from "../../../../adapters/simulation/random.ts";
import type { AcquiredLease } from "../../../../src/coordinator/group/lease/leases_api.ts";
import { type LeaseChange, parseLeaseToken } from "../../../../src/coordinator/group/lease/types.ts";
import { httpResponse, ScriptedEndpoint } from "../../../coordinator/subscription/scripted_endpoint.ts";
import type { ClusterWorld } from "../cluster_world.ts";
import { QueueClient } from "./queue_client.ts";
import { jobId, JOBS_TOPIC, type QueueModel, textOf } from "./queue_model.ts";

interface PushedJob {
  readonly id: string;
  readonly value: string;
  readonly partition: number;
  readonly offset: number;
  readonly headers: readonly (readonly [name: string, value: unknown])[];
}

/** Jobs with this text in their value always fail, until the queue is drained at the end. */
export const POISON = "poison";
export const PUSH_HOST = "app.example";
export const PUSH_ALLOW = ["10.0.0.0/8"];
const [ALLOWED, DENIED] = ["10.0.0.1", "192.168.0.1"];

type Verdict = "ack" | "nack" | "release" | "dead";

function verdictOf(value: string, random: SimulatedRandom): Verdict {
  if (value.includes(POISON)) return random.chance(1, 4) ? "dead" : "nack";
  return random.chance(3, 4) ? "ack" : random.pick(["nack", "release"] as const);
}

export class QueueWorker {
  readonly #client: QueueClient;
  readonly #model: QueueModel;

  constructor(world: ClusterWorld, name: string, model: QueueModel) {
    this.#client = new QueueClient(world, name);
    this.#model = model;
  }

  async run(): Promise<void> {
    const { world, random, name } = this.#client;
    for (let step = 0; !world.isEnding; step++) {
      await world.sleep(random.below(2 * world.configuration.thinkMs));
      if (!world.decides(`${name} ${step}`, "polls")) continue;
      const leases = await this.#poll(random.pick([1, 2, 8]), random.pick([0, 1_000]));
      for (const lease of leases) world.spawn(() => this.#work(lease));
    }
  }

  /** Polls once, and acknowledges every job. */
  async drain(): Promise<void> {
    const changes = (await this.#poll(100, 0)).map((lease): LeaseChange => {
      for (const { offset } of lease.records) this.#model.onHandled(jobId(lease.topic, lease.partition, offset));
      return { kind: "ack", claim: parseLeaseToken(lease.token) };
    });
    if (changes.length > 0) await this.#send(changes);
  }

  async #poll(recordsMax: number, waitMs: number): Promise<readonly AcquiredLease[]> {
    const request = { topics: [JOBS_TOPIC], recordsMax, bytesMax: 1_000_000, waitMs };
    const response = await this.#client.attempt(({ groups }) =>
      groups.leases.acquire(this.#model.group, request).result
    );
    return response?.value ?? [];
  }

  async #work({ token, topic, partition, records, leaseMs }: AcquiredLease): Promise<void> {
    const { world, random } = this.#client;
    const claim = parseLeaseToken(token);
    if (random.chance(1, 20)) return;
    // Slow workers finish around the expiry of their lease, or long after it.
    const isSlow = random.chance(1, 4);
    await world.sleep(isSlow ? leaseMs - 20 + random.below(random.pick([30, 300, leaseMs])) : random.below(30));
    if (random.chance(1, 8)) {
      await this.#send([{ kind: "extend", claim }]);
      await world.sleep(random.below(leaseMs));
    }
    const verdicts = Map.groupBy(records, ({ value }) => verdictOf(textOf(value)!, random));
    const changes = [...verdicts].map(([verdict, selected]): LeaseChange => {
      const offsets = verdicts.size === 1 && random.chance(2, 3) ? undefined : selected.map(({ offset }) => offset);
      if (verdict === "ack") {
        for (const { offset } of selected) this.#model.onHandled(jobId(topic, partition, offset));
      }
      if (verdict === "ack" || verdict === "release") return { kind: verdict, claim, offsets };
      return { kind: "nack", claim, offsets, isDead: verdict === "dead", delayMs: random.pick([undefined, 0, 300]) };
    });
    for (const request of random.chance(1, 2) ? [changes] : changes.map((change) => [change])) {
      const isAccepted = await this.#send(request);
      world.probes.sometimes("a slow worker's change was accepted", isSlow && isAccepted);
    }
  }

  /** Returns whether every change succeeded. */
  async #send(changes: readonly LeaseChange[]): Promise<boolean> {
    for (let tries = 0; tries < 3; tries++) {
      const response = await this.#client.attempt(({ groups }) => groups.leases.change(this.#model.group, changes));
      if (response === null) continue;
      const isAccepted = response.value.every(({ error }) => error === null);
      this.#client.world.probes.sometimes("a worker was fenced", !isAccepted);
      return isAccepted;
    }
    return false;
  }
}

/** Its name sometimes resolves to an address that the brokers must not connect to. */
export class PushEndpoint {
  /** Makes every later request succeed. */
  isHealthy = false;
  readonly #world: ClusterWorld;
  readonly #model: QueueModel;
  readonly #random: SimulatedRandom;
  readonly #onJob: (value: string) => void;

  constructor(world: ClusterWorld, model: QueueModel, onJob: (value: string) => void) {
    this.#world = world;
    this.#model = model;
    this.#random = world.random.stream("endpoint");
    this.#onJob = onJob;
  }

  async listen(): Promise<void> {
    const { networks } = this.#world;
    const endpoint = await ScriptedEndpoint.listen(networks.host(ALLOWED), { host: ALLOWED, port: 80 });
    endpoint.respond = ({ body }) => this.#respond(JSON.parse(body).records);
    await networks.host(DENIED).listen({ host: DENIED, port: 80 }, () => {
      this.#world.violate("I63", `a node connected to the denied address ${DENIED}`);
    });
    networks.dns.set(PUSH_HOST, () => {
      if (this.isHealthy || this.#random.chance(5, 6)) return [ALLOWED];
      return this.#random.pick([[], [DENIED], [DENIED, ALLOWED]]);
    });
  }

  async #respond(jobs: readonly PushedJob[]): Promise<string | null> {
    const [world, random] = [this.#world, this.#random];
    world.probes.sometimes("a job was pushed");
    for (const { value } of jobs) this.#onJob(value);
    if (!this.isHealthy) {
      await world.sleep(random.below(random.chance(1, 10) ? 2 * this.#model.settings.push!.timeoutMs : 30));
      if (random.chance(1, 60)) return httpResponse(410);
      if (random.chance(1, 30)) return httpResponse(503, "", "retry-after: 1\r\n");
      if (random.chance(1, 6)) {
        return random.pick([null, "nonsense\r\n\r\n", httpResponse(500), httpResponse(307), httpResponse(207, "{}")]);
      }
    }
    const failed: object[] = [];
    const skipped: string[] = [];
    for (const { id, value, partition, offset, headers } of jobs) {
      // The model tracks positions, whereas a redriven job is pushed with its original id.
      const topic = headers.some(([name]) => name === "dead-letter-offset") ? this.#model.lettersTopic : JOBS_TOPIC;
      const verdict = this.isHealthy ? "ack" : verdictOf(value, random);
      if (verdict === "ack") this.#model.onHandled(jobId(topic, partition, offset));
      else if (verdict === "release") skipped.push(id);
      else failed.push({ id, deadLetter: verdict === "dead" });
    }
    if (failed.length + skipped.length === 0) return httpResponse(200);
    return httpResponse(207, JSON.stringify({ failed, skipped }));
  }
}
