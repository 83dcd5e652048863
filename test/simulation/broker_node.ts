/**
 * The lifecycle of the simulated broker process: startup, shutdown, kills and power losses on one persistent volume.
 */
import { LSM_DIRECTORY } from "../../src/cluster/shared_lsm_store.ts";
import { ScheduledLatency } from "../../adapters/simulation/disk_latency.ts";
import { afterPowerLoss, pendingSequences, type PowerLoss } from "../../adapters/simulation/power_loss.ts";
import { type SimulatedProcess, startProcess } from "../../adapters/simulation/platform.ts";
import { SentinelError } from "../../src/base/errors.ts";
import { settingsWith } from "../../src/base/settings.ts";
import { Broker } from "../../src/broker/broker.ts";
import { OFFSETS_TOPIC } from "../../src/metadata/internal_topics.ts";
import type { OpenReport } from "../../src/partitions/topic_registry.ts";
import { HandlerRegistry } from "../../src/protocols/kafka/handler.ts";
import { KAFKA_HANDLERS } from "../../src/protocols/kafka/handlers.ts";
import { KafkaSession } from "../../src/protocols/kafka/kafka_session.ts";
import { NativeSession } from "../../src/protocols/native/native_session.ts";
import type { ConnectionLimits } from "../../src/server/binary_connection.ts";
import { BinaryListener } from "../../src/server/binary_listener.ts";
import { JOURNAL_FILE } from "../../src/storage/segments/journal_format.ts";
import type { SwarmConfiguration } from "./swarm.ts";
import type { World } from "./world.ts";

export const BROKER_ADDRESS = { host: "broker", port: 9092 };
export const DATA_PATH = "/data";
const RESTART_MS = 500;
/** Short enough that a run of a few seconds includes several scrub passes, and restarts in the middle of a pass. */
const SCRUB_PERIOD_MS = 1_000;
const SCRUB_CHECK_MS = 700;
const STOP_DEADLINE_MS = 5_000;

export interface RunningBroker {
  readonly process: SimulatedProcess;
  readonly broker: Broker;
  readonly listener: BinaryListener;
}

export class BrokerNode {
  running: RunningBroker | null = null;
  process: SimulatedProcess | null = null;
  /** Directory names of the logs that had a failed sync since the last startup. */
  readonly failedSyncs = new Set<string>();
  /** Whether a disk error since the last startup allows a log to reject writes until the next restart. */
  needsRestart = false;
  /**
   * Whether disk space or file descriptors are exhausted. A startup in that state may leave partitions offline until
   * the next restart.
   */
  isExhausted = false;
  /** The number of startups so far. Identifies the current process. */
  bootCount = 0;
  /** The number of power losses so far. A response that predates the latest one may describe data that was lost. */
  powerLosses = 0;
  readonly latency: ScheduledLatency;
  readonly #world: World;
  #lastExit: "stop" | "kill" | "power" | null = null;

  constructor(world: World) {
    this.#world = world;
    this.latency = new ScheduledLatency(world.scheduler, world.random.stream("disk"), world.configuration.diskTiming);
  }

