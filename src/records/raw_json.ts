/**
 * The texts of JSON values as they were sent. `JSON.parse` changes what it reads: `1.0` becomes 1, large integers and long
 * fractions are rounded, of equal names only the last is left, and names that are numbers come first. A record's value
 * must keep all that, so its bytes are cut out of the document, without the white space between tokens.
 */

const QUOTE = 0x22;
const COMMA = 0x2c;
const OPEN_BRACKET = 0x5b;
const BACKSLASH = 0x5c;
const CLOSE_BRACKET = 0x5d;
const LETTER_U = 0x75;
const OPEN_BRACE = 0x7b;
const CLOSE_BRACE = 0x7d;

/** Where a document has its records' values. */
export interface TextPlace {
  /** The document is a list, or has one as its member `records`, or is one record. */
  readonly records: "list" | "member" | "document";
  /** A record's value is its member `value`, or the record itself is the value. */
  readonly value: "member" | "record";
}

/** The compact text of the value in a document that is one record; null where it has none. */
export function findRawValue(record: Uint8Array): Uint8Array | null {
  return memberValue(new TextReader(record));
}

/**
 * The compact text of each record's value, null for a record that has none. The document must be one that `JSON.parse`
 * takes and that has its records at `place`: nothing is checked here. One pass, without recursion.
 */
export function findValueTexts(document: Uint8Array, place: TextPlace): readonly (Uint8Array | null)[] {
  const reader = new TextReader(document);
  const readRecord = (): Uint8Array | null => place.value === "record" ? reader.takeValue() : memberValue(reader);
  if (place.records === "document") return [readRecord()];
  if (place.records === "list") return readList(reader, readRecord);
  let texts: readonly (Uint8Array | null)[] = [];
  readMembers(reader, (name) => {
    // Of equal names the last counts, as for the parser.
    if (name === "records" && reader.next() === OPEN_BRACKET) texts = readList(reader, readRecord);
    else reader.skipValue();
  });
  return texts;
}

function readList(reader: TextReader, readRecord: () => Uint8Array | null): readonly (Uint8Array | null)[] {
  const texts: (Uint8Array | null)[] = [];
  reader.next();
  reader.at += 1;
  while (reader.next() !== CLOSE_BRACKET && !reader.isAtEnd) {
    texts.push(readRecord());
    if (reader.next() === COMMA) reader.at += 1;
  }
  reader.at += 1;
  return texts;
}

function memberValue(reader: TextReader): Uint8Array | null {
  let text: Uint8Array | null = null;
  if (reader.next() !== OPEN_BRACE) {
    reader.skipValue();
    return null;
  }
  readMembers(reader, (name) => {
    if (name === "value") text = reader.takeValue();
    else reader.skipValue();
  });
  return text;
}

/** Calls `readValue` at the value of each member, which must go past it. */
function readMembers(reader: TextReader, readValue: (name: string | null) => void): void {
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

class TextReader {
  at = 0;
  readonly #bytes: Uint8Array;
  /** Whether the last value has white space between its tokens. */
  #hasSpace = false;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  get isAtEnd(): boolean {
    return this.at >= this.#bytes.length;
  }

  /** Goes past white space, and gives the byte behind it. */
  next(): number {
    while (this.at < this.#bytes.length && this.#bytes[this.at]! <= 0x20) this.at += 1;
    return this.#bytes[this.at] ?? 0;
  }

  /** A member's name when it is one that is looked for; null for the others. */
  takeName(): string | null {
    const start = this.at;
    const isEscaped = this.#skipString();
    const length = this.at - start - 2;
    if (!isEscaped && length !== "value".length && length !== "records".length) return null;
    let name = "";
    for (let at = start; at < this.at; at++) name += String.fromCharCode(this.#bytes[at]!);
    // An escaped name may be any. Bytes above 127 come out wrong, but are in none that is looked for.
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

  /** From one quote to behind the other. Says whether anything in between is escaped. */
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
    // What is escaped ends no string.
    if (byte === BACKSLASH) compact[length++] = text[++at]!;
  }
  return compact.subarray(0, length);
}

/** Whether an escape in a JSON text names half of a surrogate pair without the other: no UTF-8 can say that. */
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

/** The number in `\uXXXX` at `at`, or null where no such escape is. */
function escapedUnit(text: Uint8Array, at: number): number | null {
  if (text[at] !== BACKSLASH || text[at + 1] !== LETTER_U) return null;
  return Number.parseInt(String.fromCharCode(...text.subarray(at + 2, at + 6)), 16);
}
