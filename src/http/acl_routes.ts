/** ACLs of users: make, list, remove. */
import { z } from "zod";
import { type Acl, aclFilterSchema, aclSchema, aclsSchema } from "../base/acl_rule.ts";
import { SentinelError } from "../base/errors.ts";
import type { CborInput } from "../cbor/encode_cbor.ts";
import { commonHeaders, type Exchange, respond } from "./exchange.ts";
import type { HttpAppContext } from "./http_app_context.ts";
import { queryReader } from "./query.ts";
import { readChecked } from "./request_body.ts";
import { noQuerySchema } from "./schemas.ts";

const namedAclSchema = aclSchema.meta({ id: "Acl" });

export const createAclsBodySchema = z.strictObject({ acls: aclsSchema });

/** Each parameter is one that the ACL must have. */
export const aclQuerySchema = aclFilterSchema;

export const aclListSchema = z.lazy(() =>
  z.object({
    acls: z.array(namedAclSchema),
    usersNeedAcls: z.boolean().describe(
      "Whether users may do only what ACLs allow: so it is since the first one was made",
    ),
  })
);

export const deletedAclsSchema = z.object({ acls: z.array(namedAclSchema) });

const readNoQuery = queryReader(noQuerySchema);
const readFilter = queryReader(aclQuerySchema);

export async function createAcls(app: HttpAppContext, exchange: Exchange): Promise<Response> {
  readNoQuery(exchange.request.url);
  const { acls } = await readChecked(app, exchange, createAclsBodySchema);
  await app.broker.access.createAcls(acls);
  return new Response(null, { status: 204, headers: commonHeaders(exchange) });
}

export function listAcls(app: HttpAppContext, exchange: Exchange): Response {
  const { acls, usersNeedAcls } = app.broker.access.acls(readFilter(exchange.request.url));
  return respond(exchange, 200, { acls: acls.map(aclForm), usersNeedAcls });
}

export async function deleteAcls(app: HttpAppContext, exchange: Exchange): Promise<Response> {
  const filter = readFilter(exchange.request.url);
  if (Object.keys(filter).length === 0) {
    throw new SentinelError("invalid_parameter", "Say which ACLs to remove, for example ?principal=User:app");
  }
  const [removed = []] = await app.broker.access.deleteAcls([filter]);
  return respond(exchange, 200, { acls: removed.map(aclForm) });
}

function aclForm(acl: Acl): Record<string, CborInput> {
  return { ...acl };
}
