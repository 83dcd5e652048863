/** Authenticates one connection with SASL or a token, independently of the protocol that carries the messages. */
import { asSentinelError, SentinelError } from "../base/errors.ts";
import { addressOfPeer, networkOf } from "../base/ip_address.ts";
import { LIMITS } from "../base/limits.ts";
import { encodeBase64Url } from "../bytes/base64.ts";
import { decodeUtf8 } from "../bytes/utf8.ts";
import type { Clock } from "../platform/clock.ts";
import type { Random } from "../platform/random.ts";
import { INVALID_TOKEN_CHALLENGE, OAUTH_BEARER, readInitialResponse } from "../sasl/oauth_bearer.ts";
import { SCRAM_MECHANISMS, type ScramCredential, type ScramMechanism, ScramServer } from "../sasl/scram.ts";
import { type ClientProtocol, type Origin } from "../security/audit_log.ts";
import { describePrincipal, ownerOf, type Principal } from "../security/authorizer.ts";
import type { CallerDispatcher } from "./dispatcher.ts";
import type { Authenticator } from "./authenticator.ts";

const NONCE_BYTES = 18;
/** Clients convert the lifetime to nanoseconds, which must not overflow. */
const LIFETIME_MS_MAX = 0x7fff_ffff;

/** The services that the SASL sessions of all connections share. */
export interface SaslServices {
  readonly authenticator: Authenticator;
  readonly clock: Clock;
  readonly random: Random;
}

interface Exchange {
  readonly mechanism: string;
  /** The user whose password the exchange checks, once the client has named one. */
  claimedUser: string | null;
  /** The credential that the password is checked against. The session lasts only as long as it does. */
  credential?: ScramCredential;
  /** Returns the reply and, once the exchange is complete, the authenticated user. Returns null if authentication fails. */
  evaluate(message: Uint8Array): Promise<{ readonly reply: Uint8Array; readonly user: string | null } | null>;
}

/** What a listener knows about a connection before the client has sent anything. */
export interface ConnectionInfo {
  readonly protocol: ClientProtocol;
  /** `host:port` of the client. */
  readonly peer: string;
  /** Whether the connection is encrypted or stays on this host. */
  readonly isPrivate: boolean;
  /** The name in the verified client certificate, which authenticates the connection. Null if there is no certificate. */
  readonly certificateName: string | null;
}

export class SaslSession {
  /** The mechanisms on offer. Only private connections get PLAIN and OAUTHBEARER, which send a secret in cleartext. */
  readonly mechanisms: readonly string[];
  readonly #services: SaslServices;
  readonly #address: string;
  readonly #origin: Origin;
  #broker: CallerDispatcher;
  #exchange: Exchange | typeof OAUTH_BEARER | null = null;
  #isAuthenticated = false;
  /** The mechanism with which the connection has authenticated, unless it has only presented a certificate. */
  #mechanism: string | null = null;
  /** When the last re-authentication started, on the monotonic clock. */
  #reauthenticatedMs = -Infinity;
  /** Why a token was rejected. OAUTHBEARER reports it only after the client has acknowledged a challenge. */
  #rejection: SentinelError | null = null;
  #hasFailed = false;
  #isEvaluating = false;

