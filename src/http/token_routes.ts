/** Routes that create, list and revoke bearer tokens. */
import { z } from "zod";
import { aclRuleSchema, aclRulesSchema, validateRules } from "../base/acl_rule.ts";
import { LIMITS } from "../base/limits.ts";
import type { CborInput } from "../cbor/encode_cbor.ts";
import type { TokenDescription } from "../security/types.ts";
import { commonHeaders, type Exchange, respond } from "./exchange.ts";
import type { HttpAppContext, PathParameters } from "./http_app_context.ts";
import { queryReader } from "./query.ts";
import { readValidated } from "./request_body.ts";
import { noQuerySchema } from "./schemas.ts";

const time = z.number().int().min(0);
export const ruleSchema = aclRuleSchema.meta({ id: "AclRule" });

export const createTokenBodySchema = z.lazy(() =>
  z.strictObject({
    name: z.string().min(1).max(LIMITS.userNameCharsMax).describe("A display name, not necessarily unique"),
    rules: aclRulesSchema.min(1).describe("Kafka ACL rules. Deny takes precedence, and anything not allowed is denied"),
    expiresAt: time.nullable().default(null).describe("Unix time in milliseconds, or null for no expiry"),
  })
);

const tokenSchema = z.lazy(() =>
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
    token: z.string().describe("The secret to send as Authorization: Bearer. Returned only once"),
  }).meta({ id: "CreatedToken" })
);

export const tokenListSchema = z.object({ tokens: z.array(tokenSchema) });

const readNoQuery = queryReader(noQuerySchema);

export async function createToken(app: HttpAppContext, exchange: Exchange): Promise<Response> {
  readNoQuery(exchange.request.url);
  const { name, rules, expiresAt } = await readValidated(app, exchange, createTokenBodySchema);
  validateRules(rules);
  const { token, description } = await app.broker.security.createToken({ name, rules, expiresMs: expiresAt });
  return respond(exchange, 201, { ...encodeToken(description), token });
}

export function listTokens(app: HttpAppContext, exchange: Exchange): Response {
  readNoQuery(exchange.request.url);
  return respond(exchange, 200, { tokens: app.broker.security.tokens().map(encodeToken) });
}

export async function revokeToken(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  readNoQuery(exchange.request.url);
  await app.broker.security.revokeToken(path["token"] ?? "");
  return new Response(null, { status: 204, headers: commonHeaders(exchange) });
}

function encodeToken({ id, name, rules, createdMs, expiresMs }: TokenDescription): Record<string, CborInput> {
  return { id, name, rules: rules.map((rule) => ({ ...rule })), createdAt: createdMs, expiresAt: expiresMs };
}
