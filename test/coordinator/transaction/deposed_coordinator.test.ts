import { equal, rejects } from "node:assert/strict";
import { test } from "node:test";
import { SentinelError } from "../../../src/base/errors.ts";
import type { InternalLog } from "../../../src/coordinator/runtime/internal_log.ts";
import { TransactionCoordinator } from "../../../src/coordinator/transaction/transaction_coordinator.ts";
import type { TransactionRecord } from "../../../src/coordinator/transaction/transaction_records.ts";
import { initialized, verified, withParticipants } from "../../../src/coordinator/transaction/transaction_state.ts";
import { ManualClock } from "../../manual_clock.ts";

test("TransactionCoordinator neither verifies nor fences a producer once it is deposed", async () => {
  let isDeposed = false;
  const log = {
    append: () => Promise.resolve(),
    confirmLeadership: () => isDeposed ? Promise.reject(new SentinelError("not_leader", "Deposed")) : null,
  };
  const coordinator = new TransactionCoordinator(log as unknown as InternalLog<TransactionRecord>, {
    clock: new ManualClock(),
    idExpirationMs: 60_000,
    counters: { committed: 0, aborted: 0, timedOut: 0 },
    allocateProducerId: () => Promise.resolve(7n),
    writeMarker: () => Promise.resolve(),
    completeGroup: () => Promise.resolve(),
    onError: () => {},
  });
  const [request, groups] = [{ timeoutMs: 1_000, producer: null }, [{ groupId: "g" }]];
  const { producer } = await coordinator.update("a", (state, context) => initialized(state, request, context));
  await coordinator.update("a", (state, context) => withParticipants(state, producer, groups, context));
  const verify = (epoch: number) =>
    coordinator.update("a", (state, context) => verified(state, { ...producer, epoch }, groups, context));
  equal((await verify(0)).status, "Ongoing");
  await rejects(verify(1), { code: "producer_fenced" });

  // The next coordinator may have aborted the transaction and issued epoch 1.
  isDeposed = true;
  await rejects(verify(0), { code: "not_coordinator" });
  await rejects(verify(1), { code: "not_coordinator" });
});
