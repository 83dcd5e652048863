import { z } from "zod";
import { aclRuleSchema, aclRulesSchema } from "../base/acl_rule.ts";
import { LIMITS } from "../base/limits.ts";

const time = z.number().int().min(0);
const ruleSchema = aclRuleSchema.meta({ id: "AclRule" });

export const createTokenBodySchema = z.lazy(() =>
  z.strictObject({
    name: z.string().min(1).max(LIMITS.userNameCharsMax).describe("For people; several tokens may have one name"),
    rules: aclRulesSchema.min(1).describe("Kafka's ACLs; a deny wins, and what no rule allows is refused"),
    expiresAt: time.nullable().default(null).describe("Milliseconds since 1970; null: no end"),
  })
);

export const tokenSchema = z.lazy(() =>
  z.object({
    id: z.string(),
    name: z.string(),
    rules: z.array(ruleSchema),
    createdAt: time,
    expiresAt: time.nullable(),
  }).meta({ id: "Token" })
);

export const createdTokenSchema = z.lazy(() =>
  tokenSchema.unwrap().extend({
    token: z.string().describe("What the caller sends as Authorization: Bearer. It is told this once"),
  }).meta({ id: "CreatedToken" })
);

export const tokenListSchema = z.object({ tokens: z.array(tokenSchema) });
