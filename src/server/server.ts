/**
 * Starts and stops the components of a broker process in the right order.
 *
 * Startup: open the data directory, recover, open the listeners, become ready. Requests therefore never reach a broker
 * that has not loaded its topics.
 *
 * Shutdown: finish push requests, transfer leadership, complete long polls, stop accepting connections, drain requests in flight (or abort
 * them at the deadline), sync the logs and mark them clean, unlock the data directory. Durability of acknowledged
 * records does not depend on this sequence, unless the disk is discarded: see `TieredStorage.shutDown`.
 */
import { clientAddressOf, type NamedAddress } from "../base/address.ts";
import type { SentinelError } from "../base/errors.ts";
import { addressOfPeer } from "../base/ip_address.ts";
import { LazyModule } from "../base/lazy_module.ts";
import { LIMITS } from "../base/limits.ts";
import { PUSH_LIMITS } from "../base/push_limits.ts";
import type { Settings } from "../base/settings.ts";
import { auditRequests } from "../broker/request_audit.ts";
import type { BufferPool } from "../bytes/buffer_pool.ts";
import { strayDirectoryMessage } from "../partitions/replica_reconciler.ts";
import type { OpenReport } from "../partitions/topic_registry.ts";
import { Authenticator, bearerToken, type RequestAuthenticator } from "../broker/authenticator.ts";
import { createRequestMemory } from "../broker/request_cost.ts";
import { SaslSession } from "../broker/sasl_session.ts";
import { Broker } from "../broker/broker.ts";
import type { BrokerApi } from "../broker/broker_api.ts";
import { RequestLatencies } from "../metrics/request_latencies.ts";
import { type AuditFields, AuditLog } from "../security/audit_log.ts";
import type { TieredStorage } from "../tiered_storage/tiered_storage.ts";
import { createHttpApp, type HttpApp } from "../http/app.ts";
import { DiskLatencies, instrumentDisk } from "../metrics/instrumented_disk.ts";
import { EventLoopDelay } from "../metrics/event_loop_delay.ts";
import { NodeHistory } from "../metrics/node_history.ts";
import { type Cancel, withWallTimeOf } from "../platform/clock.ts";
import type { HttpListener } from "../platform/http_server.ts";
import type { Address } from "../platform/network.ts";
import type { Platform } from "../platform/platform.ts";
import type { ServerIdentity, TlsPeer } from "../platform/tls.ts";
import { FetchSessions } from "../protocols/kafka/fetch_sessions.ts";
import { HandlerRegistry, type KafkaHandler, type KafkaServices } from "../protocols/kafka/handler.ts";
import { KafkaSession } from "../protocols/kafka/kafka_session.ts";
import { adminPasswords as readAdminPasswords, bucketKeys, pushKeys } from "../sasl/secret_file.ts";
import { MemoryBudget } from "./memory_budget.ts";
import { BinaryListener } from "./binary_listener.ts";
import { CertificateFiles } from "./certificate_files.ts";
import {
  isLoopbackHost,
  plainTextWarning,
  pushRulesOf,
  validateAdvertised,
  validateCluster,
  validateListener,
  validateOidc,
  validateTlsConfig,
} from "./listener_validation.ts";
import { advertisedAddress, dashboardUrl, HTTP_LIMITS, type ListenerPlan, plannedListeners } from "./listeners.ts";
import type { FormedNode, joinCluster } from "./peers/bootstrap.ts";
import { PROGRAM_NAME, PROGRAM_VERSION } from "./program.ts";
import { readSecretFile } from "./read_secret_file.ts";
import { StartupListener } from "./startup_listener.ts";
import { DiskErrorLogger } from "./disk_error_logger.ts";

/** Each is loaded by its first connection, because few brokers serve all of them. */
const PROTOCOLS = {
  kafka: new LazyModule(() => import("../protocols/kafka/handlers.ts")),
  native: new LazyModule(() => import("../protocols/native/native_session.ts")),
  grpc: new LazyModule(() => import("../protocols/grpc/grpc_session.ts")),
};

export type LogLevel = "info" | "warn" | "error";

