/**
 * One broker process: the order in which its parts start and stop.
 *
 * Start: data directory → recovery → listeners → ready; a request never meets a broker that does not know its topics.
 * Stop: other nodes lead what this one led → no new connections → waits end → requests in work finish, or are cut at the
 * deadline → logs are synced and marked clean → the directory is free. Acknowledged records are on disk long before.
 */
import { clientAddressOf, type NamedAddress } from "../base/address.ts";
import type { SentinelError } from "../base/errors.ts";
import { addressOfPeer } from "../base/ip_address.ts";
import { LIMITS } from "../base/limits.ts";
import type { Settings } from "../base/settings.ts";
import type { BufferPool } from "../bytes/buffer_pool.ts";
import { strayDirectoryMessage } from "../partitions/replica_reconciler.ts";
import type { OpenReport } from "../partitions/topic_registry.ts";
import { Authenticator, bearerToken, type RequestAuthenticator } from "../broker/authenticator.ts";
import { SaslSession } from "../broker/sasl_session.ts";
import { Broker } from "../broker/broker.ts";
import type { BrokerApi } from "../broker/broker_api.ts";
import { RequestLatencies } from "../metrics/request_latencies.ts";
import { TieredStorage } from "../tiered_storage/tiered_storage.ts";
import { createHttpApp, type HttpApp } from "../http/app.ts";
import { DiskLatencies, instrumentDisk } from "../metrics/instrumented_disk.ts";
import { EventLoopDelay } from "../metrics/event_loop_delay.ts";
import { NodeHistory } from "../metrics/node_history.ts";
import type { Cancel } from "../platform/clock.ts";
import type { HttpListener } from "../platform/http_server.ts";
import type { Address } from "../platform/network.ts";
import type { Platform } from "../platform/platform.ts";
import { GrpcSession } from "../protocols/grpc/grpc_session.ts";
import type { ServerIdentity, TlsPeer } from "../platform/tls.ts";
import { FetchSessions } from "../protocols/kafka/fetch_sessions.ts";
import { HandlerRegistry, type KafkaServices } from "../protocols/kafka/handler.ts";
import { KAFKA_HANDLERS } from "../protocols/kafka/handlers.ts";
import { KafkaSession } from "../protocols/kafka/kafka_session.ts";
import { NativeSession } from "../protocols/native/native_session.ts";
import { adminPasswords as readAdminPasswords } from "../sasl/secret_file.ts";
import { MemoryBudget } from "./memory_budget.ts";
import { BinaryListener } from "./binary_listener.ts";
import { CertificateFiles } from "./certificate_files.ts";
import {
  assertMayAdvertise,
  assertMayCluster,
  isLoopbackHost,
  plainTextWarning,
  validateListener,
  validateTlsConfig,
} from "./listener_validation.ts";
import { advertisedAddress, HTTP_BOUNDS, type ListenerPlan, plannedListeners } from "./listeners.ts";
import { type FormedNode, joinCluster } from "./peers/bootstrap.ts";
import { PROGRAM_NAME, PROGRAM_VERSION } from "./program.ts";
import { readSecretFile } from "./read_secret_file.ts";
import { DiskErrorLogger } from "./disk_error_logger.ts";

export type LogLevel = "info" | "warn" | "error";

/** The events of a start, in this order. */
export type StartStep =
  | { readonly step: "directory-ready" }
  | { readonly step: "recovered"; readonly report: OpenReport }
  | { readonly step: "listening"; readonly listener: "binary" | "http"; readonly address: Address };

export interface ServerHooks {
  readonly log: (level: LogLevel, message: string) => void;
  readonly onStep?: (step: StartStep) => void;
  /** Resolves when the process should end: a node that waits for others gives up then. */
  readonly stopAsked?: Promise<void>;
  /** See `FormationHooks`. */
  readonly onRemoved?: (reason: string) => void;
}

