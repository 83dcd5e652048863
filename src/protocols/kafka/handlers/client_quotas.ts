/**
 * DescribeClientQuotas and AlterClientQuotas (APIs 48 and 49, KIP-546). Error messages follow Kafka's ClientQuotaCache
 * and ClientQuotaControlManager.
 */
import { SentinelError } from "../../../base/errors.ts";
import { LIMITS } from "../../../base/limits.ts";
import {
  type Quota,
  QUOTA_KEYS,
  type QuotaChange,
  quotaChangeSchema,
  type QuotaEntity,
  type QuotaKey,
} from "../../../base/quota.ts";
import type { AdminError } from "../admin_error.ts";
import { defineHandler } from "../handler.ts";
import { repeated } from "../errors.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import { alterClientQuotasApi, type AlterClientQuotasRequest } from "../wire/messages/alter_client_quotas.ts";
import { describeClientQuotasApi, type DescribeClientQuotasRequest } from "../wire/messages/describe_client_quotas.ts";

type Component = DescribeClientQuotasRequest["components"][number];
type Alteration = AlterClientQuotasRequest["entries"][number];
type Operation = Alteration["ops"][number];

/** Kafka's ClientQuotaFilterComponent match types. */
const EXACT = 0;
const DEFAULT = 1;
const ANY = 2;

const USER = "user";
const CLIENT_ID = "client-id";
const IP = "ip";
const ENTITY_TYPES: readonly string[] = [USER, CLIENT_ID, IP];
/** Kafka quotas that this broker does not enforce. They are rejected, so that operators do not rely on them. */
const UNSUPPORTED_KEYS: readonly string[] = ["controller_mutation_rate", "connection_creation_rate"];
const NONE: AdminError = { errorCode: KAFKA_ERRORS.NONE, errorMessage: null };

export const describeClientQuotasHandler = defineHandler(describeClientQuotasApi, {
  handle({ components, strict }, { broker }) {
    const quotas = broker.security.quotas();
    const error = components.map(validateComponent).find((each) => each !== null) ??
      validateFilter(components.map(({ entityType }) => entityType));
    if (error !== null) return { throttleTimeMs: 0, ...error, entries: null };
    const entries = quotas.filter((quota) => matchesFilter(quota, components, strict)).map((quota) => ({
      entity: entityOf(quota),
      values: Object.entries(quota.limits).map(([key, value]) => ({ key, value })).sort((a, b) =>
        a.key < b.key ? -1 : 1
      ),
    }));
    return { throttleTimeMs: 0, errorCode: KAFKA_ERRORS.NONE, errorMessage: "", entries };
  },
  fail: (_request, error) => ({ throttleTimeMs: 0, ...error, entries: null }),
});

export const alterClientQuotasHandler = defineHandler(alterClientQuotasApi, {
  async handle({ entries, validateOnly }, { broker }) {
    if (entries.length > LIMITS.quotaChangesMax) {
      const detail = `Too many quota changes in one request: ${entries.length} (limit ${LIMITS.quotaChangesMax})`;
      throw new SentinelError("invalid_request", detail);
    }
    const checked = entries.map(changeOf);
    // Call even if there is nothing to change, because an authorization error takes precedence over validation errors.
    await broker.security.alterQuotas(validateOnly ? [] : checked.filter((each) => "limits" in each));
    const results = checked.map((each, at) =>
      "limits" in each ? { ...NONE, entity: entityOf(each) } : { ...each, entity: entries[at]!.entity }
    );
    return { throttleTimeMs: 0, entries: results };
  },
  fail: ({ entries }, error) => ({ throttleTimeMs: 0, entries: entries.map(({ entity }) => ({ ...error, entity })) }),
});

// -- DescribeClientQuotas ---------------------------------------------------------------------------------------------

function matchesFilter(quota: Quota, components: readonly Component[], strict: boolean): boolean {
  const entity = new Map(entityOf(quota).map(({ entityType, entityName }) => [entityType, entityName]));
  if (strict && entity.size !== components.length) return false;
  return components.every(({ entityType, matchType, match }) => {
    const name = entity.get(entityType);
    return name !== undefined && (matchType === ANY || name === match);
  });
}

