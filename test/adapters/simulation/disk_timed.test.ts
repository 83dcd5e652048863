import { SimulatedDisk } from "../../../adapters/simulation/disk.ts";
import { immediateMacrotask } from "../../../adapters/simulation/macrotask.ts";
import { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import { ScheduledLatency } from "../../../adapters/simulation/disk_latency.ts";
import { runLive, Scheduler } from "../../../adapters/simulation/scheduler.ts";
import { Volume } from "../../../adapters/simulation/volume.ts";
import { describeDisk } from "../../conformance/disk.ts";

describeDisk("simulation in virtual time", async () => {
  const scheduler = new Scheduler();
  runLive(scheduler, immediateMacrotask);
  const timing = { cachedUs: 20, syncUs: 2_000, stallOneIn: 50, stallUs: 1_000_000 };
  const latency = new ScheduledLatency(scheduler, new SimulatedRandom(1).stream("disk"), timing);
  const disk = new SimulatedDisk(new Volume(), { latency, pieceBytesMax: 100_000 });
  await disk.createDirectory("/data");
  return { disk, directory: "/data", [Symbol.asyncDispose]: () => Promise.resolve() };
});
