/** A server with a secret whose clock moves only when a test advances it, and a scripted OIDC issuer. */
import { exportJWK, generateKeyPair, importJWK, type JWTHeaderParameters, SignJWT } from "jose";
import { memoryDisk } from "../../adapters/memory/disk.ts";
import type { AclRule } from "../../src/base/acl_rule.ts";
import { PlatformError } from "../../src/base/errors.ts";
import { LIMITS } from "../../src/base/limits.ts";
import { type Settings, settingsWith } from "../../src/base/settings.ts";
import type { Broker } from "../../src/broker/broker.ts";
import { decodeBase64Url } from "../../src/bytes/base64.ts";
import { connectNative } from "../../src/client/native/native_client.ts";
import type { Credentials } from "../../src/client/native/security_admin.ts";
import type { Cancel } from "../../src/platform/clock.ts";
import type { Jwt } from "../../src/platform/jwt.ts";
import { fetchApi } from "../../src/protocols/kafka/wire/messages/fetch.ts";
import { saslAuthenticateApi } from "../../src/protocols/kafka/wire/messages/sasl_authenticate.ts";
import { saslHandshakeApi } from "../../src/protocols/kafka/wire/messages/sasl_handshake.ts";
import { generateSecret } from "../../src/sasl/secret_file.ts";
import { startServer } from "../../src/server/server.ts";
import { currentPlatform } from "../adapters/current.ts";
import { ManualClock } from "../manual_clock.ts";
import { KafkaConnection } from "../server/kafka_connection.ts";

const real = currentPlatform({ memory: true });
export const utf8 = (text: string): Uint8Array => new TextEncoder().encode(text);

export const ISSUER = "https://id.example";
export const OIDC = { issuer: ISSUER, audience: "sentinel", principalClaim: "sub", prefix: "oidc:" };

/** Parses `[deny] OPERATION RESOURCE NAME`, where a name that ends in `*` is a prefix. */
export function rule(text: string): AclRule {
  const [name, resource, operation, permission = "allow"] = text.split(" ").reverse() as [string, ...string[]];
  const isPrefix = name !== "*" && name.endsWith("*");
  const pattern = isPrefix ? { pattern: "prefixed", name: name.slice(0, -1) } : { pattern: "literal", name };
  return { permission, operation, resource, ...pattern } as AclRule;
}

/** Yields and the delay of a failed authentication elapse by themselves. All other timers wait for `advance`. */
class TokenClock extends ManualClock {
  override after(delayMs: number, run: () => void): Cancel {
    const isShort = delayMs === 0 || delayMs === LIMITS.authFailureDelayMs;
    return isShort ? real.clock.after(Math.min(delayMs, 5), run) : super.after(delayMs, run);
  }
}

class TestIssuer {
  /** The served documents by URL. A missing one is unreachable. */
  readonly documents = new Map<string, unknown>();
  readonly requests: string[] = [];
  keys: Record<string, unknown>[] = [];

  constructor() {
    this.restore();
  }

  restore(): void {
    this.documents.set(`${ISSUER}/.well-known/openid-configuration`, { issuer: ISSUER, jwks_uri: `${ISSUER}/jwks` });
    this.documents.set(`${ISSUER}/jwks`, { toJSON: () => ({ keys: this.keys }) });
  }

  /** Publishes a key and returns its private half. */
  async addKey(kid: string, algorithm = "ES256") {
    const { publicKey, privateKey } = await generateKeyPair(algorithm, { extractable: true });
    this.keys.push({ ...await exportJWK(publicKey), kid });
    return await exportJWK(privateKey);
  }

  readonly get = async (url: string) => {
    this.requests.push(url);
    if (!this.documents.has(url)) throw new PlatformError("timed_out", "load", url);
    return { status: 200, text: JSON.stringify(this.documents.get(url)) };
  };
}

/** Signs with a general JWT library, independently of `mintToken`. */
export async function signJwt(jwk: object, header: JWTHeaderParameters, claims: object): Promise<string> {
  return await new SignJWT({ ...claims }).setProtectedHeader(header).sign(await importJWK(jwk, header.alg));
}

export type TokenServer = Awaited<ReturnType<typeof openTokenServer>>;

