import type { Disk } from "../../src/platform/disk.ts";
import type { Platform } from "../../src/platform/platform.ts";
import { nodeSha256 } from "../node/sha256.ts";
import { aesGcm } from "../node/cipher.ts";
import { nodePbkdf2 } from "../node/pbkdf2.ts";
import { webJwt } from "../node/jwt.ts";
import { clusterTls } from "../node/cluster_certificate.ts";
import { nodeTls } from "../node/tls.ts";
import { webOutbound } from "../node/outbound_http.ts";
import { denoClock } from "./clock.ts";
import { denoCompression } from "./compression.ts";
import { denoDisk } from "./disk.ts";
import { denoHttpServer } from "./http_server.ts";
import { denoNetwork } from "./network.ts";
import { denoRandom } from "./random.ts";
import { processUsage } from "../node/process_usage.ts";
import { lazyRegex } from "../node/regex.ts";

/** Creates the platform for Deno. `disk` replaces the host's file system for broker data. */
export function denoPlatform(options: { readonly disk?: Disk } = {}): Platform {
  const files = denoDisk();
  return {
    runtime: `deno ${Deno.version.deno}`,
    cipher: aesGcm,
    clock: denoClock,
    compression: denoCompression,
    disk: options.disk ?? files,
    files,
    httpServer: denoHttpServer,
    jwt: webJwt,
    regex: lazyRegex,
    network: denoNetwork,
    outbound: webOutbound,
    pbkdf2: nodePbkdf2,
    sha256: nodeSha256,
    random: denoRandom,
    processUsage,
    tls: nodeTls,
    clusterTls,
  };
}
