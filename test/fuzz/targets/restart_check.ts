import { deepEqual } from "node:assert/strict";
import { Broker } from "../../../src/broker/broker.ts";
import type { Platform } from "../../../src/platform/platform.ts";
import { BROKER_SETTINGS } from "../../broker/broker_fixture.ts";

/** Closes a fuzzed broker, and checks that all it has written to its internal logs loads again. */
export async function closeAndCheckRestart(broker: Broker, platform: Platform): Promise<void> {
  await broker.close();
  const errors: string[] = [];
  const onError = ({ message }: Error): void => void errors.push(message);
  const { broker: restarted } = await Broker.open(platform, BROKER_SETTINGS, { onError });
  try {
    if (restarted.partitionCount("__consumer_offsets") !== null) {
      // These group ids hash to consecutive partitions, so the loop waits for all of them.
      for (let at = 0; at < BROKER_SETTINGS.offsetsTopicPartitions; at++) await restarted.groups.whenLoaded(`g${at}`);
    }
    // Other errors are expected: the fuzzer may have filled the disk.
    deepEqual(errors.filter((error) => /Invalid record|is corrupt|metadata log/.test(error)), []);
  } finally {
    await restarted.close();
  }
}