export async function openTokenServer(overrides: Partial<Settings> = {}) {
  const [disk, issuer] = [memoryDisk(), new TestIssuer()];
  const clock = new TokenClock(1_000 * Math.floor(Date.now() / 1_000));
  const jwt: Jwt = { ...real.jwt! };
  const platform = { ...real, disk, files: disk, clock, jwt, outbound: { ...real.outbound!, get: issuer.get } };
  await disk.createDirectory("/");
  const file = await disk.open("/secret", "create");
  await file.writeAt(0, [utf8(generateSecret(real.random))]);
  await file.close();
  const lines: string[] = [];
  const given = { data: "/data", port: 0, httpPort: 0, memory: true, secretFile: "/secret", oidc: [OIDC] };
  const settings = settingsWith({ ...given, offsetsTopicPartitions: 1, ...overrides });
  const server = await startServer(platform, settings, { log: (...parts) => void lines.push(JSON.stringify(parts)) });
  const broker = server.broker as Broker;
  for (const topic of ["chat-1", "chat-2", "other"]) await broker.createTopic(topic);
  const times = () => ({ iat: Math.floor(clock.nowMs() / 1_000), exp: Math.floor(clock.nowMs() / 1_000) + 5 });
  const closers: { close(): void }[] = [];
  const opened = <Client extends { close(): void }>(client: Client): Client => (closers.push(client), client);
  const url = `http://127.0.0.1:${server.http.port}`;
  const http = (path: string, token?: string, init: RequestInit = {}) => {
    const authorization = token === undefined ? {} : { authorization: `Bearer ${token}` };
    return fetch(url + path, {
      ...init,
      headers: { "content-type": "application/json", ...authorization, ...init.headers },
    });
  };
  return {
    ...{ broker, clock, disk, issuer, jwt, lines, times, url, http },
    address: `127.0.0.1:${server.binary.port}`,
    /** Returns `200`, or the status and the error code. */
    outcome: async (...request: Parameters<typeof http>) => await outcomeOf(await http(...request)),
    kafka: async () => opened(await KafkaConnection.open(real, server.binary)),
    native: async (credentials: Credentials) =>
      opened(await connectNative(real.network, real.clock, server.binary, { credentials })),
    createKey: (rules = ["all topic chat-*", "read group *"]) => createKey(broker, rules, times),
    /** Resolves when `count` more reads have begun to wait. */
    whenWaiting: (count = 1) => whenWaiting(broker, count),
    async [Symbol.asyncDispose]() {
      for (const client of closers) client.close();
      await server.stop(0);
    },
  };
}

export async function outcomeOf(response: Response): Promise<string> {
  const text = await response.text();
  return response.ok ? String(response.status) : `${response.status} ${JSON.parse(text).code}`;
}

/** Unless `claims` says otherwise, the key's tokens read `chat-1` for five seconds. */
async function createKey(broker: Broker, rules: readonly string[], times: () => object) {
  const request = { name: "web", rules: rules.map(rule), maxTtlSeconds: 3_600 };
  const { key, description: { id } } = await broker.security.createSigningKey(request);
  const jwk = JSON.parse(new TextDecoder().decode(decodeBase64Url(key.slice("sentinel_key_".length))!));
  const mint = (claims: object = {}, header: object = {}) =>
    signJwt(jwk, { alg: "ES256", typ: "sentinel+jwt", kid: id, ...header }, {
      ...{ sub: "alice", rules: [rule("read topic chat-1")], ...times() },
      ...claims,
    });
  return { id, key, jwk, mint };
}

function whenWaiting({ securityStore: { watchers } }: Broker, count: number): Promise<void> {
  const { watch } = watchers;
  return new Promise((resolve) => {
    watchers.watch = (...args) => {
      if (--count === 0) {
        watchers.watch = watch;
        resolve();
      }
      return watch.apply(watchers, args);
    };
  });
}

/** Runs the handshake and the first step of SASL/OAUTHBEARER. */
export async function oauthBearer(connection: KafkaConnection, token: string, authorizationId = "") {
  await connection.ask(saslHandshakeApi, 1, { mechanism: "OAUTHBEARER" });
  const header = `n,${authorizationId === "" ? "" : `a=${authorizationId}`},`;
  return await connection.ask(saslAuthenticateApi, 2, { authBytes: utf8(`${header}\x01auth=Bearer ${token}\x01\x01`) });
}

/** Fetches from the start of a topic. A waiting fetch needs more bytes than any test writes. */
export function kafkaFetch(connection: KafkaConnection, topic: string, maxWaitMs = 0) {
  const topics = [{ topic, partitions: [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 1e6 }] }];
  return connection.ask(fetchApi, 11, { maxWaitMs, minBytes: 1e5, maxBytes: 1e6, topics, forgottenTopicsData: [] })
    .catch(() => null);
}
