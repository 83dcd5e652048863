import { deepEqual, equal, rejects } from "node:assert/strict";
import { test } from "node:test";
import { memoryDisk } from "../../../adapters/memory/disk.ts";
import { settingsWith } from "../../../src/base/settings.ts";
import { Broker } from "../../../src/broker/broker.ts";
import { buildRecordBatch } from "../../../src/records/build_batch.ts";
import { BATCH_HEADER_BYTES, RecordBatch } from "../../../src/records/record_batch.ts";
import { currentPlatform } from "../../adapters/current.ts";

const SETTINGS = settingsWith({ data: "/data" });

/**
 * If a corrupt batch were stored, the next startup would treat it as disk corruption, so a client could take a
 * partition offline permanently.
 */
test("produceBatch() rejects a batch with a wrong checksum, and the next startup finds no corruption", async () => {
  const disk = memoryDisk();
  const platform = { ...currentPlatform(), disk };
  const { broker } = await Broker.open(platform, SETTINGS);
  const record = { key: null, value: new Uint8Array(100), headers: [] };
  for (const at of [21, 43, BATCH_HEADER_BYTES + 20]) {
    const bytes = buildRecordBatch([record], { nowMs: 1_000 }).bytes;
    bytes[at]! ^= 1;
    const corrupt = broker.produceBatch("orders", 0, new RecordBatch(bytes), { acks: "all" });
    await rejects(corrupt, { code: "corrupt_batch" }, `byte ${at}`);
  }
  equal(broker.describeTopic("orders"), null);
  await broker.produceBatch("orders", 0, buildRecordBatch([record], { nowMs: 1_000 }), { acks: "all" });
  await broker.close();
  const { broker: reopened, report } = await Broker.open(platform, SETTINGS);
  deepEqual(report.offline, []);
  equal(reopened.ownPartitions("orders")[0]?.end, 1);
  await reopened.close();
});
