/** Accessors for the test certificates in this folder, which `make.sh` generates. */
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import type { ClientTls, ServerTlsFiles } from "../../src/platform/tls.ts";

export const certificatePath = (name: string): string => fileURLToPath(new URL(name, import.meta.url));

export const certificateText = (name: string): string => readFileSync(certificatePath(name), "utf8");

/** `server` and `client` are signed by the CA `ca`; `second-server` and `second-client` are signed by `second-ca`. */
const pair = (name: string) => ({ certificate: certificateText(`${name}.pem`), key: certificateText(`${name}.key`) });

/** The TLS files of a listener. With `mutual`, clients must present a certificate signed by `ca`. */
export function serverFiles({ name = "server", mutual = false } = {}): ServerTlsFiles {
  return { ...pair(name), clientAuthorities: mutual ? certificateText("ca.pem") : null };
}

/** The TLS options of a client that trusts the CA `trusts` and optionally presents the certificate `presents`. */
export function clientTls({ trusts = "ca", presents }: { trusts?: string; presents?: string } = {}): ClientTls {
  return { authorities: certificateText(`${trusts}.pem`), identity: presents === undefined ? null : pair(presents) };
}

/** The subject of `client.pem`, formatted as Kafka formats it. */
export const CLIENT_NAME = "CN=app,OU=Orders,O=Shop\\, Inc.,C=DE";
