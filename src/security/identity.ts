/** Stored identities, which let background work run with a principal's current ACLs after its request has ended. */
import { SentinelError } from "../base/errors.ts";
import { ADMIN } from "../sasl/secret_file.ts";
import { aclAuthorizer, allowAll, type Authorizer, denyAll } from "./authorizer.ts";
import type { SecurityStore } from "./security_store.ts";

/** It contains no credentials. It is stored and sent between nodes, so its format must not change. */
export type Identity =
  | { readonly kind: "anonymous" }
  | { readonly kind: "token"; readonly name: string; readonly id: string }
  /** Only a `user` must exist on the broker. `address` is the client's, because ACLs can name a host. */
  | { readonly kind: "user" | "certificate" | "oidc"; readonly name: string; readonly address: string };

export const ADMIN_IDENTITY: Identity = { kind: "user", name: ADMIN, address: "" };

/** Returns null for a minted token, because background work would outlive it. */
export function identityOf({ principal, origin }: Authorizer): Identity | null {
  if (principal.kind === "minted") return null;
  if (principal.kind === "anonymous") return { kind: "anonymous" };
  if (principal.kind === "token") return { kind: "token", name: principal.name, id: principal.id };
  const kind = principal.kind === "user" && origin?.isCertificate === true ? "certificate" : principal.kind;
  return { kind, name: principal.name, address: origin?.address ?? "" };
}

export function isAdmin(identity: Identity): boolean {
  return identity.kind === "user" && identity.name === ADMIN;
}

/** Validates a decoded identity. */
export function isIdentity(value: unknown): value is Identity {
  if (typeof value !== "object" || value === null) return false;
  const { kind, name, id, address } = value as Record<string, unknown>;
  if (kind === "anonymous") return true;
  if (typeof name !== "string") return false;
  if (kind === "token") return typeof id === "string";
  return (kind === "user" || kind === "certificate" || kind === "oidc") && typeof address === "string";
}

/** Returns an authorizer with the identity's current ACLs. It denies everything once the user or token is gone. */
export function authorizerOf(store: SecurityStore, identity: Identity): Authorizer {
  const deny = (detail: string): Authorizer => denyAll(new SentinelError("unauthenticated", detail));
  if (identity.kind === "anonymous") {
    return store.isAuthRequired ? deny("Anonymous clients are no longer allowed") : allowAll(identity);
  }
  if (identity.kind === "token") {
    if (!store.isAuthRequired) return allowAll(identity);
    if (store.notReadyError !== null) return denyAll(store.notReadyError);
    const entry = store.tokenById(identity.id);
    if (entry === undefined) return deny(`Token ${identity.name} was revoked`);
    return aclAuthorizer(() => entry.rules, identity, () => store.validateToken(entry));
  }
  const { kind, name, address } = identity;
  const principal = { kind: kind === "oidc" ? kind : "user", name } as const;
  const origin = { address, isCertificate: kind === "certificate" };
  if (!store.isAuthRequired || isAdmin(identity)) return { ...allowAll(principal), origin };
  const authenticationError = (): SentinelError | null => {
    if (store.notReadyError !== null || kind !== "user") return store.notReadyError;
    return store.userOf(name) === undefined ? new SentinelError("unauthenticated", `User ${name} was removed`) : null;
  };
  const rules = () => kind === "oidc" ? store.rulesOfOidcUser(name, address) : store.rulesOf(name, address);
  return { ...aclAuthorizer(rules, principal, authenticationError), origin };
}
