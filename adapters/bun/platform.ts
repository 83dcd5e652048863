import type { Disk } from "../../src/platform/disk.ts";
import type { Platform } from "../../src/platform/platform.ts";
import { aesGcm } from "../node/cipher.ts";
import { nodePbkdf2 } from "../node/pbkdf2.ts";
import { webJwt } from "../node/jwt.ts";
import { clusterTls } from "../node/cluster_certificate.ts";
import { nodeTls } from "../node/tls.ts";
import { webOutbound } from "../node/outbound_http.ts";
import { bunClock } from "./clock.ts";
import { bunCompression } from "./compression.ts";
import { bunDisk } from "./disk.ts";
import { bunHttpServer } from "./http_server.ts";
import { bunNetwork } from "./network.ts";
import { bunRandom } from "./random.ts";
import { processUsage } from "../node/process_usage.ts";
import { lazyRegex } from "../node/regex.ts";

/** Creates the platform for Bun. `disk` replaces the host's file system for broker data. */
export function bunPlatform(options: { readonly disk?: Disk } = {}): Platform {
  const files = bunDisk();
  return {
    runtime: `bun ${Bun.version}`,
    cipher: aesGcm,
    clock: bunClock,
    compression: bunCompression,
    disk: options.disk ?? files,
    files,
    httpServer: bunHttpServer,
    jwt: webJwt,
    regex: lazyRegex,
    network: bunNetwork,
    outbound: webOutbound,
    pbkdf2: nodePbkdf2,
    random: bunRandom,
    sha256: (text) => Bun.SHA256.hash(text, "hex"),
    processUsage,
    tls: nodeTls,
    clusterTls,
  };
}
