import assert from "node:assert/strict";
import { test } from "node:test";
import { immediateMacrotask } from "../../../adapters/simulation/macrotask.ts";
import { SimulatedNetworks } from "../../../adapters/simulation/network.ts";
import { startProcess } from "../../../adapters/simulation/platform.ts";
import { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import { ScheduledLatency } from "../../../adapters/simulation/disk_latency.ts";
import { Scheduler } from "../../../adapters/simulation/scheduler.ts";
import { Volume } from "../../../adapters/simulation/volume.ts";

/** Starts a process with pending timer, disk and network calls, and records which of them complete. */
function startListener(): { readonly completed: string[]; readonly parts: ReturnType<typeof startParts> } {
  const parts = startParts();
  const completed: string[] = [];
  const { clock, disk } = parts.process;
  clock.after(1, () => completed.push("timer"));
  clock.after(2, () => completed.push("cancelled"))();
  void disk.createDirectory("/data").then(() => completed.push("disk"));
  void parts.process.host.connect({ host: "nobody", port: 1 }).catch(() => completed.push("network"));
  return { completed, parts };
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
    latency: new ScheduledLatency(scheduler, random.stream("disk"), timing),
    random,
    pieceBytesMax: Infinity,
    onEffect: () => {},
  });
  return { scheduler, process };
}

const runAll = (scheduler: Scheduler): Promise<boolean> => scheduler.run(immediateMacrotask, () => false);

test("ProcessEventQueue holds all events while the process is paused and delivers them on resume", async () => {
  const { completed, parts: { scheduler, process } } = startListener();
  process.events.stop();
  await runAll(scheduler);
  assert.deepEqual(completed, []);
  process.events.resume();
  await runAll(scheduler);
  assert.deepEqual(completed.toSorted(), ["disk", "network", "timer"]);
});

test("ProcessEventQueue delivers nothing if the process is killed while paused", async () => {
  const { completed, parts: { scheduler, process } } = startListener();
  process.events.stop();
  await runAll(scheduler);
  process.halt(0);
  process.events.resume();
  await runAll(scheduler);
  assert.deepEqual(completed, []);
});
