/** One-shot transactions: routes them to a transaction coordinator, where `coordinator/transaction/one_shot.ts` runs them. */
import { SentinelError } from "../../base/errors.ts";
import { TRANSACTION_LIMITS } from "../../base/transaction_limits.ts";
import { partitionOfKey } from "../../coordinator/runtime/coordinator_runtime.ts";
import { inWrite, type OneShotRequest, type OneShotResult } from "../../coordinator/transaction/one_shot.ts";
import { assertIdempotencyKey } from "../../partitions/dedup/dedup_routing.ts";
import { ownerOf } from "../../security/authorizer.ts";
import type { BrokerNode } from "../broker_node.ts";
import { firstDenial, internalOperation, operation, syncOperation } from "./operation.ts";
import { authorizeProduce, bytesOf } from "./records.ts";

export const ONE_SHOT_OPERATIONS = {
  /**
   * Appends the records and acknowledges the jobs atomically. Fails with `lease_fenced`, `idempotency_mismatch`,
   * `request_in_flight`, or like `produceRecords` with pointers `/writes/N/records/M`. See `OneShotExecutor.execute`.
   */
  executeTransaction: operation({
    handle: (node: BrokerNode, request: OneShotRequest) => node.countErrors(execute(node, request)),
    acl: (caller, [{ writes, groupId }], node) =>
      firstDenial(writes, ({ topic }) => authorizeProduce(caller, topic, node)) ??
        (groupId === null ? null : caller.authorize("read", "group", groupId)),
    route: "local",
    quota: { key: "producer_byte_rate", requestBytes: ([request]) => bytesOf(recordsOf(request)) },
    withOwner: ([request], owner) => [{ ...request, owner }],
    intercept: (caller, [request], next) => {
      const scoped = { ...request, keyScope: ownerOf(caller.authorizer.principal) };
      return caller.pendingRecords.hold(recordsOf(request), () => next([scoped]), caller.owner);
    },
  }),

  /** Fails if the caller may not execute any transaction, so that its request body need not be read. */
  authorizeTransactions: syncOperation({
    handle: (_: BrokerNode): void => {},
    acl: (caller) =>
      caller.allows("write", "topic", null) || caller.allows("read", "group", null)
        ? null
        : caller.authorize("write", "topic", "*"),
    route: "local",
  }),
};

export const ONE_SHOT_RPCS = {
  execute: internalOperation({
    handle: async (node: BrokerNode, id: string, request: OneShotRequest) =>
      await node.oneShot.execute(await node.transactions.coordinator(id), id, request),
    route: "transaction_coordinator",
    rpcName: "executeTransaction",
    idempotent: ([, { key }]) => key !== null,
    waitMs: () => TRANSACTION_LIMITS.oneShotTimeoutMs + TRANSACTION_LIMITS.oneShotCompletionMsMax,
  }),
};

async function execute(node: BrokerNode, request: OneShotRequest): Promise<OneShotResult> {
  node.assertRunning();
  const { writes, groupId, key, keyScope = "", owner } = request;
  if (key !== null) assertIdempotencyKey(key.key);
  if (groupId === null && recordsOf(request).length === 0) return { isReplay: false, ranges: writes.map(() => []) };
  await createTopics(node, request, owner);
  // Kafka clients cannot use an id that starts with NUL.
  if (key !== null) {
    const digest = node.platform.sha256(JSON.stringify([keyScope, key.isRetryKey, key.key]));
    return await node.router.run(ONE_SHOT_RPCS.execute, [`\0key-${digest.slice(0, 32)}`, request]);
  }
  for (let attempt = 0; attempt < TRANSACTION_LIMITS.oneShotIdAttemptsMax; attempt++) {
    const id = randomId(node, owner);
    try {
      return await node.router.run(ONE_SHOT_RPCS.execute, [id, request]);
    } catch (thrown) {
      if (!(thrown instanceof SentinelError && "busyId" in thrown.details)) throw thrown;
    }
  }
  const detail =
    `Too many transactions are in progress: the limit is ${TRANSACTION_LIMITS.oneShotIdsMax}, and half of ` +
    "that for one principal. Retry later";
  throw new SentinelError("overloaded", detail);
}

/** A principal draws from half of the ids, so that its transactions cannot occupy all of them. */
function randomId({ platform: { random } }: BrokerNode, owner: string | undefined): string {
  const { oneShotIdsMax: count } = TRANSACTION_LIMITS;
  const index = owner === undefined ? random.uint32() : partitionOfKey(owner, count) + random.uint32() % (count / 2);
  return `\0one-shot-${index % count}`;
}

/** Creates the missing topics, but only if all records are valid. */
async function createTopics(node: BrokerNode, { writes }: OneShotRequest, owner: string | undefined): Promise<void> {
  const { topics, produceService } = node;
  const missing = writes.filter(({ topic, records }) => records.length > 0 && topics.get(topic) === undefined);
  if (missing.length === 0) return;
  for (const [at, { topic, records }] of writes.entries()) {
    const known = topics.get(topic);
    if (known !== undefined) inWrite(at, () => produceService.routeAndValidate(known, records));
    else if (records.length > 0) inWrite(at, () => produceService.assertMayCreateFor(topic, records));
  }
  for (const { topic } of missing) await topics.getOrCreate(topic, owner === undefined ? {} : { owner });
}

function recordsOf({ writes }: OneShotRequest) {
  return writes.flatMap(({ records }) => records);
}
