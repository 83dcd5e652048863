/**
 * Flags. One zod schema per command is the only place where a flag, its type, its default, its `SENTINEL_*` variable, its
 * name in the configuration file and its line in `--help` are written down.
 *
 * A flag is written with one dash or two, and its value after `=` or a space; `node:util`'s parser takes no `-topic`, and
 * reads a value of `-1` as another flag, hence this one.
 */
import type { z } from "zod";
import { nameOf, type OptionDetails, optionDetails } from "../base/option.ts";

export { choice, flag, integer, nameOf, notBuilt, text, textList, trueOrFalse } from "../base/option.ts";

/** Flags and their values as given, before anything is checked. */
export interface GivenArguments {
  /** By the flag's key in the schema. */
  readonly flags: ReadonlyMap<string, string | readonly string[]>;
  readonly positionals: readonly string[];
}

export type ArgumentsAnswer =
  | ({ readonly kind: "given" } & GivenArguments)
  | { readonly kind: "help" }
  | { readonly kind: "fault"; readonly message: string };

/** Splits a command's arguments into flags of `schema` and the rest. A value may begin with a dash; `--` ends the flags. */
export function readArguments(schema: z.ZodObject, args: readonly string[]): ArgumentsAnswer {
  const flags = new Map<string, string | string[]>();
  const positionals: string[] = [];
  for (let at = 0; at < args.length; at++) {
    const argument = args[at]!;
    if (argument === "--") {
      positionals.push(...args.slice(at + 1));
      break;
    }
    if (!argument.startsWith("-") || argument === "-") {
      positionals.push(argument);
      continue;
    }
    const [, name, equals, inlineValue] = /^--?([^=]*)(=?)([^]*)$/.exec(argument)!;
    if (name === "h" || name === "help") return { kind: "help" };
    const key = keyOf(name!);
    const details = detailsOf(schema, key);
    if (details === null) return { kind: "fault", message: `Unknown flag: -${name}` };
    if (details.isNotBuilt === true) return { kind: "fault", message: `-${name} is not built yet` };
    let value = inlineValue!;
    if (equals === "") {
      if (details.valueName === undefined) {
        value = "true";
      } else if (at + 1 === args.length) {
        return { kind: "fault", message: `-${name} needs a value` };
      } else {
        value = args[++at]!;
      }
    }
    if (details.isList === true) flags.set(key, [...(flags.get(key) ?? []), value]);
    else flags.set(key, value);
  }
  return { kind: "given", flags, positionals };
}

/** Where values come from, after the flags: first match wins, then the schema's default. */
export interface FlagSources {
  readonly environment: ReadonlyMap<string, string>;
  /** The configuration file's object, keys as the flags' names. */
  readonly config?: Readonly<Record<string, unknown>>;
}

export type FlagsAnswer<Values> =
  | { readonly kind: "values"; readonly values: Values }
  | { readonly kind: "fault"; readonly message: string };

/** The command's values: flag > environment > configuration file > default. */
export function settleFlags<Schema extends z.ZodObject>(
  schema: Schema,
  given: GivenArguments,
  sources: FlagSources,
): FlagsAnswer<z.output<Schema>> {
  const config = sources.config ?? {};
  for (const name of Object.keys(config)) {
    const details = detailsOf(schema, keyOf(name));
    if (details === null) return { kind: "fault", message: `Unknown setting in the configuration file: ${name}` };
    if (details.isNotBuilt === true) return { kind: "fault", message: `Setting ${name} is not built yet` };
  }
  const raw: Record<string, unknown> = {};
  for (const key of Object.keys(schema.shape)) {
    const details = detailsOf(schema, key);
    if (details === null) continue;
    const variable = details.environment ?? variableOf(key);
    const fromEnvironment = sources.environment.get(variable);
    if (details.isNotBuilt === true) {
      if (fromEnvironment !== undefined) return { kind: "fault", message: `${variable} is not built yet` };
      continue;
    }
    const value = given.flags.get(key) ?? splitList(fromEnvironment, details) ?? config[nameOf(key)];
    if (value !== undefined) raw[key] = value;
  }
  // To compile a parser takes longer than to read the flags once.
  const parsed = schema.safeParse(raw, { jitless: true });
  if (parsed.success) return { kind: "values", values: parsed.data };
  const issue = parsed.error.issues[0]!;
  return { kind: "fault", message: `-${nameOf(String(issue.path[0]))}: ${issue.message}` };
}

/** The lines of `--help` for a command's flags. */
export function describeFlags(schema: z.ZodObject): string {
  const rows = Object.entries(schema.shape)
    .filter(([key]) => {
      const details = detailsOf(schema, key);
      return details !== null && details.isNotBuilt !== true;
    })
    .map(([key, field]): [string, string] => {
      const details = detailsOf(schema, key)!;
      const byDefault = defaultOf(field as z.ZodType);
      const suffix = byDefault === null ? "" : ` (default ${byDefault})`;
      const value = details.valueName === undefined ? "" : ` ${details.valueName}`;
      return [`  -${nameOf(key)}${value}`, `${details.help}${suffix}`];
    });
  const width = Math.max(...rows.map(([left]) => left.length)) + 2;
  return rows.map(([left, right]) => `${left.padEnd(width)}${right}\n`).join("");
}

/** `httpPort` → `SENTINEL_HTTP_PORT`. */
export function variableOf(key: string): string {
  return `SENTINEL_${nameOf(key).replaceAll("-", "_").toUpperCase()}`;
}

function keyOf(name: string): string {
  // A name in camel case is none, or `-httpPort` would be a second spelling of `-http-port`.
  return /[A-Z]/.test(name) ? "" : name.replace(/-([a-z])/g, (_, letter: string) => letter.toUpperCase());
}

function detailsOf(schema: z.ZodObject, key: string): OptionDetails | null {
  if (!Object.hasOwn(schema.shape, key)) return null;
  const details = optionDetails.get(schema.shape[key] as z.ZodType) ?? null;
  return details?.help === undefined ? null : details;
}

function splitList(value: string | undefined, details: OptionDetails): string | string[] | undefined {
  return value !== undefined && details.isList === true ? value.split(",") : value;
}

function defaultOf(field: z.ZodType): string | null {
  const answer = field.safeParse(undefined);
  if (!answer.success || answer.data === undefined || answer.data === false || Array.isArray(answer.data)) return null;
  return answer.data === "" ? null : String(answer.data);
}
