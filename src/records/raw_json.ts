/**
 * Extracts the raw source of JSON values. `JSON.parse` is lossy: `1.0` becomes 1, large integers and long fractions are
 * rounded, duplicate keys collapse to the last one, and numeric keys move to the front. A record's value must preserve
 * all of that, so its bytes are sliced from the document, with only the whitespace between tokens removed.
 */

const QUOTE = 0x22;
const COMMA = 0x2c;
const OPEN_BRACKET = 0x5b;
const BACKSLASH = 0x5c;
const CLOSE_BRACKET = 0x5d;
const LETTER_U = 0x75;
const OPEN_BRACE = 0x7b;
const CLOSE_BRACE = 0x7d;

/** Where the record values are in a document. */
export interface ValueLocation {
  /**
   * `list`: the document is an array of records. `member`: its `records` field is. `document`: it is a single record.
   */
  readonly records: "list" | "member" | "document";
  /** `member`: the value is the record's `value` field. `record`: the entire record is the value. */
  readonly value: "member" | "record";
}

/** Returns the compact JSON of a single record's `value` field, or null if there is none. */
export function findRawValue(record: Uint8Array): Uint8Array | null {
  return readValueField(new JsonScanner(record));
}

/**
 * Returns the compact JSON of each record's value, or null for a record without one. Does no validation: the document
 * must be valid JSON with its records at `location`. Uses one pass and no recursion.
 */
export function findRawValues(document: Uint8Array, location: ValueLocation): readonly (Uint8Array | null)[] {
  const reader = new JsonScanner(document);
  const readRecord = (): Uint8Array | null => location.value === "record" ? reader.takeValue() : readValueField(reader);
  if (location.records === "document") return [readRecord()];
  if (location.records === "list") return readList(reader, readRecord);
  return readListField(reader, "records", readRecord);
}

/** Like `findRawValues`, for each write of a transaction: `{"writes": [{"records": […]}]}`. */
export function findRawWriteValues(document: Uint8Array): readonly (readonly (Uint8Array | null)[])[] {
  const reader = new JsonScanner(document);
  return readListField(reader, "writes", () => readListField(reader, "records", () => readValueField(reader)));
}

/** Consumes a value, and returns the items of its list `field` if it has one. */
function readListField<Item>(reader: JsonScanner, field: string, readItem: () => Item): readonly Item[] {
  let items: readonly Item[] = [];
  if (reader.next() !== OPEN_BRACE) {
    reader.skipValue();
    return items;
  }
  readFields(reader, (name) => {
    // The last duplicate key wins, as in `JSON.parse`.
    if (name === field && reader.next() === OPEN_BRACKET) items = readList(reader, readItem);
    else reader.skipValue();
  });
  return items;
}

function readList<Item>(reader: JsonScanner, readItem: () => Item): readonly Item[] {
  const items: Item[] = [];
  reader.next();
  reader.at += 1;
  while (reader.next() !== CLOSE_BRACKET && !reader.isAtEnd) {
    items.push(readItem());
    if (reader.next() === COMMA) reader.at += 1;
  }
  reader.at += 1;
  return items;
}

function readValueField(reader: JsonScanner): Uint8Array | null {
  let text: Uint8Array | null = null;
  if (reader.next() !== OPEN_BRACE) {
    reader.skipValue();
    return null;
  }
  readFields(reader, (name) => {
    if (name === "value") text = reader.takeValue();
    else reader.skipValue();
  });
  return text;
}

/** Calls `readValue` at the value of each field. The callback must consume the value. */
function readFields(reader: JsonScanner, readValue: (name: string | null) => void): void {
  reader.next();
  reader.at += 1;
  while (reader.next() !== CLOSE_BRACE && !reader.isAtEnd) {
    const name = reader.takeName();
    reader.next();
    // The colon.
    reader.at += 1;
    reader.next();
    readValue(name);
    if (reader.next() === COMMA) reader.at += 1;
  }
  reader.at += 1;
}

