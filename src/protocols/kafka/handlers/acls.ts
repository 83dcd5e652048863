/**
 * DescribeAcls, CreateAcls, DeleteAcls (API 29 to 31). Faults in Kafka's order and words (AclApis, AclControlManager). A
 * broker without a secret answers as a Kafka without an authorizer.
 */
import { type Acl, type AclFilter, aclSchema, CLUSTER } from "../../../base/acl_rule.ts";
import { SentinelError } from "../../../base/errors.ts";
import { LIMITS } from "../../../base/limits.ts";
import { fromCode, OPERATION_WORDS, PATTERN_WORDS, PERMISSION_WORDS, RESOURCE_WORDS, toCode } from "../acl_codes.ts";
import type { Fault } from "../admin_error.ts";
import { CloseConnection, defineHandler } from "../handler.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import { createAclsApi, type CreateAclsRequest } from "../wire/messages/create_acls.ts";
import { deleteAclsApi, type DeleteAclsRequest } from "../wire/messages/delete_acls.ts";
import {
  describeAclsApi,
  type DescribeAclsRequest,
  type DescribeAclsResponse,
} from "../wire/messages/describe_acls.ts";

type Creation = CreateAclsRequest["creations"][number];
type Filter = DeleteAclsRequest["filters"][number] | DescribeAclsRequest;

const NONE: Fault = { errorCode: KAFKA_ERRORS.NONE, errorMessage: null };
/** Kafka does not read a request that says that it has a word of the future. */
const UNREADABLE = new CloseConnection("A request about ACLs has an unknown type");
const DISABLED = "No Authorizer is configured";

export const describeAclsHandler = defineHandler(describeAclsApi, {
  handle(request, { broker }) {
    if (isUnreadable(request)) return UNREADABLE;
    const filter = filterOf(request);
    // Also asked where nothing can be found: whether there are ACLs comes before what is wrong with the filter.
    const { acls } = broker.access.acls(filter ?? {});
    return { throttleTimeMs: 0, ...NONE, resources: byResource(filter === null ? [] : acls) };
  },
  fail: (_request, { errorCode, errorMessage }) => {
    const isDisabled = errorCode === KAFKA_ERRORS.SECURITY_DISABLED;
    const text = isDisabled ? `${DISABLED} on the broker` : errorMessage;
    return { throttleTimeMs: 0, errorCode, errorMessage: text, resources: [] };
  },
});

export const createAclsHandler = defineHandler(createAclsApi, {
  async handle({ creations }, { broker }) {
    if (creations.some(isUnreadableCreation)) return UNREADABLE;
    assertFewEnough(creations);
    const checked = creations.map(aclOf);
    // Also where none is left: whether the caller may do this at all comes before what is wrong with it.
    await broker.access.createAcls(checked.filter((each) => "principal" in each));
    return { throttleTimeMs: 0, results: checked.map((each) => ("principal" in each ? NONE : each)) };
  },
  fail: ({ creations }, error) => ({ throttleTimeMs: 0, results: creations.map(() => disabledOr(error)) }),
});

export const deleteAclsHandler = defineHandler(deleteAclsApi, {
  async handle({ filters }, { broker }) {
    if (filters.some(isUnreadable)) return UNREADABLE;
    assertFewEnough(filters);
    const known = filters.map(filterOf);
    const removed = (await broker.access.deleteAcls(known.filter((filter) => filter !== null))).values();
    const filterResults = known.map((filter) => {
      if (filter === null) return { ...invalid("Unknown patternFilter."), matchingAcls: [] };
      return {
        ...NONE,
        matchingAcls: removed.next().value!.map((acl) => ({ ...NONE, ...patternOf(acl), ...entryOf(acl) })),
      };
    });
    return { throttleTimeMs: 0, filterResults };
  },
  fail: ({ filters }, error) => ({
    throttleTimeMs: 0,
    filterResults: filters.map(() => ({ ...disabledOr(error), matchingAcls: [] })),
  }),
});

function isUnreadable({ resourceTypeFilter, patternTypeFilter, operation, permissionType }: Filter): boolean {
  return [resourceTypeFilter, patternTypeFilter, operation, permissionType].includes(0);
}

function isUnreadableCreation({ resourceType, resourcePatternType, operation, permissionType }: Creation): boolean {
  return [resourceType, resourcePatternType, operation, permissionType].includes(0);
}

