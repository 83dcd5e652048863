/**
 * Fallbacks for invalid user, token, ACL and quota records in the metadata log. Skipping such a record could leave a
 * deny ACL unenforced or an old password valid, so it is replaced by records that grant no more access than it could
 * have. They are ordinary records: snapshots keep them, and the administrator can list and undo them.
 */
import { aclSchema, ANY_NAME, CLUSTER, EVERY_USER, RESOURCES } from "../base/acl_rule.ts";
import type { MetadataRecord } from "../metadata/metadata_log.ts";
import { aclRecord } from "./security_table.ts";

/** What a node applies instead of an invalid metadata record. */
export interface Fallback {
  readonly records: readonly MetadataRecord[];
  /** A sentence for the broker's log. */
  readonly consequence: string;
}

/** Returns null for other record types, and for a user or token record that does not identify its subject. */
export function failClosed({ type, id, name, principal, permission }: MetadataRecord): Fallback | null {
  if (type === "user" && typeof name === "string") {
    const consequence = `User ${
      JSON.stringify(name.slice(0, 100))
    } is removed; set a password to create the user again`;
    return { records: [{ type, name, removed: true }], consequence };
  }
  if ((type === "token" || type === "signing_key") && typeof id === "string") {
    return {
      records: [{ type, id, removed: true }],
      consequence: `${type === "token" ? "Token" : "Signing key"} ${JSON.stringify(id.slice(0, 100))} is revoked`,
    };
  }
  if (type === "quota") {
    return { records: [], consequence: "The record is skipped, and the previous quotas still apply" };
  }
  if (type !== "acl") return null;
  if (permission === "allow") return { records: [], consequence: "The allow ACL is skipped" };
  const denied = aclSchema.unwrap().shape.principal.safeParse(principal).data ?? EVERY_USER;
  const denial = {
    principal: denied,
    host: ANY_NAME,
    permission: "deny",
    operation: "all",
    pattern: "literal",
  } as const;
  return {
    records: RESOURCES.map((resource) =>
      aclRecord({ ...denial, resource, name: resource === "cluster" ? CLUSTER : ANY_NAME })
    ),
    consequence: `It may be a deny ACL, so deny-all ACLs for ${JSON.stringify(denied)} replace it. Review and remove ` +
      "them as the administrator with sentinel acls",
  };
}
