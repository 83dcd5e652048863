/**
 * DescribeConfigs (API 32). Returns the configs of topics and of this broker. Loggers, client metrics and groups have
 * no configs here, so a valid name of those types yields an empty list. Error messages follow Kafka's ConfigHelper.
 */
import { LIMITS } from "../../../base/limits.ts";
import type { ConfigEntry } from "../../../metadata/config_entry.ts";
import { clusterWideConfigs } from "../../../metadata/describe_config.ts";
import { validateTopicName } from "../../../metadata/topic_name.ts";
import { type AdminError, adminError, NO_ADMIN_ERROR } from "../admin_error.ts";
import { CONFIG_SOURCES, CONFIG_TYPES, configValue, nodeIdOf, RESOURCE_TYPES } from "../configs.ts";
import { withoutRepeats } from "../errors.ts";
import { defineHandler, type RequestContext } from "../handler.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import {
  describeConfigsApi,
  type DescribeConfigsRequest,
  type DescribeConfigsResponse,
} from "../wire/messages/describe_configs.ts";

type Resource = DescribeConfigsRequest["resources"][number];
type ResourceResult = DescribeConfigsResponse["results"][number];

/** Kafka's default message for INVALID_REQUEST. */
const MALFORMED =
  "This most likely occurs because of a request being malformed by the client library or the message was " +
  "sent to an incompatible broker. See the broker logs for more details.";
const TOO_MANY: AdminError = {
  errorCode: KAFKA_ERRORS.POLICY_VIOLATION,
  errorMessage: `Response limit of ${LIMITS.describedSettingsMax} configs reached. Request fewer resources`,
};
const KNOWN_TYPES: readonly number[] = Object.values(RESOURCE_TYPES);

export const describeConfigsHandler = defineHandler(describeConfigsApi, {
  handle(request, context) {
    const malformed = { errorCode: KAFKA_ERRORS.INVALID_REQUEST, errorMessage: MALFORMED };
    const isKnown = request.resources.every(({ resourceType }) => KNOWN_TYPES.includes(resourceType));
    let remaining: number = LIMITS.describedSettingsMax;
    const results = withoutRepeats(request.resources, (resource) => JSON.stringify(resource)).map((resource) => {
      if (!isKnown) return resultOf(resource, malformed, []);
      if (remaining <= 0) return resultOf(resource, TOO_MANY, []);
      const described = describe(resource, request, context);
      remaining -= described.configs.length;
      return described;
    });
    return { throttleTimeMs: 0, results };
  },
  fail: (request, error) => ({
    throttleTimeMs: 0,
    results: request.resources.map((resource) => resultOf(resource, error, [])),
  }),
});

function describe(resource: Resource, request: DescribeConfigsRequest, context: RequestContext): ResourceResult {
  const found = entriesOrError(resource, context);
  if (!Array.isArray(found)) return resultOf(resource, found as AdminError, []);
  const { configurationKeys } = resource;
  // An empty list requests all configs, as null does.
  const names = configurationKeys === null || configurationKeys.length === 0 ? null : new Set(configurationKeys);
  const entries = found.filter(({ name }) => names?.has(name) ?? true);
  return resultOf(resource, NO_ADMIN_ERROR, entries.map((entry) => configOf(entry, request)));
}

/** Catches errors, so that an authorization failure affects only this resource. */
function entriesOrError(resource: Resource, context: RequestContext): ConfigEntry[] | AdminError {
  try {
    return entriesOf(resource, context);
  } catch (thrown) {
    return adminError(thrown, context);
  }
}

function entriesOf(
  { resourceType, resourceName }: Resource,
  { broker, nodeId }: RequestContext,
): ConfigEntry[] | AdminError {
  switch (resourceType) {
    case RESOURCE_TYPES.topic: {
      const entries = broker.describeTopicConfig(resourceName);
      if (entries !== null) return [...entries];
      const nameError = validateTopicName(resourceName);
      return nameError === null
        ? { errorCode: KAFKA_ERRORS.UNKNOWN_TOPIC_OR_PARTITION, errorMessage: null }
        : { errorCode: KAFKA_ERRORS.INVALID_TOPIC_EXCEPTION, errorMessage: nameError };
    }
    case RESOURCE_TYPES.broker:
      // An empty name selects the cluster-wide defaults.
      if (resourceName === "") return clusterWideConfigs(broker.describeBrokerConfig());
      return validateNodeId(resourceName, `Unexpected broker id, expected ${nodeId} or empty string,`, nodeId) ??
        [...broker.describeBrokerConfig()];
    case RESOURCE_TYPES.brokerLogger:
      if (resourceName === "") return invalid("Broker id must not be empty");
      return validateNodeId(resourceName, `Unexpected broker id, expected ${nodeId}`, nodeId) ?? [];
    case RESOURCE_TYPES.clientMetrics:
      return resourceName === "" ? invalid("Client metrics subscription name must not be empty") : [];
    default:
      return resourceName === "" ? invalid("Group name must not be empty") : [];
  }
}

function validateNodeId(name: string, unexpected: string, nodeId: number): AdminError | null {
  const requestedId = nodeIdOf(name);
  if (requestedId === null) return invalid(`Broker id must be an integer, but it is: ${name}`);
  return requestedId === nodeId ? null : invalid(`${unexpected} but received ${name}`);
}

function invalid(errorMessage: string): AdminError {
  return { errorCode: KAFKA_ERRORS.INVALID_REQUEST, errorMessage };
}

function configOf(entry: ConfigEntry, { includeSynonyms, includeDocumentation }: DescribeConfigsRequest) {
  return {
    ...configValue(entry),
    synonyms: includeSynonyms
      ? entry.synonyms.map(({ name, value, source }) => ({ name, value, source: CONFIG_SOURCES[source] }))
      : [],
    configType: CONFIG_TYPES[entry.type],
    documentation: includeDocumentation ? entry.documentation : null,
  };
}

/** Unlike in other APIs, Kafka sends an empty string rather than null when there is no error message. */
function resultOf(
  { resourceType, resourceName }: Resource,
  { errorCode, errorMessage }: AdminError,
  configs: ResourceResult["configs"],
): ResourceResult {
  return { errorCode, errorMessage: errorMessage ?? "", resourceType, resourceName, configs };
}