class JsonScanner {
  at = 0;
  readonly #bytes: Uint8Array;
  /** Whether the last skipped value contained whitespace between tokens. */
  #hasSpace = false;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  get isAtEnd(): boolean {
    return this.at >= this.#bytes.length;
  }

  /** Skips whitespace and returns the next byte without consuming it. */
  next(): number {
    while (this.at < this.#bytes.length && this.#bytes[this.at]! <= 0x20) this.at += 1;
    return this.#bytes[this.at] ?? 0;
  }

  /** Consumes a field name. Returns null, without decoding it, if it cannot be `value`, `writes` or `records`. */
  takeName(): string | null {
    const start = this.at;
    const isEscaped = this.#skipString();
    const length = this.at - start - 2;
    if (!isEscaped && (length < "value".length || length > "records".length)) return null;
    let name = "";
    for (let at = start; at < this.at; at++) name += String.fromCharCode(this.#bytes[at]!);
    // An escaped name could be anything. Non-ASCII bytes are decoded incorrectly, but no target name has any.
    return isEscaped ? String(JSON.parse(name)) : name.slice(1, -1);
  }

  takeValue(): Uint8Array {
    this.next();
    const start = this.at;
    this.skipValue();
    const text = this.#bytes.subarray(start, this.at);
    return this.#hasSpace ? withoutSpace(text) : text;
  }

  skipValue(): void {
    this.#hasSpace = false;
    const bytes = this.#bytes;
    const first = this.next();
    if (first === QUOTE) return void this.#skipString();
    if (first !== OPEN_BRACE && first !== OPEN_BRACKET) {
      while (this.at < bytes.length && !endsScalar(bytes[this.at]!)) this.at += 1;
      return;
    }
    let depth = 0;
    while (this.at < bytes.length) {
      const byte = bytes[this.at]!;
      if (byte === QUOTE) {
        this.#skipString();
        continue;
      }
      this.at += 1;
      if (byte <= 0x20) this.#hasSpace = true;
      else if (byte === OPEN_BRACE || byte === OPEN_BRACKET) depth += 1;
      else if ((byte === CLOSE_BRACE || byte === CLOSE_BRACKET) && --depth === 0) return;
    }
  }

  /** Skips a string, including both quotes. Returns whether it contains an escape. */
  #skipString(): boolean {
    const bytes = this.#bytes;
    let isEscaped = false;
    let at = this.at + 1;
    while (at < bytes.length && bytes[at] !== QUOTE) {
      if (bytes[at] === BACKSLASH) {
        isEscaped = true;
        at += 1;
      }
      at += 1;
    }
    this.at = at + 1;
    return isEscaped;
  }
}

function endsScalar(byte: number): boolean {
  return byte <= 0x20 || byte === COMMA || byte === CLOSE_BRACE || byte === CLOSE_BRACKET;
}

function withoutSpace(text: Uint8Array): Uint8Array {
  const compact = new Uint8Array(text.length);
  let length = 0;
  let isInString = false;
  for (let at = 0; at < text.length; at++) {
    const byte = text[at]!;
    if (byte === QUOTE) isInString = !isInString;
    if (!isInString && byte <= 0x20) continue;
    compact[length++] = byte;
    // An escaped character never terminates the string.
    if (byte === BACKSLASH) compact[length++] = text[++at]!;
  }
  return compact.subarray(0, length);
}

/** Whether the JSON contains an escaped lone surrogate, which UTF-8 cannot encode. */
export function hasLoneSurrogate(text: Uint8Array): boolean {
  let at = text.indexOf(BACKSLASH);
  while (at !== -1) {
    const unit = escapedUnit(text, at);
    if (unit === null) at = text.indexOf(BACKSLASH, at + 2);
    else if (unit < 0xd800 || unit > 0xdfff) at = text.indexOf(BACKSLASH, at + 6);
    else {
      const low = escapedUnit(text, at + 6) ?? 0;
      if (unit > 0xdbff || low < 0xdc00 || low > 0xdfff) return true;
      at = text.indexOf(BACKSLASH, at + 12);
    }
  }
  return false;
}

/** Returns the code unit of the `\uXXXX` escape at `at`, or null if there is none. */
function escapedUnit(text: Uint8Array, at: number): number | null {
  if (text[at] !== BACKSLASH || text[at + 1] !== LETTER_U) return null;
  return Number.parseInt(String.fromCharCode(...text.subarray(at + 2, at + 6)), 16);
}
