/**
 * Derives the certificates with which cluster nodes authenticate each other. At startup, each node derives the same key
 * from the shared secret, then creates a CA and a node certificate with that key. Operators distribute only the secret,
 * and nothing expires.
 */
import { Buffer } from "node:buffer";
import type { ClusterTls } from "../../src/platform/tls.ts";
import { nodeCrypto } from "./lazy_modules.ts";
import { nodeTls } from "./tls.ts";

const ALGORITHM = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };
/** The group order of P-256. A private key is an integer in [1, ORDER). */
const ORDER = 0xffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551n;
/** 64 bits more than the key size, so that reduction modulo the order has negligible bias (FIPS 186-5, A.2.1). */
const KEY_MATERIAL_BYTES = 40;
/** The name in every node certificate, regardless of the host name. */
const SERVER_NAME = "node.sentinel";
/** Unlimited validity, so that a wrong clock cannot lock a node out. */
const VALIDITY = { notBefore: new Date("1970-01-01T00:00:00Z"), notAfter: new Date("9999-12-31T23:59:59Z") };

/** Loaded on demand, so that a standalone broker avoids the cost. */
async function loadX509() {
  // Must be imported explicitly before the library, or it is missing from a compiled binary.
  await import("reflect-metadata");
  return await import("@peculiar/x509");
}

/** See `Platform.clusterTls`. */
export async function clusterTls(secrets: readonly Uint8Array[]): Promise<ClusterTls> {
  const certificates = await Promise.all(secrets.map(certificateOf));
  const authorities = certificates.map(({ authority }) => authority).join("");
  const { certificate, key } = certificates[0]!;
  return {
    server: nodeTls.serverIdentity({ certificate, key, clientAuthorities: authorities }),
    client: { authorities, identity: { certificate, key }, serverName: SERVER_NAME },
  };
}

async function certificateOf(secret: Uint8Array) {
  const x509 = await loadX509();
  const { id, ...keys } = await keysOf(secret);
  const signing = { ...VALIDITY, signingAlgorithm: ALGORITHM };
  const authority = await x509.X509CertificateGenerator.createSelfSigned({
    ...signing,
    // Bun rejects two CAs with the same name.
    name: `CN=sentinel ${id}`,
    keys,
    extensions: [
      new x509.BasicConstraintsExtension(true, undefined, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign, true),
    ],
  });
  const certificate = await x509.X509CertificateGenerator.create({
    ...signing,
    subject: `CN=${SERVER_NAME}`,
    issuer: authority.subject,
    publicKey: keys.publicKey,
    signingKey: keys.privateKey,
    extensions: [new x509.SubjectAlternativeNameExtension([{ type: "dns", value: SERVER_NAME }])],
  });
  const key = x509.PemConverter.encode(
    await nodeCrypto().webcrypto.subtle.exportKey("pkcs8", keys.privateKey),
    "PRIVATE KEY",
  );
  return { authority: `${authority.toString("pem")}\n`, certificate: certificate.toString("pem"), key };
}

async function keysOf(secret: Uint8Array) {
  const material = Buffer.from(nodeCrypto().hkdfSync("sha256", secret, "", "certificate", KEY_MATERIAL_BYTES)).toString(
    "hex",
  );
  const scalar = BigInt(`0x${material}`) % (ORDER - 1n) + 1n;
  const privateKey = Buffer.from(scalar.toString(16).padStart(64, "0"), "hex");
  const ecdh = nodeCrypto().createECDH("prime256v1");
  ecdh.setPrivateKey(privateKey);
  const point = ecdh.getPublicKey();
  const [x, y, d] = [point.subarray(1, 33), point.subarray(33), privateKey].map((part) => part.toString("base64url"));
  const jwk = { kty: "EC", crv: "P-256", x: x!, y: y! };
  return {
    id: nodeCrypto().createHash("sha256").update(point).digest("hex").slice(0, 16),
    publicKey: await nodeCrypto().webcrypto.subtle.importKey("jwk", jwk, ALGORITHM, true, ["verify"]),
    privateKey: await nodeCrypto().webcrypto.subtle.importKey("jwk", { ...jwk, d: d! }, ALGORITHM, true, ["sign"]),
  };
}
