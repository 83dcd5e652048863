/** Certificates and keys, checked before they are used: Deno takes anything, and no client could connect then. */
import type { X509Certificate } from "node:crypto";
import type * as tls from "node:tls";
import { SentinelError } from "../../src/base/errors.ts";
import type { ClientTls, ServerIdentity, ServerTlsFiles, Tls, TlsPeer } from "../../src/platform/tls.ts";
import { distinguishedName } from "./distinguished_name.ts";
import { nodeCrypto, nodeTlsModule } from "./lazy_modules.ts";

// Only these parts of a file are handed on. Tools write other text around them, which Deno does not skip.
const CERTIFICATE = /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----\n?/g;
const PRIVATE_KEY = /-----BEGIN (?:RSA |EC )?PRIVATE KEY-----[^-]+-----END (?:RSA |EC )?PRIVATE KEY-----\n?/;

export class NodeServerIdentity implements ServerIdentity {
  readonly expiresMs: number;
  /** For `tls.createServer` and its `setSecureContext`. */
  readonly context: tls.SecureContextOptions & { readonly requestCert: boolean; readonly rejectUnauthorized: boolean };

  constructor({ certificate, key, clientAuthorities }: ServerTlsFiles) {
    const own = readPair(certificate, key);
    const asks = clientAuthorities !== null;
    this.expiresMs = Date.parse(own.leaf.validTo);
    this.context = {
      cert: own.cert,
      key: own.key,
      minVersion: "TLSv1.2",
      ...(asks ? { ca: readCertificates(AUTHORITIES, clientAuthorities).pem } : {}),
      requestCert: asks,
      // Not `socket.authorized` later on: Deno says true there when nothing was checked.
      rejectUnauthorized: asks,
    };
  }
}

export const nodeTls: Tls = { serverIdentity: (files) => new NodeServerIdentity(files) };

const AUTHORITIES = "the file of authorities";

/** A certificate, with those behind it, and its key. */
function readPair(certificate: string, keyFile: string): { leaf: X509Certificate; cert: string; key: string } {
  const { leaf, pem } = readCertificates("the certificate file", certificate);
  const key = PRIVATE_KEY.exec(keyFile)?.[0];
  if (key === undefined) {
    throw refusal(
      keyFile.includes("ENCRYPTED")
        ? "the key is encrypted with a password; `openssl pkey -in KEY -out NEW` writes it without one"
        : 'the key file has no private key in PEM form ("-----BEGIN PRIVATE KEY-----")',
    );
  }
  let isOwn: boolean;
  try {
    isOwn = leaf.checkPrivateKey(nodeCrypto().createPrivateKey(key));
  } catch {
    // The runtime's own text may show a piece of the key.
    throw refusal("the private key cannot be read");
  }
  if (!isOwn) throw refusal("the key belongs to another certificate");
  return { leaf, cert: pem, key };
}

/** The certificates of a file, and the first of them; there is at least one. */
function readCertificates(file: string, text: string): { readonly leaf: X509Certificate; readonly pem: string } {
  const found = text.match(CERTIFICATE) ?? [];
  const [leaf] = found.map((pem, index) => {
    try {
      return new (nodeCrypto().X509Certificate)(pem);
    } catch {
      throw refusal(`certificate ${index + 1} of ${file} cannot be read`);
    }
  });
  if (leaf === undefined) throw refusal(`${file} has no certificate in PEM form ("-----BEGIN CERTIFICATE-----")`);
  return { leaf, pem: found.map((pem) => pem.endsWith("\n") ? pem : `${pem}\n`).join("") };
}

const refusal = (detail: string): SentinelError => new SentinelError("invalid_config", detail);

/**
 * What the socket's certificate says. Null when a client that had to bring a certificate has none that can be read: it
 * would pass for somebody without one.
 */
export function peerOf(socket: tls.TLSSocket, isRequested: boolean): TlsPeer | null {
  if (!isRequested) return { certificateName: null };
  const raw = socket.getPeerCertificate()?.raw as Uint8Array | undefined;
  const certificateName = raw === undefined ? null : distinguishedName(raw);
  return certificateName === null ? null : { certificateName };
}

/** Authorities of the system and of the runtime. Node.js below 22.15 knows its own only. */
function knownAuthorities(): string[] {
  const tls = nodeTlsModule();
  const known = tls.getCACertificates as typeof tls.getCACertificates | undefined;
  return known === undefined ? [...tls.rootCertificates] : [...known("default"), ...known("system")];
}

/** For `tls.connect`. */
export function clientContext({ authorities, identity }: ClientTls): tls.SecureContextOptions {
  const own = identity === null ? null : readPair(identity.certificate, identity.key);
  return {
    ca: authorities === null ? knownAuthorities() : readCertificates(AUTHORITIES, authorities).pem,
    minVersion: "TLSv1.2",
    ...(own === null ? {} : { cert: own.cert, key: own.key }),
  };
}
