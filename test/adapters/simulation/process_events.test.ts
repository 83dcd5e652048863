import assert from "node:assert/strict";
import { test } from "node:test";
import { immediateMacrotask } from "../../../adapters/simulation/macrotask.ts";
import { SimulatedNetworks } from "../../../adapters/simulation/network.ts";
import { startProcess } from "../../../adapters/simulation/platform.ts";
import { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import { ScheduledLatency } from "../../../adapters/simulation/disk_latency.ts";
import { Scheduler } from "../../../adapters/simulation/scheduler.ts";
import { Volume } from "../../../adapters/simulation/volume.ts";

/** A process, and all that it has heard. */
function startListener(): { readonly heard: string[]; readonly parts: ReturnType<typeof startParts> } {
  const parts = startParts();
  const heard: string[] = [];
  const { clock, disk } = parts.process;
  clock.after(1, () => heard.push("timer"));
  clock.after(2, () => heard.push("cancelled"))();
  void disk.makeDirectory("/data").then(() => heard.push("disk"));
  void parts.process.host.connect({ host: "nobody", port: 1 }).catch(() => heard.push("network"));
  return { heard, parts };
}

function startParts() {
  const scheduler = new Scheduler();
  const random = new SimulatedRandom(1);
  const timing = { cachedUs: 5, syncUs: 200, stallOneIn: 1, stallUs: 0 };
  const process = startProcess({
    scheduler,
    networks: new SimulatedNetworks(scheduler, random.stream("network")),
    hostName: "n1",
    volume: new Volume(),
    pace: new ScheduledLatency(scheduler, random.stream("disk"), timing),
    random,
    pieceBytesMax: Infinity,
    onEffect: () => {},
  });
  return { scheduler, process };
}

const runAll = (scheduler: Scheduler): Promise<boolean> => scheduler.run(immediateMacrotask, () => false);

test("a stopped process hears nothing, and all of it when it goes on", async () => {
  const { heard, parts: { scheduler, process } } = startListener();
  process.gate.stop();
  await runAll(scheduler);
  assert.deepEqual(heard, []);
  process.gate.goOn();
  await runAll(scheduler);
  assert.deepEqual(heard.toSorted(), ["disk", "network", "timer"]);
});

test("a stopped process that is killed never hears anything", async () => {
  const { heard, parts: { scheduler, process } } = startListener();
  process.gate.stop();
  await runAll(scheduler);
  process.halt(0);
  process.gate.goOn();
  await runAll(scheduler);
  assert.deepEqual(heard, []);
});
