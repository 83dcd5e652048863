/** Whole brokers and a push endpoint on a simulated network, in virtual time. */
import type { BrokerApi } from "../../../src/broker/broker_api.ts";
import { totalDepth } from "../../../src/coordinator/group/lease/leases_api.ts";
import { PUSH_DEFAULTS, type PushSettings } from "../../../src/coordinator/group/lease/push_settings.ts";
import { QUEUE_DEFAULTS, type QueueSettings } from "../../../src/coordinator/group/lease/queue_settings.ts";
import { type OperatedNode, OperatorFixture } from "../../cluster/operator_fixture.ts";
import { type ReceivedRequest, ScriptedEndpoint } from "./scripted_endpoint.ts";

export const SECRET = `whsec_${btoa("a secret that signs push requests")}`;
export const [ALLOWED, DENIED] = ["10.0.0.1", "192.168.0.1"];
export const PUSH_ALLOWED = { pushAllow: ["10.0.0.0/8"] };

export interface PushedJob {
  readonly id: string;
  readonly attempt: number;
  readonly key?: string;
  readonly value: string;
}

export const jobsOf = ({ body }: ReceivedRequest): PushedJob[] => JSON.parse(body).records;

export class PushFixture extends OperatorFixture {
  endpoint!: ScriptedEndpoint;
  /** A server at an address that the brokers must not connect to. */
  victim!: ScriptedEndpoint;
  /** The node that receives the test's requests. */
  node!: OperatedNode;

  static async create(seed = 1): Promise<PushFixture> {
    const world = new PushFixture(seed);
    const listen = (host: string) => ScriptedEndpoint.listen(world.networks.host(host), { host, port: 80 });
    [world.endpoint, world.victim] = [await listen(ALLOWED), await listen(DENIED)];
    world.networks.dns.set("app.example", () => [ALLOWED]);
    return world;
  }

  static async standalone(): Promise<PushFixture> {
    const world = await PushFixture.create();
    world.node = await world.serve("a", null, undefined, PUSH_ALLOWED);
    return world;
  }

  get api(): BrokerApi {
    return this.node.broker.routed;
  }

  /** `value@attempt` of each job, by request. */
  get deliveries(): string[] {
    return this.endpoint.requests.map((each) => jobsOf(each).map((job) => `${job.value}@${job.attempt}`).join(" "));
  }

  configure(push: Partial<PushSettings> = {}, more: Partial<QueueSettings> = {}, api = this.api): Promise<void> {
    return this.done(api.groups.queues.configure("workers", {
      ...QUEUE_DEFAULTS,
      topics: ["jobs"],
      backoff: { initialMs: 100, maxMs: 100 },
      push: { ...PUSH_DEFAULTS, url: "http://app.example/jobs", secrets: [SECRET], ...push },
      ...more,
    }));
  }

  /** A value such as `a:1` has the key `a`. */
  async enqueue(...values: string[]): Promise<void> {
    const utf8 = (text: string) => new TextEncoder().encode(text);
    const records = values.map((value) => {
      const key = value.includes(":") ? utf8(value.split(":")[0]!) : null;
      return { record: { key, value: utf8(value), headers: [] } };
    });
    const outcomes = await this.done(this.api.produceRecords("jobs", records, { acks: "all" }));
    for (const outcome of outcomes) if (!outcome.ok) throw outcome.error;
  }

  async status() {
    const status = (await this.done(this.api.groups.queues.status("workers")))!;
    return { ...status, ...totalDepth(status.topics) };
  }

  untilRequests(count: number): Promise<void> {
    return this.until(() => this.endpoint.requests.length >= count, `${count} requests`);
  }

  /** Waits until every job is acknowledged or dead, and returns the number of dead ones. */
  async drained(): Promise<number> {
    for (let waitMs = 100; waitMs < 120_000; waitMs *= 2) {
      await this.pass(waitMs);
      const { ready, inFlight, delayed, dead } = await this.status();
      if (ready + inFlight + delayed === 0) return dead;
    }
    throw new Error(`The queue did not drain: ${JSON.stringify(await this.status())}`);
  }

  /** A delay for the endpoint. */
  sleep(delayMs: number): Promise<void> {
    return new Promise((resolve) => void this.scheduler.after(delayMs * 1_000, "endpoint", resolve));
  }
}
