/** What becomes of a call when nodes lose their part, stop, or do not answer. */
import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { setImmediate as nextPartition } from "node:timers/promises";
import { test } from "node:test";
import { SentinelError } from "../../../src/base/errors.ts";
import { LIMITS } from "../../../src/base/limits.ts";
import { decodeRpcResponse, encodeRpcRequest, encodeRpcResponse } from "../../../src/broker/forwarding/rpc_codec.ts";
import { Forwarder } from "../../../src/broker/forwarding/forwarder.ts";
import type { BrokerNode } from "../../../src/broker/broker_node.ts";
import { rpcMethods } from "../../../src/broker/dispatcher.ts";
import { RpcError } from "../../../src/cluster/peers.ts";
import { ManualClock } from "../../manual_clock.ts";

const REPEATABLE = { idempotent: true };
const ONCE = { idempotent: false };
const LOST = new RpcError("The connection has ended", true);
const UNSENT = new RpcError("Node 2 cannot be reached", false);
const ELSEWHERE = new SentinelError("not_leader", "Node 3 leads orders-0");
const MAYBE_DONE = new SentinelError("not_leader", "orders-0 has another leader", { facts: { outcome: "unknown" } });

/** Node 1, and what other nodes answer it: one answer a call, in this order. */
function open(answers: (Error | { readonly value: unknown })[] = []) {
  const clock = new ManualClock();
  const asked: number[] = [];
  const metadata = {
    appliedOffset: 10,
    waiting: [] as (() => void)[],
    whenApplied: () => new Promise<void>((resolve) => void metadata.waiting.push(resolve)),
  };
  const peers = {
    call: (node: number) => {
      asked.push(node);
      const answer = answers.shift()!;
      const result = answer instanceof RpcError ? Promise.reject(answer) : Promise.resolve(encodeRpcResponse(
        answer instanceof SentinelError
          ? { error: answer }
          : { value: (answer as { value: unknown }).value, metadataOffset: 12 },
      ));
      return { result, cancel: () => {} };
    },
  };
  const methods = rpcMethods({ metadata: { whenCurrent: async () => {} } } as unknown as BrokerNode);
  const calls = new Forwarder({ node: 1, peers, metadata, clock, methods });
  /** Lets time pass until the promise is settled. */
  const settled = async <Result>(result: Promise<Result>): Promise<Result> => {
    let isOver = false;
    const end = (): void => void (isOver = true);
    result.then(end, end);
    while (!isOver) {
      await nextPartition();
      clock.advance(LIMITS.ownerRetryMs);
    }
    return await result;
  };
  return { calls, clock, asked, metadata, settled };
}

const ownedBy = (...nodes: (number | null)[]) => ({
  name: "orders-0",
  node: () => nodes.length > 1 ? nodes.shift()! : nodes[0]!,
});

test("each next leader is asked until the call is done", async () => {
  const { calls, asked, settled } = open([ELSEWHERE, UNSENT, { value: 5 }]);
  const args = ["orders", 0, 5] as const;
  equal(await settled(calls.forward(ownedBy(2, null, 2, 3), "deleteRecordsBefore", [...args], ONCE).result), 5);
  deepEqual(asked, [2, 2, 3]);
});

test("without a leader it is refused in the end", async () => {
  const { calls, clock, settled } = open();
  await rejects(settled(calls.forward(ownedBy(null), "allocateProducerId", [], REPEATABLE).result), {
    code: "not_leader",
  });
  ok(clock.monotonicMs() <= LIMITS.forwardTimeoutMs + LIMITS.ownerRetryMs);
});

test("a broker that has closed does not wait for a leader", async () => {
  const { calls, clock, settled } = open();
  const asking = calls.forward(ownedBy(null), "allocateProducerId", [], REPEATABLE).result;
  calls.isClosed = true;
  await rejects(settled(asking), { code: "not_leader" });
  ok(clock.monotonicMs() <= 3 * LIMITS.ownerRetryMs);
});

for (const [what, lost] of Object.entries({ "the answer": LOST, "the lead": MAYBE_DONE })) {
  test(`when ${what} is lost, only what does no harm is asked again`, async () => {
    const again = open([lost, { value: 7n }]);
    equal(await again.settled(again.calls.forward(ownedBy(2), "allocateProducerId", [], REPEATABLE).result), 7n);
    const once = open([lost, { value: 7n }]);
    await rejects(
      once.settled(once.calls.forward(ownedBy(2), "allocateProducerId", [], ONCE).result),
      (thrown: SentinelError) => {
        deepEqual([thrown.code, thrown.facts], ["timed_out", { outcome: "unknown" }]);
        return true;
      },
    );
    deepEqual(once.asked, [2]);
  });
}

test("a refusal is passed on as it is", async () => {
  const { calls, settled } = open([new SentinelError("topic_exists", "It is there")]);
  await rejects(settled(calls.forward(ownedBy(2), "createTopic", ["orders", {}], ONCE).result), {
    code: "topic_exists",
  });
});

test("a change is known here before its caller hears of it", async () => {
  const { calls, metadata } = open([{ value: undefined }]);
  let isOver = false;
  const changed = calls.forward(ownedBy(2), "createTopic", ["orders", {}], ONCE).result.then(() =>
    void (isOver = true)
  );
  while (metadata.waiting.length === 0) await nextPartition();
  await nextPartition();
  equal(isOver, false);
  metadata.waiting[0]!();
  await changed;
});

test("a node that knows less than the caller waits, and then sends the caller elsewhere", async () => {
  const { calls, metadata, settled } = open();
  const ask = async () =>
    decodeRpcResponse(
      await settled(
        calls.handleRpc(encodeRpcRequest({ method: "learnMetadata", args: [], metadataOffset: 11 })).result,
      ),
    );
  const late = await ask();
  ok("error" in late && late.error.code === "not_leader");
  metadata.whenApplied = () => Promise.resolve();
  deepEqual(await ask(), { value: undefined, metadataOffset: 10 });
});

test("unknown and unreadable calls are refused", async () => {
  const { calls, settled } = open();
  const ask = async (request: Uint8Array) => {
    const outcome = decodeRpcResponse(await settled(calls.handleRpc(request).result));
    return "error" in outcome ? outcome.error.code : null;
  };
  for (const method of ["constructor", "toString", "nothing"]) {
    equal(await ask(encodeRpcRequest({ method, args: [], metadataOffset: 0 })), "unsupported_version");
  }
  equal(await ask(new Uint8Array([0xff])), "invalid_request");
  calls.stop();
  equal(await ask(encodeRpcRequest({ method: "learnMetadata", args: [], metadataOffset: 0 })), "not_leader");
});
