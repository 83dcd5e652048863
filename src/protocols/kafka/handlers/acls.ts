/**
 * DescribeAcls, CreateAcls and DeleteAcls (APIs 29 to 31). Validation order and error messages follow Kafka's AclApis
 * and AclControlManager. A broker without a secret responds like a Kafka broker without an authorizer.
 */
import { type Acl, type AclFilter, aclSchema, CLUSTER, nameProblem } from "../../../base/acl_rule.ts";
import { SentinelError } from "../../../base/errors.ts";
import { LIMITS } from "../../../base/limits.ts";
import {
  ACL_OPERATION_TYPES,
  ACL_PATTERN_TYPES,
  ACL_PERMISSION_TYPES,
  ACL_RESOURCE_TYPES,
  fromCode,
  toCode,
} from "../acl_codes.ts";
import type { AdminError } from "../admin_error.ts";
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

const NONE: AdminError = { errorCode: KAFKA_ERRORS.NONE, errorMessage: null };
/** Kafka fails to parse a request that contains an UNKNOWN (0) enum value, and closes the connection. */
const CLOSE_ON_UNKNOWN = new CloseConnection("ACL request contains an UNKNOWN enum value");
const DISABLED = "No Authorizer is configured";

export const describeAclsHandler = defineHandler(describeAclsApi, {
  handle(request, { broker }) {
    if (filterHasUnknown(request)) return CLOSE_ON_UNKNOWN;
    const filter = filterOf(request);
    // Query even if the filter cannot match, because SECURITY_DISABLED and authorization errors take precedence.
    const { acls } = broker.security.acls(filter ?? {});
    return { throttleTimeMs: 0, ...NONE, resources: byResource(filter === null ? [] : acls.filter(hasKafkaType)) };
  },
  fail: (_request, { errorCode, errorMessage }) => {
    const isDisabled = errorCode === KAFKA_ERRORS.SECURITY_DISABLED;
    const text = isDisabled ? `${DISABLED} on the broker` : errorMessage;
    return { throttleTimeMs: 0, errorCode, errorMessage: text, resources: [] };
  },
});

export const createAclsHandler = defineHandler(createAclsApi, {
  async handle({ creations }, { broker }) {
    if (creations.some(creationHasUnknown)) return CLOSE_ON_UNKNOWN;
    checkChangeLimit(creations);
    const checked = creations.map(aclOf);
    // Call even if no valid ACL remains, because an authorization error takes precedence over validation errors.
    await broker.security.createAcls(checked.filter((each) => "principal" in each));
    return { throttleTimeMs: 0, results: checked.map((each) => ("principal" in each ? NONE : each)) };
  },
  fail: ({ creations }, error) => ({ throttleTimeMs: 0, results: creations.map(() => disabledOr(error)) }),
});

export const deleteAclsHandler = defineHandler(deleteAclsApi, {
  async handle({ filters }, { broker }) {
    if (filters.some(filterHasUnknown)) return CLOSE_ON_UNKNOWN;
    checkChangeLimit(filters);
    const known = filters.map(filterOf);
    const removed = (await broker.security.deleteAcls(known.filter((filter) => filter !== null))).values();
    const filterResults = known.map((filter) => {
      if (filter === null) return { ...invalid("Unknown patternFilter."), matchingAcls: [] };
      return {
        ...NONE,
        matchingAcls: removed.next().value!.filter(hasKafkaType).map((acl) => ({
          ...NONE,
          ...patternOf(acl),
          ...entryOf(acl),
        })),
      };
    });
    return { throttleTimeMs: 0, filterResults };
  },
  fail: ({ filters }, error) => ({
    throttleTimeMs: 0,
    filterResults: filters.map(() => ({ ...disabledOr(error), matchingAcls: [] })),
  }),
});

function filterHasUnknown({ resourceTypeFilter, patternTypeFilter, operation, permissionType }: Filter): boolean {
  return [resourceTypeFilter, patternTypeFilter, operation, permissionType].includes(0);
}

function creationHasUnknown({ resourceType, resourcePatternType, operation, permissionType }: Creation): boolean {
  return [resourceType, resourcePatternType, operation, permissionType].includes(0);
}

function checkChangeLimit(changes: readonly unknown[]): void {
  if (changes.length <= LIMITS.aclChangesMax) return;
  const detail = `Too many ACL changes in one request: ${changes.length} (limit ${LIMITS.aclChangesMax})`;
  throw new SentinelError("invalid_request", detail);
}

/** Returns null if the filter contains an unrecognized code and therefore matches nothing. */
function filterOf(filter: Filter): AclFilter | null {
  const resource = fromCode(ACL_RESOURCE_TYPES, filter.resourceTypeFilter);
  const pattern = fromCode(ACL_PATTERN_TYPES, filter.patternTypeFilter);
  const operation = fromCode(ACL_OPERATION_TYPES, filter.operation);
  const permission = fromCode(ACL_PERMISSION_TYPES, filter.permissionType);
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

function aclOf(creation: Creation): Acl | AdminError {
  const { principal, host, resourceName: name } = creation;
  const resource = fromCode(ACL_RESOURCE_TYPES, creation.resourceType);
  const pattern = fromCode(ACL_PATTERN_TYPES, creation.resourcePatternType);
  const operation = fromCode(ACL_OPERATION_TYPES, creation.operation);
  const permission = fromCode(ACL_PERMISSION_TYPES, creation.permissionType);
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
  if (parsed.success) {
    // Other names may contain any character, and a Kafka cluster's ACLs for them must remain importable.
    const problem = resource === "topic" ? nameProblem(parsed.data) : null;
    return problem === null ? parsed.data : invalid(`Invalid ACL: it can never match, because ${problem}`);
  }
  const { path, message } = parsed.error.issues[0]!;
  return invalid(`Invalid ACL: ${path.join(".")} ${message}`);
}

function invalid(errorMessage: string): AdminError {
  return { errorCode: KAFKA_ERRORS.INVALID_REQUEST, errorMessage };
}

function disabledOr(error: AdminError): AdminError {
  return error.errorCode === KAFKA_ERRORS.SECURITY_DISABLED ? { ...error, errorMessage: `${DISABLED}.` } : error;
}

/** Kafka has no code for streams, and its clients fail on a response with an unknown resource type. */
function hasKafkaType({ resource }: Acl): boolean {
  return resource !== "stream";
}

function patternOf({ resource, name, pattern }: Acl) {
  return {
    resourceType: toCode<string>(ACL_RESOURCE_TYPES, resource),
    resourceName: name,
    patternType: toCode(ACL_PATTERN_TYPES, pattern),
  };
}

function entryOf({ principal, host, operation, permission }: Acl) {
  return {
    principal,
    host,
    operation: toCode(ACL_OPERATION_TYPES, operation),
    permissionType: toCode(ACL_PERMISSION_TYPES, permission),
  };
}

/** Groups ACLs by resource pattern. */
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