export interface Server {
  readonly broker: BrokerApi;
  readonly binary: Address;
  readonly http: Address;
  /** Where those of `--listeners` listen, by name. */
  readonly listeners: ReadonlyMap<string, Address>;
  /** Where other nodes reach this one; null: it stands alone. */
  readonly peer: Address | null;
  /** Resolves when the broker takes work, or stops before. */
  whenReady(): Promise<void>;
  /** Idempotent. Resolves when everything is closed, at most a little after `deadlineMs`. */
  stop(deadlineMs: number): Promise<void>;
}

/**
 * Starts everything, or nothing: a part that cannot start takes down what was started before it. `join` finds the other
 * nodes of a cluster.
 */
export async function startServer(
  platform: Platform,
  settings: Settings,
  hooks: ServerHooks,
  join: typeof joinCluster = joinCluster,
): Promise<Server> {
  assertMayCluster(settings);
  validateListener(settings);
  assertMayAdvertise(settings.host, settings.port, settings.advertise ?? settings.cluster?.[0]);
  validateTlsConfig(settings);
  const warning = plainTextWarning(settings);
  if (warning !== null) hooks.log("warn", warning);
  for (const { name, address, isEncrypted } of plannedListeners(settings)) {
    if (name === null || isEncrypted || isLoopbackHost(address.host)) continue;
    hooks.log("warn", `Connections to the listener ${name} are not encrypted: whoever is on the way can read records`);
  }
  if (settings.cluster === undefined) return await startParts(platform, settings, hooks, null);
  const node = await join(platform, settings, hooks);
  try {
    return await startParts(platform, settingsOfNode(settings, node), hooks, node);
  } catch (thrown) {
    await node.close();
    throw thrown;
  }
}

/** Clients are told the address of `--cluster` that leads to this node. */
function settingsOfNode(settings: Settings, { directory: { nodeId }, founders }: FormedNode): Settings {
  const peer = founders.find(({ id }) => id === nodeId)?.address;
  // A loopback IP is replaced by the bound address. The name localhost is kept: TLS clients verify the advertised host.
  const isLoopbackIp = peer !== undefined && peer.host !== "localhost" && isLoopbackHost(peer.host);
  if (peer === undefined || (isLoopbackIp && isLoopbackHost(settings.host))) return { ...settings, nodeId };
  return { ...settings, nodeId, advertise: settings.advertise ?? clientAddressOf(peer) };
}

async function startParts(
  platform: Platform,
  settings: Settings,
  hooks: ServerHooks,
  node: FormedNode | null,
): Promise<Server> {
  const { secretFile } = settings;
  const adminPasswords = secretFile === undefined
    ? []
    : await readSecretFile(platform.files, secretFile, readAdminPasswords);
  const diskTimes = new DiskLatencies();
  const { clock } = platform;
  const outcomes = new DiskErrorLogger(clock, hooks.log);
  const measured = { ...platform, disk: instrumentDisk(platform.disk, clock, diskTimes, outcomes) };
  const bucket = settings.bucket === undefined ? undefined : await openBucket(platform, settings, hooks);
  const { broker, report } = await Broker.open(measured, settings, {
    tier: bucket,
    onDirectoryReady: () => hooks.onStep?.({ step: "directory-ready" }),
    onError: (error) => hooks.log("error", error.message),
    log: hooks.log,
    ...(node === null ? {} : { cluster: node }),
    onFirstAcl: () => hooks.log("warn", FIRST_ACL),
  });
  logFindings(report, hooks);
  try {
    await bucket?.start(broker);
  } catch (thrown) {
    await Promise.all([bucket?.close(), broker.close()]);
    throw thrown;
  }
  hooks.onStep?.({ step: "recovered", report });
  const onDone = (line: string): void => hooks.log("info", line);
  const gate = await Authenticator.open({
    broker: broker.routed,
    access: broker.accounts,
    platform,
    adminPasswords,
    onDone,
  });
  // Kafka's clients find the leaders by themselves.
  const kafkaGate = gate.to(broker);
  const parts = new ServerParts(platform, settings, hooks, { broker, gate, kafkaGate, diskTimes, node, bucket });
  try {
    await parts.listen();
  } catch (thrown) {
    await parts.stop(0);
    throw thrown;
  }
  return parts;
}

