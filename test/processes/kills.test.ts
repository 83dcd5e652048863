/** Verifies that after `kill -9` under load, acknowledged records are present and rejected ones are not. */
import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { SeededRandom } from "../seeded_random.ts";
import { bySize, deepTest } from "../test_size.ts";
import { BrokerProcess, startBroker } from "./broker_process.ts";
import { compareTopics, Ledger } from "./ledger.ts";
import { LOAD_TOPICS, makeLoadTopics, startLoad } from "./load.ts";

const KILLS = bySize(1, 5, 10);
/** Records between kills. At the release size this rolls the small segments several times. */
const RECORDS_BETWEEN = bySize(100, 600, 4_000);

test(`broker keeps acknowledged records and stores no rejected ones through ${KILLS} kills under load`, async () => {
  await using directory = await createTemporaryDirectory();
  const random = new SeededRandom(8);
  const ledger = new Ledger();
  for (let kill = 0; kill < KILLS; kill++) {
    await using broker = await startBroker({ dataPath: directory.path });
    if (kill === 0) await makeLoadTopics(broker);
    else await compareTopics(broker, ledger, LOAD_TOPICS);
    const load = startLoad(broker, ledger, kill);
    await load.acknowledged(RECORDS_BETWEEN + random.below(RECORDS_BETWEEN));
    // Make sure that some records were rejected, so that their absence is checked too.
    while (ledger.rejectedCount === 0) await load.acknowledged(1);
    await broker.kill();
    await load.ended;
  }
  await using broker = await startBroker({ dataPath: directory.path });
  await compareTopics(broker, ledger, LOAD_TOPICS);
});

deepTest("broker loses nothing when killed repeatedly during startup", async () => {
  await using directory = await createTemporaryDirectory();
  const random = new SeededRandom(9);
  const ledger = new Ledger();
  {
    await using broker = await startBroker({ dataPath: directory.path });
    await makeLoadTopics(broker);
    const load = startLoad(broker, ledger, 0);
    await load.acknowledged(RECORDS_BETWEEN);
    await broker.kill();
    await load.ended;
  }
  for (let kill = 0; kill < KILLS; kill++) {
    const starting = new BrokerProcess({ dataPath: directory.path });
    // Somewhere between the start of the runtime and the end of the recovery.
    await pause(20 + random.below(100));
    await starting.kill();
  }
  await using broker = await startBroker({ dataPath: directory.path });
  await compareTopics(broker, ledger, LOAD_TOPICS);
});
