/** A `.proto` file as data, and its encoding as a `FileDescriptorProto` for server reflection. */
import {
  type EnumType,
  type FieldKind,
  isEnum,
  isMessage,
  many,
  maybe,
  message,
  type MessageType,
  one,
} from "./message_type.ts";
import { messageBytes } from "./write_message.ts";

export interface MethodType {
  readonly request: MessageType;
  readonly reply: MessageType;
  readonly streamsRequests?: boolean;
  readonly streamsReplies?: boolean;
}

export interface ServiceType {
  readonly name: string;
  readonly methods: Readonly<Record<string, MethodType>>;
}

export interface ProtoFile {
  /** The file's import path. */
  readonly name: string;
  readonly package: string;
  /** Nested types are listed after their enclosing type. */
  readonly types: readonly (MessageType | EnumType)[];
  readonly service: ServiceType;
}

/** Returns the fully qualified names of a file's service, methods and types, for lookup by reflection. */
export function symbolsOf(file: ProtoFile): string[] {
  const { name, methods } = file.service;
  const symbols = [
    name,
    ...Object.keys(methods).map((method) => `${name}.${method}`),
    ...file.types.map((type) => type.name),
  ];
  return symbols.map((symbol) => `${file.package}.${symbol}`);
}

// The subset of google/protobuf/descriptor.proto that is needed here.
const ENUM_VALUE = message("EnumValueDescriptorProto", { name: one(1, "string"), number: maybe(2, "int32") });
const ENUM = message("EnumDescriptorProto", { name: one(1, "string"), value: many(2, ENUM_VALUE) });
const FIELD = message("FieldDescriptorProto", {
  name: one(1, "string"),
  number: one(3, "int32"),
  label: one(4, "int32"),
  type: one(5, "int32"),
  type_name: one(6, "string"),
  oneof_index: maybe(9, "int32"),
});
const ONEOF = message("OneofDescriptorProto", { name: one(1, "string") });
const MESSAGE = message("DescriptorProto", {
  name: one(1, "string"),
  field: many(2, FIELD),
  enum_type: many(4, ENUM),
  oneof_decl: many(8, ONEOF),
});
const METHOD = message("MethodDescriptorProto", {
  name: one(1, "string"),
  input_type: one(2, "string"),
  output_type: one(3, "string"),
  client_streaming: one(5, "bool"),
  server_streaming: one(6, "bool"),
});
const SERVICE = message("ServiceDescriptorProto", { name: one(1, "string"), method: many(2, METHOD) });
const FILE = message("FileDescriptorProto", {
  name: one(1, "string"),
  package: one(2, "string"),
  message_type: many(4, MESSAGE),
  service: many(6, SERVICE),
  syntax: one(12, "string"),
});

const LABELS = { one: 1, maybe: 1, many: 3 } as const;
const KINDS = { int64: 3, int32: 5, bool: 8, string: 9, bytes: 12 } as const;
const MESSAGE_KIND = 11;
const ENUM_KIND = 14;

export function describeFile(file: ProtoFile): Uint8Array {
  const full = (type: { readonly name: string }): string => `.${file.package}.${type.name}`;
  const enums = file.types.filter(isEnum);
  return messageBytes(FILE, {
    name: file.name,
    package: file.package,
    message_type: file.types.filter(isMessage).map((type) => ({
      name: type.name,
      ...describeFields(type, full),
      enum_type: enums.filter((inner) => inner.name.startsWith(`${type.name}.`)).map((inner) => ({
        name: inner.name.slice(type.name.length + 1),
        value: Object.entries(inner.values).map(([name, number]) => ({ name, number })),
      })),
    })),
    service: [{
      name: file.service.name,
      method: Object.entries(file.service.methods).map(([name, method]) => ({
        name,
        input_type: full(method.request),
        output_type: full(method.reply),
        client_streaming: method.streamsRequests ?? false,
        server_streaming: method.streamsReplies ?? false,
      })),
    }],
    syntax: "proto3",
  });
}

function describeFields(type: MessageType, full: (type: { readonly name: string }) => string) {
  const fields = type.list;
  const oneofs = [...new Set(fields.flatMap(([, { oneof }]) => oneof === undefined ? [] : [oneof]))];
  return {
    field: fields.map(([name, { number, kind, rule, oneof }]) => ({
      name,
      number,
      label: LABELS[rule],
      type: kindNumber(kind),
      type_name: typeof kind === "string" ? "" : full(kind),
      ...(oneof === undefined ? {} : { oneof_index: oneofs.indexOf(oneof) }),
    })),
    oneof_decl: oneofs.map((name) => ({ name })),
  };
}

function kindNumber(kind: FieldKind): number {
  if (typeof kind === "string") return KINDS[kind];
  return isEnum(kind) ? ENUM_KIND : MESSAGE_KIND;
}
