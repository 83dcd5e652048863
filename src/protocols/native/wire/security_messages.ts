/** Payload schemas for authentication, users, ACLs, quotas and tokens (native protocol, version 1). */
import { z } from "zod";
import { aclFilterSchema, aclRuleSchema, aclRulesSchema, aclSchema, aclsSchema } from "../../../base/acl_rule.ts";
import { LIMITS } from "../../../base/limits.ts";
import { quotaChangesSchema, quotaSchema } from "../../../base/quota.ts";
import { SCRAM_MECHANISMS, type ScramMechanism } from "../../../sasl/scram.ts";
import { byteString, expected, integer, text } from "./fields.ts";

const scramMechanism = z.enum(SCRAM_MECHANISMS as [ScramMechanism], { error: expected("a SCRAM mechanism") });
const time = integer(0, Number.MAX_SAFE_INTEGER);

/** A SASL message. The first message of an exchange also specifies the mechanism. */
export const authenticateRequest = z.object({ mechanism: text.optional(), message: byteString });
export const authenticateReply = z.object({ message: byteString });

/** A null `expiresMs` creates a token that never expires. */
export const createTokenRequest = z.object({ name: text, rules: aclRulesSchema, expiresMs: time.nullable() });
const tokenDescription = z.lazy(() =>
  z.object({
    id: text,
    name: text,
    rules: z.array(aclRuleSchema),
    createdMs: time,
    expiresMs: time.nullable(),
  })
);
export const createTokenReply = z.object({ token: text, description: tokenDescription });

export const listTokensRequest = z.object({});
export const listTokensReply = z.object({ tokens: z.array(tokenDescription) });

export const revokeTokenRequest = z.object({ id: text });

export const createSigningKeyRequest = z.lazy(() =>
  z.object({ name: text, rules: aclRulesSchema, maxTtlSeconds: integer(1, LIMITS.mintedTtlSecondsMax) })
);
const signingKeyDescription = z.lazy(() =>
  z.object({ id: text, name: text, rules: z.array(aclRuleSchema), maxTtlSeconds: time, createdMs: time })
);
export const createSigningKeyReply = z.lazy(() => z.object({ key: text, description: signingKeyDescription }));

export const listSigningKeysRequest = z.object({});
export const listSigningKeysReply = z.lazy(() => z.object({ keys: z.array(signingKeyDescription) }));

export const revokeSigningKeyRequest = z.object({ id: text });
/** The nodes that may accept the key until they have caught up. */
export const revokeSigningKeyReply = z.lazy(() => z.object({ unreachableNodes: z.array(z.number()) }));

export const setPasswordsRequest = z.lazy(() =>
  z.object({
    user: text,
    passwords: z.array(z.object({
      mechanism: scramMechanism,
      iterations: integer(1, LIMITS.scramIterationsMax),
      salt: byteString,
      saltedPassword: byteString,
    })).max(SCRAM_MECHANISMS.length),
  })
);

export const listUsersRequest = z.object({});
export const listUsersReply = z.lazy(() =>
  z.object({
    users: z.array(z.object({
      name: text,
      credentials: z.array(z.object({ mechanism: scramMechanism, iterations: time })),
    })),
  })
);

export const removeUserRequest = z.object({ user: text });

export const createAclsRequest = z.object({ acls: aclsSchema });

export const listAclsRequest = z.object({ filter: aclFilterSchema.default({}) });
/** `aclsEnforced` is true if users are restricted to what ACLs allow, which starts when the first ACL is created. */
export const listAclsReply = z.lazy(() => z.object({ acls: z.array(aclSchema), aclsEnforced: z.boolean() }));

/** An ACL that matches several filters appears in the reply only once. */
export const deleteAclsRequest = z.lazy(() =>
  z.object({ filters: z.array(aclFilterSchema).min(1).max(LIMITS.aclChangesMax) })
);
export const deleteAclsReply = z.object({ acls: z.array(aclSchema) });

export const alterQuotasRequest = z.object({ changes: quotaChangesSchema });

export const listQuotasRequest = z.object({});
export const listQuotasReply = z.object({ quotas: z.array(quotaSchema) });

export type AuthenticateReply = z.output<typeof authenticateReply>;
export type CreateTokenReply = z.output<typeof createTokenReply>;
export type ListTokensReply = z.output<typeof listTokensReply>;
export type CreateSigningKeyReply = z.output<typeof createSigningKeyReply>;
export type ListSigningKeysReply = z.output<typeof listSigningKeysReply>;
export type SetPasswordsRequest = z.output<typeof setPasswordsRequest>;
export type ListUsersReply = z.output<typeof listUsersReply>;
export type ListAclsReply = z.output<typeof listAclsReply>;
export type DeleteAclsReply = z.output<typeof deleteAclsReply>;
export type ListQuotasReply = z.output<typeof listQuotasReply>;
