/** The public members of a JSON Web Key (RFC 7517), such as `kty`, `crv`, `x` and `y`. */
export type Jwk = Readonly<Record<string, string>>;

/** The signature algorithms that the broker accepts. HMAC and `none` are deliberately absent. */
export type JwtAlgorithm = "RS256" | "PS256" | "ES256" | "EdDSA";

/** A P-256 key pair, as the base64url members of its JWK. `d` is the private key. */
export interface KeyPair {
  readonly x: string;
  readonly y: string;
  readonly d: string;
}

/** The cryptography of signed tokens. `security/jwt.ts` selects keys and checks claims. */
export interface Jwt {
  /** Whether a compact JWS (RFC 7515) is signed by `key`. Resolves to false for a malformed token or an unusable key. */
  verify(token: string, key: Jwk, algorithm: JwtAlgorithm): Promise<boolean>;
  /** Generates a key pair for ES256. */
  generateKey(): Promise<KeyPair>;
}
