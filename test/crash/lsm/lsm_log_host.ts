/** Hosts the partition log under test in an LSM store. */
import type { Platform } from "../../../src/platform/platform.ts";
import { TailCacheBudget } from "../../../src/storage/tail_cache.ts";
import type { LsmStore } from "../../../src/storage/lsm/lsm_store.ts";
import type { LsmOptions } from "../../../src/storage/lsm/options.ts";
import type { PartitionLog } from "../../../src/storage/partition_log.ts";
import { ProducerBudget } from "../../../src/storage/producer_states.ts";
import { openLsmLog } from "../../../src/storage/lsm_log/lsm_log_storage.ts";
import { own } from "../../storage/log_fixture.ts";
import type { LogHost } from "../log_sut.ts";
import { openLsmStore } from "./lsm_script.ts";

const KIND_AT = 20;
const TOPIC_ID = Uint8Array.from({ length: 16 }, (_, index) => 7 * index);

export function lsmLogHost(settings: Partial<LsmOptions>): LogHost {
  return {
    create: async (platform) => {
      await (await openLsmStore(platform, settings)).close();
    },
    open: async (platform: Platform, logSettings) => {
      const store = await openLsmStore(platform, settings);
      const place = { store, clock: platform.clock, name: "log-0", topicId: TOPIC_ID, partition: 0 };
      const budgets = { tail: new TailCacheBudget(0), producers: new ProducerBudget() };
      const log = own(await openLsmLog(place, logSettings, budgets), false);
      return {
        log,
        inspect: () => leftovers(store, log),
        sync: async () => await store.sync(),
        close: async () => {
          await log.close();
          await store.close();
        },
      };
    },
  };
}

/** Checks that no batch, segment, time entry or producer snapshot is stored outside the log's offset range. */
async function leftovers(store: LsmStore, { startOffset, endOffset, sizeBytes }: PartitionLog): Promise<string[]> {
  const violations: string[] = [];
  let batchBytes = 0;
  const scan = store.scan();
  for (let pair = await scan.next(); pair !== null; pair = await scan.next()) {
    const numbers = numbersIn(pair.key.subarray(KIND_AT + 1));
    const values = numbersIn(pair.value.subarray(0, pair.value.length & ~7));
    const report = (what: string): void => void violations.push(`${what} in a log from ${startOffset} to ${endOffset}`);
    switch (pair.key[KIND_AT]) {
      case 2:
        if (numbers[0]! > endOffset) report(`a producer snapshot at ${numbers[0]}`);
        break;
      case 3:
        batchBytes += pair.value.length;
        if (numbers[0]! < startOffset || numbers[0]! >= endOffset) report(`a batch that ends at ${numbers[0]}`);
        break;
      case 4:
        if (values[0]! <= startOffset || values[0]! > endOffset) report(`a segment from ${numbers[0]} to ${values[0]}`);
        break;
      case 5:
        if (values[0]! >= endOffset) report(`a time entry for offset ${values[0]} in segment ${numbers[0]}`);
    }
  }
  scan.close();
  if (batchBytes !== sizeBytes) violations.push(`${batchBytes} bytes of batches in a log of size ${sizeBytes}`);
  return violations;
}

function numbersIn(bytes: Uint8Array): number[] {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  return Array.from({ length: Math.floor(bytes.length / 8) }, (_, at) => Number(view.getBigInt64(8 * at)));
}
