/** Assembles the `Platform` of one simulated process. */
import { PlatformError, SentinelError } from "../../src/base/errors.ts";
import type { HttpServer } from "../../src/platform/http_server.ts";
import type { Platform } from "../../src/platform/platform.ts";
import type { Tls } from "../../src/platform/tls.ts";
import { aesGcm } from "../node/cipher.ts";
import { SimulatedClock } from "./clock.ts";
import { simulatedCompression } from "./compression.ts";
import { type DiskEffect, SimulatedDisk } from "./disk.ts";
import { simulatedJwt } from "./jwt.ts";
import type { SimulatedHost, SimulatedNetworks } from "./network.ts";
import { nodeSha256 } from "../node/sha256.ts";
import { simulatedPbkdf2 } from "./pbkdf2.ts";
import { ProcessEventQueue } from "./process_events.ts";
import type { SimulatedRandom } from "./random.ts";
import type { ScheduledLatency } from "./disk_latency.ts";
import type { Scheduler } from "./scheduler.ts";
import type { Volume } from "./volume.ts";
import { simulatedRegex } from "./regex.ts";

/** The simulator does not support TLS. */
export const noTls: Tls = {
  serverIdentity: () => {
    throw new SentinelError("invalid_config", "the simulation has no TLS");
  },
};

/** The simulator has no HTTP server, because web streams wake their readers in a different order on each runtime. */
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
  readonly latency: ScheduledLatency;
  readonly random: SimulatedRandom;
  readonly pieceBytesMax: number;
  readonly onEffect: (effect: DiskEffect) => void;
}

export interface SimulatedProcess {
  readonly platform: Platform;
  readonly disk: SimulatedDisk;
  readonly clock: SimulatedClock;
  readonly host: SimulatedHost;
  /** Pauses and resumes event delivery to the process. */
  readonly events: ProcessEventQueue;
  /** Kills the process. Its pending calls never complete, and its resources are released. */
  halt(noticeUs: number): void;
}

export function startProcess(parts: ProcessParts): SimulatedProcess {
  const { scheduler, networks, latency, pieceBytesMax, onEffect } = parts;
  const events = new ProcessEventQueue(scheduler);
  const disk = new SimulatedDisk(parts.volume, { latency, pieceBytesMax, onEffect, events });
  const clock = new SimulatedClock(scheduler, events);
  const host = networks.host(parts.hostName, events);
  const platform: Platform = {
    runtime: "simulation",
    cipher: aesGcm,
    clock,
    compression: simulatedCompression,
    disk,
    files: disk,
    httpServer: noHttpServer,
    jwt: simulatedJwt(parts.random),
    network: host,
    pbkdf2: simulatedPbkdf2,
    sha256: nodeSha256,
    random: parts.random,
    regex: simulatedRegex,
    tls: noTls,
  };
  return {
    platform,
    disk,
    clock,
    host,
    events,
    halt(noticeUs) {
      disk.halt();
      clock.halt();
      host.halt(noticeUs);
    },
  };
}
