import type { Disk } from "../../src/platform/disk.ts";
import type { Platform } from "../../src/platform/platform.ts";
import { nodeSha256 } from "./sha256.ts";
import { aesGcm } from "./cipher.ts";
import { nodePbkdf2 } from "./pbkdf2.ts";
import { systemClock } from "./clock.ts";
import { nodeCompression } from "./compression.ts";
import { nodeDisk } from "./disk.ts";
import { createHttpServer } from "./http_server.ts";
import { nodeNetwork } from "./network.ts";
import { processUsage } from "./process_usage.ts";
import { webOutbound } from "./outbound_http.ts";
import { systemRandom } from "./random.ts";
import { webJwt } from "./jwt.ts";
import { clusterTls } from "./cluster_certificate.ts";
import { nodeTls } from "./tls.ts";
import { lazyRegex } from "./regex.ts";

/** Creates the platform for Node.js. `disk` replaces the host's file system for broker data. */
export function nodePlatform(options: { readonly disk?: Disk } = {}): Platform {
  const files = nodeDisk();
  return {
    runtime: `node ${process.versions.node}`,
    cipher: aesGcm,
    clock: systemClock,
    compression: nodeCompression,
    disk: options.disk ?? files,
    files,
    httpServer: createHttpServer(systemClock),
    jwt: webJwt,
    regex: lazyRegex,
    network: nodeNetwork,
    outbound: webOutbound,
    pbkdf2: nodePbkdf2,
    sha256: nodeSha256,
    random: systemRandom,
    processUsage,
    tls: nodeTls,
    clusterTls,
  };
}
