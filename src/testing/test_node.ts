import { assert } from "../base/assert.ts";
import { Mutex } from "../base/async.ts";
import type { NodeId } from "../base/ids.ts";
import type { Settings } from "../base/settings.ts";
import { Broker } from "../broker/broker.ts";
import type { Clock } from "../platform/clock.ts";
import type { Disk } from "../platform/disk.ts";
import type { Platform } from "../platform/platform.ts";
import type { joinCluster } from "../server/peers/bootstrap.ts";
import { type LogLevel, type Server, startServer } from "../server/server.ts";
import type { Activity } from "./activity.ts";
import type { FaultInjector } from "./faults.ts";
import { TEST_LIMITS } from "./limits.ts";
import { NodeProcess } from "./node_process.ts";
import { LOOPBACK, type PeerSwitch } from "./peer_switch.ts";
import type { TestNode } from "./test_broker_interface.ts";
import type { TestRuntime } from "./test_runtime.ts";

/** What the nodes of one test broker share. */
export interface NodeHost {
  readonly runtime: TestRuntime;
  readonly clock: Clock;
  readonly applicationClock: Clock;
  /** Holds the secret file. */
  readonly files: Disk;
  readonly activity: Activity;
  readonly peers: PeerSwitch;
  readonly faults: FaultInjector;
  log(level: LogLevel, message: string, node: NodeId): void;
  /** Starts the node, and waits until it is ready if the cluster allows that. */
  start(node: EmbeddedNode): Promise<void>;
}

export class EmbeddedNode implements TestNode {
  readonly id: NodeId;
  readonly #host: NodeHost;
  readonly #settings: Settings;
  readonly #disk: Disk;
  /** Runs the calls of `stop`, `kill` and `restart` in order. */
  readonly #lifecycle = new Mutex();
  /** The ports are 0 until the first start. */
  #kafkaPort = 0;
  #httpPort = 0;
  #running: { readonly process: NodeProcess; readonly server: Server } | null = null;

  constructor(id: NodeId, settings: Settings, host: NodeHost) {
    this.id = id;
    this.#host = host;
    this.#settings = settings;
    this.#disk = settings.memory ? host.runtime.createMemoryDisk() : host.runtime.platform.disk;
  }

  get kafka(): string {
    return `${LOOPBACK}:${this.#kafkaPort}`;
  }

  get http(): string {
    return `http://${LOOPBACK}:${this.#httpPort}`;
  }

  get isRunning(): boolean {
    return this.#running !== null;
  }

  /** Null while the node is down. */
  get broker(): Broker | null {
    const broker = this.#running?.server.broker ?? null;
    assert(broker === null || broker instanceof Broker, "A server exposes its broker");
    return broker;
  }

  /** Resolves when the node is listening. `shutdownRequested` aborts the wait for the other nodes of a new cluster. */
  async launch(shutdownRequested: Promise<void>, join?: typeof joinCluster): Promise<void> {
    const { activity, faults } = this.#host;
    const process = new NodeProcess(activity);
    try {
      const server = await startServer(this.#platformOf(process), { ...this.#settings, httpPort: this.#httpPort }, {
        log: (level, message) => process.isKilled || this.#host.log(level, message, this.id),
        wrapKafkaHandler: (handler) => faults.wrapKafkaHandler(handler),
        shutdownRequested,
      }, join);
      [this.#kafkaPort, this.#httpPort] = [server.binary.port, server.http.port];
      this.#running = { process, server };
    } catch (thrown) {
      await process.kill();
      throw thrown;
    }
  }

  stop(): Promise<void> {
    return this.#lifecycle.run(() => this.#end("stop"));
  }

  kill(): Promise<void> {
    return this.#lifecycle.run(() => this.#end("kill"));
  }

  restart(): Promise<void> {
    return this.#lifecycle.run(async () => {
      await this.#end("stop");
      await this.#host.start(this);
    });
  }

  closeConnections(): void {
    this.#running?.process.closeClientConnections();
  }

  async #end(how: "stop" | "kill"): Promise<void> {
    const running = this.#running;
    if (running === null) return;
    this.#running = null;
    const release = this.#host.runtime.keepAlive();
    try {
      if (how === "stop") await running.server.stop(TEST_LIMITS.stopMsMax);
    } finally {
      await running.process.kill();
      release();
    }
  }

  #platformOf(process: NodeProcess): Platform {
    const { runtime, clock, applicationClock, files, peers, faults } = this.#host;
    // Peer traffic does not leave the process, so it needs no TLS.
    const { clusterTls: _, ...platform } = runtime.platform;
    const { httpConnections: connections } = process;
    const httpServer = faults.wrapHttpServer(runtime.createHttpServer(connections), this.id, connections);
    return {
      ...platform,
      files,
      clock: process.clock(clock),
      applicationClock: process.clock(applicationClock),
      disk: process.disk(this.#disk),
      network: process.network(platform.network, peers, () => this.#kafkaPort),
      httpServer: process.httpServer(httpServer),
    };
  }
}
