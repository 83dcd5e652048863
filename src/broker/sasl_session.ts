/** How one connection signs in by SASL, whatever protocol carries the messages. */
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

/** What the sign-ins of all connections share. */
export interface SignInServices {
  readonly gate: Authenticator;
  readonly clock: Clock;
  readonly random: Random;
}

interface Exchange {
  /** The reply, and who has signed in with this message; null: refused. */
  take(message: Uint8Array): Promise<{ readonly reply: Uint8Array; readonly user: string | null } | null>;
}

/** What a listener knows of a connection before it has sent anything. */
export interface ConnectionInfo {
  /** `host:port` of the client. */
  readonly peer: string;
  /** It is encrypted, or does not leave this machine. */
  readonly isPrivate: boolean;
  /** The name in its checked client certificate: it has signed in by that. Null: it has shown none. */
  readonly certificateName: string | null;
}

export class SaslSession {
  /** Passwords in plain text are taken only where nobody can read them on the way. */
  readonly mechanisms: readonly string[];
  readonly #services: SignInServices;
  readonly #address: string;
  #broker: CallerDispatcher;
  #exchange: Exchange | null = null;
  #isDone = false;
  #hasSignedIn = false;

  constructor(services: SignInServices, { peer, isPrivate, certificateName }: ConnectionInfo) {
    this.#services = services;
    this.#address = addressOfPeer(peer);
    const { gate } = services;
    this.#broker = certificateName === null ? gate.anonymous : gate.byCertificate(certificateName, this.#address);
    this.#isDone = certificateName !== null;
    this.mechanisms = [...SCRAM_MECHANISMS, ...(isPrivate ? ["PLAIN"] : [])];
  }

  /** The broker as this connection may use it now. */
  get broker(): CallerDispatcher {
    return this.#broker;
  }

  get isDone(): boolean {
    return this.#isDone;
  }

  /** Once for each connection. One whose certificate has said who it is may still become somebody else: an administrator. */
  get canStart(): boolean {
    return !this.#hasSignedIn;
  }

  /** Begins an exchange; false: the mechanism is not one of `mechanisms`. */
  begin(mechanism: string): boolean {
    if (!this.mechanisms.includes(mechanism)) return false;
    this.#exchange = mechanism === "PLAIN" ? this.#plain() : this.#scram(mechanism as ScramMechanism);
    return true;
  }

  /**
   * The reply to a message of the client. A refusal is `unauthenticated`, comes late, and ends the exchange; its text does
   * not say whether the user exists.
   */
  async take(message: Uint8Array): Promise<Uint8Array> {
    const exchange = this.#exchange;
    this.#exchange = null;
    const answer = exchange === null ? null : await exchange.take(message);
    if (answer === null) {
      await this.#pause(LIMITS.authFailureDelayMs);
      throw new SentinelError("unauthenticated", "The user or the password is wrong");
    }
    if (answer.user === null) {
      this.#exchange = exchange;
    } else {
      this.#broker = this.#services.gate.byUser(answer.user, this.#address);
      this.#isDone = this.#hasSignedIn = true;
    }
    return answer.reply;
  }

  /** Signs in by a token, at once. Fails with `unauthenticated`. */
  async takeToken(token: string): Promise<void> {
    try {
      this.#broker = this.#services.gate.byToken(token);
      this.#isDone = this.#hasSignedIn = true;
    } catch (thrown) {
      await this.#pause(LIMITS.authFailureDelayMs);
      throw thrown;
    }
  }

  #scram(mechanism: ScramMechanism): Exchange {
    const { gate, random } = this.#services;
    const nonce = new Uint8Array(NONCE_BYTES);
    random.fill(nonce);
    const server = new ScramServer(
      mechanism,
      encodeBase64Url(nonce),
      (user) => gate.scramCredential(mechanism, user),
    );
    return { take: (message) => Promise.resolve(server.evaluate(message)) };
  }

  /** RFC 4616: whom to act for, the user and the password, with a zero byte between. */
  #plain(): Exchange {
    return {
      take: async (message) => {
        const [onBehalfOf, user, password, ...more] = (decodeUtf8(message) ?? "").split("\0");
        if (user === undefined || user === "" || password === undefined || more.length > 0) return null;
        if (password.length > LIMITS.passwordCharsMax || (onBehalfOf !== "" && onBehalfOf !== user)) return null;
        const isRight = await this.#services.gate.checkPassword(user, password);
        return isRight ? { reply: new Uint8Array(0), user } : null;
      },
    };
  }

  #pause(durationMs: number): Promise<void> {
    return new Promise((resolve) => void this.#services.clock.after(durationMs, resolve));
  }
}
