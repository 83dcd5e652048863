import type { Cipher } from "./cipher.ts";
import type { Clock } from "./clock.ts";
import type { Compression } from "./compression.ts";
import type { Disk } from "./disk.ts";
import type { HttpServer } from "./http_server.ts";
import type { Jwt } from "./jwt.ts";
import type { Network } from "./network.ts";
import type { OutboundHttp } from "./outbound_http.ts";
import type { Pbkdf2 } from "./pbkdf2.ts";
import type { Random } from "./random.ts";
import type { Regex } from "./regex.ts";
import type { Sha256 } from "./sha256.ts";
import type { ClusterTls, Tls } from "./tls.ts";

/** Resource usage of this process. */
export interface ProcessUsage {
  readonly residentBytes: number;
  readonly heapBytes: number;
  /** CPU time of all threads since the process started. */
  readonly cpuSeconds: number;
}

/**
 * Everything that the core needs from the runtime and the operating system. Each adapter provides an implementation.
 */
export interface Platform {
  /** The runtime's name and version for logs and benchmarks, such as `bun 1.4.5`. */
  readonly runtime: string;
  /** Needed only by a broker with a secret file and push subscriptions. */
  readonly cipher?: Cipher;
  readonly clock: Clock;
  /**
   * Replaces the cluster's clock for timestamps, sessions, leases and expiry. Set only by the test broker, which advances
   * it without disturbing Raft or connections.
   */
  readonly applicationClock?: Clock;
  readonly compression: Compression;
  /** Storage for the broker's data: the host's file system or memory. */
  readonly disk: Disk;
  /** The host's file system, even if `disk` is in memory. Used to read certificates. */
  readonly files: Disk;
  readonly httpServer: HttpServer;
  /** Needed only for signed tokens. */
  readonly jwt?: Jwt;
  readonly network: Network;
  /** Absent in the simulator. Push subscriptions use `network` instead. */
  readonly outbound?: OutboundHttp;
  readonly pbkdf2: Pbkdf2;
  readonly random: Random;
  readonly regex: Regex;
  readonly sha256: Sha256;
  /** Absent if there is no operating system process. */
  readonly processUsage?: () => ProcessUsage;
  readonly tls: Tls;
  /**
   * Derives TLS certificates from the cluster secrets, so that nodes with the same secrets get the same certificates.
   * The first is presented and all are trusted. Absent in the simulator, which needs no encryption.
   */
  readonly clusterTls?: (secrets: readonly Uint8Array[]) => Promise<ClusterTls>;
}
