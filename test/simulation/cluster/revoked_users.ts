/**
 * Users produce through every node and then lose access, through a deny ACL or by being deleted, while their
 * connections stay open. Once a node has seen the revocation it must reject the user forever, across leader changes and
 * restarts.
 */
import { aclSchema, principalOf } from "../../../src/base/acl_rule.ts";
import type { Offset } from "../../../src/base/ids.ts";
import { LIMITS } from "../../../src/base/limits.ts";
import type { SecurityApi } from "../../../src/security/types.ts";
import type { Dispatcher } from "../../../src/broker/dispatcher.ts";
import { Authenticator } from "../../../src/broker/authenticator.ts";
import type { BrokerApi } from "../../../src/broker/broker_api.ts";
import { ClusterClient, NoResponse } from "./cluster_client.ts";
import type { ClusterWorld } from "./cluster_world.ts";
import type { PartitionHistory } from "./history.ts";
import type { NodeHost } from "./node_host.ts";
import { failureOf } from "./sequenced_producer.ts";

const PASSWORD = {
  mechanism: "SCRAM-SHA-256",
  iterations: LIMITS.scramIterationsMin,
  salt: new Uint8Array(16),
  saltedPassword: new Uint8Array(32),
} as const;

interface User {
  readonly name: string;
  /** The user's connection to each broker process. */
  readonly connections: WeakMap<BrokerApi, BrokerApi>;
  /** The metadata offset from which the user's access is revoked. */
  revokedOffset: Offset;
}

/** The partition's topic must not be deleted during the run. */
export class RevokedUsers {
  readonly #client: ClusterClient;
  readonly #partition: PartitionHistory;
  readonly #users: User[] = [];

  constructor(world: ClusterWorld, partition: PartitionHistory) {
    this.#client = new ClusterClient(world, "users", true);
    this.#partition = partition;
  }

  async administer(): Promise<void> {
    const { world, random } = this.#client;
    while (!world.isEnding) {
      const name = `user-${this.#users.length}`;
      const rule = { principal: principalOf(name), operation: "write", resource: "topic", name: "*" };
      await this.#change((security) => security.setPasswords(name, [PASSWORD]));
      await this.#change((security) => security.createAcls([aclSchema.parse(rule)]));
      const user: User = { name, connections: new WeakMap(), revokedOffset: Infinity };
      this.#users.push(user);
      await world.sleep(random.below(2_000));
      user.revokedOffset = await this.#change((security) =>
        random.chance(1, 2)
          ? security.removePasswords(name)
          : security.createAcls([aclSchema.parse({ ...rule, permission: "deny" })])
      );
    }
  }

  /** Retries a change until a node acknowledges it. Returns that node's metadata offset at that time. */
  async #change(change: (security: SecurityApi) => Promise<void>): Promise<Offset> {
    const { world, random } = this.#client;
    while (!world.isEnding) {
      const host = random.pick(world.hosts);
      const offset = await this.#client.call(host, async ({ security }) => {
        await change(security);
        return host.knownOffset;
      }).catch(failureOf);
      if (typeof offset === "number") return offset;
      await world.sleep(100);
    }
    return Infinity;
  }

  async writeThrough(host: NodeHost): Promise<void> {
    const { world, random } = this.#client;
    for (let step = 0; !world.isEnding; step++) {
      await world.sleep(random.below(200));
      if (this.#users.length === 0) continue;
      const user = random.pick(this.#users.slice(-3));
      const value = `${user.name} at ${host.name} ${step}`;
      const failure = await this.#client.call(host, (broker) => this.#write(host, broker, user, value)).catch(
        failureOf,
      );
      if (failure === undefined || failure instanceof NoResponse) continue;
      world.probes.sometimes("a user was denied", failure.code === "forbidden_topic");
      world.probes.sometimes("a deleted user was rejected", failure.code === "unauthenticated");
    }
  }

  async #write(host: NodeHost, broker: BrokerApi, user: User, value: string): Promise<undefined> {
    const [{ world }, partition] = [this.#client, this.#partition];
    if (!user.connections.has(broker)) {
      if (host.broker === null || host.process === null) throw new NoResponse(`${host.name} is down`);
      const { platform } = host.process;
      const authenticator = await Authenticator.open({
        broker: broker as Dispatcher,
        securityStore: host.broker.securityStore,
        platform,
        adminPasswords: [],
      });
      user.connections.set(broker, authenticator.byUser(user.name, "10.0.0.1"));
    }
    const isRevoked = host.knownOffset >= user.revokedOffset;
    // A revoked user's record is not added to `sent`, so the read checkers report it as a phantom if it is stored.
    if (!isRevoked) partition.sent.add(value);
    const record = { key: null, value: new TextEncoder().encode(value), headers: [] };
    const records = [{ record, partition: partition.partition }];
    const [outcome] = await user.connections.get(broker)!.produceRecords(partition.topic, records, { acks: "all" });
    if (outcome?.ok !== true) return;
    if (isRevoked) world.violate("authorization", `${host.name} accepted a record from ${user.name} after revocation`);
    else world.observe({ kind: "acknowledged", partition, first: outcome.ack.first, values: [value] });
    world.probes.sometimes("a user's record was acknowledged");
  }
}
