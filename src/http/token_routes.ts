/** Bearer tokens: make, list, revoke. */
import type { TokenDescription } from "../security/types.ts";
import type { CborInput } from "../cbor/encode_cbor.ts";
import { answer, commonHeaders, type Exchange } from "./exchange.ts";
import type { HttpAppContext, PathParameters } from "./http_app_context.ts";
import { queryReader } from "./query.ts";
import { readChecked } from "./request_body.ts";
import { noQuerySchema } from "./schemas.ts";
import { createTokenBodySchema } from "./token_schemas.ts";

const readNoQuery = queryReader(noQuerySchema);

export async function createToken(app: HttpAppContext, exchange: Exchange): Promise<Response> {
  readNoQuery(exchange.request.url);
  const { name, rules, expiresAt } = await readChecked(app, exchange, createTokenBodySchema);
  const { token, description } = await app.broker.access.createToken({ name, rules, expiresMs: expiresAt });
  return answer(exchange, 201, { ...tokenForm(description), token });
}

export function listTokens(app: HttpAppContext, exchange: Exchange): Response {
  readNoQuery(exchange.request.url);
  return answer(exchange, 200, { tokens: app.broker.access.tokens().map(tokenForm) });
}

export async function revokeToken(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  readNoQuery(exchange.request.url);
  await app.broker.access.revokeToken(path["token"] ?? "");
  return new Response(null, { status: 204, headers: commonHeaders(exchange) });
}

function tokenForm({ id, name, rules, createdMs, expiresMs }: TokenDescription): Record<string, CborInput> {
  return { id, name, rules: rules.map((rule) => ({ ...rule })), createdAt: createdMs, expiresAt: expiresMs };
}
