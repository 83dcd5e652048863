/** Mutants of signed tokens and of the end of sessions, each with the test file that must detect it. */
import { type Mutant, mutant } from "./mutant.ts";

const MINTED = "test/security/minted_tokens.test.ts";
const OIDC = "test/security/oidc.test.ts";
const REVOCATION = "test/security/revocation.test.ts";
const JWT = "src/security/jwt.ts";

export const TOKEN_MUTANTS: readonly Mutant[] = [
  mutant("token: the key's deny rules are ignored", MINTED, [
    JWT,
    "keyRules: key.rules,",
    'keyRules: key.rules.filter(({ permission }) => permission === "allow"),',
  ]),
  mutant("token: a cache hit skips revocation", MINTED, [JWT, " && cached.error() === null", ""]),
  mutant("token: revocation during verification is missed", MINTED, [JWT, "if (error !== null) throw error;", ""]),
  mutant("token: the lifetime is measured from iat", MINTED, [
    JWT,
    "1_000 * exp - store.clock.nowMs()",
    '1_000 * (exp - Number(claims["iat"]))',
  ]),
  mutant(
    "token: a URL token is accepted on a POST",
    MINTED,
    ["src/http/url_token.ts", 'method !== "GET" && method !== "HEAD"', "false"],
    ["src/http/app.ts", "route.acceptsUrlToken !== true", 'route.acceptsUrlToken !== true && route.method === "GET"'],
  ),
  mutant("token: no check after a wait", REVOCATION, ["src/broker/delivery.ts", "denial === null", "true"]),
  mutant("token: a session outlives its password", REVOCATION, [
    "src/broker/authenticator.ts",
    "!hasCredential(entry, proven)",
    "false",
  ]),
  mutant("token: an OIDC principal gets the default permissions", OIDC, [
    "src/broker/authenticator.ts",
    "securityStore.rulesOfOidcUser(",
    "securityStore.rulesOf(",
  ]),
  mutant("token: re-authentication changes the principal", OIDC, [
    "src/broker/sasl_session.ts",
    "ownerOf(previous) !== ownerOf(principal)",
    "false",
  ]),
];
