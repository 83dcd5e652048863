/** Verifies that retrying dead letters restores the application's headers exactly. */
import { deepEqual } from "node:assert/strict";
import { test } from "node:test";
import { parseLeaseToken } from "../../../../src/coordinator/group/lease/types.ts";
import { openBroker } from "../../../broker/broker_fixture.ts";

test("retryDeadLetters removes only the headers that the broker added", async () => {
  await using opened = await openBroker();
  const { broker } = opened;
  const { leases } = broker.groups;
  const terms = { mode: "share", leaseMs: 60_000, attemptsMax: 1 } as const;
  const acquire = () =>
    leases.acquire("g", { ...terms, topics: ["orders"], recordsMax: 9, bytesMax: 1e6, waitMs: 0 }).result;
  const names = ["dead-letter-reason", "a", "dead-letter-offset"];
  const headers = names.map((key) => ({ key, value: Uint8Array.of(1) }));
  const records = [{ record: { key: null, value: Uint8Array.of(1), headers } }];
  await broker.produceRecords("orders", records, { acks: "all" });
  const [lease] = await acquire();
  await leases.change("g", [{ kind: "nack", claim: parseLeaseToken(lease!.token), delayMs: 0, isDead: true }]);
  await acquire();
  // An application may also write to the dead-letter topic itself.
  await broker.produceRecords("orders.dead.g", records, { acks: "all" });

  await leases.retryDeadLetters("g", "orders");
  const [retried] = await acquire();
  deepEqual(retried!.records.map((record) => record.headers.map(({ key }) => key)), [names, names]);
});
