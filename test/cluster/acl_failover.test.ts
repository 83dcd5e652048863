/**
 * Verifies that ACLs and quotas are consistent across the cluster, regardless of the node that receives a request and
 * of controller failovers.
 */
import { deepEqual, equal, ok, throws } from "node:assert/strict";
import { test } from "node:test";
import type { Acl } from "../../src/base/acl_rule.ts";
import { SentinelError } from "../../src/base/errors.ts";
import type { Quota, QuotaChange } from "../../src/base/quota.ts";
import type { SecurityApi } from "../../src/security/types.ts";
import { Authenticator } from "../../src/broker/authenticator.ts";
import type { Broker } from "../../src/broker/broker.ts";
import { currentPlatform } from "../adapters/current.ts";
import {
  CLIENT_HOST,
  findAclMismatch,
  keyOf,
  OTHER_HOST,
  randomAcl,
  randomFilter,
  USERS,
} from "../security/acl_model.ts";
import { SeededRandom } from "../seeded_random.ts";
import { bySize, deepTest } from "../test_size.ts";
import { TestCluster } from "./cluster_fixture.ts";

const STEPS = bySize(12, 40);

function authenticatorOf(broker: Broker): Promise<Authenticator> {
  const platform = currentPlatform({ memory: true });
  return Authenticator.open({
    broker: broker.routed,
    securityStore: broker.securityStore,
    platform,
    adminPasswords: ["secret"],
  });
}

/**
 * Sends a change to a random node and retries after retryable errors. The changes are idempotent, so a retry after an
 * unknown outcome is safe.
 */
async function change(
  cluster: TestCluster,
  random: SeededRandom,
  request: (security: SecurityApi) => Promise<unknown>,
) {
  while (true) {
    try {
      await request(random.pick(cluster.brokers).routed.security);
      return;
    } catch (thrown) {
      ok(thrown instanceof SentinelError && thrown.definition.retryable, String(thrown));
      await new Promise((resolve) => setTimeout(resolve, 5));
    }
  }
}

function randomQuota(random: SeededRandom): QuotaChange {
  const entity = random.pick([{ user: "app" }, { user: null }, { user: "app", clientId: "a" }, { clientId: null }]);
  const key = random.pick(["producer_byte_rate", "consumer_byte_rate", "request_percentage"] as const);
  return { ...entity, limits: { [key]: random.pick([null, 1 + random.below(9)]) } };
}

const entityOf = ({ user, clientId }: Quota | QuotaChange): string => JSON.stringify({ user, clientId });

const formatQuotas = (quotas: readonly Quota[]): readonly string[] =>
  quotas.map((quota) => `${entityOf(quota)} ${JSON.stringify(Object.entries(quota.limits).toSorted())}`).toSorted();

deepTest("ACLs and quotas converge on every node after random creates, deletes, restarts and failovers", async () => {
  for (let seed = 1; seed <= bySize(1, 4, 80); seed += 1) {
    const random = new SeededRandom(seed);
    await using cluster = await TestCluster.start(3, { secretFile: "secret" });
    const acls = new Map<string, Acl>();
    const quotas = new Map<string, Quota>();
    for (let step = 0; step < STEPS; step += 1) {
      const action = step === 0 ? 0 : random.below(10);
      // The controller may lose power while it processes a change.
      const failing = action > 0 && random.below(4) === 0 ? cluster.controller.describeCluster().controller : null;
      const failure = failing === null ? null : cluster.crashNode(failing, "lost", random);
      if (action < 4) {
        const created = Array.from({ length: 1 + random.below(3) }, () => randomAcl(random));
        await change(cluster, random, (security) => security.createAcls(created));
        for (const each of created) acls.set(keyOf(each), each);
      } else if (action < 7) {
        const filter = randomFilter(random);
        await change(cluster, random, (security) => security.deleteAcls([filter]));
        const fields = Object.entries(filter) as [keyof Acl, string][];
        for (const [key, each] of acls) if (fields.every(([name, value]) => each[name] === value)) acls.delete(key);
      } else {
        const quota = randomQuota(random);
        await change(cluster, random, (security) => security.alterQuotas([quota]));
        const { limits, ...entity } = quota;
        const all = Object.entries({ ...quotas.get(entityOf(quota))?.limits, ...limits });
        const remaining = Object.fromEntries(all.filter(([, rate]) => rate !== null));
        if (Object.keys(remaining).length === 0) quotas.delete(entityOf(quota));
        else quotas.set(entityOf(quota), { ...entity, limits: remaining });
      }
      if (failing !== null) {
        await failure;
        await cluster.startNode(failing);
      }
      await check(cluster, [...acls.values()], [...quotas.values()], `seed ${seed}, step ${step}`);
    }
  }
});

test("a restarted node authorizes no certificate based on metadata from a controller that has lost its quorum", async () => {
  await using cluster = await TestCluster.start(5, { secretFile: "secret" });
  const { controller } = cluster.controller.describeCluster();
  const [node, ...majority] = [1, 2, 3, 4, 5].filter((each) => each !== controller) as [number, ...number[]];
  await cluster.crashNode(node, "lost", new SeededRandom(1));
  for (const one of [controller, node]) {
    for (const other of majority) {
      cluster.peers.cut(one, other);
      cluster.peers.cut(other, one);
    }
  }
  const broker = await cluster.startNode(node);
  const view = (await authenticatorOf(broker)).byCertificate("app", CLIENT_HOST);
  await cluster.until(() => ![controller, -1].includes(cluster.broker(majority[0]!).describeCluster().controller));
  throws(() => view.describeTopic("orders"), { code: "not_leader" });
  cluster.peers.heal();
  await cluster.until(() => broker.securityStore.notReadyError === null);
  equal(view.describeTopic("orders"), null);
});

async function check(cluster: TestCluster, acls: readonly Acl[], quotas: readonly Quota[], when: string) {
  const newest = Math.max(...cluster.brokers.map(({ metadataOffset }) => metadataOffset));
  await cluster.until(() =>
    cluster.brokers.every(({ metadataOffset, securityStore }) =>
      metadataOffset >= newest && securityStore.notReadyError === null
    )
  );
  for (const broker of cluster.brokers) {
    const { security } = broker.routed;
    deepEqual(security.acls({}).acls.map(keyOf).toSorted(), acls.map(keyOf).toSorted(), when);
    deepEqual(formatQuotas(security.quotas()), formatQuotas(quotas), when);
    const authenticator = await authenticatorOf(broker);
    for (const user of USERS) {
      for (const from of [CLIENT_HOST, OTHER_HOST]) {
        equal(findAclMismatch(acls, [user, from], authenticator.byCertificate(user, from).security), null, when);
      }
    }
  }
}