  /** Starts the broker. `running` is set when startup completes. */
  start(): void {
    const world = this.#world;
    this.bootCount += 1;
    // With durability weaker than fsync, acknowledged state may be missing after a restart.
    if (world.configuration.durability !== "fsync") {
      world.groups.forget();
      world.leases.forget();
    }
    this.failedSyncs.clear();
    world.scrub.reset();
    this.needsRestart = this.isExhausted;
    const process = startProcess({
      scheduler: world.scheduler,
      networks: world.networks,
      hostName: BROKER_ADDRESS.host,
      volume: world.volume,
      latency: this.latency,
      random: world.random.stream(`broker ${this.bootCount}`),
      pieceBytesMax: world.configuration.pieceBytesMax,
      onEffect: ({ number, operation }) =>
        world.scheduler.trace.record(world.scheduler.nowUs, `effect ${operation}`, number),
    });
    this.process = process;
    process.disk.faults.onTriggered = (fault) => this.#onDiskFault(fault.operation);
    // Below fsync durability, a broker may acknowledge records while a sync is running. It must stop once it knows that
    // the sync has failed, which is later than the failure itself.
    process.disk.faults.onReported = ({ operation }, path) => {
      if (operation === "sync" && path.endsWith(".log")) this.failedSyncs.add(path.split("/").at(-2)!);
    };
    void world.guard(() => this.#boot(process));
  }

  /** Marks the start or end of a period without disk space or file descriptors. */
  setExhausted(isExhausted: boolean): void {
    this.isExhausted = isExhausted;
    if (isExhausted && this.running === null) this.needsRestart = true;
  }

  /** Kills the process between two disk operations. Its writes survive in the page cache. */
  kill(): void {
    this.#halt(this.#world.networks.delayUs());
    this.#lastExit = "kill";
  }

  /** Simulates a power loss, which may discard any unsynced data. */
  losePower(loss: PowerLoss): void {
    const world = this.#world;
    this.powerLosses += 1;
    // Peers notice the broken connections only when the host comes back, a few seconds later.
    this.#halt(3_000_000);
    world.probes.sometimes(
      "a power loss occurred with pending disk changes",
      pendingSequences(world.volume).length > 0,
    );
    world.volume = afterPowerLoss(world.volume, loss);
    this.#probeJournal();
    for (const partition of world.model.partitions()) {
      world.probes.sometimes(
        "a power loss occurred with unsynced records",
        partition.known.size > 0 && maxOf(partition.known.keys()) >= partition.durableEnd,
      );
      partition.losePower();
    }
    this.#lastExit = "power";
  }

  /** Shuts down gracefully, as on SIGTERM. Resolves when the process has exited. */
  async stop(): Promise<void> {
    const { running } = this;
    if (running === null) return;
    const { process, broker } = running;
    // A failed log does not get a clean shutdown marker.
    const hadFailed = [...broker.topicNames(), OFFSETS_TOPIC].some((name) =>
      (broker.describeTopic(name)?.partitions ?? []).some(({ offline }) => offline !== undefined)
    );
    const stopping = (async () => {
      running.broker.endWaits();
      await running.listener.stop(STOP_DEADLINE_MS);
      await running.broker.close().catch((thrown: unknown) => {
        // A broker must report a disk error during shutdown, and `sentinel serve` then exits with a failure. That is
        // correct only after an injected fault, and the next boot is checked as one after a kill.
        const isDiskError = thrown instanceof SentinelError && thrown.code === "storage_error";
        if (!isDiskError || !this.needsRestart) throw thrown;
      });
    })();
    await Promise.race([stopping, process.disk.halted]);
    if (process.disk.isHalted) return;
    const hasFailed = hadFailed || this.needsRestart;
    this.#halt(this.#world.networks.delayUs());
    this.#lastExit = hasFailed ? "kill" : "stop";
  }

  /** Whether the disk is in the state that a clean shutdown leaves. */
  get hasStoppedCleanly(): boolean {
    return this.process === null && this.#lastExit === "stop";
  }

  /** Waits until the broker is running. Returns false after `waitMs`. */
  async waitUntilUp(waitMs: number): Promise<boolean> {
    for (let waited = 0; waited < waitMs; waited += 50) {
      if (this.running !== null) return true;
      await this.#world.sleep(50);
    }
    return this.running !== null;
  }

  #probeJournal(): void {
    const { volume, probes } = this.#world;
    const journal = volume.find(`${DATA_PATH}/${JOURNAL_FILE}`);
    if (journal?.kind !== "file") return;
    probes.sometimes("a power loss occurred with a journal");
    const isWrapped = journal.visible.sizeBytes === this.#world.configuration.journalBytes;
    probes.sometimes("a power loss occurred after the journal wrapped around", isWrapped);
  }

