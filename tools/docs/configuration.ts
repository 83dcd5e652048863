/** The tables of docs/configuration.md. */
import { nameOf, optionDetails } from "../../src/base/option.ts";
import { SETTINGS, settingsWith } from "../../src/base/settings.ts";
import { variableOf } from "../../src/cli/flags.ts";
import { DYNAMIC_BROKER_CONFIGS } from "../../src/metadata/dynamic_broker_configs.ts";
import {
  type ConfigDefinition,
  INT32_MAX,
  INT32_MIN,
  type SettingType,
  TOPIC_SETTINGS,
} from "../../src/metadata/topic_config_definitions.ts";
import { code, prose, table } from "./markdown.ts";

/** Settings without help text exist only for tests, and are omitted. */
export function brokerSettings(): string {
  const defaults: Record<string, unknown> = { ...settingsWith({}) };
  const rows = Object.entries(SETTINGS.shape).flatMap(([key, schema]) => {
    const { help, valueName, environment = variableOf(key) } = optionDetails.get(schema) ?? {};
    if (help === undefined) return [];
    const name = nameOf(key);
    return [[
      code(valueName === undefined ? `--${name}` : `--${name} ${valueName}`),
      code(environment),
      // A configuration file cannot include another one.
      key === "config" ? "" : code(name),
      defaultCell(String(defaults[key] ?? "")),
      prose(help),
    ]];
  });
  return table(["Flag", "Environment variable", "Config file key", "Default", "Description"], rows);
}

/** Topic configs whose default is a broker setting. */
const DEFAULT_FLAGS: Readonly<Record<string, string>> = {
  "durability": "--durability",
  "storage.engine": "--storage-engine",
};

/** The topic configs that have an effect, or those that are accepted only for compatibility with Kafka. */
export function topicConfigs(kind: "effective" | "compatibility"): string {
  const rows = Object.entries<ConfigDefinition>(TOPIC_SETTINGS)
    .filter(([, { isIgnored = false }]) => isIgnored === (kind === "compatibility"))
    .map(([name, definition]) => [
      code(name),
      validValues(definition.type),
      name in DEFAULT_FLAGS ? `Value of ${code(DEFAULT_FLAGS[name]!)}` : defaultCell(definition.default),
      prose(definition.documentation),
    ]);
  return table(["Config", "Valid values", "Default", "Description"], rows);
}

export function dynamicBrokerConfigs(): string {
  const rows = [...DYNAMIC_BROKER_CONFIGS].map(([name, topicConfig]) => {
    const definition: ConfigDefinition = TOPIC_SETTINGS[topicConfig];
    return [
      code(name),
      code(topicConfig) + (definition.isIgnored ? " (no effect)" : ""),
      defaultCell(definition.default),
    ];
  });
  return table(["Broker config", "Sets the default of topic config", "Default"], rows);
}

function defaultCell(value: string): string {
  return value === "" ? "" : code(value);
}

function validValues(type: SettingType): string {
  switch (type.kind) {
    case "boolean":
      return "`true`, `false`";
    case "choice":
      return type.values.map(code).join(", ");
    case "list":
      return `List of ${type.values.map(code).join(", ")}`;
    case "replicas":
      return "List of `PARTITION:NODE`, or `*`";
    case "ratio":
      return "0 to 1";
    case "integer": {
      if (type.max < INT32_MAX) return `${type.min} to ${type.max}`;
      const name = type.max > INT32_MAX ? "long" : "int";
      return type.min <= INT32_MIN ? name : `${name}, at least ${type.min}`;
    }
  }
}
