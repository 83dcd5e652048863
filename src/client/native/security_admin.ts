/** Signing in, users, ACLs, quotas and tokens over native frames. */
import type { Acl, AclFilter, AclRule } from "../../base/acl_rule.ts";
import { SentinelError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Quota, QuotaChange } from "../../base/quota.ts";
import { encodeBase64Url } from "../../bytes/base64.ts";
import type { Platform } from "../../platform/platform.ts";
import {
  authenticateReply,
  type CreateTokenReply,
  createTokenReply,
  deleteAclsReply,
  type ListAclsReply,
  listAclsReply,
  listQuotasReply,
  type ListTokensReply,
  listTokensReply,
  type ListUsersReply,
  listUsersReply,
} from "../../protocols/native/wire/security_messages.ts";
import { emptyReply } from "../../protocols/native/wire/replies.ts";
import { saltPassword, SCRAM_MECHANISMS, ScramClient } from "../../sasl/scram.ts";
import type { Ask } from "./group_client.ts";

/** What hashing a password takes. */
export type Hashing = Pick<Platform, "random" | "pbkdf2">;

/** How a client says who it is, where the broker asks. */
export type Credentials =
  | { readonly user: string; readonly password: string; readonly platform: Hashing }
  | { readonly token: string };

const MECHANISM = "SCRAM-SHA-256";
const RANDOM_BYTES = 18;

export class SecurityAdmin {
  readonly #ask: Ask;

  constructor(ask: Ask) {
    this.#ask = ask;
  }

  /** Fails with `unauthenticated`, also when the broker does not prove that it knows the user. */
  async openSaslSession({ user, password, platform }: Extract<Credentials, { user: string }>): Promise<void> {
    const scram = new ScramClient(
      platform.pbkdf2,
      MECHANISM,
      { user, password },
      encodeBase64Url(randomBytes(platform)),
    );
    const first = await this.#ask("authenticate", { mechanism: MECHANISM, message: scram.first() }, authenticateReply);
    const proof = await scram.final(first.message);
    if (proof === null) throw new SentinelError("unauthenticated", "The broker's answer is none of SCRAM's");
    const last = await this.#ask("authenticate", { message: proof }, authenticateReply);
    if (!scram.verifyServerFinal(last.message)) {
      throw new SentinelError("unauthenticated", "The broker does not know this user, and only says that it does");
    }
  }

  /** `expiresMs` null: it has no end. The token is told this once. */
  createToken(
    asked: { readonly name: string; readonly rules: readonly AclRule[]; readonly expiresMs: number | null },
  ): Promise<CreateTokenReply> {
    return this.#ask("createToken", { ...asked, rules: asked.rules.map((rule) => ({ ...rule })) }, createTokenReply);
  }

  async tokens(): Promise<ListTokensReply["tokens"]> {
    return (await this.#ask("listTokens", {}, listTokensReply)).tokens;
  }

  async revokeToken(id: string): Promise<void> {
    await this.#ask("revokeToken", { id }, emptyReply);
  }

  /** Makes a user or changes its password, which is hashed here: the broker never sees it. */
  async setPassword(user: string, password: string, platform: Hashing): Promise<void> {
    const iterations = LIMITS.scramIterationsMin;
    const passwords = await Promise.all(SCRAM_MECHANISMS.map(async (mechanism) => {
      const salt = randomBytes(platform);
      const saltedPassword = await saltPassword(platform.pbkdf2, mechanism, password, salt, iterations);
      return { mechanism, iterations, salt, saltedPassword };
    }));
    await this.#ask("setPasswords", { user, passwords }, emptyReply);
  }

  async users(): Promise<ListUsersReply["users"]> {
    return (await this.#ask("listUsers", {}, listUsersReply)).users;
  }

  async removeUser(user: string): Promise<void> {
    await this.#ask("removeUser", { user }, emptyReply);
  }

  /** Makes all of them, or none. */
  async createAcls(acls: readonly Acl[]): Promise<void> {
    await this.#ask("createAcls", { acls: acls.map((acl) => ({ ...acl })) }, emptyReply);
  }

  acls(filter: AclFilter = {}): Promise<ListAclsReply> {
    return this.#ask("listAcls", { filter: { ...filter } }, listAclsReply);
  }

  /** Removes what any of the filters finds, and says what that was. */
  async deleteAcls(filters: readonly AclFilter[]): Promise<readonly Acl[]> {
    return (await this.#ask("deleteAcls", { filters: filters.map((filter) => ({ ...filter })) }, deleteAclsReply)).acls;
  }

  /** Makes all of these changes, or none. */
  async alterQuotas(changes: readonly QuotaChange[]): Promise<void> {
    await this.#ask("alterQuotas", { changes: changes.map((change) => ({ ...change })) }, emptyReply);
  }

  async quotas(): Promise<readonly Quota[]> {
    return (await this.#ask("listQuotas", {}, listQuotasReply)).quotas;
  }
}

function randomBytes({ random }: Hashing): Uint8Array {
  const bytes = new Uint8Array(RANDOM_BYTES);
  random.fill(bytes);
  return bytes;
}
