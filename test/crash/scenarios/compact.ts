import { LogScript } from "../log_script.ts";
import { type LogHost, SEGMENTS_HOST } from "../log_sut.ts";
import type { Scenario } from "../scenario.ts";
import { lsmLogHost } from "../lsm/lsm_log_host.ts";

const DELETE_RETENTION_MS = 1_000;

/** Compaction passes over dirty and already compacted segments, with concurrent appends, a truncation and a trim. */
function compactOver(name: string, host: LogHost): Scenario {
  const prepare: Scenario["prepare"] = (seed) => {
    const compaction = {
      deleteRetentionMs: DELETE_RETENTION_MS,
      dirtyRatioMin: 0,
      lagMsMin: 0,
      lagMsMax: Number.MAX_SAFE_INTEGER,
    };
    const script = new LogScript(seed, { segmentBytes: 700, compaction }, host);
    const append = async (epoch: number, ...batches: string[]): Promise<void> => {
      for (const [at, keys] of batches.entries()) await script.appendKeyed(epoch, keys, { isCompressed: at % 3 === 2 });
    };
    const run = async (): Promise<void> => {
      await script.create();
      await append(0, "a b", "b c", "a", "b-", "c a", "d", "e-", "a b");
      script.beginCrashes();
      await append(1, "c", "d e", "b", "a");
      // Stop far below the log end. Records that are superseded only above that offset must be retained.
      await script.compact(0, 6);
      const compaction = script.compact(DELETE_RETENTION_MS / 2, script.log.endOffset);
      await append(1, "f", "a-", "c", "f", "a");
      await compaction;
      await script.compact(DELETE_RETENTION_MS, script.log.endOffset, true);
      await append(2, "b", "c-", "d", "e");
      // Truncate above the compacted range while a pass is running.
      const last = script.log.endOffset;
      const another = script.compact(2 * DELETE_RETENTION_MS, last - 2, true);
      await script.truncate(last - 1);
      await another;
      await append(3, "a", "b", "g", "g");
      await script.compact(3 * DELETE_RETENTION_MS, script.log.endOffset, true);
      await script.trim(4);
      await append(3, "a", "g");
      await script.close();
    };
    return { script, run };
  };
  return { name, prepare };
}

export const compact = compactOver("compact", SEGMENTS_HOST);
export const lsmLogCompact = compactOver("lsm_log_compact", lsmLogHost({ syncMode: "always" }));
