/** Authenticates one connection with SASL or a token, independently of the protocol that carries the messages. */
import { SentinelError } from "../base/errors.ts";
import { addressOfPeer } from "../base/ip_address.ts";
import { LIMITS } from "../base/limits.ts";
import { encodeBase64Url } from "../bytes/base64.ts";
import { decodeUtf8 } from "../bytes/utf8.ts";
import type { Clock } from "../platform/clock.ts";
import type { Random } from "../platform/random.ts";
import { SCRAM_MECHANISMS, type ScramMechanism, ScramServer } from "../sasl/scram.ts";
import type { CallerDispatcher } from "./dispatcher.ts";
import type { Authenticator } from "./authenticator.ts";

const NONCE_BYTES = 18;

/** The services that the SASL sessions of all connections share. */
export interface SaslServices {
  readonly authenticator: Authenticator;
  readonly clock: Clock;
  readonly random: Random;
}

interface Exchange {
  /** Returns the reply and, once the exchange is complete, the authenticated user. Returns null if authentication fails. */
  evaluate(message: Uint8Array): Promise<{ readonly reply: Uint8Array; readonly user: string | null } | null>;
}

/** What a listener knows about a connection before the client has sent anything. */
export interface ConnectionInfo {
  /** `host:port` of the client. */
  readonly peer: string;
  /** Whether the connection is encrypted or stays on this host. */
  readonly isPrivate: boolean;
  /** The name in the verified client certificate, which authenticates the connection. Null if there is no certificate. */
  readonly certificateName: string | null;
}

export class SaslSession {
  /** The mechanisms on offer. PLAIN is included only on private connections, because it sends the password in cleartext. */
  readonly mechanisms: readonly string[];
  readonly #services: SaslServices;
  readonly #address: string;
  #broker: CallerDispatcher;
  #exchange: Exchange | null = null;
  #isAuthenticated = false;
  #hasAuthenticated = false;

  constructor(services: SaslServices, { peer, isPrivate, certificateName }: ConnectionInfo) {
    this.#services = services;
    this.#address = addressOfPeer(peer);
    const { authenticator } = services;
    this.#broker = certificateName === null
      ? authenticator.anonymous
      : authenticator.byCertificate(certificateName, this.#address);
    this.#isAuthenticated = certificateName !== null;
    this.mechanisms = [...SCRAM_MECHANISMS, ...(isPrivate ? ["PLAIN"] : [])];
  }

  /** The broker with the permissions that this connection currently has. */
  get broker(): CallerDispatcher {
    return this.#broker;
  }

  get isAuthenticated(): boolean {
    return this.#isAuthenticated;
  }

  /** A connection authenticates only once. One that presented a certificate may still do so, for example as the administrator. */
  get canStart(): boolean {
    return !this.#hasAuthenticated;
  }

  /** Starts an exchange. Returns false if the mechanism is not one of `mechanisms`. */
  begin(mechanism: string): boolean {
    if (!this.mechanisms.includes(mechanism)) return false;
    this.#exchange = mechanism === "PLAIN" ? this.#plain() : this.#scram(mechanism as ScramMechanism);
    return true;
  }

  /**
   * Returns the reply to a client message. A failure ends the exchange and throws `unauthenticated` after a delay. The
   * error does not reveal whether the user exists.
   */
  async evaluate(message: Uint8Array): Promise<Uint8Array> {
    const exchange = this.#exchange;
    this.#exchange = null;
    const step = exchange === null ? null : await exchange.evaluate(message);
    if (step === null) {
      await this.#delay(LIMITS.authFailureDelayMs);
      throw new SentinelError("unauthenticated", "Invalid username or password");
    }
    if (step.user === null) {
      this.#exchange = exchange;
    } else {
      this.#broker = this.#services.authenticator.byUser(step.user, this.#address);
      this.#isAuthenticated = this.#hasAuthenticated = true;
    }
    return step.reply;
  }

  /** Authenticates with a token in a single step. Fails with `unauthenticated` after a delay. */
  async authenticateWithToken(token: string): Promise<void> {
    try {
      this.#broker = this.#services.authenticator.byToken(token);
      this.#isAuthenticated = this.#hasAuthenticated = true;
    } catch (thrown) {
      await this.#delay(LIMITS.authFailureDelayMs);
      throw thrown;
    }
  }

  #scram(mechanism: ScramMechanism): Exchange {
    const { authenticator, random } = this.#services;
    const nonce = new Uint8Array(NONCE_BYTES);
    random.fill(nonce);
    const server = new ScramServer(
      mechanism,
      encodeBase64Url(nonce),
      (user) => authenticator.scramCredential(mechanism, user),
    );
    return { evaluate: (message) => Promise.resolve(server.evaluate(message)) };
  }

  /** The PLAIN message (RFC 4616) has the authorization identity, the user and the password, separated by zero bytes. */
  #plain(): Exchange {
    return {
      evaluate: async (message) => {
        const [authorizationId, user, password, ...more] = (decodeUtf8(message) ?? "").split("\0");
        if (user === undefined || user === "" || password === undefined || more.length > 0) return null;
        if (password.length > LIMITS.passwordCharsMax || (authorizationId !== "" && authorizationId !== user)) {
          return null;
        }
        const isValid = await this.#services.authenticator.checkPassword(user, password);
        return isValid ? { reply: new Uint8Array(0), user } : null;
      },
    };
  }

  #delay(durationMs: number): Promise<void> {
    return new Promise((resolve) => void this.#services.clock.after(durationMs, resolve));
  }
}
