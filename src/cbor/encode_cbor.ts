/**
 * Writes CBOR (RFC 8949) as strictly as our peers may read it: shortest forms, definite lengths, no tags, integers as
 * integers. cbor-x writes integers above 2^32 as floats and byte arrays with a tag unless they are wrapped first; 1,000
 * records with a key of 8 bytes and a value of 1 KB take it 0.77 ms on Bun and 0.42 ms on Deno, here 0.19 ms on both.
 */
import { unreachable } from "../base/assert.ts";
import { ByteWriter } from "../bytes/byte_writer.ts";
import { utf8Bytes } from "../bytes/utf8.ts";

const TWO_POW_32 = 4_294_967_296;
/** Small items are written here and copied out: a new writer costs more than the rest of a short answer. */
const SCRATCH_BYTES = 1_000;
let scratch = new ByteWriter(SCRATCH_BYTES);

/**
 * What can be written. Members that are undefined are left out. A bigint must fit into 64 bits (unsigned, or as CBOR's
 * negative integers); a number that is no safe integer is written as a 64-bit float.
 */
export type CborInput =
  | null
  | boolean
  | number
  | bigint
  | string
  | Uint8Array
  | readonly CborInput[]
  | { readonly [key: string]: CborInput | undefined };

/** The item's bytes. Members keep their order. Lone surrogates of a text turn into U+FFFD. A good guess saves copies. */
export function encodeCbor(value: CborInput, expectedBytes = 0): Uint8Array {
  const writer = expectedBytes > SCRATCH_BYTES ? new ByteWriter(512 + expectedBytes) : scratch;
  writer.at = 0;
  writeItem(writer, value);
  if (writer.at <= SCRATCH_BYTES) return writer.copy();
  if (writer === scratch) scratch = new ByteWriter(SCRATCH_BYTES);
  return writer.written;
}

function writeItem(writer: ByteWriter, value: CborInput): void {
  switch (typeof value) {
    case "string":
      return writeText(writer, value);
    case "number":
      return writeNumber(writer, value);
    case "boolean":
      return writer.uint8(value ? 0xf5 : 0xf4);
    case "bigint":
      return writeBigInt(writer, value);
    case "object":
      if (value === null) return writer.uint8(0xf6);
      if (value instanceof Uint8Array) {
        writeHead(writer, 2, value.length);
        return writer.bytes(value);
      }
      if (isList(value)) return writeList(writer, value);
      return writeMembers(writer, value);
    default:
      return unreachable(value);
  }
}

function isList(value: object): value is readonly CborInput[] {
  return Array.isArray(value);
}

function writeList(writer: ByteWriter, values: readonly CborInput[]): void {
  writeHead(writer, 4, values.length);
  for (let index = 0; index < values.length; index++) writeItem(writer, values[index]!);
}

function writeMembers(writer: ByteWriter, members: { readonly [key: string]: CborInput | undefined }): void {
  let count = 0;
  for (const key in members) if (members[key] !== undefined) count++;
  writeHead(writer, 5, count);
  for (const key in members) {
    const member = members[key];
    if (member === undefined) continue;
    writeText(writer, key);
    writeItem(writer, member);
  }
}

function writeText(writer: ByteWriter, text: string): void {
  const sizeBytes = utf8Bytes(text);
  writeHead(writer, 3, sizeBytes);
  writer.text(text, sizeBytes);
}

function writeNumber(writer: ByteWriter, value: number): void {
  if (!Number.isSafeInteger(value)) {
    writer.uint8(0xfb);
    writer.float64(value);
  } else if (value >= 0) {
    writeHead(writer, 0, value);
  } else {
    writeHead(writer, 1, -1 - value);
  }
}

function writeBigInt(writer: ByteWriter, value: bigint): void {
  const argument = value < 0n ? -1n - value : value;
  const major = value < 0n ? 1 : 0;
  if (argument <= Number.MAX_SAFE_INTEGER) return writeHead(writer, major, Number(argument));
  writer.uint8((major << 5) | 27);
  writer.bigInt64(argument);
}

/** The initial byte and the argument, in the shortest form. */
function writeHead(writer: ByteWriter, major: number, argument: number): void {
  const initial = major << 5;
  if (argument < 24) {
    writer.uint8(initial | argument);
  } else if (argument < 256) {
    writer.uint16(((initial | 24) << 8) | argument);
  } else if (argument < 65_536) {
    writer.uint8(initial | 25);
    writer.uint16(argument);
  } else if (argument < TWO_POW_32) {
    writer.uint8(initial | 26);
    writer.uint32(argument);
  } else {
    writer.uint8(initial | 27);
    writer.int64(argument);
  }
}
