/**
 * Helpers for declaring options. An option is a zod schema, which parses the value and has the default, plus help
 * metadata.
 */
import { z } from "zod";

/** Option metadata that the schema cannot express. */
export interface OptionDetails {
  /** The description in `--help`. Omitted for options that only tests set. */
  readonly help?: string;
  /** The value's placeholder in `--help`. Omitted for boolean switches, which have no value. */
  readonly valueName?: string;
  /** The flag may be given more than once. */
  readonly isList?: boolean;
  /** Overrides the default environment variable, which is `SENTINEL_` plus the flag's name. */
  readonly environment?: string;
  /** The equivalent Kafka broker config. `type` is needed only if it cannot be inferred from the value. */
  readonly kafka?: {
    readonly name: string;
    readonly type?: "long" | "list";
    /** Kafka's default. Null if it is unset by default; undefined if it is required or Kafka has no equivalent. */
    readonly default?: string | null;
  };
}

/** An invalid value can be an entire object from the configuration file. A prefix is enough to identify it. */
const DISPLAY_CHARS_MAX = 200;

export const optionDetails = z.registry<OptionDetails>();

/**
 * Formats an invalid value for an error message. Avoids `String(value)`, because an object from the configuration file
 * may override `toString`.
 */
export function displayValue(value: unknown): string {
  return typeof value === "string" ? value : String(JSON.stringify(value)).slice(0, DISPLAY_CHARS_MAX);
}

/** Declares a flag by attaching `details` to the schema that parses its value. */
export function flag<Schema extends z.ZodType>(schema: Schema, details: OptionDetails): Schema {
  optionDetails.add(schema, details);
  return schema;
}

/** An integer from `min` to `max` inclusive, given as a flag string or as a number in the configuration file. */
export function integer(min: number, max: number): z.ZodType<number> {
  return z.unknown().transform((value, context): number => {
    const number = typeof value === "string" && /^-?\d{1,16}$/.test(value) ? Number(value) : value;
    if (typeof number !== "number" || !Number.isSafeInteger(number)) {
      context.addIssue({ code: "custom", message: `${displayValue(value)} is not an integer` });
    } else if (number < min) {
      context.addIssue({ code: "custom", message: `${number} is below the minimum of ${min}` });
    } else if (number > max) {
      context.addIssue({ code: "custom", message: `${number} is above the maximum of ${max}` });
    } else {
      return number;
    }
    return z.NEVER;
  });
}

/** A boolean, given as a flag value (`true` or `false`) or as a switch that is true when present. */
export function trueOrFalse(): z.ZodType<boolean> {
  return z.unknown().transform((value, context): boolean => {
    if (value === true || value === "true") return true;
    if (value === false || value === "false") return false;
    context.addIssue({ code: "custom", message: `${displayValue(value)} is neither true nor false` });
    return z.NEVER;
  });
}

export function choice<const Values extends readonly [string, ...string[]]>(values: Values): z.ZodType<Values[number]> {
  return z.enum(values, { error: ({ input }) => `${displayValue(input)} is not one of ${values.join(", ")}` });
}

export function text(): z.ZodString {
  return z.string({ error: ({ input }) => `${displayValue(input)} is not a string` });
}

export function textList(): z.ZodDefault<z.ZodArray<z.ZodString>> {
  return z.array(text()).default([]);
}

/** Converts an option key to its name in flags and the configuration file: `httpPort` → `http-port`. */
export function nameOf(key: string): string {
  return key.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
}
