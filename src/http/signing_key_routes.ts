/** Routes that create, list and revoke the keys with which applications mint tokens. */
import { z } from "zod";
import { aclRulesSchema } from "../base/acl_rule.ts";
import { LIMITS } from "../base/limits.ts";
import type { CborInput } from "../cbor/encode_cbor.ts";
import type { SigningKeyDescription } from "../security/types.ts";
import { type Exchange, respond } from "./exchange.ts";
import type { HttpAppContext, PathParameters } from "./http_app_context.ts";
import { queryReader } from "./query.ts";
import { readValidated } from "./request_body.ts";
import { noQuerySchema } from "./schemas.ts";
import { ruleSchema } from "./token_routes.ts";

export const createSigningKeyBodySchema = z.lazy(() =>
  z.strictObject({
    name: z.string().min(1).max(LIMITS.userNameCharsMax).describe("Keys with the same name share quotas and limits"),
    rules: aclRulesSchema.min(1).describe("The most that the key's tokens can do. Cluster rules are not allowed"),
    maxTtlSeconds: z.number().int().min(1).max(LIMITS.mintedTtlSecondsMax).default(LIMITS.mintedTtlSecondsDefault)
      .describe("Tokens that expire later than this many seconds from now are rejected"),
  })
);

const signingKeySchema = z.lazy(() =>
  z.object({
    id: z.string().describe("The kid header of the key's tokens"),
    name: z.string(),
    rules: z.array(ruleSchema),
    maxTtlSeconds: z.number().int(),
    createdAt: z.number().int().describe("Unix time in milliseconds"),
  }).meta({ id: "SigningKey" })
);

export const createdSigningKeySchema = z.lazy(() =>
  signingKeySchema.unwrap().extend({
    key: z.string().describe("The private key for mintToken. Returned only once"),
  }).meta({ id: "CreatedSigningKey" })
);

export const signingKeyListSchema = z.lazy(() => z.object({ keys: z.array(signingKeySchema) }));

export const revokedSigningKeySchema = z.lazy(() =>
  z.object({
    unreachableNodes: z.array(z.number().int()).describe("Nodes that may accept the key until they have caught up"),
  })
);

const readNoQuery = queryReader(noQuerySchema);

export async function createSigningKey(app: HttpAppContext, exchange: Exchange): Promise<Response> {
  readNoQuery(exchange.request.url);
  const request = await readValidated(app, exchange, createSigningKeyBodySchema);
  const { key, description } = await app.broker.security.createSigningKey(request);
  return respond(exchange, 201, { ...encodeKey(description), key });
}

export function listSigningKeys(app: HttpAppContext, exchange: Exchange): Response {
  readNoQuery(exchange.request.url);
  return respond(exchange, 200, { keys: app.broker.security.signingKeys().map(encodeKey) });
}

export async function revokeSigningKey(
  app: HttpAppContext,
  exchange: Exchange,
  path: PathParameters,
): Promise<Response> {
  readNoQuery(exchange.request.url);
  return respond(exchange, 200, {
    unreachableNodes: [...await app.broker.security.revokeSigningKey(path["id"] ?? "")],
  });
}

function encodeKey({ id, name, rules, maxTtlSeconds, createdMs }: SigningKeyDescription): Record<string, CborInput> {
  return { id, name, rules: rules.map((rule) => ({ ...rule })), maxTtlSeconds, createdAt: createdMs };
}
