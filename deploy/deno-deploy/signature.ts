/** Verifies the Ed25519 signatures (RFC 8032) of snapshots. */

/**
 * Imports the output of `sentinel secret --public-key`: one key, or two comma-separated keys during secret rotation.
 */
export async function importPublicKeys(text: string): Promise<CryptoKey[]> {
  try {
    const keys = text.split(",").map((key) => ({ kty: "OKP", crv: "Ed25519", x: key.trim() }));
    if (keys.some(({ x }) => !/^[\w-]{43}$/.test(x))) throw new Error("A key must be 43 base64url characters");
    return await Promise.all(keys.map((key) => crypto.subtle.importKey("jwk", key, "Ed25519", false, ["verify"])));
  } catch (cause) {
    throw new Error("PUBLIC_KEY is not an Ed25519 key. Get it with: sentinel secret --public-key --secret-file FILE", {
      cause,
    });
  }
}

/** Returns whether `signature` (base64) is a valid signature of `bytes` for any of the keys. */
export async function isSigned(
  keys: readonly CryptoKey[],
  signature: string,
  bytes: Uint8Array<ArrayBuffer>,
): Promise<boolean> {
  try {
    const signed = Uint8Array.from(atob(signature), (char) => char.charCodeAt(0));
    return (await Promise.all(keys.map((key) => crypto.subtle.verify("Ed25519", key, signed, bytes)))).includes(true);
  } catch {
    return false;
  }
}
