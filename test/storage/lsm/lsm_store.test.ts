import { memoryDisk } from "../../../adapters/memory/disk.ts";
import { LsmStore } from "../../../src/storage/lsm/lsm_store.ts";
import type { SyncMode } from "../../../src/storage/lsm/options.ts";
import { describeKeyValueStore } from "../../conformance/key_value_store.ts";
import { currentPlatform } from "../../adapters/current.ts";
import { createTemporaryDirectory } from "../../adapters/temporary_directory.ts";
import { LSM_IDENTITY, openLsmStore, SMALL_LSM_OPTIONS } from "../lsm_fixture.ts";

for (const syncMode of ["none", "batch", "written", "always"] as const satisfies readonly SyncMode[]) {
  describeKeyValueStore(`LsmStore in memory, ${syncMode}`, async () => {
    const store = await openLsmStore(memoryDisk(), { syncMode });
    return { store, settle: () => settle(store), [Symbol.asyncDispose]: () => store.close() };
  });
}

describeKeyValueStore("LsmStore on files", async () => {
  const directory = await createTemporaryDirectory();
  const { disk, clock } = currentPlatform();
  const location = { disk, clock, directory: `${directory.path}/tree`, identity: LSM_IDENTITY };
  const store = await LsmStore.open(location, { ...SMALL_LSM_OPTIONS, syncMode: "always" });
  return {
    store,
    settle: () => settle(store),
    [Symbol.asyncDispose]: async () => {
      await store.close();
      await directory.remove();
    },
  };
});

/** Compacts any existing level-0 tables into a deeper level, then flushes the memtable to level 0. */
async function settle(store: LsmStore): Promise<void> {
  if (store.stats().levels[0]!.tables > 0) await store.compact();
  await store.flush();
}
