/** How options are declared: a zod schema that reads the value and has the default, and what people read about it. */
import { z } from "zod";

/** What an option's schema does not say. */
export interface OptionDetails {
  /** Its line in `--help`; none: only tests set it. */
  readonly help?: string;
  /** How `--help` names the value; none: the flag is on or off and takes no value. */
  readonly valueName?: string;
  /** The flag may be given more than once. */
  readonly isList?: boolean;
  /** In place of `SENTINEL_` and the flag's name. */
  readonly environment?: string;
  /** Refused by name, so that the user does not think it took effect. */
  readonly isNotBuilt?: boolean;
  /** The broker setting of Kafka's that it answers for; its type where the value's own does not say it. */
  readonly kafka?: {
    readonly name: string;
    readonly type?: "long" | "list";
    /** Kafka's default; null: none by default; undefined: there is nothing like it in Kafka, or it must be given. */
    readonly default?: string | null;
  };
}

/** A wrong value may be a whole object of the configuration file; its beginning is enough to find it. */
const SHOWN_CHARS_MAX = 200;

export const optionDetails = z.registry<OptionDetails>();

/** How a wrong value is shown. Not by `String`: an object of the configuration file may have a `toString` of its own. */
export function shown(value: unknown): string {
  return typeof value === "string" ? value : String(JSON.stringify(value)).slice(0, SHOWN_CHARS_MAX);
}

/** A flag: the schema that reads its value, with its default, and what people read about it. */
export function flag<Schema extends z.ZodType>(schema: Schema, details: OptionDetails): Schema {
  optionDetails.add(schema, details);
  return schema;
}

/** A flag that is known but does nothing yet. */
export function notBuilt(valueName?: string): z.ZodOptional<z.ZodUnknown> {
  const schema = z.unknown().optional();
  return flag(schema, {
    help: "not built yet",
    isNotBuilt: true,
    ...(valueName === undefined ? {} : { valueName }),
  });
}

/** An integer between two bounds, from a flag's text or from the configuration file's number. */
export function integer(min: number, max: number): z.ZodType<number> {
  return z.unknown().transform((value, context): number => {
    const number = typeof value === "string" && /^-?\d{1,16}$/.test(value) ? Number(value) : value;
    if (typeof number !== "number" || !Number.isSafeInteger(number)) {
      context.addIssue({ code: "custom", message: `${shown(value)} is not an integer` });
    } else if (number < min) {
      context.addIssue({ code: "custom", message: `${number} is below ${min}` });
    } else if (number > max) {
      context.addIssue({ code: "custom", message: `${number} is above ${max}` });
    } else {
      return number;
    }
    return z.NEVER;
  });
}

/** `true` or `false`. As the value of a flag, or as a switch that is on when it is named. */
export function trueOrFalse(): z.ZodType<boolean> {
  return z.unknown().transform((value, context): boolean => {
    if (value === true || value === "true") return true;
    if (value === false || value === "false") return false;
    context.addIssue({ code: "custom", message: `${shown(value)} is neither true nor false` });
    return z.NEVER;
  });
}

export function choice<const Values extends readonly [string, ...string[]]>(values: Values): z.ZodType<Values[number]> {
  return z.enum(values, { error: ({ input }) => `${shown(input)} is not one of ${values.join(", ")}` });
}

export function text(): z.ZodString {
  return z.string({ error: ({ input }) => `${shown(input)} is not text` });
}

export function textList(): z.ZodDefault<z.ZodArray<z.ZodString>> {
  return z.array(text()).default([]);
}

/** `httpPort` → `http-port`: how flags and the configuration file name it. */
export function nameOf(key: string): string {
  return key.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
}
