/**
 * Config handling shared by the admin APIs: the logic common to AlterConfigs and IncrementalAlterConfigs, and Kafka's
 * wire codes for resource types, config sources and config types.
 *
 * Only topic and broker configs can be altered. Validation order and error messages follow Kafka's ConfigAdminManager
 * and ConfigurationControlManager.
 */
import { SentinelError } from "../../base/errors.ts";
import type { ConfigEntry, ConfigSource, ConfigType } from "../../metadata/config_entry.ts";
import { validateTopicName } from "../../metadata/topic_name.ts";
import type { TopicChange } from "../../partitions/types.ts";
import { type AdminError, adminError, NO_ADMIN_ERROR } from "./admin_error.ts";
import { repeated } from "./errors.ts";
import type { RequestContext } from "./handler.ts";
import { KAFKA_ERRORS } from "./wire/error_codes.ts";

/** Kafka's ConfigResource.Type. */
export const RESOURCE_TYPES = { topic: 2, broker: 4, brokerLogger: 8, clientMetrics: 16, group: 32 } as const;

/** Kafka's DescribeConfigsResponse.ConfigSource. */
export const CONFIG_SOURCES: Readonly<Record<ConfigSource, number>> = {
  "topic": 1,
  "dynamic-broker": 2,
  "dynamic-cluster": 3,
  "static-broker": 4,
  "default": 5,
};

/** Kafka's DescribeConfigsResponse.ConfigType. */
export const CONFIG_TYPES: Readonly<Record<ConfigType, number>> = {
  boolean: 1,
  string: 2,
  int: 3,
  short: 4,
  long: 5,
  double: 6,
  list: 7,
};

export interface AlteredResource {
  readonly resourceType: number;
  readonly resourceName: string;
  readonly configs: readonly { readonly name: string; readonly value: string | null }[];
}

/** The behavior that differs between AlterConfigs and IncrementalAlterConfigs. */
export interface ConfigChangeRules<Resource extends AlteredResource> {
  readonly validateOnly: boolean;
  /** Whether the API accepts BROKER_LOGGER resources. */
  readonly acceptsLoggers: boolean;
  /** Whether a null value is invalid for this config entry. */
  needsValue(config: Resource["configs"][number]): boolean;
  /** Validates the changes to a topic before its existence is checked. Returns null if they are valid. */
  validate(resource: Resource): AdminError | null;
  /** The requested config changes, in the same form for topics and brokers. */
  change(resource: Resource): TopicChange;
}

export interface ResourceResult extends AdminError {
  readonly resourceType: number;
  readonly resourceName: string;
}

export async function alterResources<Resource extends AlteredResource>(
  resources: readonly Resource[],
  rules: ConfigChangeRules<Resource>,
  context: RequestContext,
): Promise<ResourceResult[]> {
  const keyOf = ({ resourceType, resourceName }: AlteredResource): string => `${resourceType}/${resourceName}`;
  const duplicates = repeated(resources.map(keyOf));
  const results: ResourceResult[] = [];
  for (const resource of resources) {
    const error = duplicates.has(keyOf(resource))
      ? invalid("Each resource must appear at most once.")
      : await alterResource(resource, rules, context);
    results.push(resourceResult(resource, error));
  }
  return results;
}

export function resourceResult(
  { resourceType, resourceName }: AlteredResource,
  { errorCode, errorMessage }: AdminError,
): ResourceResult {
  return { errorCode, errorMessage, resourceType, resourceName };
}

async function alterResource<Resource extends AlteredResource>(
  resource: Resource,
  rules: ConfigChangeRules<Resource>,
  context: RequestContext,
): Promise<AdminError> {
  const { configs, resourceType } = resource;
  if (repeated(configs.map(({ name }) => name)).size > 0) return invalid("Error due to duplicate config keys");
  const nulls = configs.filter((config) => config.value === null && rules.needsValue(config)).map(({ name }) => name);
  if (nulls.length > 0) return invalid(`Null value not supported for : ${nulls.join(", ")}`);
  if (resourceType === RESOURCE_TYPES.topic) {
    return rules.validate(resource) ??
      await alterTopic(resource.resourceName, rules.change(resource), rules, context);
  }
  if (resourceType === RESOURCE_TYPES.broker) return await alterBroker(resource, rules, context);
  if (resourceType === RESOURCE_TYPES.brokerLogger && rules.acceptsLoggers) {
    return validateLogger(resource, context.nodeId) ?? NO_ADMIN_ERROR;
  }
  return invalid(`Unknown resource type ${resourceType}`);
}

