/**
 * Declarations of Protocol Buffers (proto3) messages as data. The decoder, the encoder and the reflection descriptors
 * all use the same declaration. Only the field types that the gRPC services need are supported.
 */
export type ScalarKind = "bytes" | "string" | "int32" | "int64" | "bool";

/** `name` excludes the package, and is `Outer.Inner` for a nested enum. The first value must be 0. */
export interface EnumType {
  readonly name: string;
  readonly values: Readonly<Record<string, number>>;
}

export interface MessageType<Fields extends FieldTable = FieldTable> {
  readonly name: string;
  readonly fields: Fields;
  /** `fields` as a list of entries. */
  readonly list: readonly (readonly [name: string, field: Field])[];
}

// deno-lint-ignore no-explicit-any -- a message of any fields; `FieldTable` would refer to itself.
export type FieldKind = ScalarKind | EnumType | MessageType<any>;

/**
 * - `one`: implicit presence. An absent field reads as zero or empty.
 * - `maybe`: explicit presence, for message fields and `oneof` members. An absent field reads as `undefined`.
 * - `many`: a repeated field.
 */
export type FieldRule = "one" | "maybe" | "many";

export interface Field<Kind extends FieldKind = FieldKind, Rule extends FieldRule = FieldRule> {
  readonly number: number;
  readonly kind: Kind;
  readonly rule: Rule;
  /** The name of the `oneof` that contains this field. */
  readonly oneof?: string;
}

export type FieldTable = Readonly<Record<string, Field>>;

type ValueOf<Kind> = Kind extends "bytes" ? Uint8Array
  : Kind extends "string" ? string
  : Kind extends "int32" ? number
  : Kind extends "int64" ? bigint
  : Kind extends "bool" ? boolean
  : Kind extends EnumType ? number
  : Kind extends MessageType<infer Fields> ? Message<Fields>
  : never;

type FieldValue<Of> = Of extends Field<infer Kind, infer Rule> ? Rule extends "many" ? readonly ValueOf<Kind>[]
  : Rule extends "maybe" ? ValueOf<Kind> | undefined
  : ValueOf<Kind>
  : never;

/** A decoded message, which has a property for every field. */
export type Message<Fields extends FieldTable> = { readonly [Name in keyof Fields]: FieldValue<Fields[Name]> };

/** A message to encode. Omitted fields are not written. */
export type MessageInput<Fields extends FieldTable> = {
  readonly [Name in keyof Fields]?: Fields[Name] extends Field<infer Kind, infer Rule>
    ? (Rule extends "many" ? readonly InputOf<Kind>[] : InputOf<Kind>) | undefined
    : never;
};

type InputOf<Kind> = Kind extends ScalarKind | EnumType ? ValueOf<Kind>
  : Kind extends MessageType<infer Fields> ? MessageInput<Fields>
  : never;

export type MessageOf<Type> = Type extends MessageType<infer Fields> ? Message<Fields> : never;

export function message<Fields extends FieldTable>(name: string, fields: Fields): MessageType<Fields> {
  return { name, fields, list: Object.entries(fields) };
}

export function one<Kind extends ScalarKind | EnumType>(number: number, kind: Kind): Field<Kind, "one"> {
  return { number, kind, rule: "one" };
}

export function maybe<Kind extends FieldKind>(number: number, kind: Kind, oneof?: string): Field<Kind, "maybe"> {
  return { number, kind, rule: "maybe", ...(oneof === undefined ? {} : { oneof }) };
}

export function many<Kind extends FieldKind>(number: number, kind: Kind): Field<Kind, "many"> {
  return { number, kind, rule: "many" };
}

export function isEnum(kind: FieldKind): kind is EnumType {
  return typeof kind === "object" && "values" in kind;
}

export function isMessage(kind: FieldKind): kind is MessageType {
  return typeof kind === "object" && "fields" in kind;
}

/** Protobuf wire types, which let a decoder skip fields that it does not know. */
export const WIRE_TYPES = { varint: 0, fixed64: 1, bytes: 2, fixed32: 5 } as const;

export function wireTypeOf(kind: FieldKind): number {
  return kind === "bytes" || kind === "string" || isMessage(kind) ? WIRE_TYPES.bytes : WIRE_TYPES.varint;
}
