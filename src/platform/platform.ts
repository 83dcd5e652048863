import type { Clock } from "./clock.ts";
import type { Compression } from "./compression.ts";
import type { Disk } from "./disk.ts";
import type { HttpServer } from "./http_server.ts";
import type { Network } from "./network.ts";
import type { OutboundHttp } from "./outbound_http.ts";
import type { Pbkdf2 } from "./pbkdf2.ts";
import type { Random } from "./random.ts";
import type { ClusterTls, Tls } from "./tls.ts";

/** What this process takes of the machine. */
export interface ProcessUsage {
  readonly residentBytes: number;
  readonly heapBytes: number;
  /** Processor time since its start, of all threads. */
  readonly processorSeconds: number;
}

/** Everything that the machine room provides. An adapter makes one; the core asks for no more than this. */
export interface Platform {
  /** The runtime and its version, as logs and benchmarks name it: `bun 1.4.5`. */
  readonly runtime: string;
  readonly clock: Clock;
  readonly compression: Compression;
  /** Where the broker's data lies: the machine's files, or memory. */
  readonly disk: Disk;
  /** The machine's files, wherever the data lies: certificates are read from there. */
  readonly files: Disk;
  readonly httpServer: HttpServer;
  readonly network: Network;
  /** Absent in a simulated world. */
  readonly outbound?: OutboundHttp;
  readonly pbkdf2: Pbkdf2;
  readonly random: Random;
  /** Left out where there is no process. */
  readonly processUsage?: () => ProcessUsage;
  readonly tls: Tls;
  /**
   * The same certificates on every node that has the same secrets: the first is used, all are accepted. Left out in a
   * simulated world, where nobody listens in.
   */
  readonly clusterTls?: (secrets: readonly Uint8Array[]) => Promise<ClusterTls>;
}
