import { ConnectionShares } from "../base/connection_shares.ts";
import { networkOf } from "../base/ip_address.ts";
import { LIMITS } from "../base/limits.ts";
import { UnauthenticatedPool } from "../base/unauthenticated_pool.ts";
import type { Cancel } from "../platform/clock.ts";
import type { Address, Connection, Listener, Network } from "../platform/network.ts";
import type { ServerIdentity } from "../platform/tls.ts";
import { LogSampler } from "../security/log_sampler.ts";
import { BinaryConnection, type BinaryConnectionOptions } from "./binary_connection.ts";

export interface BinaryListenerOptions extends BinaryConnectionOptions {
  readonly network: Network;
  readonly address: Address;
  /** Enables TLS. See `Network.listen`. */
  readonly identity?: () => ServerIdentity;
  /** Defaults to `LIMITS.connectionsMax`. */
  readonly connectionsMax?: number;
  /** Defaults to `LIMITS.connectionsPerIpMax`. */
  readonly connectionsPerIpMax?: number;
  /** Defaults to `LIMITS.unauthenticatedConnectionsMax`. */
  readonly unauthenticatedConnectionsMax?: number;
}

/** Interval of the one timer that checks the timeouts of all connections. A timeout can fire late by this much. */
const CHECK_TIME_MS = 1_000;
/** Evictions are logged at most this often, so that a connection flood does not flood the log. */
const EVICTION_LOG_MS = 60_000;

/** The listener of a binary port, which serves the Kafka, native and gRPC protocols. */
export class BinaryListener {
  /** The bound address, with the actual port. */
  readonly address: Address;
  readonly #listener: Listener;
  readonly #options: BinaryListenerOptions;
  readonly #connections: Map<BinaryConnection, Promise<void>>;
  readonly #lines: LogSampler;
  #cancelCheck: Cancel = () => {};
  #stopping: Promise<void> | null = null;

  private constructor(
    listener: Listener,
    options: BinaryListenerOptions,
    connections: Map<BinaryConnection, Promise<void>>,
    lines: LogSampler,
  ) {
    this.#lines = lines;
    this.address = listener.address;
    this.#listener = listener;
    this.#options = options;
    this.#connections = connections;
    this.#scheduleCheck();
  }

  /** Starts listening. Throws a `PlatformError` such as `address_in_use` on failure. */
  static async open(options: BinaryListenerOptions): Promise<BinaryListener> {
    const connections = new Map<BinaryConnection, Promise<void>>();
    const countOf = new Map<string, number>();
    const { connectionsMax, connectionsPerIpMax, unauthenticatedConnectionsMax } = { ...LIMITS, ...options };
    const unauthenticated = new UnauthenticatedPool(unauthenticatedConnectionsMax);
    const shares = new ConnectionShares(connectionsMax, unauthenticated);
    let warnedMs = -Infinity;
    const evict = (served: BinaryConnection): void => {
      served.evict();
      if (options.clock.monotonicMs() - warnedMs < EVICTION_LOG_MS) return;
      warnedMs = options.clock.monotonicMs();
      options.log("warn", `Evicting unauthenticated connections: ${unauthenticated.size + 1} are open`);
    };
    const omitted = (count: number): void => options.log("warn", `Omitted ${count} log lines about closed connections`);
    const lines = new LogSampler(options.clock, LIMITS.auditIntervalMs, omitted, true);
    let isRejecting = false;
    const accept = (connection: Connection): void => {
      const address = connection.peer.slice(0, connection.peer.lastIndexOf(":"));
      const count = countOf.get(address) ?? 0;
      if (count >= connectionsPerIpMax || (connections.size >= connectionsMax && !unauthenticated.evictOne())) {
        const open = connections.size >= connectionsMax ? connectionsMax : `${count} from ${address}`;
        // Log only the first rejection, so that a connection flood does not flood the log.
        if (!isRejecting) options.log("warn", `Rejecting new connections: limit reached with ${open} open`);
        isRejecting = true;
        connection.close({ abort: true });
        return;
      }
      isRejecting = false;
      const slot = options.authRequired ? shares.add(connection.peer, () => evict(served)) : null;
      // Anyone can make a connection fail, and a flood of such lines would fill the disk or displace audit events.
      const log: typeof options.log = (level, message) => {
        if (level === "error" || lines.admit(networkOf(connection.peer), message)) options.log(level, message);
      };
      const served: BinaryConnection = new BinaryConnection(connection, { ...options, log }, slot?.onAuthenticated);
      countOf.set(address, count + 1);
      const run = served.run().then(() => {
        slot?.onClosed();
        connections.delete(served);
        const left = countOf.get(address)! - 1;
        if (left > 0) countOf.set(address, left);
        else countOf.delete(address);
      });
      connections.set(served, run);
    };
    const listener = await options.network.listen(options.address, accept, options.identity);
    return new BinaryListener(listener, options, connections, lines);
  }

  /** The number of open connections, exported as `sentinel_active_connections`. */
  get activeConnections(): number {
    return this.#connections.size;
  }

  get connections(): Iterable<BinaryConnection> {
    return this.#connections.keys();
  }

  /**
   * Stops accepting connections and waits up to `deadlineMs` for requests in flight. Then aborts the remaining
   * connections, so that a stalled client cannot block shutdown. Idempotent.
   */
  stop(deadlineMs: number): Promise<void> {
    this.#stopping ??= this.#stop(deadlineMs);
    return this.#stopping;
  }

  async #stop(deadlineMs: number): Promise<void> {
    await this.#listener.close();
    for (const connection of [...this.#connections.keys()]) connection.finish();
    const cancelDeadline = this.#options.clock.after(deadlineMs, () => {
      for (const connection of [...this.#connections.keys()]) {
        connection.abort(`shutdown timed out after ${deadlineMs} ms`);
      }
    });
    await Promise.all(this.#connections.values());
    cancelDeadline();
    this.#lines.flush();
    this.#cancelCheck();
  }

  #scheduleCheck(): void {
    this.#cancelCheck = this.#options.clock.after(CHECK_TIME_MS, () => {
      const nowMs = this.#options.clock.monotonicMs();
      for (const connection of [...this.#connections.keys()]) connection.checkTimeouts(nowMs);
      this.#scheduleCheck();
    });
  }
}
