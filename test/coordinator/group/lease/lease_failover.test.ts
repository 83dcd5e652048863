import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../../../src/base/limits.ts";
import { setImmediate as nextPartition } from "node:timers/promises";
import { OFFSETS_TOPIC } from "../../../../src/metadata/internal_topics.ts";
import type { LeaseMode } from "../../../../src/coordinator/group/lease/types.ts";
import { LEASE_GROUP, LEASE_TOPIC } from "../../../simulation/lease_model.ts";
import { bySize } from "../../../test_size.ts";
import { MovingCoordinator } from "../../../broker/coordinator_failover.ts";
import { MovingWorkers } from "./failover_workers.ts";

const RUNS = bySize(2, 40, 500);
const TURNS = 1_500;
const LEASE_MS = 5_000;

for (const mode of ["ordered", "share"] satisfies LeaseMode[]) {
  test(`leases in mode ${mode} move with their group: each record is done, and none comes again`, async () => {
    const seen = { acknowledged: 0, refused: 0, again: 0, moves: 0 };
    for (let seed = 1; seed <= RUNS; seed++) {
      await using moving = await MovingCoordinator.open(seed, OFFSETS_TOPIC, {
        offsetsTopicPartitions: 1,
        partitions: 1,
      });
      const { broker, clock } = moving;
      await broker.createTopic(LEASE_TOPIC);
      assert.equal(await broker.groups.prepare(LEASE_GROUP), null);
      // Every write starts a timer for the log's idle checkpoint.
      const pendingTimers = () => clock.pendingExcept(LIMITS.recoveryPointMsMax);
      const timers = pendingTimers();
      const workers = new MovingWorkers(moving, mode, LEASE_MS);
      try {
        await moving.run([() => workers.produce(), () => workers.work(), () => workers.work()], TURNS);
        assert.equal(pendingTimers(), timers, "a timer of a wait is left");
        await moving.leadAll();
        for (let idle = 0; idle < 3; clock.advance(LEASE_MS)) {
          const leases = await workers.take(0);
          for (const lease of leases) await workers.acknowledge(lease);
          idle = leases.length === 0 ? idle + 1 : 0;
        }
        assert.equal(workers.left, 0, "some record was never done");
        const waiting = workers.take(10_000);
        for (let turn = 0; turn < 100; turn++) await nextPartition();
        moving.loseAll();
        assert.deepEqual(await waiting, []);
        assert.equal(pendingTimers(), timers, "a timer of a wait is left");
      } catch (thrown) {
        throw new Error(`seed ${seed}`, { cause: thrown });
      }
      seen.moves += moving.moves;
      for (const name of ["acknowledged", "refused", "again"] as const) seen[name] += workers.seen[name];
    }
    for (const [name, count] of Object.entries(seen)) assert.ok(count >= RUNS, `${name} happened ${count} times`);
  });
}
