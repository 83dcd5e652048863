/**
 * Idempotent recovery (I45): a recovery that is killed and restarted reaches the same state as an uninterrupted one.
 * Runs on copies of the volume, outside virtual time, while the simulated broker is down.
 */
import { SimulatedDisk } from "../../adapters/simulation/disk.ts";
import { nodeSha256 } from "../../adapters/node/sha256.ts";
import { simulatedPbkdf2 } from "../../adapters/simulation/pbkdf2.ts";
import { simulatedCompression } from "../../adapters/simulation/compression.ts";
import { SimulatedClock } from "../../adapters/simulation/clock.ts";
import { noHttpServer, noTls } from "../../adapters/simulation/platform.ts";
import type { SimulatedRandom } from "../../adapters/simulation/random.ts";
import { Scheduler } from "../../adapters/simulation/scheduler.ts";
import type { Volume } from "../../adapters/simulation/volume.ts";
import { settingsWith } from "../../src/base/settings.ts";
import { Broker } from "../../src/broker/broker.ts";
import type { Platform } from "../../src/platform/platform.ts";
import { DATA_PATH } from "./broker_node.ts";
import type { World } from "./world.ts";
import { simulatedRegex } from "../../adapters/simulation/regex.ts";

export async function recoverTwice(world: World, random: SimulatedRandom): Promise<void> {
  const { volume } = world;
  const uninterrupted = await recover(world, volume.copy(), null);
  if (uninterrupted === null || uninterrupted.effects < 2) return;
  const crashed = volume.copy();
  const crashAfterEffect = random.between(1, uninterrupted.effects - 1);
  const first = await recover(world, crashed, crashAfterEffect);
  if (first !== null) return;
  const second = await recover(world, crashed.copy(), null);
  world.probes.sometimes("a recovery was interrupted and repeated");
  if (second?.outcome === uninterrupted.outcome) return;
  world.violate(
    "I45",
    `recovery killed after effect ${crashAfterEffect} ended with\n${second?.outcome}\n` +
      `expected\n${uninterrupted.outcome}`,
  );
}

/** Recovers a volume and describes the resulting state. Returns null if the process crashed during recovery. */
async function recover(
  world: World,
  volume: Volume,
  crashAfterEffect: number | null,
): Promise<{ readonly effects: number; readonly outcome: string } | null> {
  const disk = new SimulatedDisk(volume, crashAfterEffect === null ? {} : { crashAfterEffect });
  const opening = open(world, disk).then((outcome) => ({ effects: disk.effects, outcome }));
  return await Promise.race([opening, disk.halted.then(() => null)]);
}

async function open(world: World, disk: SimulatedDisk): Promise<string> {
  const { configuration, random } = world;
  // This clock's timers never fire, so only the startup itself runs.
  const clock = new SimulatedClock(new Scheduler());
  const platform: Platform = {
    runtime: "simulation",
    clock,
    compression: simulatedCompression,
    disk,
    files: disk,
    httpServer: noHttpServer,
    network: world.networks.hostOf("broker")!,
    pbkdf2: simulatedPbkdf2,
    sha256: nodeSha256,
    random: random.stream("recovery"),
    regex: simulatedRegex,
    tls: noTls,
  };
  try {
    const { broker } = await Broker.open(
      platform,
      settingsWith({
        data: DATA_PATH,
        durability: configuration.durability,
        flushIntervalMs: configuration.flushIntervalMs,
        autoCreate: false,
        segmentBytesMin: 100,
        lsmMemtableBytes: configuration.lsmMemtableBytes,
        scrubBytesPerSecond: 0,
      }),
    );
    const lines = broker.topicNames().flatMap((name) => {
      const topic = broker.describeTopic(name)!;
      return broker.ownPartitions(name).map(({ partition, start, end, offline }) =>
        `${topic.topicId} ${name}-${partition} ${start} to ${end}${offline === undefined ? "" : ` offline: ${offline}`}`
      );
    });
    return lines.join("\n");
  } catch (thrown) {
    return `startup failed: ${thrown instanceof Error ? thrown.message : thrown}`;
  }
}
