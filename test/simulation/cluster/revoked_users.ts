/**
 * Users write through every node, and then lose the right: by a deny rule, or because they are removed. Their connections
 * stay open. A node that has once known of it must refuse them for ever, whoever leads and however often it restarts.
 */
import { aclSchema, principalOf } from "../../../src/base/acl_rule.ts";
import type { Offset } from "../../../src/base/ids.ts";
import { LIMITS } from "../../../src/base/limits.ts";
import type { SecurityApi } from "../../../src/security/types.ts";
import type { Dispatcher } from "../../../src/broker/dispatcher.ts";
import { Authenticator } from "../../../src/broker/authenticator.ts";
import type { BrokerApi } from "../../../src/broker/broker_api.ts";
import { ClusterClient, NoAnswer } from "./cluster_client.ts";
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
  /** By the process that they are open to. */
  readonly connections: WeakMap<BrokerApi, BrokerApi>;
  /** Metadata that reach so far bar the user. */
  barredOffset: Offset;
}

/** Nobody may delete the partition's topic. */
export class BarredUsers {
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
      await this.#change((access) => access.setPasswords(name, [PASSWORD]));
      await this.#change((access) => access.createAcls([aclSchema.parse(rule)]));
      const user: User = { name, connections: new WeakMap(), barredOffset: Infinity };
      this.#users.push(user);
      await world.sleep(random.below(2_000));
      user.barredOffset = await this.#change((access) =>
        random.chance(1, 2)
          ? access.removePasswords(name)
          : access.createAcls([aclSchema.parse({ ...rule, permission: "deny" })])
      );
    }
  }

  /** Tries until a node acknowledges. Returns how far that node knew the metadata then. */
  async #change(change: (access: SecurityApi) => Promise<void>): Promise<Offset> {
    const { world, random } = this.#client;
    while (!world.isEnding) {
      const host = random.pick(world.hosts);
      const offset = await this.#client.call(host, async ({ security: access }) => {
        await change(access);
        return host.knownOffset;
      }).catch(failureOf);
      if (typeof offset === "number") return offset;
      await world.sleep(100);
    }
    return Infinity;
  }

  async writeThrough(host: NodeHost): Promise<void> {
    const { world, random } = this.#client;
    for (let turn = 0; !world.isEnding; turn++) {
      await world.sleep(random.below(200));
      if (this.#users.length === 0) continue;
      const user = random.pick(this.#users.slice(-3));
      const value = `${user.name} at ${host.name} ${turn}`;
      const failure = await this.#client.call(host, (broker) => this.#write(host, broker, user, value)).catch(
        failureOf,
      );
      if (failure === undefined || failure instanceof NoAnswer) continue;
      world.probes.sometimes("a user was denied", failure.code === "forbidden_topic");
      world.probes.sometimes("a removed user was refused", failure.code === "unauthenticated");
    }
  }

  async #write(host: NodeHost, broker: BrokerApi, user: User, value: string): Promise<undefined> {
    const [{ world }, partition] = [this.#client, this.#partition];
    if (!user.connections.has(broker)) {
      if (host.broker === null || host.process === null) throw new NoAnswer(`${host.name} has ended`);
      const { platform } = host.process;
      const gate = await Authenticator.open({
        broker: broker as Dispatcher,
        securityStore: host.broker.securityStore,
        platform,
        adminPasswords: [],
      });
      user.connections.set(broker, gate.byUser(user.name, "10.0.0.1"));
    }
    const isBarred = host.knownOffset >= user.barredOffset;
    // The checkers of all reads find a barred user's record as one that nobody has sent.
    if (!isBarred) partition.sent.add(value);
    const record = { key: null, value: new TextEncoder().encode(value), headers: [] };
    const records = [{ record, partition: partition.partition }];
    const [outcome] = await user.connections.get(broker)!.produceRecords(partition.topic, records, { acks: "all" });
    if (outcome?.ok !== true) return;
    if (isBarred) world.violate("authorised", `${host.name} knew that ${user.name} is barred, and took its record`);
    else world.observe({ kind: "acknowledged", partition, first: outcome.ack.first, values: [value] });
    world.probes.sometimes("a user's record was acknowledged");
  }
}
