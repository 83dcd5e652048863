/** Authentication, and administration of users, ACLs, quotas and tokens, over the native protocol. */
import type { Acl, AclFilter, AclRule } from "../../base/acl_rule.ts";
import { SentinelError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Quota, QuotaChange } from "../../base/quota.ts";
import { encodeBase64Url } from "../../bytes/base64.ts";
import type { Platform } from "../../platform/platform.ts";
import {
  authenticateReply,
  type CreateSigningKeyReply,
  createSigningKeyReply,
  type CreateTokenReply,
  createTokenReply,
  deleteAclsReply,
  type ListAclsReply,
  listAclsReply,
  listQuotasReply,
  type ListSigningKeysReply,
  listSigningKeysReply,
  type ListTokensReply,
  listTokensReply,
  type ListUsersReply,
  listUsersReply,
  revokeSigningKeyReply,
} from "../../protocols/native/wire/security_messages.ts";
import { emptyReply } from "../../protocols/native/wire/replies.ts";
import { saltPassword, SCRAM_MECHANISMS, ScramClient } from "../../sasl/scram.ts";
import type { SendRequest } from "./group_client.ts";

/** The platform functions needed to hash a password. */
export type Hashing = Pick<Platform, "random" | "pbkdf2">;

/** The credentials for a broker that requires authentication. */
export type Credentials =
  | { readonly user: string; readonly password: string; readonly platform: Hashing }
  | { readonly token: string };

const MECHANISM = "SCRAM-SHA-256";
const RANDOM_BYTES = 18;

export class SecurityAdmin {
  readonly #request: SendRequest;

  constructor(request: SendRequest) {
    this.#request = request;
  }

  /**
   * Authenticates with SCRAM-SHA-256. Rejects with `unauthenticated`, including when the server signature is invalid.
   */
  async authenticate({ user, password, platform }: Extract<Credentials, { user: string }>): Promise<void> {
    const scram = new ScramClient(
      platform.pbkdf2,
      MECHANISM,
      { user, password },
      encodeBase64Url(randomBytes(platform)),
    );
    const first = await this.#request(
      "authenticate",
      { mechanism: MECHANISM, message: scram.first() },
      authenticateReply,
    );
    const proof = await scram.final(first.message);
    if (proof === null) throw new SentinelError("unauthenticated", "The broker sent an invalid SCRAM message");
    const last = await this.#request("authenticate", { message: proof }, authenticateReply);
    if (!scram.verifyServerFinal(last.message)) {
      throw new SentinelError("unauthenticated", "SCRAM authentication failed: the broker's signature is invalid");
    }
  }

  /** Creates a token, which never expires if `expiresMs` is null. Its secret is returned only once. */
  createToken(
    request: { readonly name: string; readonly rules: readonly AclRule[]; readonly expiresMs: number | null },
  ): Promise<CreateTokenReply> {
    return this.#request(
      "createToken",
      { ...request, rules: request.rules.map((rule) => ({ ...rule })) },
      createTokenReply,
    );
  }

  async tokens(): Promise<ListTokensReply["tokens"]> {
    return (await this.#request("listTokens", {}, listTokensReply)).tokens;
  }

  async revokeToken(id: string): Promise<void> {
    await this.#request("revokeToken", { id }, emptyReply);
  }

  /** Creates a key for minting tokens. Its private half is returned only once. */
  createSigningKey(
    request: { readonly name: string; readonly rules: readonly AclRule[]; readonly maxTtlSeconds: number },
  ): Promise<CreateSigningKeyReply> {
    const rules = request.rules.map((rule) => ({ ...rule }));
    return this.#request("createSigningKey", { ...request, rules }, createSigningKeyReply);
  }

  async signingKeys(): Promise<ListSigningKeysReply["keys"]> {
    return (await this.#request("listSigningKeys", {}, listSigningKeysReply)).keys;
  }

  /** Returns the nodes that could not be reached, which may accept the key until they have caught up. */
  async revokeSigningKey(id: string): Promise<readonly number[]> {
    return (await this.#request("revokeSigningKey", { id }, revokeSigningKeyReply)).unreachableNodes;
  }

  /** Creates a user or changes its password. The password is hashed locally and never sent to the broker. */
  async setPassword(user: string, password: string, platform: Hashing): Promise<void> {
    const iterations = LIMITS.scramIterationsMin;
    const passwords = await Promise.all(SCRAM_MECHANISMS.map(async (mechanism) => {
      const salt = randomBytes(platform);
      const saltedPassword = await saltPassword(platform.pbkdf2, mechanism, password, salt, iterations);
      return { mechanism, iterations, salt, saltedPassword };
    }));
    await this.#request("setPasswords", { user, passwords }, emptyReply);
  }

  async users(): Promise<ListUsersReply["users"]> {
    return (await this.#request("listUsers", {}, listUsersReply)).users;
  }

  async removeUser(user: string): Promise<void> {
    await this.#request("removeUser", { user }, emptyReply);
  }

  /** Creates the ACLs atomically. */
  async createAcls(acls: readonly Acl[]): Promise<void> {
    await this.#request("createAcls", { acls: acls.map((acl) => ({ ...acl })) }, emptyReply);
  }

  acls(filter: AclFilter = {}): Promise<ListAclsReply> {
    return this.#request("listAcls", { filter: { ...filter } }, listAclsReply);
  }

  /** Deletes the ACLs that match any of the filters, and returns them. */
  async deleteAcls(filters: readonly AclFilter[]): Promise<readonly Acl[]> {
    return (await this.#request("deleteAcls", { filters: filters.map((filter) => ({ ...filter })) }, deleteAclsReply))
      .acls;
  }

  /** Applies the changes atomically. */
  async alterQuotas(changes: readonly QuotaChange[]): Promise<void> {
    await this.#request("alterQuotas", { changes: changes.map((change) => ({ ...change })) }, emptyReply);
  }

  async quotas(): Promise<readonly Quota[]> {
    return (await this.#request("listQuotas", {}, listQuotasReply)).quotas;
  }
}

function randomBytes({ random }: Hashing): Uint8Array {
  const bytes = new Uint8Array(RANDOM_BYTES);
  random.fill(bytes);
  return bytes;
}