/** Startup progress events, in the order in which they occur. */
export type StartStep =
  | { readonly step: "directory-ready" }
  | { readonly step: "recovered"; readonly report: OpenReport }
  | { readonly step: "listening"; readonly listener: "binary" | "http"; readonly address: Address };

export interface ServerHooks {
  /** `audit` is set for the events of the audit log. */
  readonly log: (level: LogLevel, message: string, audit?: AuditFields) => void;
  readonly onStep?: (step: StartStep) => void;
  /** Resolves when shutdown is requested, which aborts waiting for peers. */
  readonly shutdownRequested?: Promise<void>;
  /** See `BootstrapHooks.onRemoved`. Also called when another broker gets the bucket. */
  readonly onRemoved?: (reason: string) => void;
  /** See `BootstrapHooks.onDuplicate`. */
  readonly onDuplicate?: (reason: string) => void;
  /** Set only by the test broker, to inject faults. */
  readonly wrapKafkaHandler?: (handler: KafkaHandler) => KafkaHandler;
}

export interface Server {
  readonly broker: BrokerApi;
  readonly binary: Address;
  readonly http: Address;
  /** A URL at which a browser can open the dashboard. */
  readonly dashboardUrl: string;
  /** The bound addresses of `--listeners`, by name. */
  readonly listeners: ReadonlyMap<string, Address>;
  /** The bound address of the peer port, or null for a standalone broker. */
  readonly peer: Address | null;
  /** Resolves when the broker accepts requests, or shuts down before that. */
  whenReady(): Promise<void>;
  /** Shuts down and resolves when everything is closed, at the latest shortly after `deadlineMs`. Idempotent. */
  stop(deadlineMs: number): Promise<void>;
}

/**
 * Starts a broker. If a component fails to start, the components that were already started are stopped again. `join`
 * finds the other nodes of a cluster.
 */
export async function startServer(
  platform: Platform,
  settings: Settings,
  hooks: ServerHooks,
  join?: typeof joinCluster,
): Promise<Server> {
  validateCluster(settings);
  validateListener(settings);
  validateAdvertised(settings.host, settings.port, settings.advertise ?? settings.cluster?.[0]);
  validateTlsConfig(settings);
  validateOidc(settings);
  const warning = plainTextWarning(settings);
  if (warning !== null) hooks.log("warn", warning);
  for (const { name, address, isEncrypted } of plannedListeners(settings)) {
    if (name === null || isEncrypted || isLoopbackHost(address.host)) continue;
    hooks.log("warn", `Connections to the listener ${name} are not encrypted, so records can be intercepted`);
  }
  if (settings.cluster === undefined) return await startParts(platform, settings, hooks, null);
  join ??= (await import("./peers/bootstrap.ts")).joinCluster;
  const startup = new StartupListener();
  let [node, parts]: [FormedNode | null, ServerParts | null] = [null, null];
  const advertise = (): void => parts?.advertise(settingsOfNode(settings, node!));
  try {
    await startup.listen(platform, settings, hooks.log);
    node = await join(platform, settings, {
      ...hooks,
      onWaiting: (reason) => startup.reason = reason,
      onMoved: advertise,
    });
    startup.reason = "The node is recovering its logs";
    parts = await startParts(platform, settingsOfNode(settings, node), hooks, node, () => startup.close());
    // The node may have found its address in the meantime.
    advertise();
    return parts;
  } catch (thrown) {
    await Promise.all([startup.close(), node?.close()]);
    throw thrown;
  }
}

