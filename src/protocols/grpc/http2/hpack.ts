/** HPACK header compression (RFC 7541). The encoder is stateless because it does not use the dynamic table. */
import { ByteWriter } from "../../../bytes/byte_writer.ts";
import { decodeHuffman } from "./huffman.ts";
import { type Http2Error, http2Error } from "./http2_frame.ts";

/** A header name and value as Latin-1 strings (one character per byte). */
export type HeaderField = readonly [name: string, value: string];

/** RFC 7541, appendix A. HPACK indexes start at 1. */
const STATIC_TABLE: readonly HeaderField[] = (":authority|:method=GET|:method=POST|:path=/|:path=/index.html|" +
  ":scheme=http|:scheme=https|:status=200|:status=204|:status=206|:status=304|:status=400|:status=404|:status=500|" +
  "accept-charset|accept-encoding=gzip, deflate|accept-language|accept-ranges|accept|access-control-allow-origin|age|" +
  "allow|authorization|cache-control|content-disposition|content-encoding|content-language|content-length|" +
  "content-location|content-range|content-type|cookie|date|etag|expect|expires|from|host|if-match|if-modified-since|" +
  "if-none-match|if-range|if-unmodified-since|last-modified|link|location|max-forwards|proxy-authenticate|" +
  "proxy-authorization|range|referer|refresh|retry-after|server|set-cookie|strict-transport-security|" +
  "transfer-encoding|user-agent|vary|via|www-authenticate").split("|").map((field) => {
    const [name, value] = field.split("=");
    return [name!, value ?? ""];
  });
/** The maximum size of the dynamic table. This is the protocol's default, which the server does not change. */
const TABLE_BYTES_MAX = 4_096;
/** The per-field overhead that counts toward table and header list sizes (RFC 7541, section 4.1). */
const FIELD_OVERHEAD_BYTES = 32;
const INTEGER_BYTES_MAX = 5;

export interface HeaderList {
  /** The fields that fit within the size limit, in order and including duplicates. */
  readonly fields: readonly HeaderField[];
  /** The size of all fields, including dropped ones, as defined for SETTINGS_MAX_HEADER_LIST_SIZE. */
  readonly sizeBytes: number;
}

/**
 * Decodes the header blocks of one connection. Blocks must be decoded in order because each can update the dynamic
 * table. Malformed input returns an error rather than throwing. The table is then out of sync with the peer's, so the
 * connection must be closed.
 */
export class HpackReader {
  readonly #listBytesMax: number;
  /** The dynamic table, newest entry first. */
  readonly #table: HeaderField[] = [];
  #tableBytes = 0;
  #tableBytesMax = TABLE_BYTES_MAX;
  #block: Uint8Array = new Uint8Array(0);
  #at = 0;
  #error: string | null = null;

  /** Fields beyond `listBytesMax` are dropped, but they are still decoded because they can update the dynamic table. */
  constructor(listBytesMax: number) {
    this.#listBytesMax = listBytesMax;
  }

  read(block: Uint8Array): HeaderList | Http2Error {
    this.#block = block;
    this.#at = 0;
    const fields: HeaderField[] = [];
    let sizeBytes = 0;
    let hasField = false;
    while (this.#at < block.length && this.#error === null) {
      const first = block[this.#at]!;
      if ((first & 0xe0) === 0x20) {
        if (hasField) this.#error = "Dynamic table size update after a header field";
        this.#resize(this.#integer(5));
        continue;
      }
      hasField = true;
      const field = this.#field(first);
      sizeBytes += fieldBytes(field);
      if (sizeBytes <= this.#listBytesMax) fields.push(field);
    }
    return this.#error === null ? { fields, sizeBytes } : http2Error("COMPRESSION_ERROR", this.#error);
  }

  #field(first: number): HeaderField {
    if ((first & 0x80) !== 0) return this.#indexed(this.#integer(7));
    const addsToTable = (first & 0x40) !== 0;
    const index = this.#integer(addsToTable ? 6 : 4);
    const name = index === 0 ? this.#string() : this.#indexed(index)[0];
    const field: HeaderField = [name, this.#string()];
    if (addsToTable && this.#error === null) this.#addToTable(field);
    return field;
  }

  #indexed(index: number): HeaderField {
    const field = index <= STATIC_TABLE.length ? STATIC_TABLE[index - 1] : this.#table[index - STATIC_TABLE.length - 1];
    if (field === undefined) this.#error ??= `Invalid header table index ${index}`;
    return field ?? ["", ""];
  }

  /** Decodes an integer that starts in the low `prefixBits` bits of the next byte (RFC 7541, section 5.1). */
  #integer(prefixBits: number): number {
    const mask = (1 << prefixBits) - 1;
    let value = (this.#block[this.#at] ?? 0) & mask;
    this.#at += 1;
    if (value < mask) return value;
    let factor = 1;
    for (let count = 0; count < INTEGER_BYTES_MAX; count++) {
      const byte = this.#block[this.#at++];
      if (byte === undefined) break;
      value += (byte & 127) * factor;
      if (byte < 128) return value;
      factor *= 128;
    }
    this.#error ??= "HPACK integer is truncated or too long";
    return 0;
  }

  #string(): string {
    const isHuffman = ((this.#block[this.#at] ?? 0) & 0x80) !== 0;
    const length = this.#integer(7);
    const end = this.#at + length;
    if (this.#error !== null || end > this.#block.length) {
      this.#error ??= `String literal of ${length} bytes is truncated`;
      return "";
    }
    const bytes = this.#block.subarray(this.#at, end);
    this.#at = end;
    if (!isHuffman) return latin1(bytes);
    const text = decodeHuffman(bytes);
    if (text === null) this.#error = "Invalid Huffman encoding";
    return text ?? "";
  }

  #resize(bytesMax: number): void {
    if (bytesMax > TABLE_BYTES_MAX) this.#error ??= `Dynamic table size ${bytesMax} exceeds ${TABLE_BYTES_MAX}`;
    else this.#tableBytesMax = bytesMax;
    this.#evict();
  }

  #addToTable(field: HeaderField): void {
    this.#table.unshift(field);
    this.#tableBytes += fieldBytes(field);
    this.#evict();
  }

  #evict(): void {
    while (this.#tableBytes > this.#tableBytesMax) this.#tableBytes -= fieldBytes(this.#table.pop()!);
  }
}

/** Encodes a header block. Names must be lowercase, and no character may be above U+00FF. */
export function encodeHeaders(fields: readonly HeaderField[]): Uint8Array {
  const writer = new ByteWriter();
  for (const [name, value] of fields) {
    const index = STATIC_TABLE.findIndex((known) => known[0] === name && known[1] === value && value !== "");
    if (index >= 0) {
      writer.uint8(0x80 | (index + 1));
    } else {
      writer.uint8(0);
      writeString(writer, name);
      writeString(writer, value);
    }
  }
  return writer.written;
}

function writeString(writer: ByteWriter, text: string): void {
  if (text.length < 127) {
    writer.uint8(text.length);
  } else {
    writer.uint8(127);
    writer.unsignedVarint(text.length - 127);
  }
  for (let at = 0; at < text.length; at++) writer.uint8(text.charCodeAt(at));
}

/** Uses `join` because a string built with `+=` retains one rope node per character. */
function latin1(bytes: Uint8Array): string {
  const characters: string[] = [];
  for (const byte of bytes) characters.push(String.fromCharCode(byte));
  return characters.join("");
}

function fieldBytes([name, value]: HeaderField): number {
  return name.length + value.length + FIELD_OVERHEAD_BYTES;
}