/** Lists the client id before the user, as Kafka does. */
function entityOf(
  { user, clientId }: QuotaEntity,
): { readonly entityType: string; readonly entityName: string | null }[] {
  return [
    ...(clientId === undefined ? [] : [{ entityType: CLIENT_ID, entityName: clientId }]),
    ...(user === undefined ? [] : [{ entityType: USER, entityName: user }]),
  ];
}

function validateComponent({ entityType, matchType, match }: Component): AdminError | null {
  if (matchType === EXACT && match === null) {
    return invalid("Request specified MATCH_TYPE_EXACT, but set match string to null.");
  }
  if (matchType === DEFAULT && match !== null) {
    return invalid("Request specified MATCH_TYPE_DEFAULT, but also specified a match string.");
  }
  if (matchType === ANY && match !== null) {
    return invalid("Request specified MATCH_TYPE_SPECIFIED, but also specified a match string.");
  }
  if (matchType < EXACT || matchType > ANY) return invalid(`Unknown match type ${matchType}`);
  if (entityType === "") return invalid("Invalid empty entity type.");
  if (ENTITY_TYPES.includes(entityType)) return null;
  return { errorCode: KAFKA_ERRORS.UNSUPPORTED_VERSION, errorMessage: `Unsupported entity type ${entityType}` };
}

function validateFilter(types: readonly string[]): AdminError | null {
  const [duplicate] = repeated(types);
  if (duplicate !== undefined) return invalid(`Entity type ${duplicate} cannot appear more than once in the filter.`);
  if (!types.includes(IP) || types.length === 1) return null;
  return invalid(
    "Invalid entity filter component combination. IP filter component should not be used with user or clientId filter component.",
  );
}

// -- AlterClientQuotas ------------------------------------------------------------------------------------------------

function changeOf({ entity, ops }: Alteration): QuotaChange | AdminError {
  // As in Kafka, the last name wins if an entity type is repeated.
  const names = new Map(entity.map(({ entityType, entityName }) => [entityType, entityName]));
  const error = validateEntity(names) ?? ops.map(validateOperation).find((each) => each !== null) ?? null;
  if (error !== null) return error;
  const parsed = quotaChangeSchema.safeParse({
    ...(names.has(USER) ? { user: names.get(USER) } : {}),
    ...(names.has(CLIENT_ID) ? { clientId: names.get(CLIENT_ID) } : {}),
    limits: Object.fromEntries(
      ops.filter(isSupportedKey).map(({ key, value, remove }) => [key, remove ? null : value]),
    ),
  });
  if (parsed.success) return parsed.data;
  const { path, message } = parsed.error.issues[0]!;
  return invalid(`Invalid quota: ${path.join(".")}: ${message}`);
}

function validateEntity(names: ReadonlyMap<string, string | null>): AdminError | null {
  if (names.size === 0) return invalid("Invalid empty client quota entity");
  for (const [type, name] of names) {
    if (!ENTITY_TYPES.includes(type)) return invalid(`Unhandled client quota entity type: ${type}`);
    if (name === "") return invalid(`Empty ${type} not supported`);
  }
  if (!names.has(IP)) return null;
  return names.size > 1
    ? invalid("Invalid empty client quota entity")
    : invalid("This broker does not support IP quotas");
}

function isSupportedKey({ key }: Operation): boolean {
  return QUOTA_KEYS.includes(key as QuotaKey);
}

/** Any key may be removed, because removing a quota that is not set has no effect. */
function validateOperation(operation: Operation): AdminError | null {
  const { key, value, remove } = operation;
  if (remove) return null;
  if (UNSUPPORTED_KEYS.includes(key)) return invalid(`This broker does not support the ${key} quota`);
  if (!isSupportedKey(operation)) return invalid(`Invalid configuration key ${key}`);
  if (value <= 0) return invalid(`Quota ${key} must be greater than 0`);
  if (key === "request_percentage" || Number.isSafeInteger(value)) return null;
  return invalid(`${key} cannot be a fractional value.`);
}

function invalid(errorMessage: string): AdminError {
  return { errorCode: KAFKA_ERRORS.INVALID_REQUEST, errorMessage };
}
