/** Who has signed a snapshot: Ed25519 (RFC 8032). */

/** As `sentinel secret --public-key` prints them: one key, or two with a comma while the secret is being changed. */
export async function importPublicKeys(text: string): Promise<CryptoKey[]> {
  try {
    const keys = text.split(",").map((key) => ({ kty: "OKP", crv: "Ed25519", x: key.trim() }));
    if (keys.some(({ x }) => !/^[\w-]{43}$/.test(x))) throw new Error("A key has 43 characters of base64url");
    return await Promise.all(keys.map((key) => crypto.subtle.importKey("jwk", key, "Ed25519", false, ["verify"])));
  } catch (cause) {
    throw new Error("PUBLIC_KEY is no Ed25519 key; sentinel secret --public-key --secret-file FILE prints it", {
      cause,
    });
  }
}

/** Whether the holder of one key's other half has signed these bytes. `signature` is base64. */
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
