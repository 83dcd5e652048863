import type { Authorizer } from "../../src/security/authorizer.ts";

/** Returns an authorizer that allows everything and records each check as a string such as `write topic`. */
export function recordingAuthorizer(): Authorizer & { readonly checked: Set<string> } {
  const checked = new Set<string>();
  return {
    checked,
    principal: { kind: "user", name: "test" },
    authenticationError: () => null,
    allows(operation, resource) {
      checked.add(`${operation} ${resource}`);
      return true;
    },
  };
}
