import { closeSharedStorage, openStorage } from "../../../src/broker/open_storage.ts";
import { SentinelError } from "../../../src/base/errors.ts";
import { openDataDirectory } from "../../../src/storage/data_directory.ts";
import { LIMITS } from "../../../src/base/limits.ts";
import { changeRecord } from "../../../src/metadata/topic_table.ts";
import { BrokerScript } from "../broker_script.ts";
import { BROKER_SETTINGS } from "../broker_sut.ts";
import type { Scenario } from "../scenario.ts";

/** A long metadata log is replaced by a snapshot after the next change, while topics keep changing. */
export const metadataSnapshot: Scenario = {
  name: "metadata_snapshot",
  prepare: (seed, engine) => {
    const script = new BrokerScript(seed, engine);
    /** Appends enough changes of one topic to trigger a snapshot. One batch avoids a sync per change. */
    const growLog = async (): Promise<void> => {
      await script.stop();
      const { platform } = script.startProcess();
      const directory = await openDataDirectory(platform.disk, platform.random, BROKER_SETTINGS.data, 1);
      const storage = await openStorage(platform, BROKER_SETTINGS, directory, {});
      const record = changeRecord(storage.topics.get("orders")!.entry);
      // Leave the snapshot to the next process.
      storage.metadata.enableSnapshots({ size: Infinity, records: () => [] });
      await storage.metadata.append(Array.from({ length: LIMITS.metadataRecordsBeforeSnapshot }, () => record));
      await storage.topics.close(new SentinelError("shutting_down", "The log has grown"));
      await closeSharedStorage(storage);
      await directory.lock.release();
    };
    const run = async (): Promise<void> => {
      await script.start();
      await script.create("deleted");
      await script.create("orders");
      await script.delete("deleted");
      await script.produce("orders");
      await growLog();
      script.beginCrashes();
      await script.start();
      await Promise.all([script.create("late"), script.produce("orders")]);
      await script.alter("orders", 2, {});
      await script.delete("late");
    };
    return { script, run };
  },
};