async function openBucket(platform: Platform, settings: Settings, hooks: ServerHooks): Promise<TieredStorage> {
  const tier = new TieredStorage(platform, await platform.outbound!.openBucket(settings.bucket!), settings, hooks.log);
  // A restore may wait for long.
  void hooks.stopAsked?.then(() => tier.stop());
  return tier;
}

const FIRST_ACL = "There is a first ACL: from now on users may do only what ACLs allow, also when it is removed again";

interface OpenedParts {
  readonly gate: Authenticator;
  readonly kafkaGate: Authenticator;
  readonly broker: Broker;
  /** Of the disk that the broker uses. */
  readonly diskTimes: DiskLatencies;
  readonly node: FormedNode | null;
  readonly bucket: TieredStorage | undefined;
}

class ServerParts implements Server {
  readonly broker: Broker;
  readonly listeners = new Map<string, Address>();
  readonly #platform: Platform;
  readonly #settings: Settings;
  readonly #hooks: ServerHooks;
  readonly #budget: MemoryBudget;
  readonly #gate: Authenticator;
  readonly #kafkaGate: Authenticator;
  readonly #diskTimes: DiskLatencies;
  readonly #node: FormedNode | null;
  readonly #bucket: TieredStorage | undefined;
  readonly #requestTimes = new RequestLatencies();
  readonly #eventLoop: EventLoopDelay;
  readonly #history: NodeHistory;
  readonly #cancelTimers: Cancel[] = [];
  #app: HttpApp | null = null;
  readonly #binaryListeners: BinaryListener[] = [];
  #httpListener: HttpListener | null = null;
  #certificate: CertificateFiles | null = null;
  #stopping: Promise<void> | null = null;

  constructor(
    platform: Platform,
    settings: Settings,
    hooks: ServerHooks,
    { broker, gate, kafkaGate, diskTimes, node, bucket }: OpenedParts,
  ) {
    this.#platform = platform;
    this.#budget = new MemoryBudget(platform.clock, LIMITS.binaryBytesMax, LIMITS.responseBytesMax);
    this.#settings = settings;
    this.#hooks = hooks;
    this.broker = broker;
    this.#gate = gate;
    this.#kafkaGate = kafkaGate;
    this.#diskTimes = diskTimes;
    this.#node = node;
    this.#bucket = bucket;
    const { clock } = platform;
    this.#eventLoop = new EventLoopDelay(clock);
    this.#history = new NodeHistory({ clock, broker, eventLoop: this.#eventLoop });
  }

  get binary(): Address {
    return this.#binaryListeners[0]?.address ?? { host: this.#settings.host, port: this.#settings.port };
  }

  get http(): Address {
    return this.#httpListener?.address ?? { host: this.#settings.host, port: this.#settings.httpPort };
  }

  get peer(): Address | null {
    return this.#node?.peerPort ?? null;
  }

  whenReady(): Promise<void> {
    return this.broker.whenReady();
  }