function assertFewEnough(changes: readonly unknown[]): void {
  if (changes.length <= LIMITS.aclChangesMax) return;
  const detail = `One request may change ${LIMITS.aclChangesMax} ACLs, and this one has ${changes.length}`;
  throw new SentinelError("invalid_request", detail);
}

/** Null: it has an unknown code, and so finds nothing. */
function filterOf(filter: Filter): AclFilter | null {
  const resource = fromCode(RESOURCE_WORDS, filter.resourceTypeFilter);
  const pattern = fromCode(PATTERN_WORDS, filter.patternTypeFilter);
  const operation = fromCode(OPERATION_WORDS, filter.operation);
  const permission = fromCode(PERMISSION_WORDS, filter.permissionType);
  if (resource === "unknown" || pattern === "unknown" || operation === "unknown" || permission === "unknown") {
    return null;
  }
  const { principalFilter: principal, hostFilter: host, resourceNameFilter: name } = filter;
  return {
    ...(resource === "any" ? {} : { resource }),
    ...(pattern === "any" ? {} : { pattern }),
    ...(operation === "any" ? {} : { operation }),
    ...(permission === "any" ? {} : { permission }),
    ...(principal === null ? {} : { principal }),
    ...(host === null ? {} : { host }),
    ...(name === null ? {} : { name }),
  };
}

function aclOf(creation: Creation): Acl | Fault {
  const { principal, host, resourceName: name } = creation;
  const resource = fromCode(RESOURCE_WORDS, creation.resourceType);
  const pattern = fromCode(PATTERN_WORDS, creation.resourcePatternType);
  const operation = fromCode(OPERATION_WORDS, creation.operation);
  const permission = fromCode(PERMISSION_WORDS, creation.permissionType);
  if (resource === "cluster" && name !== CLUSTER) {
    return invalid(`The only valid name for the CLUSTER resource is ${CLUSTER}`);
  }
  if (name === "") return invalid("Invalid empty resource name");
  if (resource === "unknown" || resource === "any") return invalid(`Invalid resourceType ${resource.toUpperCase()}`);
  if (pattern !== "literal" && pattern !== "prefixed") return invalid(`Invalid patternType ${pattern.toUpperCase()}`);
  if (operation === "unknown" || operation === "any") return invalid(`Invalid operation ${operation.toUpperCase()}`);
  if (permission !== "allow" && permission !== "deny") {
    return invalid(`Invalid permissionType ${permission.toUpperCase()}`);
  }
  if (!principal.includes(":")) {
    return invalid(
      `Could not parse principal from \`${principal}\` (no colon is present separating the principal type from the ` +
        "principal name)",
    );
  }
  const parsed = aclSchema.safeParse({ principal, host, permission, operation, resource, pattern, name });
  if (parsed.success) return parsed.data;
  const { path, message } = parsed.error.issues[0]!;
  return invalid(`The ACL's ${path.join(".")} ${message}`);
}

function invalid(errorMessage: string): Fault {
  return { errorCode: KAFKA_ERRORS.INVALID_REQUEST, errorMessage };
}

function disabledOr(error: Fault): Fault {
  return error.errorCode === KAFKA_ERRORS.SECURITY_DISABLED ? { ...error, errorMessage: `${DISABLED}.` } : error;
}

function patternOf({ resource, name, pattern }: Acl) {
  return {
    resourceType: toCode(RESOURCE_WORDS, resource),
    resourceName: name,
    patternType: toCode(PATTERN_WORDS, pattern),
  };
}

function entryOf({ principal, host, operation, permission }: Acl) {
  return {
    principal,
    host,
    operation: toCode(OPERATION_WORDS, operation),
    permissionType: toCode(PERMISSION_WORDS, permission),
  };
}

/** Those about the same resource stand together. */
function byResource(acls: readonly Acl[]): DescribeAclsResponse["resources"] {
  const resources = new Map<string, { pattern: ReturnType<typeof patternOf>; acls: ReturnType<typeof entryOf>[] }>();
  for (const acl of acls) {
    const key = JSON.stringify([acl.resource, acl.pattern, acl.name]);
    const known = resources.get(key) ?? { pattern: patternOf(acl), acls: [] };
    known.acls.push(entryOf(acl));
    resources.set(key, known);
  }
  return [...resources.values()].map(({ pattern, acls: ofPattern }) => ({ ...pattern, acls: ofPattern }));
}