  #halt(noticeUs: number): void {
    if (this.running === null && this.process !== null) {
      this.#world.probes.sometimes("the broker crashed during startup");
    }
    this.running = null;
    this.process?.halt(noticeUs);
    this.process = null;
  }

  async #boot(process: SimulatedProcess): Promise<void> {
    const world = this.#world;
    const { configuration } = world;
    try {
      const { broker, report } = await Broker.open(
        process.platform,
        settingsWith({
          data: DATA_PATH,
          durability: configuration.durability,
          flushIntervalMs: configuration.flushIntervalMs,
          autoCreate: false,
          segmentBytesMin: 100,
          lsmMemtableBytes: configuration.lsmMemtableBytes,
          journalBytes: configuration.journalBytes,
          retentionCheckMs: configuration.retentionCheckMs,
          groupInitialRebalanceDelayMs: 300,
          groupMinSessionTimeoutMs: 500,
          offsetsTopicPartitions: 2,
          compactionCheckMs: configuration.compactionCheckMs,
          scrubBytesPerSecond: configuration.scrubBytesPerSecond,
          scrubPeriodMs: SCRUB_PERIOD_MS,
          scrubCheckMs: SCRUB_CHECK_MS,
        }),
        { onError: (error) => world.scrub.onError(error) },
      );
      const listener = await this.#listen(process, broker);
      this.#checkReport(report);
      this.running = { process, broker, listener };
    } catch (thrown) {
      if (process.disk.isHalted) return;
      // A disk fault may make startup fail. In that case, retry as a process supervisor would.
      if (!this.needsRestart || !(thrown instanceof Error) || thrown.name === "AssertionError") {
        world.violate("I52", `the broker failed to start: ${thrown instanceof Error ? thrown.stack : thrown}`);
        return;
      }
      this.#halt(world.networks.delayUs());
      await world.sleep(RESTART_MS);
      if (this.process === null) this.start();
    }
  }

  #listen(process: SimulatedProcess, broker: Broker): Promise<BinaryListener> {
    const world = this.#world;
    const { clock, compression, network } = process.platform;
    const onInternalError = (error: SentinelError): void => {
      const cause = error.cause ?? error;
      world.violate("I48", `internal error: ${cause instanceof Error ? cause.stack ?? cause.message : cause}`);
    };
    const kafkaHandlers = new HandlerRegistry(KAFKA_HANDLERS);
    return BinaryListener.open({
      network,
      clock,
      address: BROKER_ADDRESS,
      limits: connectionLimitsOf(world.configuration),
      log: () => {},
      openNativeSession: () =>
        new NativeSession({
          broker,
          clock,
          compression,
          nodeId: 1,
          brokerName: "simulated",
          onInternalError,
        }),
      openKafkaSession: (peer) => new KafkaSession({ broker, clock, nodeId: 1, onInternalError }, kafkaHandlers, peer),
    });
  }

  #checkReport(report: OpenReport): void {
    const { probes, model } = this.#world;
    const violate = (invariant: string, detail: string): void => this.#world.violate(invariant, detail);
    probes.sometimes("recovery truncated a tail", report.truncatedBytes > 0);
    probes.sometimes("a startup followed a clean shutdown", this.#lastExit === "stop");
    probes.sometimes("a startup followed a kill", this.#lastExit === "kill");
    probes.sometimes("a startup followed a power loss", this.#lastExit === "power");
    if (this.#lastExit === "stop" && report.truncatedBytes > 0) {
      violate("I44", `startup after a clean shutdown truncated ${report.truncatedBytes} bytes`);
    }
    const orphaned = report.strayDirectories.find((name) => name.startsWith(`${LSM_DIRECTORY}/`));
    if (orphaned !== undefined) violate("I43", `the LSM store has records that belong to no topic: ${orphaned}`);
    const isCorrupt = model.corruptDirectories.size > 0;
    if (report.offline.length > 0 && !isCorrupt && !this.needsRestart) {
      violate("I44", `a partition is offline although no corruption was injected: ${report.offline[0]!.message}`);
    }
    probes.sometimes("a corrupt log was reported", report.offline.length > 0 && isCorrupt);
  }

  #onDiskFault(operation: string): void {
    const { probes } = this.#world;
    this.needsRestart = true;
    if (operation === "write") probes.sometimes("a write failed");
    if (operation === "read") probes.sometimes("a read failed");
    if (operation === "sync") probes.sometimes("a sync failed");
  }
}

/** Returns the per-connection limits of this run. */
function connectionLimitsOf(
  { connectionRequestsInFlightMax, connectionBytesMax }: SwarmConfiguration,
): Pick<ConnectionLimits, "connectionRequestsInFlightMax" | "connectionBytesMax"> {
  return { connectionRequestsInFlightMax, connectionBytesMax };
}

function maxOf(values: Iterable<number>): number {
  let max = -1;
  for (const value of values) max = Math.max(max, value);
  return max;
}