  async listen(): Promise<void> {
    const { host, advertise: advertised, nodeId } = this.#settings;
    this.#certificate = await CertificateFiles.open(this.#platform, this.#settings, this.#hooks.log);
    const plans = plannedListeners(this.#settings);
    const shared = {
      fetchSessions: new FetchSessions(this.#platform),
      buffers: this.broker.buffers,
    };
    const listeners: NamedAddress[] = [];
    for (const plan of plans) {
      const listener = await this.#openBinary(plan, shared);
      this.#binaryListeners.push(listener);
      if (plan.name === null) continue;
      this.listeners.set(plan.name, listener.address);
      listeners.push({ name: plan.name, ...advertisedAddress(plan, listener.address) });
    }
    this.#hooks.onStep?.({ step: "listening", listener: "binary", address: this.binary });
    this.#httpListener = await this.#openHttp();
    this.#hooks.onStep?.({ step: "listening", listener: "http", address: this.http });
    const reached = advertisedAddress(plans[0]!, this.binary);
    const httpHost = advertised === undefined && isLoopbackHost(host) ? "localhost" : reached.host;
    this.broker.setEndpoints({
      id: nodeId,
      host: reached.host,
      port: reached.port,
      ...(listeners.length === 0 ? {} : { listeners }),
      http: `${this.#certificate === null ? "http" : "https"}://${
        httpHost.includes(":") ? `[${httpHost}]` : httpHost
      }:${this.http.port}`,
    }, this.binary);
    this.#cancelTimers.push(this.#eventLoop.start(), this.#history.start());
  }

  stop(deadlineMs: number): Promise<void> {
    this.#stopping ??= this.#stop(deadlineMs);
    return this.#stopping;
  }

  async #stop(deadlineMs: number): Promise<void> {
    this.#certificate?.stop();
    // First, and while clients can still ask who leads now.
    await this.broker.transferLeadership(Math.min(deadlineMs, LIMITS.raftElectionMs));
    // Producers that come once more are told who leads. Those that find the door closed must look for it, which is slower.
    if (
      this.broker.describeCluster().nodes.length > 1 && this.#binaryListeners.some((each) => each.activeConnections > 0)
    ) {
      await new Promise<void>((resolve) =>
        this.#platform.clock.after(Math.min(deadlineMs / 10, LIMITS.raftHeartbeatMs), resolve)
      );
    }
    this.broker.endWaits();
    this.#app?.stop();
    // Storage needs its share of the time: requests get most of it, and are cut then.
    const requestsMs = deadlineMs * 0.8;
    await Promise.all([...this.#binaryListeners, this.#httpListener].map((listener) => listener?.stop(requestsMs)));
    for (const cancel of this.#cancelTimers) cancel();
    await Promise.all([this.#bucket?.close(), this.broker.close()]);
    await this.#node?.close();
  }

  /** Changes that cannot be undone are logged. */
  readonly #onTopicDeleted = (topic: string, by: string): void =>
    this.#hooks.log("info", `Topic ${topic} was deleted by ${by}`);

  /** How callers get the broker who may bring a token with each request. */
  get #callers(): RequestAuthenticator {
    const gate = this.#gate;
    if (!gate.asks) return { broker: gate.anonymous };
    return {
      broker: gate.anonymous,
      brokerFor: ({ authorization, certificateName, peer }) => {
        const { notReadyError: doubt } = this.broker.accounts;
        if (doubt !== null) throw doubt;
        return authorization === null && certificateName !== null
          ? gate.byCertificate(certificateName, addressOfPeer(peer))
          : gate.byToken(bearerToken(authorization));
      },
    };
  }

  /** Null when no credentials are needed. */
  #signIn(gate: Authenticator, peer: string, tls: TlsPeer | null): SaslSession | null {
    if (!gate.asks) return null;
    const { clock, random } = this.#platform;
    const isPrivate = tls !== null || isLoopbackHost(peer.slice(0, peer.lastIndexOf(":")));
    return new SaslSession({ gate, clock, random }, {
      peer,
      isPrivate,
      certificateName: tls?.certificateName ?? null,
    });
  }

  #openBinary(
    { name, address, isEncrypted }: ListenerPlan,
    { fetchSessions, buffers }: { readonly fetchSessions: FetchSessions; readonly buffers: BufferPool },
  ): Promise<BinaryListener> {
    const { clock, compression, network } = this.#platform;
    const { nodeId } = this.#settings;
    const { log } = this.#hooks;
    const onInternalError = (error: SentinelError): void => log("error", internalErrorText(error));
    const onUnread = (): void => void (this.broker.counters.errors += 1);
    const budget = this.#budget;
    const kafkaServices: KafkaServices = {
      broker: this.#kafkaGate.anonymous,
      clock,
      nodeId,
      listener: name,
      fetchSessions,
      readMemory: budget.answers,
      requestTimes: this.#requestTimes,
      onTopicDeleted: this.#onTopicDeleted,
      onInternalError,
    };
    const kafkaHandlers = new HandlerRegistry(KAFKA_HANDLERS);
    return BinaryListener.open({
      network,
      clock,
      log,
      budget,
      asksCredentials: this.#gate.asks,
      buffers,
      address,
      ...(isEncrypted ? this.#identity() : {}),
      openNativeSession: (peer, tls) =>
        new NativeSession({
          broker: this.#gate.anonymous,
          signIn: this.#signIn(this.#gate, peer, tls),
          clock,
          compression,
          nodeId,
          peer,
          brokerName: `${PROGRAM_NAME}/${PROGRAM_VERSION}`,
          requestTimes: this.#requestTimes,
          readMemory: budget.answers,
          onTopicDeleted: this.#onTopicDeleted,
          onInternalError,
          onUnread,
        }),
      openKafkaSession: (peer, tls) =>
        new KafkaSession({ ...kafkaServices, signIn: this.#signIn(this.#kafkaGate, peer, tls) }, kafkaHandlers, peer),
      openGrpcSession: (hooks, peer, tls) =>
        new GrpcSession({
          ...this.#callers,
          clock,
          compression,
          requestTimes: this.#requestTimes,
          onInternalError,
          onUnread,
          ...hooks,
          peer,
          certificateName: tls?.certificateName ?? null,
        }),
    });
  }

  #identity(): { readonly identity?: () => ServerIdentity } {
    return this.#certificate === null ? {} : { identity: this.#certificate.current };
  }

  #openHttp(): Promise<HttpListener> {
    const { clock, compression, random, httpServer, runtime, processUsage: usage } = this.#platform;
    const { host, httpPort, advertise, corsOrigin, httpName, httpIdleTimeoutMs, durability, memory } = this.#settings;
    const app = createHttpApp({
      ...this.#callers,
      clock,
      random,
      compression,
      sharedMemory: this.#budget.answers,
      isLoopback: isLoopbackHost(host),
      advertisedHosts: advertise === undefined ? [] : [advertise.host],
      durability: memory ? "memory" : durability,
      activeConnections: () =>
        this.#binaryListeners.reduce((sum, { activeConnections }) => sum + activeConnections, 0) +
        (this.#httpListener?.openRequests() ?? 0),
      onInternalError: (requestId, thrown) =>
        this.#hooks.log("error", `request ${requestId}: ${internalErrorText(thrown)}`),
      node: {
        version: PROGRAM_VERSION,
        runtime,
        startedAtMs: clock.nowMs(),
        history: this.#history,
        eventLoop: this.#eventLoop,
        requestTimes: this.#requestTimes,
        diskTimes: this.#diskTimes,
        ...(usage === undefined ? {} : { usage }),
      },
      dashboardWrite: this.#settings.dashboardWrite,
      onTopicDeleted: this.#onTopicDeleted,
      corsOrigins: corsOrigin,
      ...(httpName === undefined ? {} : { httpName }),
    });
    this.#app = app;
    return httpServer.listen({ host, port: httpPort }, (request, context) => app.handle(request, context), {
      ...HTTP_BOUNDS,
      ...this.#identity(),
      idleMsMax: httpIdleTimeoutMs,
    });
  }
}

/** What people must know of a recovery: what was cut, set aside, and what is damaged. */
function logFindings(report: OpenReport, hooks: ServerHooks): void {
  if (report.cutBytes > 0) {
    hooks.log(
      "warn",
      `Truncated ${report.cutBytes} bytes of incomplete or corrupt record batches at the end of the logs`,
    );
  }
  for (const name of report.setAside) {
    hooks.log("warn", strayDirectoryMessage(name));
  }
  for (const error of report.offline) hooks.log("error", `A replica is offline. ${error.message}`);
}

/** Our own bug, for the log: the text that no caller sees. */
function internalErrorText(thrown: unknown): string {
  const cause = thrown instanceof Error && thrown.cause !== undefined ? thrown.cause : thrown;
  return cause instanceof Error ? cause.stack ?? cause.message : String(cause);
}
