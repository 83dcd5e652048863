/** One simulated process's machine room, put together from the parts of its world. */
import { PlatformError, SentinelError } from "../../src/base/errors.ts";
import type { HttpServer } from "../../src/platform/http_server.ts";
import type { Platform } from "../../src/platform/platform.ts";
import type { Tls } from "../../src/platform/tls.ts";
import { SimulatedClock } from "./clock.ts";
import { simulatedCompression } from "./compression.ts";
import { type DiskEffect, SimulatedDisk } from "./disk.ts";
import type { SimulatedHost, SimulatedNetworks } from "./network.ts";
import { simulatedPbkdf2 } from "./pbkdf2.ts";
import { ProcessEventQueue } from "./process_events.ts";
import type { SimulatedRandom } from "./random.ts";
import type { ScheduledLatency } from "./disk_latency.ts";
import type { Scheduler } from "./scheduler.ts";
import type { Volume } from "./volume.ts";

/** Nothing is encrypted there: nobody listens in. */
export const noTls: Tls = {
  serverIdentity: () => {
    throw new SentinelError("invalid_config", "the simulation has no TLS");
  },
};

/** HTTP is simulated below its app: web streams wake their readers in another order on each runtime. */
export const noHttpServer: HttpServer = {
  listen: (address) =>
    Promise.reject(
      new PlatformError("address_not_available", "listen on", `${address.host}:${address.port}`, {
        detail: "the simulation has no HTTP server",
      }),
    ),
};

export interface ProcessParts {
  readonly scheduler: Scheduler;
  readonly networks: SimulatedNetworks;
  readonly hostName: string;
  readonly volume: Volume;
  readonly pace: ScheduledLatency;
  readonly random: SimulatedRandom;
  readonly pieceBytesMax: number;
  readonly onEffect: (effect: DiskEffect) => void;
}

export interface SimulatedProcess {
  readonly platform: Platform;
  readonly disk: SimulatedDisk;
  readonly clock: SimulatedClock;
  readonly host: SimulatedHost;
  /** Stops and goes on with what the process hears. */
  readonly gate: ProcessEventQueue;
  /** The end of the process: what it waits for never comes, what it holds is free. */
  halt(noticeUs: number): void;
}

/** A process that starts now. */
export function startProcess(parts: ProcessParts): SimulatedProcess {
  const { scheduler, networks, pace, pieceBytesMax, onEffect } = parts;
  const gate = new ProcessEventQueue(scheduler);
  const disk = new SimulatedDisk(parts.volume, { pace, pieceBytesMax, onEffect, gate });
  const clock = new SimulatedClock(scheduler, gate);
  const host = networks.host(parts.hostName, gate);
  const platform: Platform = {
    runtime: "simulation",
    clock,
    compression: simulatedCompression,
    disk,
    files: disk,
    httpServer: noHttpServer,
    network: host,
    pbkdf2: simulatedPbkdf2,
    random: parts.random,
    tls: noTls,
  };
  return {
    platform,
    disk,
    clock,
    host,
    gate,
    halt(noticeUs) {
      disk.halt();
      clock.halt();
      host.halt(noticeUs);
    },
  };
}
