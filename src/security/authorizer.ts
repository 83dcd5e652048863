/** Principals and their rights. */
import { SentinelError } from "../base/errors.ts";
import type { Acl, AclRule, Operation, Resource } from "../base/acl_rule.ts";
import { isAllowed } from "./acl.ts";

/** The identity behind a connection or an HTTP request. */
export type Principal =
  | { readonly kind: "anonymous" }
  | { readonly kind: "user"; readonly name: string }
  | { readonly kind: "token"; readonly id: string; readonly name: string };

/** Whose quota counts for it. A token counts for the user of its name. */
export function userOf(principal: Principal): string {
  return principal.kind === "anonymous" ? "ANONYMOUS" : principal.name;
}

/** What a caller may do now: asked at each call, since credentials can end while a connection is open. */
export interface Rights {
  readonly principal: Principal;
  /** Why the caller may do nothing, or null: it has shown no credentials, or they have ended. */
  end(): SentinelError | null;
  /** `name` null: on at least one resource of this type. */
  allows(operation: Operation, resource: Resource, name: string | null): boolean;
  /** Is told what the caller has done that must be found in the log, as "deleted topic orders". */
  readonly noteDone?: (what: string) => void;
}

/** Everything is allowed: to anonymous callers of a broker without a secret, and to the administrator. */
export function allRights(principal: Principal): Rights {
  return { principal, end: () => null, allows: () => true };
}

/** Nothing is allowed, for the reason given. */
export function noRights(reason: SentinelError): Rights {
  return { principal: { kind: "anonymous" }, end: () => reason, allows: () => false };
}

/** What the rules of that moment allow, until `end` says why no longer. */
export function rightsBy(
  rules: () => readonly (AclRule | Acl)[],
  principal: Principal,
  end: () => SentinelError | null,
): Rights {
  return {
    principal,
    end,
    allows: (operation, resource, name) => end() === null && isAllowed(rules(), operation, resource, name),
  };
}

const FORBIDDEN = { topic: "forbidden_topic", group: "forbidden_group", cluster: "forbidden_cluster" } as const;

/** Why a call was refused: it names the operation and the resource that are missing. */
export function refusal(
  rights: Rights,
  operation: Operation,
  resource: Resource,
  name: string | null,
): SentinelError {
  const ended = rights.end();
  if (ended !== null) return ended;
  const which = resource === "cluster" ? "the cluster" : name === null ? `any ${resource}` : `${resource} ${name}`;
  const detail = `${
    describePrincipal(rights.principal)
  } may not do this: it needs the right "${operation}" on ${which}`;
  return new SentinelError(FORBIDDEN[resource], detail);
}

/** As the beginning of a sentence. */
export function describePrincipal(principal: Principal): string {
  if (principal.kind === "anonymous") return "A caller without credentials";
  return principal.kind === "user" ? `User ${principal.name}` : `Token ${principal.name}`;
}