/** Applies the node ID, and by default advertises this node's own address from `--cluster`. */
function settingsOfNode(settings: Settings, node: FormedNode): Settings {
  const [{ nodeId }, peer] = [node.directory, node.ownAddress()];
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
  beforeListen?: () => Promise<void>,
): Promise<ServerParts> {
  const { secretFile } = settings;
  const adminPasswords = secretFile === undefined
    ? []
    : await readSecretFile(platform.files, secretFile, readAdminPasswords);
  const diskTimes = new DiskLatencies();
  const { clock } = platform;
  const outcomes = new DiskErrorLogger(clock, hooks.log);
  const measured = { ...platform, disk: instrumentDisk(platform.disk, clock, diskTimes, outcomes) };
  const bucket = settings.bucket === undefined ? undefined : await openTieredStorage(platform, settings, hooks);
  const { broker, report } = await Broker.open(measured, { ...settings, pushAllow: pushRulesOf(settings) }, {
    pushKeys: secretFile === undefined ? [] : await readSecretFile(platform.files, secretFile, pushKeys),
    tier: bucket,
    onDirectoryReady: () => hooks.onStep?.({ step: "directory-ready" }),
    onError: (error) => hooks.log("error", error.code === "internal" ? internalErrorText(error) : error.message),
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
  const authenticator = await Authenticator.open({
    broker: broker.routed,
    securityStore: broker.securityStore,
    platform,
    adminPasswords,
    audit: new AuditLog(clock, hooks.log),
    oidc: settings.oidc,
    onWarning: (message) => hooks.log("warn", message),
  });
  // Kafka clients connect to the leaders themselves, so their requests are not forwarded.
  const kafkaAuthenticator = authenticator.to(broker);
  const parts = new ServerParts(platform, settings, hooks, {
    broker,
    authenticator,
    kafkaAuthenticator,
    diskTimes,
    node,
    bucket,
  });
  try {
    await beforeListen?.();
    await parts.listen();
  } catch (thrown) {
    // A broker that has just resumed must close the bucket again, because its disk may not outlive it.
    await parts.stop(bucket === undefined ? 0 : settings.shutdownTimeoutMs).catch((error: Error) =>
      hooks.log("error", error.message)
    );
    throw thrown;
  }
  return parts;
}

async function openTieredStorage(platform: Platform, settings: Settings, hooks: ServerHooks): Promise<TieredStorage> {
  const { secretFile } = settings;
  const { TieredStorage } = await import("../tiered_storage/tiered_storage.ts");
  const tier = new TieredStorage(
    platform,
    await platform.outbound!.openTieredStorage(settings.bucket!),
    settings,
    hooks.log,
    {
      keys: secretFile === undefined ? [] : await readSecretFile(platform.files, secretFile, bucketKeys),
      onRelinquished: hooks.onRemoved,
    },
  );
  // A handover or a restore can wait for a long time, so let a shutdown request interrupt it.
  void hooks.shutdownRequested?.then(() => tier.interrupt());
  await tier.acquire();
  return tier;
}

const FIRST_ACL = "ACLs are now enforced: users can do only what an ACL allows, even if all ACLs are removed again";

interface OpenedParts {
  readonly authenticator: Authenticator;
  readonly kafkaAuthenticator: Authenticator;
  readonly broker: Broker;
  /** Latencies of the broker's disk. */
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
  readonly #requestMemory = createRequestMemory();
  readonly #authenticator: Authenticator;
  readonly #kafkaAuthenticator: Authenticator;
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
    { broker, authenticator, kafkaAuthenticator, diskTimes, node, bucket }: OpenedParts,
  ) {
    this.#platform = platform;
    this.#budget = new MemoryBudget(platform.clock, LIMITS.binaryBytesMax, LIMITS.responseBytesMax);
    this.#settings = settings;
    this.#hooks = hooks;
    this.broker = broker;
    this.#authenticator = authenticator;
    this.#kafkaAuthenticator = kafkaAuthenticator;
    this.#diskTimes = diskTimes;
    this.#node = node;
    this.#bucket = bucket;
    const { clock } = platform;
    this.#eventLoop = new EventLoopDelay(clock);
    this.#history = new NodeHistory({ clock, broker: broker.nodeStats(), eventLoop: this.#eventLoop });
  }

  get binary(): Address {
    return this.#binaryListeners[0]?.address ?? { host: this.#settings.host, port: this.#settings.port };
  }

  get http(): Address {
    return this.#httpListener?.address ?? { host: this.#settings.host, port: this.#settings.httpPort };
  }
  get dashboardUrl(): string {
    return dashboardUrl(this.#settings, this.http.port);
  }

  get peer(): Address | null {
    return this.#node?.peerPort ?? null;
  }

  whenReady(): Promise<void> {
    return this.broker.whenReady();
  }

  async listen(): Promise<void> {
    this.#certificate = await CertificateFiles.open(this.#platform, this.#settings, this.#hooks.log);
    const plans = plannedListeners(this.#settings);
    const shared = {
      fetchSessions: new FetchSessions(this.#platform),
      buffers: this.broker.buffers,
    };
    for (const plan of plans) {
      const listener = await this.#openBinary(plan, shared);
      this.#binaryListeners.push(listener);
      if (plan.name !== null) this.listeners.set(plan.name, listener.address);
    }
    this.#hooks.onStep?.({ step: "listening", listener: "binary", address: this.binary });
    this.#httpListener = await this.#openHttp();
    this.#hooks.onStep?.({ step: "listening", listener: "http", address: this.http });
    this.advertise(this.#settings);
    this.#cancelTimers.push(this.#eventLoop.start(), this.#history.start());
  }

  /** Announces the addresses at which clients reach the open listeners. */
  advertise(settings: Settings): void {
    const { host, advertise: advertised, nodeId } = settings;
    const plans = plannedListeners(settings);
    const listeners = plans.flatMap((plan): NamedAddress[] =>
      plan.name === null ? [] : [{ name: plan.name, ...advertisedAddress(plan, this.listeners.get(plan.name)!) }]
    );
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
  }

  stop(deadlineMs: number): Promise<void> {
    this.#stopping ??= this.#stop(deadlineMs);
    return this.#stopping;
  }

  async #stop(deadlineMs: number): Promise<void> {
    const { clock } = this.#platform;
    const endMs = clock.monotonicMs() + deadlineMs;
    this.#certificate?.stop();
    await this.broker.drainPush(Math.min(deadlineMs / 10, PUSH_LIMITS.drainMsMax));
    // Transfer leadership early, while clients can still fetch the new leaders from this node.
    await this.broker.transferLeadership(Math.min(deadlineMs, LIMITS.raftElectionMs));
    // Stay open briefly so that producers learn the new leader from a response, which is faster than reconnecting.
    if (
      this.broker.describeCluster().nodes.length > 1 && this.#binaryListeners.some((each) => each.activeConnections > 0)
    ) {
      await new Promise<void>((resolve) =>
        this.#platform.clock.after(Math.min(deadlineMs / 10, LIMITS.raftHeartbeatMs), resolve)
      );
    }
    this.broker.endWaits();
    this.#app?.stop();
    // Requests get part of the deadline. The rest is reserved for closing storage, and for the final upload.
    const requestsMs = deadlineMs * (this.#bucket?.isStandalone === true ? 0.2 : 0.8);
    await Promise.all([...this.#binaryListeners, this.#httpListener].map((listener) => listener?.stop(requestsMs)));
    for (const cancel of this.#cancelTimers) cancel();
    this.#authenticator.close();
    this.#authenticator.audit?.flush();
    await (this.#bucket?.shutDown(Math.max(0, endMs - clock.monotonicMs())) ?? this.broker.close());
    await this.#node?.close();
  }

  /** Authentication for HTTP and gRPC, where each request carries its own token. */
  #callers(protocol: "http" | "grpc"): RequestAuthenticator {
    const authenticator = this.#authenticator;
    if (!authenticator.requiresCredentials) return { broker: authenticator.anonymous };
    return {
      broker: authenticator.anonymous,
      brokerFor: auditRequests(authenticator.audit!, protocol, ({ authorization, urlToken, certificateName, peer }) => {
        const { notReadyError } = this.broker.securityStore;
        if (notReadyError !== null) throw notReadyError;
        if (urlToken !== undefined) return authenticator.byBearerToken(urlToken, addressOfPeer(peer), true);
        return authorization === null && certificateName !== null
          ? authenticator.byCertificate(certificateName, addressOfPeer(peer))
          : authenticator.byBearerToken(bearerToken(authorization), addressOfPeer(peer));
      }),
    };
  }

  /** Creates the SASL session of a connection, or returns null if authentication is not required. */
  #openSaslSession(protocol: "kafka" | "native", peer: string, tls: TlsPeer | null): SaslSession | null {
    const authenticator = protocol === "kafka" ? this.#kafkaAuthenticator : this.#authenticator;
    if (!authenticator.requiresCredentials) return null;
    const { random } = this.#platform;
    const isPrivate = tls !== null || isLoopbackHost(peer.slice(0, peer.lastIndexOf(":")));
    return new SaslSession({ authenticator, clock: this.broker.clusterClock, random }, {
      protocol,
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
    const { log, wrapKafkaHandler = (handler) => handler } = this.#hooks;
    const onInternalError = (error: SentinelError): void => log("error", internalErrorText(error));
    const onUnread = (): void => void (this.broker.counters.errors += 1);
    const budget = this.#budget;
    const kafkaServices: KafkaServices = {
      broker: this.#kafkaAuthenticator.anonymous,
      clock,
      nodeId,
      listener: name,
      fetchSessions,
      readMemory: budget.responses,
      requestTimes: this.#requestTimes,
      onInternalError,
    };
    let kafkaHandlers: HandlerRegistry | undefined;
    return BinaryListener.open({
      network,
      clock,
      log,
      budget,
      requestMemory: this.#requestMemory,
      authRequired: this.#authenticator.requiresCredentials,
      buffers,
      address,
      ...(isEncrypted ? this.#identity() : {}),
      loadProtocol: (protocol) => PROTOCOLS[protocol].load(),
      openNativeSession: (peer, tls) =>
        new PROTOCOLS.native.exports.NativeSession({
          broker: this.#authenticator.anonymous,
          saslSession: this.#openSaslSession("native", peer, tls),
          clock,
          compression,
          nodeId,
          peer,
          brokerName: `${PROGRAM_NAME}/${PROGRAM_VERSION}`,
          requestTimes: this.#requestTimes,
          readMemory: budget.responses,
          onInternalError,
          onUnread,
        }),
      openKafkaSession: (peer, tls) =>
        new KafkaSession(
          { ...kafkaServices, saslSession: this.#openSaslSession("kafka", peer, tls) },
          kafkaHandlers ??= new HandlerRegistry(PROTOCOLS.kafka.exports.KAFKA_HANDLERS.map(wrapKafkaHandler)),
          peer,
        ),
      openGrpcSession: (hooks, peer, tls) =>
        new PROTOCOLS.grpc.exports.GrpcSession({
          ...this.#callers("grpc"),
          clock: withWallTimeOf(this.broker.clusterClock, clock),
          compression,
          requestTimes: this.#requestTimes,
          onInternalError,
          onUnread,
          requestMemory: this.#requestMemory,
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
      ...this.#callers("http"),
      clock,
      random,
      compression,
      sharedMemory: this.#budget.responses,
      requestMemory: this.#requestMemory,
      isLoopback: isLoopbackHost(host),
      isInsecure: !this.#authenticator.requiresCredentials,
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
        audit: this.#authenticator.audit!,
        ...(usage === undefined ? {} : { usage }),
      },
      dashboardWrite: this.#settings.dashboardWrite,
      streamLongPollMs: this.#settings.streamLongPollMs,
      corsOrigins: corsOrigin,
      ...(httpName === undefined ? {} : { httpName }),
    });
    this.#app = app;
    const { unauthenticatedConnectionsMax } = LIMITS;
    return httpServer.listen({ host, port: httpPort }, (request, context) => app.handle(request, context), {
      ...HTTP_LIMITS,
      ...this.#identity(),
      idleMsMax: httpIdleTimeoutMs,
      ...(this.#authenticator.requiresCredentials && { unauthenticatedConnectionsMax }),
    });
  }
}

/** Logs what recovery truncated, the stray directories that it found, and the replicas that are offline. */
function logFindings(report: OpenReport, hooks: ServerHooks): void {
  if (report.truncatedBytes > 0) {
    hooks.log(
      "warn",
      `Truncated ${report.truncatedBytes} bytes of incomplete or corrupt record batches at the end of the logs`,
    );
  }
  for (const name of report.strayDirectories) {
    hooks.log("warn", strayDirectoryMessage(name));
  }
  for (const error of report.offline) hooks.log("error", `A replica is offline. ${error.message}`);
}

/** Formats an internal error with its stack trace for the log. Clients never see this text. */
function internalErrorText(thrown: unknown): string {
  const cause = thrown instanceof Error && thrown.cause !== undefined ? thrown.cause : thrown;
  return cause instanceof Error ? cause.stack ?? cause.message : String(cause);
}
