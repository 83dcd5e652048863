import { assert } from "../base/assert.ts";
import { parseUuid } from "../base/ids.ts";
import { ByteWriter } from "../bytes/byte_writer.ts";
import { utf8Bytes } from "../bytes/utf8.ts";
import { isBytes } from "../bytes/is_bytes.ts";

const STRING_BYTES_MAX = 32_767;
/** Shorter byte strings are copied, which is cheaper than an additional slice in the write. */
const SLICE_BYTES_MIN = 512;

/**
 * Writes Kafka protocol types. Long byte strings are not copied: the result is a list of slices, some of which
 * reference the caller's buffers.
 */
export class SchemaWriter extends ByteWriter {
  readonly #slices: Uint8Array[] = [];
  /** For each of `#slices`, the position in the written bytes at which it is inserted. */
  readonly #sliceAt: number[] = [];
  #sliceBytes = 0;

  /** Total encoded size, including the slices. */
  get sizeBytes(): number {
    return this.at + this.#sliceBytes;
  }

  bool(value: boolean): void {
    this.uint8(value ? 1 : 0);
  }

  uuid(value: string): void {
    const raw = parseUuid(value);
    assert(raw !== null, () => `"${value}" is not a valid uuid`);
    this.bytes(raw);
  }

  string(value: string): void {
    const sizeBytes = utf8Bytes(value);
    assert(sizeBytes <= STRING_BYTES_MAX, () => `String of ${sizeBytes} bytes exceeds the int16 length prefix`);
    this.int16(sizeBytes);
    this.text(value, sizeBytes);
  }

  nullableString(value: string | null): void {
    if (value === null) this.int16(-1);
    else this.string(value);
  }

  compactString(value: string): void {
    const sizeBytes = utf8Bytes(value);
    this.unsignedVarint(sizeBytes + 1);
    this.text(value, sizeBytes);
  }

  compactNullableString(value: string | null): void {
    if (value === null) this.uint8(0);
    else this.compactString(value);
  }

  data(value: Uint8Array | readonly Uint8Array[]): void {
    this.int32(lengthOf(value));
    this.#append(value);
  }

  nullableData(value: Uint8Array | readonly Uint8Array[] | null): void {
    if (value === null) this.int32(-1);
    else this.data(value);
  }

  compactData(value: Uint8Array | readonly Uint8Array[]): void {
    this.unsignedVarint(lengthOf(value) + 1);
    this.#append(value);
  }

  compactNullableData(value: Uint8Array | readonly Uint8Array[] | null): void {
    if (value === null) this.uint8(0);
    else this.compactData(value);
  }

  count(value: number): void {
    this.int32(value);
  }

  compactCount(value: number): void {
    this.unsignedVarint(value + 1);
  }

  /** Writes a tag, the value's size and the value. Tagged values are small, so they are copied. */
  taggedField(tag: number, write: (writer: SchemaWriter) => void): void {
    const inner = new SchemaWriter(64);
    write(inner);
    this.unsignedVarint(tag);
    this.unsignedVarint(inner.sizeBytes);
    for (const slice of inner.finish()) this.bytes(slice);
  }

  /** Called for a non-default, non-ignorable field that this version cannot encode, which is a bug in the caller. */
  failUnsupportedField(name: string): never {
    assert(false, `Field ${name} has a non-default value but does not exist in this version`);
  }

  /** Returns the output as ordered slices. The writer must not be used afterward. */
  finish(): Uint8Array[] {
    const written = this.written;
    if (this.#slices.length === 0) return [written];
    const all: Uint8Array[] = [];
    let from = 0;
    for (const [index, slice] of this.#slices.entries()) {
      const at = this.#sliceAt[index]!;
      if (at > from) all.push(written.subarray(from, at));
      all.push(slice);
      from = at;
    }
    if (from < written.length) all.push(written.subarray(from));
    return all;
  }

  #append(value: Uint8Array | readonly Uint8Array[]): void {
    if (isBytes(value)) this.#appendOne(value);
    else for (const part of value) this.#appendOne(part);
  }

  #appendOne(value: Uint8Array): void {
    if (value.length < SLICE_BYTES_MIN) {
      this.bytes(value);
      return;
    }
    this.#slices.push(value);
    this.#sliceAt.push(this.at);
    this.#sliceBytes += value.length;
  }
}

function lengthOf(value: Uint8Array | readonly Uint8Array[]): number {
  if (isBytes(value)) return value.length;
  let length = 0;
  for (const part of value) length += part.length;
  return length;
}
