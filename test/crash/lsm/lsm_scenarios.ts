/** Crash scenarios for the LSM store. They exercise flushes, manifest edits, compactions and WAL rotations. */
import { LsmScript } from "./lsm_script.ts";
import type { LsmScenario } from "./lsm_run.ts";

type Settings = ConstructorParameters<typeof LsmScript>[1];

function scenario(name: string, settings: Settings, run: (script: LsmScript) => Promise<void>): LsmScenario {
  return {
    name,
    prepare: (seed) => {
      const script = new LsmScript(seed, settings);
      return { script, run: () => run(script) };
    },
  };
}

/** Concurrent writers: several writes share one sync, and the WAL rotates between groups. */
const lsmWrite = scenario("lsm_write", { syncMode: "always" }, async (script) => {
  await script.start();
  script.beginCrashes();
  const send = async (writer: string): Promise<void> => {
    for (let time = 0; time < 14; time++) {
      await script.pass(script.random.below(400) / 1_000);
      await script.put(`${writer}${time % 9}`, 180);
    }
  };
  await Promise.all(["a", "b", "c"].map(send));
});

/** The first startup, and restarts after a kill and after a clean shutdown. */
const lsmCreate = scenario("lsm_create", { syncMode: "always" }, async (script) => {
  script.beginCrashes();
  await script.start();
  await script.put("a");
  script.kill();
  await script.start();
  await script.put("b");
  await script.close();
  await script.start();
  await script.put("c");
});

/** Writes are acknowledged immediately and become durable at the sync interval, an explicit sync or shutdown. */
const lsmBatch = scenario("lsm_batch", { syncMode: "batch", syncIntervalMs: 5 }, async (script) => {
  await script.start();
  script.beginCrashes();
  for (let time = 0; time < 30; time++) {
    await script.put(`k${time % 11}`, 200);
    if (time % 7 === 6) await script.sync();
    await script.pass(script.random.below(4));
  }
  await script.close();
});

/**
 * Deletes, batches and overwrites compacted through all levels. The deleted values are two levels below their
 * tombstones.
 */
const lsmCompact = scenario(
  "lsm_compact",
  { syncMode: "always", levelsMax: 4, tableBytes: 20_000 },
  async (script) => {
    await script.start();
    for (let time = 0; time < 40; time++) await script.put(`k${time % 26}`, 800);
    for (let time = 0; time < 8; time++) {
      if (time === 4) script.beginCrashes();
      const key = script.random.below(26);
      if (time % 3 === 0) await script.write({ [`k${key}`]: null, [`k${(key + 7) % 26}`]: null });
      else {
        await script.write({
          [`k${key}`]: `batch ${time}`.padEnd(900, "v"),
          [`x${key}`]: "small",
          [`k${key + 1}`]: null,
        });
      }
    }
    await script.store.compact();
  },
);

/** A shutdown that flushes, after which recovery must find exactly the same state. */
const lsmShutdown = scenario("lsm_shutdown", { syncMode: "batch" }, async (script) => {
  await script.start();
  for (let time = 0; time < 12; time++) await script.put(`k${time}`);
  script.beginCrashes();
  await script.close();
  await script.start();
  await script.write({ k3: null, k5: "replaced" });
  await script.close();
  await script.start();
  await script.put("last");
  await script.sync();
});

/** Kills and power losses, with writes between them. */
const lsmRecovery = scenario("lsm_recovery", { syncMode: "always" }, async (script) => {
  await script.start();
  for (let time = 0; time < 25; time++) await script.put(`k${time % 8}`, 170);
  script.beginCrashes();
  script.kill();
  await script.start();
  for (let time = 0; time < 9; time++) await script.put(`m${time}`, 170);
  script.losePower({ kind: "all-lost" });
  await script.start();
  await script.put("n1");
  await script.close();
  await script.start();
  await script.put("n2");
});

/** A full disk: writes are rejected and leave no trace, and succeed again when space is available. */
const lsmFull = scenario("lsm_full", { syncMode: "always" }, async (script) => {
  await script.start();
  for (let time = 0; time < 30; time++) await script.put(`k${time}`, 170);
  script.beginCrashes();
  const { volume } = script;
  volume.capacityBytes = volume.capacityBytes - volume.freeBytes + 2 * 4_096;
  for (let time = 0; time < 30; time++) await script.put(`k${time % 5}`, 900);
  volume.capacityBytes = 2 ** 40;
  await script.pass(2_500);
  for (let time = 0; time < 3; time++) await script.put(`l${time}`, 170);
  // The write reaches the file but reports an error. The rejected write must not reappear.
  script.process.disk.faults.add({ operation: "write", pathPart: "wal_", code: "no_space", times: 1, effect: "all" });
  for (let time = 3; time < 6; time++) await script.put(`l${time}`, 170);
});

/** Startups on a completely full disk: existing data stays readable, and writes resume when space is available. */
const lsmFullStart = scenario("lsm_full_start", { syncMode: "always" }, async (script) => {
  await script.start();
  for (let time = 0; time < 10; time++) await script.put(`k${time}`, 170);
  await script.close();
  const { volume } = script;
  const fillDisk = (): void => void (volume.capacityBytes = volume.capacityBytes - volume.freeBytes);
  fillDisk();
  script.beginCrashes();
  await script.start();
  for (let time = 0; time < 2; time++) await script.put("rejected");
  await script.close();
  await script.start();
  await script.put("rejected");
  volume.capacityBytes += 3 * 4_096;
  for (let time = 0; time < 4; time++) await script.put(`l${time}`);
  fillDisk();
  script.kill();
  await script.start();
  volume.capacityBytes = 2 ** 40;
  for (let time = 0; time < 3; time++) await script.put(`m${time}`);
  await script.close();
});

/** A failed sync drops the dirty pages, first of the WAL and then of a table. */
const lsmFailedSync = scenario("lsm_failed_sync", { syncMode: "always" }, async (script) => {
  await script.start();
  for (let time = 0; time < 6; time++) await script.put(`k${time}`);
  script.beginCrashes();
  script.process.disk.faults.add({ operation: "sync", pathPart: "wal_", code: "io", times: 1, effect: "lost" });
  // The outcome of this write is unknown, so remove its rejection from the ledger.
  const lost = script.put("lost");
  await lost;
  script.ledger.pop();
  await script.put("after");
  script.kill();
  await script.start();
  for (let time = 0; time < 4; time++) await script.put(`l${time}`);
  script.process.disk.faults.add({ operation: "sync", pathPart: ".sst", code: "io", times: 1, effect: "lost" });
  for (let time = 0; time < 30; time++) await script.put(`m${time}`, 170);
  script.kill();
  await script.start();
  await script.put("end");
});

export const LSM_SCENARIOS: readonly LsmScenario[] = [
  lsmCreate,
  lsmWrite,
  lsmBatch,
  lsmCompact,
  lsmShutdown,
  lsmRecovery,
  lsmFull,
  lsmFullStart,
  lsmFailedSync,
];
