import type { Field, ScalarType } from "./field.ts";
import { hasVersion } from "./versions.ts";

/** How a field is encoded in a given version. */
export interface WireEncoding {
  readonly isCompact: boolean;
  readonly isNullable: boolean;
}

export function wireEncodingOf(field: Field, version: number, isFlexible: boolean): WireEncoding {
  return {
    isCompact: isFlexible && field.options.flexible !== "none",
    isNullable: hasVersion(field.options.nullable, version),
  };
}

/** Returns the name of the `SchemaReader` and `SchemaWriter` method for a scalar type. */
export function methodName(type: ScalarType, { isCompact, isNullable }: WireEncoding): string {
  if (type !== "string" && type !== "bytes" && type !== "records") return type;
  const base = type === "string" ? "String" : "Data";
  const name = `${isCompact ? "compact" : ""}${isNullable ? "Nullable" : ""}${base}`;
  return name.charAt(0).toLowerCase() + name.slice(1);
}
