import { ByteWriter } from "../../../bytes/byte_writer.ts";
import { utf8Bytes } from "../../../bytes/utf8.ts";
import { isBytes } from "../../../bytes/is_bytes.ts";
import {
  type Field,
  type FieldKind,
  type FieldTable,
  isMessage,
  type MessageInput,
  type MessageType,
  WIRE_TYPES,
  wireTypeOf,
} from "./message_type.ts";

/** Encodes a message. Fields with implicit presence are omitted if they have the default value. */
export function writeMessage<Fields extends FieldTable>(
  writer: ByteWriter,
  type: MessageType<Fields>,
  values: MessageInput<Fields>,
): void {
  for (const [name, field] of type.list) {
    const value = (values as Record<string, unknown>)[name];
    if (value === undefined) continue;
    if (field.rule === "many") writeItems(writer, field, value as readonly unknown[]);
    else if (field.rule === "maybe" || !isDefault(value)) {
      writer.unsignedVarint((field.number << 3) | wireTypeOf(field.kind));
      writeValue(writer, field.kind, value);
    }
  }
}

export function messageBytes<Fields extends FieldTable>(
  type: MessageType<Fields>,
  values: MessageInput<Fields>,
): Uint8Array {
  const writer = new ByteWriter();
  writeMessage(writer, type, values);
  return writer.written;
}

function writeItems(writer: ByteWriter, { number, kind }: Field, items: readonly unknown[]): void {
  if (items.length === 0) return;
  if (wireTypeOf(kind) === WIRE_TYPES.bytes) {
    for (const item of items) {
      writer.unsignedVarint((number << 3) | WIRE_TYPES.bytes);
      writeValue(writer, kind, item);
    }
    return;
  }
  // Repeated numeric fields use the packed encoding.
  const packed = new ByteWriter(16);
  for (const item of items) writeValue(packed, kind, item);
  writer.unsignedVarint((number << 3) | WIRE_TYPES.bytes);
  writeBytes(writer, packed.written);
}

function writeValue(writer: ByteWriter, kind: FieldKind, value: unknown): void {
  if (kind === "bytes") {
    writeBytes(writer, value as Uint8Array);
  } else if (kind === "string") {
    const sizeBytes = utf8Bytes(value as string);
    writer.unsignedVarint(sizeBytes);
    writer.text(value as string, sizeBytes);
  } else if (isMessage(kind)) {
    writeBytes(writer, messageBytes(kind, value as MessageInput<FieldTable>));
  } else {
    writeVarint64(writer, BigInt(value as bigint | number | boolean));
  }
}

function writeBytes(writer: ByteWriter, bytes: Uint8Array): void {
  writer.unsignedVarint(bytes.length);
  writer.bytes(bytes);
}

/** A negative number is encoded in ten bytes. */
function writeVarint64(writer: ByteWriter, value: bigint): void {
  let rest = BigInt.asUintN(64, value);
  for (; rest > 0xffff_ffffn; rest >>= 7n) writer.uint8(Number(rest & 127n) | 128);
  writer.unsignedVarint(Number(rest));
}

function isDefault(value: unknown): boolean {
  return isBytes(value) ? value.length === 0 : value === 0 || value === 0n || value === "" ||
    value === false;
}
