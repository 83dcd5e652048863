/** Validates certificates and keys before use. Deno accepts invalid ones, and then no client can connect. */
import type { X509Certificate } from "node:crypto";
import type * as tls from "node:tls";
import { SentinelError } from "../../src/base/errors.ts";
import type { ClientTls, ServerIdentity, ServerTlsFiles, Tls, TlsPeer } from "../../src/platform/tls.ts";
import { distinguishedName } from "./distinguished_name.ts";
import { nodeCrypto, nodeTlsModule } from "./lazy_modules.ts";

// Only these PEM blocks are passed on. Tools write other text around them, which Deno does not skip.
const CERTIFICATE = /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----\n?/g;
const PRIVATE_KEY = /-----BEGIN (?:RSA |EC )?PRIVATE KEY-----[^-]+-----END (?:RSA |EC )?PRIVATE KEY-----\n?/;

export class NodeServerIdentity implements ServerIdentity {
  readonly expiresMs: number;
  /** For `tls.createServer` and its `setSecureContext`. */
  readonly context: tls.SecureContextOptions & { readonly requestCert: boolean; readonly rejectUnauthorized: boolean };

  constructor({ certificate, key, clientAuthorities }: ServerTlsFiles) {
    const own = readPair(certificate, key);
    const requiresClientCert = clientAuthorities !== null;
    this.expiresMs = Date.parse(own.leaf.validTo);
    this.context = {
      cert: own.cert,
      key: own.key,
      minVersion: "TLSv1.2",
      ...(requiresClientCert ? { ca: readCertificates(AUTHORITIES, clientAuthorities).pem } : {}),
      requestCert: requiresClientCert,
      // Reject here instead of checking `socket.authorized`, which Deno sets to true even if nothing was verified.
      rejectUnauthorized: requiresClientCert,
    };
  }
}

export const nodeTls: Tls = { serverIdentity: (files) => new NodeServerIdentity(files) };

const AUTHORITIES = "the CA file";

/** Reads a certificate chain and its private key, and checks that they match. */
function readPair(certificate: string, keyFile: string): { leaf: X509Certificate; cert: string; key: string } {
  const { leaf, pem } = readCertificates("the certificate file", certificate);
  const key = PRIVATE_KEY.exec(keyFile)?.[0];
  if (key === undefined) {
    throw invalidConfig(
      keyFile.includes("ENCRYPTED")
        ? "the key is encrypted with a password; decrypt it with `openssl pkey -in KEY -out NEW`"
        : 'the key file has no private key in PEM format ("-----BEGIN PRIVATE KEY-----")',
    );
  }
  let isMatch: boolean;
  try {
    isMatch = leaf.checkPrivateKey(nodeCrypto().createPrivateKey(key));
  } catch {
    // Do not include the runtime's message, which may contain part of the key.
    throw invalidConfig("the private key cannot be read");
  }
  if (!isMatch) throw invalidConfig("the key belongs to another certificate");
  return { leaf, cert: pem, key };
}

/** Returns a file's certificates as PEM, and the first one parsed. Throws if there is none. */
function readCertificates(file: string, text: string): { readonly leaf: X509Certificate; readonly pem: string } {
  const found = text.match(CERTIFICATE) ?? [];
  const [leaf] = found.map((pem, index) => {
    try {
      return new (nodeCrypto().X509Certificate)(pem);
    } catch {
      throw invalidConfig(`certificate ${index + 1} of ${file} cannot be read`);
    }
  });
  if (leaf === undefined) {
    throw invalidConfig(`${file} has no certificate in PEM format ("-----BEGIN CERTIFICATE-----")`);
  }
  return { leaf, pem: found.map((pem) => pem.endsWith("\n") ? pem : `${pem}\n`).join("") };
}

const invalidConfig = (detail: string): SentinelError => new SentinelError("invalid_config", detail);

/**
 * Returns the peer's identity. Returns null if a required client certificate is missing or unreadable, because the
 * client would otherwise be treated as one that needs no certificate.
 */
export function peerOf(socket: tls.TLSSocket, isRequested: boolean): TlsPeer | null {
  if (!isRequested) return { certificateName: null };
  const raw = socket.getPeerCertificate()?.raw as Uint8Array | undefined;
  const certificateName = raw === undefined ? null : distinguishedName(raw);
  return certificateName === null ? null : { certificateName };
}

/** The CAs of the system and the runtime. Node.js before 22.15 exposes only its bundled ones. */
function knownAuthorities(): string[] {
  const tls = nodeTlsModule();
  const known = tls.getCACertificates as typeof tls.getCACertificates | undefined;
  return known === undefined ? [...tls.rootCertificates] : [...known("default"), ...known("system")];
}

/** Parsing the known CAs takes up to 100 ms, which is too long to repeat for every connection to a push endpoint. */
let defaultContext: tls.SecureContext | undefined;

/** For `tls.connect`. */
export function clientContext({ authorities, identity }: ClientTls): tls.ConnectionOptions {
  if (authorities === null && identity === null) {
    defaultContext ??= nodeTlsModule().createSecureContext({ ca: knownAuthorities(), minVersion: "TLSv1.2" });
    return { secureContext: defaultContext };
  }
  const own = identity === null ? null : readPair(identity.certificate, identity.key);
  return {
    ca: authorities === null ? knownAuthorities() : readCertificates(AUTHORITIES, authorities).pem,
    minVersion: "TLSv1.2",
    ...(own === null ? {} : { cert: own.cert, key: own.key }),
  };
}