async function alterTopic(
  name: string,
  change: TopicChange,
  { validateOnly }: { readonly validateOnly: boolean },
  context: RequestContext,
): Promise<AdminError> {
  const { broker } = context;
  if (name === "") return invalid("Default topic resources are not allowed.");
  try {
    if (validateOnly) broker.checkTopicChange(name, change);
    else await broker.alterTopic(name, change);
    return NO_ADMIN_ERROR;
  } catch (thrown) {
    if (!(thrown instanceof SentinelError) || thrown.code !== "unknown_topic") return adminError(thrown, context);
    const nameError = validateTopicName(name);
    if (nameError !== null) return { errorCode: KAFKA_ERRORS.INVALID_TOPIC_EXCEPTION, errorMessage: nameError };
    return { errorCode: KAFKA_ERRORS.UNKNOWN_TOPIC_OR_PARTITION, errorMessage: `The topic '${name}' does not exist.` };
  }
}

/** An empty resource name selects the cluster-wide defaults. */
async function alterBroker<Resource extends AlteredResource>(
  resource: Resource,
  rules: ConfigChangeRules<Resource>,
  context: RequestContext,
): Promise<AdminError> {
  const { resourceName } = resource;
  const { broker, nodeId } = context;
  if (resourceName !== "") {
    const requestedId = nodeIdOf(resourceName);
    if (requestedId === null) return invalid(`Node id must be an integer, but it is: ${resourceName}`);
    if (requestedId !== nodeId) {
      return invalid(`Unexpected broker id, expected ${nodeId}, but received ${resourceName}`);
    }
  }
  const { config: changes = {}, replacesConfig = false } = rules.change(resource);
  const entries: [string, string | null][] = [];
  for (const [name, change] of Object.entries(changes)) {
    if (change !== null && typeof change !== "string") {
      // No dynamic broker config is a list.
      const errorMessage = `Config value ${
        "append" in change ? "append" : "subtract"
      } is not allowed for config key: ${name}`;
      return { errorCode: KAFKA_ERRORS.INVALID_CONFIG, errorMessage };
    }
    entries.push([name, change]);
  }
  const change = { node: resourceName === "" ? null : nodeId, config: Object.fromEntries(entries), replacesConfig };
  try {
    await broker.alterBrokerConfig(change, { validateOnly: rules.validateOnly });
    return NO_ADMIN_ERROR;
  } catch (thrown) {
    return adminError(thrown, context);
  }
}

function validateLogger({ resourceName, configs }: AlteredResource, nodeId: number): AdminError | null {
  const requestedId = nodeIdOf(resourceName);
  if (requestedId === null) return invalid(`Node id must be an integer, but it is: ${resourceName}`);
  if (requestedId !== nodeId) return invalid(`Unexpected node id. Expected ${nodeId}, but received ${resourceName}`);
  const name = configs[0]?.name;
  if (name === undefined) return null;
  return { errorCode: KAFKA_ERRORS.INVALID_CONFIG, errorMessage: `Logger ${name} does not exist!` };
}

function invalid(errorMessage: string): AdminError {
  return { errorCode: KAFKA_ERRORS.INVALID_REQUEST, errorMessage };
}

/** Returns the config entry fields that CreateTopics and DescribeConfigs responses share. */
export function configValue(entry: ConfigEntry) {
  return {
    name: entry.name,
    value: entry.value,
    readOnly: entry.isReadOnly,
    configSource: CONFIG_SOURCES[entry.source],
    isSensitive: false,
  };
}

/** Parses a resource name as a node id, like Java's `Integer.parseInt`. Returns null if it is not an int32. */
export function nodeIdOf(name: string): number | null {
  if (!/^[+-]?\d{1,20}$/.test(name)) return null;
  const id = Number(name);
  return id >= -2_147_483_648 && id <= 2_147_483_647 ? id : null;
}
