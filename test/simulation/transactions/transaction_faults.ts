/** Faults that are aimed at transactions, in addition to those of the cluster. */
import type { BrokerNode } from "../../../src/broker/broker_node.ts";
import { GROUP_RPCS } from "../../../src/broker/operations/groups.ts";
import { QUEUE_RPCS } from "../../../src/broker/operations/queues.ts";
import { TRANSACTION_RPCS } from "../../../src/broker/operations/transactions.ts";
import { asSentinelError, SentinelError } from "../../../src/base/errors.ts";
import type { LocalReplica } from "../../../src/cluster/local_replica.ts";
import { corruptSnapshots } from "../hosts/corruption.ts";
import { blockLinks, type Faults, type Injection, linksOf, losePower } from "../hosts/host_faults.ts";
import type { TransactionsWorld } from "./transactions_world.ts";

export const LATE_RPCS = "late RPCs";
export const LATE_REQUESTS = "late requests";

export const TRANSACTION_FAULTS: Faults<TransactionsWorld> = {
  // These two are active for the whole run.
  [LATE_RPCS]: () => {},
  [LATE_REQUESTS]: () => {},
  "corrupt snapshot": corruptSnapshots,
  "crash at a transition": async (injection) => {
    const aimed = await atTransition(injection);
    if (aimed !== null) await losePower(aimed, [aimed.host]);
  },
  // Clients can still reach the deposed leader.
  "isolation at a transition": async (injection) => {
    const aimed = await atTransition(injection);
    if (aimed !== null) await blockLinks(aimed, linksOf(aimed).flat());
  },
  "leadership transfers": async ({ world, random }) => {
    for (let left = random.between(1, 8); left > 0; left--) {
      const [{ process, logs }, { nodeId }] = [random.pick(world.hosts), random.pick(world.hosts)];
      const chosen = logs.filter(() => random.chance(2, 3)).map(({ owner }) => owner as LocalReplica);
      if (nodeId !== null) process?.events.sleep(() => chosen.forEach((each) => each.transferLeadershipTo(nodeId)));
      await world.sleep(random.below(200));
    }
  },
};

/** Waits until shortly after a leader has appended a step of a transaction, and aims the fault at that leader. */
async function atTransition({ world, random }: Injection<TransactionsWorld>): Promise<Injection | null> {
  const { promise, resolve } = Promise.withResolvers<LocalReplica | null>();
  let left = random.between(1, 6);
  world.logs.onTransition = (replica) => void (--left === 0 && resolve(replica));
  void world.sleep(2_000).then(() => resolve(null));
  const replica = await promise;
  await world.sleep(random.below(random.pick([100, 3 * world.configuration.diskTiming.syncUs])) / 1_000);
  const host = world.hosts.find(({ nodeId }) => nodeId === replica?.leader) ?? world.hosts[0]!;
  return replica === null || world.isEnding ? null : { world, host, random };
}

type Handler = (node: BrokerNode, ...args: unknown[]) => Promise<unknown>;

/**
 * Delays the requests and responses between coordinators and participants, and delivers outcomes and pins a second
 * time, even to a later process or leader. A connection never reorders, but an RPC that is retried on another one does.
 */
export function delayRpcs(world: TransactionsWorld): void {
  const random = world.random.stream("rpcs");
  const oneIn = random.pick([4, 12, 40]);
  const nodes = new Map<number, BrokerNode>();
  const strikes = (): boolean => !world.isEnding && random.chance(1, oneIn);
  const drawDelayMs = (): number => random.below(random.pick([20, 300, 1_500]));
  const pause = ({ platform }: BrokerNode, ms: number) => new Promise<void>((end) => platform.clock.after(ms, end));
  const repeat = async (handle: Handler, args: unknown[]): Promise<void> => {
    await world.sleep(drawDelayMs());
    for (const node of nodes.values()) {
      pause(node, 0).then(() => handle(node, ...args)).catch((thrown: unknown) => {
        if (asSentinelError(thrown).code === "internal") world.fail(thrown);
      });
    }
  };
  const { verifyTransaction, isTransactionPrepared, writeTxnMarker } = TRANSACTION_RPCS;
  const repeated: object[] = [writeTxnMarker, GROUP_RPCS.completeGroupTransaction, QUEUE_RPCS.pinLeases];
  for (const rpc of [verifyTransaction, isTransactionPrepared, ...repeated]) {
    world.wrap(rpc as { handle: Handler }, "handle", (handle) => async (node, ...args) => {
      nodes.set(node.id, node);
      if (repeated.includes(rpc) && strikes()) {
        for (let copies = random.between(1, 3); copies > 0; copies--) void repeat(handle, args);
        if (random.chance(1, 4)) throw new SentinelError("timed_out", "The simulated RPC timed out");
      }
      if (strikes()) await pause(node, drawDelayMs());
      const result = await handle(node, ...args);
      if (strikes()) await pause(node, drawDelayMs());
      return result;
    });
  }
}
