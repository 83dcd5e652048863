/** HPACK (RFC 7541): how HTTP/2 writes header fields. What we write uses no table, so it needs no state. */
import { ByteWriter } from "../../../bytes/byte_writer.ts";
import { decodeHuffman } from "./huffman.ts";
import { type Http2Fault, http2Fault } from "./http2_frame.ts";

/** Name and value, a character for each byte. */
export type HeaderField = readonly [name: string, value: string];

/** RFC 7541, appendix A; its indexes begin with 1. */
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
/** Of the table that a peer fills: the protocol's default, which we do not change. */
const TABLE_BYTES_MAX = 4_096;
/** The overhead of a field besides its name and value, in the table and in a list. */
const FIELD_OVERHEAD_BYTES = 32;
const INTEGER_BYTES_MAX = 5;

export interface HeaderList {
  /** Up to the bound; in order, with duplicates. */
  readonly fields: readonly HeaderField[];
  /** Of all fields, as the protocol counts them. */
  readonly sizeBytes: number;
}

/**
 * Reads the header blocks of one connection, in their order: each may change the table for the next. Total: any bytes
 * give fields or a fault, after which the table is no longer the peer's and the connection must end.
 */
export class HpackReader {
  readonly #listBytesMax: number;
  /** Newest first. */
  readonly #table: HeaderField[] = [];
  #tableBytes = 0;
  #tableBytesMax = TABLE_BYTES_MAX;
  #block: Uint8Array = new Uint8Array(0);
  #at = 0;
  #fault: string | null = null;

  /** `listBytesMax`: fields beyond it are read, since they may change the table, and not kept. */
  constructor(listBytesMax: number) {
    this.#listBytesMax = listBytesMax;
  }

  read(block: Uint8Array): HeaderList | Http2Fault {
    this.#block = block;
    this.#at = 0;
    const fields: HeaderField[] = [];
    let sizeBytes = 0;
    let isBegun = false;
    while (this.#at < block.length && this.#fault === null) {
      const first = block[this.#at]!;
      if ((first & 0xe0) === 0x20) {
        if (isBegun) this.#fault = "The table's size changes behind the first field";
        this.#resize(this.#integer(5));
        continue;
      }
      isBegun = true;
      const field = this.#field(first);
      sizeBytes += fieldBytes(field);
      if (sizeBytes <= this.#listBytesMax) fields.push(field);
    }
    return this.#fault === null ? { fields, sizeBytes } : http2Fault("COMPRESSION_ERROR", this.#fault);
  }

  #field(first: number): HeaderField {
    if ((first & 0x80) !== 0) return this.#indexed(this.#integer(7));
    const isKept = (first & 0x40) !== 0;
    const index = this.#integer(isKept ? 6 : 4);
    const name = index === 0 ? this.#text() : this.#indexed(index)[0];
    const field: HeaderField = [name, this.#text()];
    if (isKept && this.#fault === null) this.#keep(field);
    return field;
  }

  #indexed(index: number): HeaderField {
    const field = index <= STATIC_TABLE.length ? STATIC_TABLE[index - 1] : this.#table[index - STATIC_TABLE.length - 1];
    if (field === undefined) this.#fault ??= `The table has no field ${index}`;
    return field ?? ["", ""];
  }

  /** An integer that begins in the low `prefixBits` of the next byte. */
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
    this.#fault ??= "An integer is cut off or too long";
    return 0;
  }

  #text(): string {
    const isHuffman = ((this.#block[this.#at] ?? 0) & 0x80) !== 0;
    const length = this.#integer(7);
    const end = this.#at + length;
    if (this.#fault !== null || end > this.#block.length) {
      this.#fault ??= `A text of ${length} bytes is cut off`;
      return "";
    }
    const bytes = this.#block.subarray(this.#at, end);
    this.#at = end;
    if (!isHuffman) return latin1(bytes);
    const text = decodeHuffman(bytes);
    if (text === null) this.#fault = "A text is no Huffman code";
    return text ?? "";
  }

  #resize(bytesMax: number): void {
    if (bytesMax > TABLE_BYTES_MAX) this.#fault ??= `A table of ${bytesMax} bytes is above ${TABLE_BYTES_MAX}`;
    else this.#tableBytesMax = bytesMax;
    this.#evict();
  }

  #keep(field: HeaderField): void {
    this.#table.unshift(field);
    this.#tableBytes += fieldBytes(field);
    this.#evict();
  }

  #evict(): void {
    while (this.#tableBytes > this.#tableBytesMax) this.#tableBytes -= fieldBytes(this.#table.pop()!);
  }
}

/** A header block. Names are in lower case; characters above U+00FF are the caller's bug. */
export function encodeHeaders(fields: readonly HeaderField[]): Uint8Array {
  const writer = new ByteWriter();
  for (const [name, value] of fields) {
    const index = STATIC_TABLE.findIndex((known) => known[0] === name && known[1] === value && value !== "");
    if (index >= 0) {
      writer.uint8(0x80 | (index + 1));
    } else {
      writer.uint8(0);
      writeText(writer, name);
      writeText(writer, value);
    }
  }
  return writer.written;
}

function writeText(writer: ByteWriter, text: string): void {
  if (text.length < 127) {
    writer.uint8(text.length);
  } else {
    writer.uint8(127);
    writer.unsignedVarint(text.length - 127);
  }
  for (let at = 0; at < text.length; at++) writer.uint8(text.charCodeAt(at));
}

/** Joined: a text that grows by `+=` keeps an object for each character. */
function latin1(bytes: Uint8Array): string {
  const characters: string[] = [];
  for (const byte of bytes) characters.push(String.fromCharCode(byte));
  return characters.join("");
}

function fieldBytes([name, value]: HeaderField): number {
  return name.length + value.length + FIELD_OVERHEAD_BYTES;
}
