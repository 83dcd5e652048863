/**
 * Hands the queues from one user to the next, and revokes each of them in between. A job that is enqueued after every
 * node has seen a revocation must be neither pushed nor dead-lettered until the next user takes over (I63). Earlier jobs
 * are exempt, because their requests may have been authorized in time and delayed since.
 */
import { aclSchema, principalOf } from "../../../../src/base/acl_rule.ts";
import type { Offset } from "../../../../src/base/ids.ts";
import { LIMITS } from "../../../../src/base/limits.ts";
import type { BrokerApi } from "../../../../src/broker/broker_api.ts";
import type { Dispatcher } from "../../../../src/broker/dispatcher.ts";
import { authorizerOf } from "../../../../src/security/identity.ts";
import { NoResponse } from "../cluster_client.ts";
import type { ClusterWorld } from "../cluster_world.ts";
import type { NodeHost } from "../node_host.ts";
import { QueueClient } from "./queue_client.ts";
import type { DeadLetter, QueueModel } from "./queue_model.ts";

const PASSWORD = {
  mechanism: "SCRAM-SHA-256",
  iterations: LIMITS.scramIterationsMin,
  salt: new Uint8Array(16),
  saltedPassword: new Uint8Array(32),
} as const;

/** The time between a revocation and the next owner. */
interface Vacancy {
  /** The metadata offset from which the owner is revoked. */
  readonly revokedOffset: Offset;
  /** The values of the jobs that were enqueued after all nodes had reached that offset. */
  readonly values: Set<string>;
  /** The committed offset of each queue's dead-letter topic when the vacancy ended. */
  readonly lettersEnds: Map<QueueModel, Offset>;
}

export class QueueOwners {
  readonly #client: QueueClient;
  readonly #models: readonly QueueModel[];
  readonly #lettersEndOf: (model: QueueModel) => Offset;
  readonly #vacancies: Vacancy[] = [];
  #vacancy: Vacancy | null = null;
  #owners = 0;

  constructor(world: ClusterWorld, models: readonly QueueModel[], lettersEndOf: (model: QueueModel) => Offset) {
    this.#client = new QueueClient(world, "owners");
    this.#models = models;
    this.#lettersEndOf = lettersEndOf;
  }

  get owner(): string {
    return `owner-${this.#owners}`;
  }

  /** Creates the next user, and stores the settings as that user. Returns false if faults end first. */
  async appoint(): Promise<boolean> {
    for (const request of this.#appointment()) if (await this.#client.retry(request) === null) return false;
    return true;
  }

  /** Like `appoint`, once all faults are healed. */
  async appointLast(): Promise<void> {
    for (const request of this.#appointment()) await this.#client.complete("store queue settings", request);
  }

  async rotate(): Promise<void> {
    const { world, random } = this.#client;
    do {
      await world.sleep(random.below(6_000));
      if (!world.decides(`revocation ${this.#owners}`, `revokes ${this.owner}`)) return;
      const { owner } = this;
      const denial = { ...rule(owner, "topic"), permission: "deny" } as const;
      const removes = random.chance(1, 2);
      const response = await this.#client.retry(async ({ security }, host) => {
        await (removes ? security.removePasswords(owner) : security.createAcls([denial]));
        return host.knownOffset;
      });
      if (response === null) return;
      this.#vacancy = { revokedOffset: response.value, values: new Set(), lettersEnds: new Map() };
      this.#vacancies.push(this.#vacancy);
      await world.sleep(random.below(3_000));
    } while (!world.isEnding && await this.appoint());
  }

  onEnqueuing(value: string): void {
    const { world } = this.#client;
    const vacancy = this.#vacancy;
    if (vacancy === null || world.hosts.some(({ knownOffset }) => knownOffset < vacancy.revokedOffset)) return;
    vacancy.values.add(value);
    world.probes.sometimes("a job was enqueued while its queue's owner was revoked");
  }

  onPushed(value: string): void {
    if (this.#vacancy?.values.has(value)) this.#client.world.violate("I63", `${value} was pushed for a revoked owner`);
  }

  checkDeadLetters(model: QueueModel, letters: readonly DeadLetter[]): void {
    for (const { values, lettersEnds } of this.#vacancies) {
      const letter = letters.find(({ value, offset }) => values.has(value) && offset < lettersEnds.get(model)!);
      if (letter === undefined) continue;
      this.#client.world.violate("I63", `${letter.value} was moved to ${model.lettersTopic} for a revoked owner`);
    }
  }

  *#appointment(): Generator<(broker: BrokerApi, host: NodeHost) => Promise<void>> {
    this.#owners += 1;
    const { owner: name } = this;
    yield ({ security }) => security.setPasswords(name, [PASSWORD]);
    yield ({ security }) => security.createAcls([rule(name, "topic"), rule(name, "group")]);
    for (const model of this.#models) this.#vacancy?.lettersEnds.set(model, this.#lettersEndOf(model));
    this.#vacancy = null;
    for (const { group, settings } of this.#models) {
      yield async (broker, host) => {
        if (host.broker === null) throw new NoResponse(`${host.name} is down`);
        const authorizer = authorizerOf(host.broker.securityStore, { kind: "user", name, address: "10.0.0.2" });
        await (broker as Dispatcher).forCaller(authorizer).groups.queues.configure(group, settings);
      };
    }
  }
}

function rule(user: string, resource: "topic" | "group") {
  return aclSchema.parse({ principal: principalOf(user), operation: "all", resource, name: "*" });
}
