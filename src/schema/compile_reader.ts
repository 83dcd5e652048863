import { defaultOf, EMPTY_LIST, scalarBytesMin, structBytesMin } from "./defaults.ts";
import type { ElementType, Field, Fields } from "./field.ts";
import { methodName, wireEncodingOf } from "./method_name.ts";
import type { SchemaReader } from "./schema_reader.ts";
import { hasVersion } from "./versions.ts";

export type ReadFunction = (reader: SchemaReader) => unknown;

/**
 * Compiles a reader for one version of a schema. It generates source code with constant property names, as in a
 * hand-written parser, because closures over field names are three times slower. The source is derived only from the
 * schema declarations, never from input.
 */
export function compileReader(fields: Fields, version: number, isFlexible: boolean): ReadFunction {
  const source = new ReaderSource(version, isFlexible);
  const root = source.structFunction(fields);
  const factory = new Function("constants", "EMPTY_LIST", `"use strict";\n${source.text}return ${root};`);
  return factory(source.constants, EMPTY_LIST) as ReadFunction;
}

class ReaderSource {
  text = "";
  /** Values that the generated source references by index. */
  readonly constants: unknown[] = [];
  readonly #version: number;
  readonly #isFlexible: boolean;
  #functionCount = 0;

  constructor(version: number, isFlexible: boolean) {
    this.#version = version;
    this.#isFlexible = isFlexible;
  }

  /** Adds the function that reads a struct, and returns its name. */
  structFunction(fields: Fields): string {
    const lines: string[] = [];
    const properties: string[] = [];
    const tagged: string[] = [];
    const hasList = Object.values(fields).some((field) => field.isArray && hasVersion(field.versions, this.#version));
    let index = 0;
    for (const [name, field] of Object.entries(fields)) {
      const local = `f${index++}`;
      properties.push(`${JSON.stringify(name)}: ${local}`);
      if (!hasVersion(field.versions, this.#version)) {
        lines.push(`const ${local} = ${this.#defaultExpression(field)};`);
      } else if (field.options.tag === undefined) {
        const read = this.#readExpression(field);
        const isLabel = hasList && field.element === "string" && !field.isArray;
        lines.push(`const ${local} = ${isLabel ? `r.label(${read})` : read};`);
      } else {
        lines.push(`let ${local} = ${this.#defaultExpression(field)};`);
        tagged.push(`case ${field.options.tag}: ${local} = ${this.#readExpression(field)}; r.checkTagEnd(end); break;`);
      }
    }
    if (this.#isFlexible) lines.push(...taggedSection(tagged));
    return this.#addFunction("struct", [...lines, `return { ${properties.join(", ")} };`]);
  }

  #readExpression(field: Field): string {
    const encoding = wireEncodingOf(field, this.#version, this.#isFlexible);
    if (field.isArray) return `${this.#arrayFunction(field, encoding.isCompact, encoding.isNullable)}(r)`;
    if (typeof field.element === "string") return `r.${methodName(field.element, encoding)}()`;
    const read = `${this.structFunction(field.element)}(r)`;
    return encoding.isNullable ? `(r.isPresent() ? ${read} : null)` : read;
  }

  #arrayFunction(field: Field, isCompact: boolean, isNullable: boolean): string {
    const { element } = field;
    const count = isCompact
      ? (isNullable ? "compactNullableCount" : "compactCount")
      : isNullable
      ? "nullableCount"
      : "count";
    return this.#addFunction("array", [
      `const n = r.${count}(${this.#elementBytesMin(element)});`,
      ...(isNullable ? ["if (n < 0) return null;"] : []),
      "if (n === 0) return EMPTY_LIST;",
      "const items = [];",
      // After an error, reads return empty values, so stop creating items.
      `for (let i = 0; i < n && r.error === null; i++) items.push(${this.#elementExpression(element)});`,
      "return items;",
    ]);
  }

  #elementExpression(element: ElementType): string {
    if (typeof element !== "string") return `${this.structFunction(element)}(r)`;
    return `r.${methodName(element, { isCompact: this.#isFlexible, isNullable: false })}()`;
  }

  #elementBytesMin(element: ElementType): number {
    return typeof element === "string"
      ? scalarBytesMin(element, this.#isFlexible)
      : Math.max(1, structBytesMin(element, this.#version, this.#isFlexible));
  }

  #defaultExpression(field: Field): string {
    const value = defaultOf(field);
    if (value === null || typeof value === "number" || typeof value === "boolean" || typeof value === "string") {
      return JSON.stringify(value);
    }
    return `constants[${this.constants.push(value) - 1}]`;
  }

  #addFunction(prefix: string, lines: readonly string[]): string {
    const name = `${prefix}${this.#functionCount++}`;
    this.text += `function ${name}(r) {\n  ${lines.join("\n  ")}\n}\n`;
    return name;
  }
}

/** Reads the tagged fields that end a struct of a flexible version. */
function taggedSection(cases: readonly string[]): string[] {
  if (cases.length === 0) return ["r.skipTaggedFields();"];
  return [
    "const tagCount = r.unsignedVarint();",
    "if (tagCount !== 0) {",
    "  let tag = -1;",
    "  for (let left = r.checkCount(tagCount, 2); left > 0 && r.error === null; left--) {",
    "    tag = r.nextTag(tag);",
    "    const size = r.checkCount(r.unsignedVarint(), 1);",
    "    const end = r.at + size;",
    "    switch (tag) {",
    ...cases.map((text) => `      ${text}`),
    "      default: r.skip(size);",
    "    }",
    "  }",
    "}",
  ];
}
