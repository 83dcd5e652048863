import { z } from "zod";
import { aclFilterSchema, aclSchema, aclsSchema } from "../base/acl_rule.ts";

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
