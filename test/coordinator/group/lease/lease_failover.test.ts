import assert from "node:assert/strict";
import { LIMITS } from "../../../../src/base/limits.ts";
import { setImmediate as nextTick } from "node:timers/promises";
import { OFFSETS_TOPIC } from "../../../../src/metadata/internal_topics.ts";
import type { LeaseMode } from "../../../../src/coordinator/group/lease/types.ts";
import { LEASE_GROUP, LEASE_TOPIC } from "../../../simulation/lease_model.ts";
import { bySize, deepTest } from "../../../test_size.ts";
import { FailoverCoordinator } from "../../../broker/coordinator_failover.ts";
import { FailoverWorkers } from "./failover_workers.ts";

const RUNS = bySize(2, 20, 500);
const TICKS = 1_500;
const LEASE_MS = 5_000;

for (const mode of ["ordered", "share"] satisfies LeaseMode[]) {
  deepTest(
    `leases in ${mode} mode survive failover: every record is processed, and none is redelivered after its ack`,
    async () => {
      const seen = { acknowledged: 0, rejected: 0, redelivered: 0, moves: 0 };
      for (let seed = 1; seed <= RUNS; seed++) {
        await using failover = await FailoverCoordinator.open(seed, OFFSETS_TOPIC, {
          offsetsTopicPartitions: 1,
          partitions: 1,
        });
        const { broker, clock } = failover;
        await broker.createTopic(LEASE_TOPIC);
        assert.equal(await broker.groups.prepare(LEASE_GROUP), null);
        // Every write starts a timer for the log's idle checkpoint.
        const pendingTimers = () => clock.pendingExcept(LIMITS.recoveryPointMsMax);
        const timers = pendingTimers();
        const workers = new FailoverWorkers(failover, mode, LEASE_MS);
        try {
          await failover.run([() => workers.produce(), () => workers.work(), () => workers.work()], TICKS);
          assert.equal(pendingTimers(), timers, "a long-poll timer leaked");
          await failover.leadAll();
          for (let idle = 0; idle < 3; clock.advance(LEASE_MS)) {
            const leases = await workers.acquire(0);
            for (const lease of leases) await workers.acknowledge(lease);
            idle = leases.length === 0 ? idle + 1 : 0;
          }
          assert.equal(workers.remaining, 0, "a record was never processed");
          const waiting = workers.acquire(10_000);
          for (let tick = 0; tick < 100; tick++) await nextTick();
          failover.loseAll();
          assert.deepEqual(await waiting, []);
          assert.equal(pendingTimers(), timers, "a long-poll timer leaked");
        } catch (thrown) {
          throw new Error(`seed ${seed}`, { cause: thrown });
        }
        seen.moves += failover.moves;
        for (const name of ["acknowledged", "rejected", "redelivered"] as const) seen[name] += workers.seen[name];
      }
      for (const [name, count] of Object.entries(seen)) assert.ok(count >= RUNS, `${name} happened ${count} times`);
    },
  );
}
