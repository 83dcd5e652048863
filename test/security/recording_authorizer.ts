import type { Authorizer } from "../../src/security/authorizer.ts";

/** Rights that allow everything and remember what was asked for, as `write topic`. */
export function recordingRights(): Authorizer & { readonly asked: Set<string> } {
  const asked = new Set<string>();
  return {
    asked,
    principal: { kind: "user", name: "test" },
    end: () => null,
    allows(operation, resource) {
      asked.add(`${operation} ${resource}`);
      return true;
    },
  };
}
