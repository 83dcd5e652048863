/**
 * What AlterConfigs and IncrementalAlterConfigs have in common: which resources have settings that can be changed, and
 * how each is answered. Topics and brokers have such configs. Errors follow Kafka's order and wording
 * (ConfigAdminManager, ConfigurationControlManager).
 */
import type { ConfigEntry, ConfigSource, ConfigType } from "../../metadata/config_entry.ts";
import { topicNameFault } from "../../metadata/topic_name.ts";
import type { TopicChange } from "../../partitions/types.ts";
import { adminError, type Fault, NO_FAULT } from "./admin_error.ts";
import { repeated } from "./errors.ts";
import type { RequestContext } from "./handler.ts";
import { KAFKA_ERRORS } from "./wire/error_codes.ts";

export interface AlteredResource {
  readonly resourceType: number;
  readonly resourceName: string;
  readonly configs: readonly { readonly name: string; readonly value: string | null }[];
}

/** How one of the two messages says a change. */
export interface ConfigChangeRules<Resource extends AlteredResource> {
  readonly validateOnly: boolean;
  /** Whether a broker's loggers can be named. */
  readonly takesLoggers: boolean;
  /** Settings whose value must not be null. */
  needsValue(config: Resource["configs"][number]): boolean;
  /** What is wrong with the changes themselves, before anyone asks whether there is such a topic. */
  fault(resource: Resource): Fault | null;
  /** The requested config changes, in the same form for topics and brokers. */
  change(resource: Resource): TopicChange;
}

export interface ResourceResult extends Fault {
  readonly resourceType: number;
  readonly resourceName: string;
}

export async function alterResources<Resource extends AlteredResource>(
  resources: readonly Resource[],
  rules: ConfigChangeRules<Resource>,
  context: RequestContext,
): Promise<ResourceResult[]> {
  const keyOf = ({ resourceType, resourceName }: AlteredResource): string => `${resourceType}/${resourceName}`;
  const twice = repeated(resources.map(keyOf));
  const answers: ResourceResult[] = [];
  for (const resource of resources) {
    const fault = twice.has(keyOf(resource))
      ? invalid("Each resource must appear at most once.")
      : await alterResource(resource, rules, context);
    answers.push(resourceAnswer(resource, fault));
  }
  return answers;
}

export function resourceAnswer(
  { resourceType, resourceName }: AlteredResource,
  { errorCode, errorMessage }: Fault,
): ResourceResult {
  return { errorCode, errorMessage, resourceType, resourceName };
}

async function alterResource<Resource extends AlteredResource>(
  resource: Resource,
  rules: ConfigChangeRules<Resource>,
  context: RequestContext,
): Promise<Fault> {
  const { configs, resourceType } = resource;
  if (repeated(configs.map(({ name }) => name)).size > 0) return invalid("Error due to duplicate config keys");
  const nulls = configs.filter((config) => config.value === null && rules.needsValue(config)).map(({ name }) => name);
  if (nulls.length > 0) return invalid(`Null value not supported for : ${nulls.join(", ")}`);
  if (resourceType === RESOURCE_TYPES.topic) {
    return rules.fault(resource) ??
      await alterTopic(resource.resourceName, rules.change(resource), rules, context);
  }
  if (resourceType === RESOURCE_TYPES.broker) return await alterBroker(resource, rules, context);
  if (resourceType === RESOURCE_TYPES.brokerLogger && rules.takesLoggers) {
    return loggerFault(resource, context.nodeId) ?? NO_FAULT;
  }
  return invalid(`Unknown resource type ${resourceType}`);
}

async function alterTopic(
  name: string,
  change: TopicChange,
  { validateOnly }: { readonly validateOnly: boolean },
  context: RequestContext,
): Promise<Fault> {
  const { broker } = context;
  if (name === "") return invalid("Default topic resources are not allowed.");
  try {
    if (broker.partitionCount(name) === null) {
      const nameFault = topicNameFault(name);
      if (nameFault !== null) return { errorCode: KAFKA_ERRORS.INVALID_TOPIC_EXCEPTION, errorMessage: nameFault };
      const errorMessage = `The topic '${name}' does not exist.`;
      return { errorCode: KAFKA_ERRORS.UNKNOWN_TOPIC_OR_PARTITION, errorMessage };
    }
    if (validateOnly) broker.checkTopicChange(name, change);
    else await broker.alterTopic(name, change);
    return NO_FAULT;
  } catch (thrown) {
    return adminError(thrown, context);
  }
}

/** An empty resource name stands for the cluster-wide defaults. */
async function alterBroker<Resource extends AlteredResource>(
  resource: Resource,
  rules: ConfigChangeRules<Resource>,
  context: RequestContext,
): Promise<Fault> {
  const { resourceName } = resource;
  const { broker, nodeId } = context;
  if (resourceName !== "") {
    const asked = nodeIdOf(resourceName);
    if (asked === null) return invalid(`Node id must be an integer, but it is: ${resourceName}`);
    if (asked !== nodeId) return invalid(`Unexpected broker id, expected ${nodeId}, but received ${resourceName}`);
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
    return NO_FAULT;
  } catch (thrown) {
    return adminError(thrown, context);
  }
}

function loggerFault({ resourceName, configs }: AlteredResource, nodeId: number): Fault | null {
  const asked = nodeIdOf(resourceName);
  if (asked === null) return invalid(`Node id must be an integer, but it is: ${resourceName}`);
  if (asked !== nodeId) return invalid(`Unexpected node id. Expected ${nodeId}, but received ${resourceName}`);
  const name = configs[0]?.name;
  if (name === undefined) return null;
  return { errorCode: KAFKA_ERRORS.INVALID_CONFIG, errorMessage: `Logger ${name} does not exist!` };
}

function invalid(errorMessage: string): Fault {
  return { errorCode: KAFKA_ERRORS.INVALID_REQUEST, errorMessage };
}

/** Settings as Kafka's messages tell them: its numbers for where a value comes from and what type it has. */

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

/** What CreateTopics and DescribeConfigs both tell of a setting. */
export function configValue(entry: ConfigEntry) {
  return {
    name: entry.name,
    value: entry.value,
    readOnly: entry.isReadOnly,
    configSource: CONFIG_SOURCES[entry.source],
    isSensitive: false,
  };
}

/** A node id as Java reads it from a resource's name, or null. */
export function nodeIdOf(name: string): number | null {
  if (!/^[+-]?\d{1,20}$/.test(name)) return null;
  const id = Number(name);
  return id >= -2_147_483_648 && id <= 2_147_483_647 ? id : null;
}