  constructor(services: SaslServices, { protocol, peer, isPrivate, certificateName }: ConnectionInfo) {
    this.#services = services;
    this.#address = addressOfPeer(peer);
    this.#origin = { protocol, peer };
    const { authenticator } = services;
    this.#broker = certificateName === null
      ? authenticator.anonymous
      : authenticator.byCertificate(certificateName, this.#address);
    this.#isAuthenticated = certificateName !== null;
    if (this.#isAuthenticated) this.#recordSuccess("certificate");
    this.mechanisms = [...SCRAM_MECHANISMS, ...(isPrivate ? ["PLAIN", OAUTH_BEARER] : [])];
  }

  /** The broker with the permissions that this connection currently has. */
  get broker(): CallerDispatcher {
    return this.#broker;
  }

  get isAuthenticated(): boolean {
    return this.#isAuthenticated;
  }

  /** Whether an attempt has failed. The connection must then be closed, and no later attempt succeeds. */
  get hasFailed(): boolean {
    return this.#hasFailed;
  }

  /** A connection authenticates only once. One that presented a certificate may still do so, for example as the administrator. */
  get canStart(): boolean {
    return this.#mechanism === null;
  }

  /** Whether `begin` has been called and the exchange needs another message. */
  get isInExchange(): boolean {
    return this.#exchange !== null || this.#rejection !== null;
  }

  /** The time until the credentials expire (KIP-368). It is 0 only if they do not. */
  get lifetimeMs(): number {
    const { expiresMs } = this.#broker.authorizer;
    if (expiresMs === undefined) return 0;
    return Math.max(1, Math.min(Math.floor(expiresMs - this.#services.clock.nowMs()), LIFETIME_MS_MAX));
  }

  /**
   * Starts an exchange that replaces the connection's token with another one of the same principal (KIP-368). Resolves to
   * false unless both exchanges use OAUTHBEARER. An early call is delayed, because Kafka clients treat an error as fatal.
   */
  async beginAgain(mechanism: string): Promise<boolean> {
    if (this.#mechanism !== OAUTH_BEARER || mechanism !== OAUTH_BEARER) return false;
    const { clock } = this.#services;
    const waitMs = this.#reauthenticatedMs + LIMITS.reauthenticationGapMsMin - clock.monotonicMs();
    if (waitMs > 0) await this.#delay(waitMs);
    this.#reauthenticatedMs = clock.monotonicMs();
    return this.begin(mechanism);
  }

  /** Starts an exchange. Returns false if the mechanism is not one of `mechanisms`. */
  begin(mechanism: string): boolean {
    if (!this.mechanisms.includes(mechanism)) return false;
    if (mechanism === OAUTH_BEARER) this.#exchange = mechanism;
    else this.#exchange = mechanism === "PLAIN" ? this.#plain() : this.#scram(mechanism as ScramMechanism);
    return true;
  }

  /**
   * Returns the reply to a client message. A failure ends the exchange and throws `unauthenticated` after a delay. The
   * error does not reveal whether the user exists. After repeated failures, it is `overloaded` instead.
   */
  evaluate(message: Uint8Array): Promise<Uint8Array> {
    const exchange = this.#exchange;
    this.#exchange = null;
    if (this.#rejection !== null) {
      this.#hasFailed = true;
      return Promise.reject(this.#rejection);
    }
    if (exchange === OAUTH_BEARER) return this.#evaluateBearer(message);
    return this.#attempt(exchange ?? { mechanism: "none", claimedUser: null }, async () => {
      const step = exchange === null ? null : await exchange.evaluate(message);
      if (step?.user === null) {
        this.#exchange = exchange;
        return step.reply;
      }
      const { authenticator } = this.#services;
      const user = exchange?.claimedUser ?? null;
      const throttled = user === null ? null : authenticator.throttle.record(this.#network, user, step !== null);
      if (throttled !== null) throw throttled;
      if (step === null) throw new SentinelError("unauthenticated", "Invalid username or password");
      this.#accept(authenticator.byUser(step.user, this.#address, exchange!.credential), exchange!.mechanism);
      return step.reply;
    });
  }

  /** Authenticates with a token in a single step. Fails with `unauthenticated` after a delay. */
  authenticateWithToken(token: string): Promise<void> {
    return this.#attempt(
      { mechanism: "token", claimedUser: null },
      async () => this.#accept(await this.#services.authenticator.byBearerToken(token, this.#address), "token"),
    );
  }

  async #evaluateBearer(message: Uint8Array): Promise<Uint8Array> {
    try {
      await this.#attempt({ mechanism: OAUTH_BEARER, claimedUser: null }, async () => {
        const response = readInitialResponse(message);
        if (response === null) throw new SentinelError("unauthenticated", "Malformed OAUTHBEARER message (RFC 7628)");
        const broker = await this.#services.authenticator.byBearerToken(response.token, this.#address);
        const previous = this.canStart ? null : this.#broker.authorizer.principal;
        assertIdentity(broker.authorizer.principal, response.authorizationId, previous);
        this.#accept(broker, OAUTH_BEARER);
      });
      return new Uint8Array(0);
    } catch (thrown) {
      if (!(thrown instanceof SentinelError) || thrown.definition.httpStatus !== 401) throw thrown;
      // The connection loses its previous token, and stays open only for the client's acknowledgment.
      this.#broker = this.#services.authenticator.anonymous;
      this.#rejection = thrown;
      this.#hasFailed = false;
      return new TextEncoder().encode(INVALID_TOKEN_CHALLENGE);
    }
  }

  /** Runs one step of authentication. Steps never overlap, so a client cannot pipeline guesses. */
  async #attempt<Result>(
    exchange: Pick<Exchange, "mechanism" | "claimedUser">,
    step: () => Promise<Result>,
  ): Promise<Result> {
    if (this.#hasFailed || this.#rejection !== null || this.#isEvaluating) {
      throw new SentinelError("invalid_request", "Another authentication attempt is in progress or has failed");
    }
    this.#isEvaluating = true;
    try {
      return await step();
    } catch (thrown) {
      const { code, definition, message: reason } = asSentinelError(thrown);
      // Any other error, such as that of a node that is still starting, is not the client's fault.
      const isRejected = definition.httpStatus === 401 || code === "overloaded";
      if (isRejected) {
        const attempt = { mechanism: exchange.mechanism, user: exchange.claimedUser, reason };
        const event = code === "overloaded" ? "throttled" : "authentication_failed";
        this.#services.authenticator.audit?.authenticationFailed(this.#origin, event, attempt);
      }
      await this.#delay(LIMITS.authFailureDelayMs);
      this.#hasFailed = isRejected;
      throw thrown;
    } finally {
      this.#isEvaluating = false;
    }
  }

  #accept(broker: CallerDispatcher, mechanism: string): void {
    this.#broker = broker;
    this.#isAuthenticated = true;
    this.#mechanism = mechanism;
    this.#recordSuccess(mechanism);
  }

