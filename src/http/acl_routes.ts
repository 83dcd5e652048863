/** Routes that create, list and delete ACLs. */
import { z } from "zod";
import { type Acl, aclFilterSchema, aclSchema, aclsSchema, validateRules } from "../base/acl_rule.ts";
import { SentinelError } from "../base/errors.ts";
import type { CborInput } from "../cbor/encode_cbor.ts";
import { commonHeaders, type Exchange, respond } from "./exchange.ts";
import type { HttpAppContext } from "./http_app_context.ts";
import { queryReader } from "./query.ts";
import { readValidated } from "./request_body.ts";
import { noQuerySchema } from "./schemas.ts";

const namedAclSchema = aclSchema.meta({ id: "Acl" });

export const createAclsBodySchema = z.strictObject({ acls: aclsSchema });

/** An ACL matches the filter if it matches every parameter that is given. */
export const aclQuerySchema = aclFilterSchema;

export const aclListSchema = z.lazy(() =>
  z.object({
    acls: z.array(namedAclSchema),
    aclsEnforced: z.boolean().describe(
      "Whether ACLs are enforced for users. Becomes true when the first ACL is created",
    ),
  })
);

export const deletedAclsSchema = z.object({ acls: z.array(namedAclSchema) });

const readNoQuery = queryReader(noQuerySchema);
const readFilter = queryReader(aclQuerySchema);

export async function createAcls(app: HttpAppContext, exchange: Exchange): Promise<Response> {
  readNoQuery(exchange.request.url);
  const { acls } = await readValidated(app, exchange, createAclsBodySchema);
  validateRules(acls);
  await app.broker.security.createAcls(acls);
  return new Response(null, { status: 204, headers: commonHeaders(exchange) });
}

export function listAcls(app: HttpAppContext, exchange: Exchange): Response {
  const { acls, aclsEnforced } = app.broker.security.acls(readFilter(exchange.request.url));
  return respond(exchange, 200, { acls: acls.map(encodeAcl), aclsEnforced });
}

export async function deleteAcls(app: HttpAppContext, exchange: Exchange): Promise<Response> {
  const filter = readFilter(exchange.request.url);
  if (Object.keys(filter).length === 0) {
    throw new SentinelError("invalid_parameter", "Deleting ACLs requires a filter, for example ?principal=User:app");
  }
  const [removed = []] = await app.broker.security.deleteAcls([filter]);
  return respond(exchange, 200, { acls: removed.map(encodeAcl) });
}

function encodeAcl(acl: Acl): Record<string, CborInput> {
  return { ...acl };
}
