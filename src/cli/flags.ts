/**
 * Command-line flag parsing. Each command has one zod schema that defines its flags: type, default, `SENTINEL_*`
 * variable, configuration file key and help text.
 *
 * A flag starts with one or two dashes, and its value follows `=` or a space. `parseArgs` from `node:util` is not used
 * because it rejects `-topic` and treats a value of `-1` as another flag.
 */
import type { z } from "zod";
import { nameOf, type OptionDetails, optionDetails } from "../base/option.ts";

export { choice, flag, integer, nameOf, text, textList, trueOrFalse } from "../base/option.ts";
/** Help text is wrapped at this column. */
const HELP_COLUMNS = 100;

/** The raw command-line arguments, before validation. */
export interface GivenArguments {
  /** Flag values by schema key. */
  readonly flags: ReadonlyMap<string, string | readonly string[]>;
  readonly positionals: readonly string[];
}

export type ArgumentsResult =
  | ({ readonly kind: "given" } & GivenArguments)
  | { readonly kind: "help" }
  | { readonly kind: "error"; readonly message: string };

/**
 * Splits arguments into the flags of `schema` and positionals. A value can start with a dash, and `--` ends the flags.
 * `isPositional` can accept an argument that would otherwise be an unknown flag, given the positionals before it.
 */
export function readArguments(
  schema: z.ZodObject,
  args: readonly string[],
  isPositional?: (argument: string, before: readonly string[]) => boolean,
): ArgumentsResult {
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
    if (details === null && isPositional?.(argument, positionals) === true) {
      positionals.push(argument);
      continue;
    }
    if (details === null) return { kind: "error", message: `unknown flag --${name}` };
    let value = inlineValue!;
    if (equals === "") {
      if (details.valueName === undefined) {
        value = "true";
      } else if (at + 1 === args.length) {
        return { kind: "error", message: `--${name} requires a value` };
      } else {
        value = args[++at]!;
      }
    }
    if (details.isList === true) flags.set(key, [...(flags.get(key) ?? []), value]);
    else flags.set(key, value);
  }
  return { kind: "given", flags, positionals };
}

/** Returns true if `argument` is a flag of `schema` whose value is the next argument. */
export function expectsValue(schema: z.ZodObject, argument: string): boolean {
  return argument.startsWith("-") && detailsOf(schema, keyOf(argument.replace(/^--?/, "")))?.valueName !== undefined;
}

/** The sources of values that are not given as flags, in order of precedence. */
export interface FlagSources {
  readonly environment: ReadonlyMap<string, string>;
  /** The parsed configuration file. Its keys are flag names without the leading dashes. */
  readonly config?: Readonly<Record<string, unknown>>;
}

export type FlagsResult<Values> =
  | { readonly kind: "values"; readonly values: Values }
  | { readonly kind: "error"; readonly message: string };

/** Resolves and validates the values. Precedence: flag, environment variable, configuration file, default. */
export function resolveFlags<Schema extends z.ZodObject>(
  schema: Schema,
  given: GivenArguments,
  sources: FlagSources,
): FlagsResult<z.output<Schema>> {
  const config = sources.config ?? {};
  for (const name of Object.keys(config)) {
    const details = detailsOf(schema, keyOf(name));
    if (details === null) return { kind: "error", message: `unknown setting in the configuration file: ${name}` };
  }
  const raw: Record<string, unknown> = {};
  for (const key of Object.keys(schema.shape)) {
    const details = detailsOf(schema, key);
    if (details === null) continue;
    const variable = details.environment ?? variableOf(key);
    const fromEnvironment = sources.environment.get(variable);
    const value = given.flags.get(key) ?? splitList(fromEnvironment, details) ?? config[nameOf(key)];
    if (value !== undefined) raw[key] = value;
  }
  // The schema is used only once, so compiling a parser would cost more than it saves.
  const parsed = schema.safeParse(raw, { jitless: true });
  if (parsed.success) return { kind: "values", values: parsed.data };
  const issue = parsed.error.issues[0]!;
  return { kind: "error", message: `${sourceOf(schema, String(issue.path[0]), given, sources)}: ${issue.message}` };
}

/** Names the flag, environment variable or configuration file key that supplied the value of `key`. */
export function sourceOf(schema: z.ZodObject, key: string, given: GivenArguments, sources: FlagSources): string {
  const name = nameOf(key);
  if (given.flags.has(key)) return `--${name}`;
  const variable = detailsOf(schema, key)?.environment ?? variableOf(key);
  if (sources.environment.has(variable)) return variable;
  return sources.config?.[name] === undefined ? `--${name}` : `${name} in the configuration file`;
}

/** Formats the `--help` lines of the flags that `include` selects. Returns an empty string if there are none. */
export function describeFlags(schema: z.ZodObject, include: (field: unknown) => boolean = () => true): string {
  const rows = Object.entries(schema.shape).flatMap(([key, field]): [string, string[]][] => {
    const details = detailsOf(schema, key);
    if (details === null || !include(field)) return [];
    const byDefault = defaultOf(field as z.ZodType);
    const words = [...details.help!.split(" "), ...(byDefault === null ? [] : [`(default ${byDefault})`])];
    const value = details.valueName === undefined ? "" : ` ${details.valueName}`;
    return [[`  --${nameOf(key)}${value}`, words]];
  });
  const indent = Math.max(0, ...rows.map(([left]) => left.length)) + 3;
  const newline = `\n${" ".repeat(indent)}`;
  return rows.map(([left, words]) => `${left.padEnd(indent)}${wrap(words, HELP_COLUMNS - indent).join(newline)}\n`)
    .join("");
}

function wrap(words: readonly string[], columns: number): string[] {
  const lines: string[] = [];
  for (const word of words) {
    const last = lines.at(-1);
    if (last !== undefined && last.length + 1 + word.length <= columns) lines[lines.length - 1] = `${last} ${word}`;
    else lines.push(word);
  }
  return lines;
}

/** `httpPort` → `SENTINEL_HTTP_PORT`. */
export function variableOf(key: string): string {
  return `SENTINEL_${nameOf(key).replaceAll("-", "_").toUpperCase()}`;
}

function keyOf(name: string): string {
  // Reject camel case, so that `--httpPort` does not become a second spelling of `--http-port`.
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
  const parsed = field.safeParse(undefined);
  if (!parsed.success || parsed.data === undefined || parsed.data === false || Array.isArray(parsed.data)) return null;
  return parsed.data === "" ? null : String(parsed.data);
}