  #recordSuccess(mechanism: string): void {
    this.#services.authenticator.audit?.authenticated(this.#origin, this.#broker.authorizer.principal, mechanism);
  }

  get #network(): string {
    return networkOf(this.#origin.peer);
  }

  #scram(mechanism: ScramMechanism): Exchange {
    const { authenticator, random } = this.#services;
    const nonce = new Uint8Array(NONCE_BYTES);
    random.fill(nonce);
    const server = new ScramServer(
      mechanism,
      encodeBase64Url(nonce),
      (user) => exchange.credential = authenticator.scramCredential(mechanism, exchange.claimedUser = user),
    );
    const exchange: Exchange = {
      mechanism,
      claimedUser: null,
      evaluate: (message) => Promise.resolve(server.evaluate(message)),
    };
    return exchange;
  }

  /** The PLAIN message (RFC 4616) has the authorization identity, the user and the password, separated by zero bytes. */
  #plain(): Exchange {
    const { authenticator } = this.#services;
    const exchange: Exchange = {
      mechanism: "PLAIN",
      claimedUser: null,
      evaluate: async (message) => {
        const [authorizationId, user, password, ...more] = (decodeUtf8(message) ?? "").split("\0");
        if (user === undefined || user === "" || password === undefined || more.length > 0) return null;
        if (password.length > LIMITS.passwordCharsMax || (authorizationId !== "" && authorizationId !== user)) {
          return null;
        }
        exchange.claimedUser = user;
        exchange.credential = authenticator.passwordCredential(user).credential;
        const isValid = await authenticator.throttle.inTurn(
          this.#network,
          () => authenticator.checkPassword(user, password),
        );
        return isValid ? { reply: new Uint8Array(0), user } : null;
      },
    };
    return exchange;
  }

  #delay(durationMs: number): Promise<void> {
    return new Promise((resolve) => void this.#services.clock.after(durationMs, resolve));
  }
}

/** Throws `unauthenticated` if a client asks to act as someone else, or re-authenticates as someone else. */
function assertIdentity(principal: Principal, authorizationId: string, previous: Principal | null): void {
  if (
    authorizationId !== "" && authorizationId !== (principal.kind === "minted" ? principal.subject : ownerOf(principal))
  ) {
    throw new SentinelError("unauthenticated", "The authorization id must be empty or name the token's principal");
  }
  if (previous !== null && (previous.kind !== principal.kind || ownerOf(previous) !== ownerOf(principal))) {
    const detail = `${describePrincipal(previous)} cannot re-authenticate as another principal. Open a new connection`;
    throw new SentinelError("unauthenticated", detail);
  }
}
