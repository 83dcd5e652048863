import assert from "node:assert/strict";
import { LIMITS } from "../../../src/base/limits.ts";
import { OFFSETS_TOPIC } from "../../../src/metadata/internal_topics.ts";
import { GROUP, GROUP_PARTITIONS, GROUP_TOPIC } from "../../simulation/group_model.ts";
import { bySize, deepTest } from "../../test_size.ts";
import { FailoverCoordinator } from "../../broker/coordinator_failover.ts";
import { FailoverMembers } from "./failover_members.ts";

const RUNS = bySize(3, 30, 1_000);
const TICKS = 1_500;
const SESSION_MS = 10_000;
const SETTINGS = { offsetsTopicPartitions: 2, groupInitialRebalanceDelayMs: 0, partitions: GROUP_PARTITIONS };
deepTest(
  "group coordinator failover keeps one owner per partition and all committed offsets, and leaves no request waiting",
  async () => {
    const seen = { generations: 0, commits: 0, moved: 0, moves: 0 };
    for (let seed = 1; seed <= RUNS; seed++) {
      await using failover = await FailoverCoordinator.open(seed, OFFSETS_TOPIC, SETTINGS);
      const { broker, clock } = failover;
      await broker.createTopic(GROUP_TOPIC);
      assert.equal(await broker.groups.prepare(GROUP), null);
      // Every write starts a timer for the log's idle checkpoint.
      const pendingTimers = () => clock.pendingExcept(LIMITS.recoveryPointMsMax);
      const timers = pendingTimers();
      const members = new FailoverMembers(failover, SESSION_MS);
      try {
        await failover.run(["a", "b", "c"].map((name) => () => members.run(name)), TICKS);
        assert.equal(pendingTimers(), timers, "a group timer leaked");
        assert.equal((await broker.groups.fetchOffsets(GROUP, null)).error, "not_coordinator");
        assert.deepEqual((await broker.groups.list()).groups, []);
        await failover.leadAll();
        await broker.groups.whenLoaded(GROUP);
        for (let partition = 0; partition < GROUP_PARTITIONS; partition++) {
          assert.notEqual(await members.fetchCommitted(partition), null);
        }
        failover.loseAll();
        assert.equal(pendingTimers(), timers, "a group timer leaked");
      } catch (thrown) {
        throw new Error(`seed ${seed}`, { cause: thrown });
      }
      seen.moves += failover.moves;
      for (const name of ["generations", "commits", "moved"] as const) seen[name] += members.seen[name];
    }

    for (const [name, count] of Object.entries(seen)) assert.ok(count >= RUNS, `${name} happened ${count} times`);
  },
);
