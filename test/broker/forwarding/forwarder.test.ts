/** Verifies how the Forwarder handles leadership changes, shutdown and lost responses. */
import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { setImmediate as nextTick } from "node:timers/promises";
import { test } from "node:test";
import { SentinelError } from "../../../src/base/errors.ts";
import { LIMITS } from "../../../src/base/limits.ts";
import { decodeRpcResponse, encodeRpcRequest, encodeRpcResponse } from "../../../src/broker/forwarding/rpc_codec.ts";
import { Forwarder } from "../../../src/broker/forwarding/forwarder.ts";
import type { BrokerNode } from "../../../src/broker/broker_node.ts";
import { rpcMethods } from "../../../src/broker/dispatcher.ts";
import { RpcError } from "../../../src/cluster/peers.ts";
import { ManualClock } from "../../manual_clock.ts";

const IDEMPOTENT = { idempotent: true };
const NOT_IDEMPOTENT = { idempotent: false };
const LOST = new RpcError("The connection was closed", true);
const UNSENT = new RpcError("Node 2 cannot be reached", false);
const NOT_LEADER = new SentinelError("not_leader", "Node 3 is the leader of orders-0");
const OUTCOME_UNKNOWN = new SentinelError("not_leader", "The leader of orders-0 changed", {
  details: { outcome: "unknown" },
});

/** Creates the forwarder of node 1. Its peers return `responses` in order, one per RPC. */
function open(responses: (Error | { readonly value: unknown })[] = []) {
  const clock = new ManualClock();
  const calledNodes: number[] = [];
  const metadata = {
    appliedOffset: 10,
    waiting: [] as (() => void)[],
    whenApplied: (_: number, timeoutMs = 0) =>
      new Promise<void>((resolve, reject) => {
        metadata.waiting.push(resolve);
        clock.after(timeoutMs, () => reject(new SentinelError("timed_out", "The metadata was not applied")));
      }),
  };
  const peers = {
    call: (node: number) => {
      calledNodes.push(node);
      const response = responses.shift()!;
      const result = response instanceof RpcError ? Promise.reject(response) : Promise.resolve(encodeRpcResponse(
        response instanceof SentinelError
          ? { error: response }
          : { value: (response as { value: unknown }).value, metadataOffset: 12 },
      ));
      return { result, cancel: () => {} };
    },
  };
  const methods = rpcMethods({ metadata: { whenReadable: async () => {} } } as unknown as BrokerNode);
  const forwarder = new Forwarder({ node: 1, peers, metadata, clock, methods });
  /** Advances the clock until the promise settles. */
  const settled = async <Result>(result: Promise<Result>): Promise<Result> => {
    let isSettled = false;
    const end = (): void => void (isSettled = true);
    result.then(end, end);
    while (!isSettled) {
      await nextTick();
      clock.advance(LIMITS.ownerRetryMs);
    }
    return await result;
  };
  return { forwarder, clock, calledNodes, metadata, settled };
}

const ownedBy = (...nodes: (number | null)[]) => ({
  name: "orders-0",
  node: () => nodes.length > 1 ? nodes.shift()! : nodes[0]!,
});

test("Forwarder retries on each new leader until the call succeeds", async () => {
  const { forwarder, calledNodes, settled } = open([NOT_LEADER, UNSENT, { value: 5 }]);
  const args = ["orders", 0, 5] as const;
  equal(
    await settled(forwarder.forward(ownedBy(2, null, 2, 3), "deleteRecordsBefore", [...args], NOT_IDEMPOTENT).result),
    5,
  );
  deepEqual(calledNodes, [2, 2, 3]);
});

test("Forwarder fails with not_leader if there is no leader within forwardTimeoutMs", async () => {
  const { forwarder, clock, settled } = open();
  await rejects(settled(forwarder.forward(ownedBy(null), "allocateProducerId", [], IDEMPOTENT).result), {
    code: "not_leader",
  });
  ok(clock.monotonicMs() <= LIMITS.forwardTimeoutMs + LIMITS.ownerRetryMs);
});

test("Forwarder stops waiting for a leader once the broker is closed", async () => {
  const { forwarder, clock, settled } = open();
  const pending = forwarder.forward(ownedBy(null), "allocateProducerId", [], IDEMPOTENT).result;
  forwarder.isClosed = true;
  await rejects(settled(pending), { code: "not_leader" });
  ok(clock.monotonicMs() <= 3 * LIMITS.ownerRetryMs);
});

for (const [what, lost] of Object.entries({ "the response": LOST, "leadership": OUTCOME_UNKNOWN })) {
  test(`Forwarder retries only idempotent calls when ${what} is lost`, async () => {
    const again = open([lost, { value: 7n }]);
    equal(await again.settled(again.forwarder.forward(ownedBy(2), "allocateProducerId", [], IDEMPOTENT).result), 7n);
    const once = open([lost, { value: 7n }]);
    await rejects(
      once.settled(once.forwarder.forward(ownedBy(2), "allocateProducerId", [], NOT_IDEMPOTENT).result),
      (thrown: SentinelError) => {
        deepEqual([thrown.code, thrown.details], ["timed_out", { outcome: "unknown" }]);
        return true;
      },
    );
    deepEqual(once.calledNodes, [2]);
  });
}

test("Forwarder returns the remote node's error unchanged", async () => {
  const { forwarder, settled } = open([new SentinelError("topic_exists", "The topic already exists")]);
  await rejects(settled(forwarder.forward(ownedBy(2), "createTopic", ["orders", {}], NOT_IDEMPOTENT).result), {
    code: "topic_exists",
  });
});

test("Forwarder waits until a metadata change is applied locally before it returns", async () => {
  const { forwarder, metadata } = open([{ value: undefined }]);
  let isSettled = false;
  const changed = forwarder.forward(ownedBy(2), "createTopic", ["orders", {}], NOT_IDEMPOTENT).result.then(() =>
    void (isSettled = true)
  );
  while (metadata.waiting.length === 0) await nextTick();
  await nextTick();
  equal(isSettled, false);
  metadata.waiting[0]!();
  await changed;
});

test("Forwarder waits for its metadata to catch up with the caller's, and returns not_leader on timeout", async () => {
  const { forwarder, metadata, settled } = open();
  const sendRpc = async () =>
    decodeRpcResponse(
      await settled(
        forwarder.handleRpc(encodeRpcRequest({ method: "learnMetadata", args: [], metadataOffset: 11 })).result,
      ),
    );
  const late = await sendRpc();
  ok("error" in late && late.error.code === "not_leader");
  metadata.whenApplied = () => Promise.resolve();
  deepEqual(await sendRpc(), { value: undefined, metadataOffset: 10 });
});

test("Forwarder rejects unknown methods, malformed requests and requests after stop()", async () => {
  const { forwarder, settled } = open();
  const sendRpc = async (request: Uint8Array) => {
    const outcome = decodeRpcResponse(await settled(forwarder.handleRpc(request).result));
    return "error" in outcome ? outcome.error.code : null;
  };
  for (const method of ["constructor", "toString", "nothing"]) {
    equal(await sendRpc(encodeRpcRequest({ method, args: [], metadataOffset: 0 })), "unsupported_version");
  }
  equal(await sendRpc(new Uint8Array([0xff])), "invalid_request");
  forwarder.stop();
  equal(await sendRpc(encodeRpcRequest({ method: "learnMetadata", args: [], metadataOffset: 0 })), "not_leader");
});
