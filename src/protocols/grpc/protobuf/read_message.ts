import { ByteReader } from "../../../bytes/byte_reader.ts";
import {
  type Field,
  type FieldKind,
  type FieldTable,
  isMessage,
  type Message,
  type MessageType,
  WIRE_TYPES,
  wireTypeOf,
} from "./message_type.ts";

export interface MessageError {
  readonly decodeError: string;
}

/**
 * Decodes a message. Absent fields get their defaults, unknown fields are skipped, and `bytes` fields are views of the
 * input. Malformed input returns an error rather than throwing.
 *
 * `itemsMax` limits the total number of items in all repeated fields, because an item of two bytes on the wire can
 * decode to an object of dozens of bytes.
 */
export function readMessage<Fields extends FieldTable>(
  type: MessageType<Fields>,
  bytes: Uint8Array,
  itemsMax: number,
): Message<Fields> | MessageError {
  const reader = new ByteReader(bytes);
  const read = new MessageDecoder(itemsMax).read(type, reader);
  return reader.error === null ? read as Message<Fields> : { decodeError: `${type.name}: ${reader.error}` };
}

export function isMessageError(value: object): value is MessageError {
  return "decodeError" in value;
}

type Values = Record<string, unknown>;

class MessageDecoder {
  readonly #itemsMax: number;
  #items = 0;

  constructor(itemsMax: number) {
    this.#itemsMax = itemsMax;
  }

  /** Errors in nested messages are propagated to `reader`. */
  read(type: MessageType, reader: ByteReader): Values {
    const values: Values = {};
    for (const [name, field] of type.list) values[name] = defaultValue(field);
    while (reader.left > 0) {
      const tag = reader.unsignedVarint();
      const wireType = tag & 7;
      const found = type.list.find(([, field]) => field.number === tag >>> 3);
      if (found === undefined) skip(reader, wireType);
      else this.#readField(reader, wireType, found[1], found[0], values);
    }
    return values;
  }

  #readField(reader: ByteReader, wireType: number, field: Field, name: string, values: Values): void {
    const isPacked = field.rule === "many" && wireType === WIRE_TYPES.bytes &&
      wireTypeOf(field.kind) === WIRE_TYPES.varint;
    if (!isPacked && wireType !== wireTypeOf(field.kind)) return skip(reader, wireType);
    if (field.rule !== "many") {
      values[name] = this.#value(reader, field.kind);
      return;
    }
    const items = values[name] as unknown[];
    const end = isPacked ? reader.unsignedVarint() + reader.at : reader.at + 1;
    while (reader.at < end && reader.error === null) {
      if (++this.#items > this.#itemsMax) reader.fail(`More than ${this.#itemsMax} items`);
      else items.push(this.#value(reader, field.kind));
    }
  }

  #value(reader: ByteReader, kind: FieldKind): unknown {
    if (kind === "bytes") return reader.take(reader.unsignedVarint());
    if (kind === "string") return reader.text(reader.unsignedVarint());
    if (isMessage(kind)) {
      const inner = new ByteReader(reader.take(reader.unsignedVarint()));
      const value = this.read(kind, inner);
      if (inner.error !== null) reader.fail(`${kind.name}: ${inner.error}`);
      return value;
    }
    const value = readVarint64(reader);
    if (kind === "int64") return value;
    return kind === "bool" ? value !== 0n : Number(BigInt.asIntN(32, value));
  }
}

function defaultValue({ rule, kind }: Field): unknown {
  if (rule === "many") return [];
  if (rule === "maybe") return undefined;
  if (kind === "bytes") return new Uint8Array(0);
  if (kind === "string") return "";
  if (kind === "bool") return false;
  return kind === "int64" ? 0n : 0;
}

function skip(reader: ByteReader, wireType: number): void {
  if (wireType === WIRE_TYPES.varint) readVarint64(reader);
  else if (wireType === WIRE_TYPES.bytes) reader.skip(reader.unsignedVarint());
  else if (wireType === WIRE_TYPES.fixed64) reader.skip(8);
  else if (wireType === WIRE_TYPES.fixed32) reader.skip(4);
  else reader.fail(`Unsupported wire type ${wireType}`);
}

/** Reads a varint of up to ten bytes as a signed 64-bit integer. */
function readVarint64(reader: ByteReader): bigint {
  let value = 0n;
  for (let shift = 0n; shift < 70n; shift += 7n) {
    const byte = reader.uint8();
    if (shift === 0n && byte < 128) return BigInt(byte);
    value |= BigInt(byte & 127) << shift;
    if (byte < 128) return BigInt.asIntN(64, value);
  }
  reader.fail("Varint exceeds 64 bits");
  return 0n;
}
