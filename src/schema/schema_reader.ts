import { formatUuid } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import { ByteReader } from "../bytes/byte_reader.ts";
import { decodeUtf8, decodeUtf8Leniently } from "../bytes/utf8.ts";

/** The zero uuid, which means "none". */
export const UUID_NONE = "AAAAAAAAAAAAAAAAAAAAAA";
/** As in Kafka, this limit of the classic encoding also applies to compact strings. */
const STRING_BYTES_MAX = 32_767;
/** A string is decoded to two bytes per character at worst, and echoed in a response whose buffer grows by doubling. */
const STRING_COPIES = 4;

/**
 * Reads Kafka protocol types from untrusted bytes. Like `ByteReader`, it never throws and records the first error. The
 * `compact…` methods read the encodings of flexible versions: the length plus one, with zero meaning null.
 */
export class SchemaReader extends ByteReader {
  /** The remaining array item budget of the message. Each item becomes an object that is larger than its encoding. */
  #itemsLeft: number = LIMITS.schemaItemsMax;
  #stringBytes = 0;
  #longestLabel = 0;
  /** Reading fails as soon as `costBytes` exceeds this, so that an oversized request is not decoded first. */
  costBytesMax = Infinity;

  /**
   * Estimates the memory for handling what has been read. Each item is also charged for the longest label, because
   * handlers copy a topic's name into the key or error message of each of its partitions.
   */
  get costBytes(): number {
    const items = LIMITS.schemaItemsMax - this.#itemsLeft;
    return items * (LIMITS.requestItemBytes + 2 * this.#longestLabel) + STRING_COPIES * this.#stringBytes;
  }

  /** Notes a string that applies to a list in the same struct, such as the name of a topic with partitions. */
  label(text: string | null): string | null {
    if (text !== null && text.length > this.#longestLabel) this.#longestLabel = text.length;
    return text;
  }

  bool(): boolean {
    return this.uint8() !== 0;
  }

  uuid(): string {
    const bytes = this.take(16);
    if (bytes.length === 0) return UUID_NONE;
    return formatUuid(bytes);
  }

  string(): string {
    return this.#text(this.int16());
  }

  nullableString(): string | null {
    const length = this.int16();
    return length === -1 ? null : this.#text(length);
  }

  compactString(): string {
    return this.#text(this.unsignedVarint() - 1);
  }

  compactNullableString(): string | null {
    const length = this.unsignedVarint();
    return length === 0 ? null : this.#text(length - 1);
  }

  data(): Uint8Array {
    return this.take(this.int32());
  }

  nullableData(): Uint8Array | null {
    const length = this.int32();
    return length === -1 ? null : this.take(length);
  }

  compactData(): Uint8Array {
    return this.take(this.unsignedVarint() - 1);
  }

  compactNullableData(): Uint8Array | null {
    const length = this.unsignedVarint();
    return length === 0 ? null : this.take(length - 1);
  }

  /**
   * Reads the length of an array whose items have at least `itemBytesMin` bytes. Returns −1 for null and 0 on error.
   */
  nullableCount(itemBytesMin: number): number {
    const count = this.int32();
    return count === -1 ? -1 : this.#checkItems(count, itemBytesMin);
  }

  count(itemBytesMin: number): number {
    return this.#checkItems(this.int32(), itemBytesMin);
  }

  compactNullableCount(itemBytesMin: number): number {
    const count = this.unsignedVarint();
    if (count === 0) return this.error === null ? -1 : 0;
    return this.#checkItems(count - 1, itemBytesMin);
  }

  compactCount(itemBytesMin: number): number {
    return this.#checkItems(this.unsignedVarint() - 1, itemBytesMin);
  }

  /** Reads the presence marker of a nullable struct. */
  isPresent(): boolean {
    const mark = this.int8();
    if (mark !== 1 && mark !== -1) this.fail(`Invalid struct presence marker ${mark}`);
    return mark === 1;
  }

  /** Skips the tagged fields of a struct that has no known tags. */
  skipTaggedFields(): void {
    const count = this.unsignedVarint();
    if (count === 0) return;
    let last = -1;
    for (let left = this.checkCount(count, 2); left > 0 && this.error === null; left -= 1) {
      last = this.nextTag(last);
      this.skip(this.unsignedVarint());
    }
  }

  /** Reads the next tag, which must be greater than the previous one. */
  nextTag(last: number): number {
    const tag = this.unsignedVarint();
    if (tag <= last) this.fail(`Tag ${tag} is out of order after tag ${last}`);
    return tag;
  }

  /** Checks that a tagged field used exactly its declared size. */
  checkTagEnd(endAt: number): void {
    if (this.at !== endAt) this.fail(`Tagged field ends at ${this.at} instead of ${endAt}`);
  }

  /** As in Kafka, invalid UTF-8 becomes U+FFFD, so that a client with a Latin-1 client id still works. */
  #text(length: number): string {
    const at = this.at;
    this.skip(length);
    if (this.error !== null) return "";
    this.#stringBytes += length;
    if (length > STRING_BYTES_MAX) {
      this.fail(`String of ${length} bytes exceeds the limit of ${STRING_BYTES_MAX}`);
      return "";
    }
    if (!this.#checkCost()) return "";
    const end = at + length;
    return decodeUtf8(this.bytes, at, end) ?? decodeUtf8Leniently(this.bytes.subarray(at, end));
  }

  #checkItems(count: number, itemBytesMin: number): number {
    const checked = this.checkCount(count, itemBytesMin);
    if (checked > this.#itemsLeft) {
      this.fail(`${checked} array items exceed the message's remaining limit of ${this.#itemsLeft}`);
      return 0;
    }
    this.#itemsLeft -= checked;
    return this.#checkCost() ? checked : 0;
  }

  #checkCost(): boolean {
    const { costBytes, costBytesMax } = this;
    if (costBytes <= costBytesMax) return true;
    this.fail(
      `The request needs at least ${costBytes} bytes of memory, which exceeds the limit of ${costBytesMax}. ` +
        "Send fewer items or shorter names in one request",
    );
    return false;
  }
}
