/**
 * Formats a certificate's subject as Kafka does (Java's `X500Principal.getName`, RFC 2253):
 * `CN=app,OU=Orders,O=Shop\, Inc.,C=DE`. ACLs identify users by this string, so a crafted subject must never produce
 * another subject's name. The runtimes' own formatters cannot be used, because they differ in how they handle commas,
 * newlines and attribute order.
 */

/** Attributes with a short name in RFC 2253. Others are formatted as their OID with a hex value. */
const NAMES: Readonly<Record<string, string>> = {
  "2.5.4.3": "CN",
  "2.5.4.6": "C",
  "2.5.4.7": "L",
  "2.5.4.8": "ST",
  "2.5.4.9": "STREET",
  "2.5.4.10": "O",
  "2.5.4.11": "OU",
  "0.9.2342.19200300.100.1.1": "UID",
  "0.9.2342.19200300.100.1.25": "DC",
};

const SEQUENCE = 0x30;
const SET = 0x31;
const OBJECT_ID = 0x06;
/** `[0]`: a certificate's version. */
const VERSION = 0xa0;
/** UTF8String, PrintableString and IA5String, all of which decode as UTF-8. */
const STRING_TAGS: ReadonlySet<number> = new Set([0x0c, 0x13, 0x16]);
/** The maximum size of a DER length field. Four bytes are enough for any certificate. */
const LENGTH_BYTES_MAX = 4;

/** One DER element (X.690). It begins at `start`, and its content spans `content` to `end`. */
interface Element {
  readonly tag: number;
  readonly start: number;
  readonly content: number;
  readonly end: number;
}

/** Returns the subject of a DER certificate, or null if it is empty or malformed. */
export function distinguishedName(certificate: Uint8Array): string | null {
  try {
    const [signed] = childrenOf(certificate, elementAt(certificate, 0, certificate.length), SEQUENCE);
    const fields = childrenOf(certificate, signed, SEQUENCE);
    // Version (may be missing), serial number, algorithm, issuer, validity, subject.
    const subject = fields[fields[0]?.tag === VERSION ? 5 : 4];
    const parts = childrenOf(certificate, subject, SEQUENCE).map((part) =>
      childrenOf(certificate, part, SET).map((pair) => attributeText(certificate, pair)).join("+")
    );
    return parts.length === 0 ? null : parts.reverse().join(",");
  } catch (thrown) {
    if (thrown instanceof RangeError || thrown instanceof TypeError) return null;
    throw thrown;
  }
}

function elementAt(bytes: Uint8Array, start: number, limit: number): Element {
  const first = bytes[start + 1];
  if (first === undefined) throw new RangeError("Truncated DER element");
  let content = start + 2;
  let length = first;
  if (first >= 0x80) {
    const count = first - 0x80;
    if (count === 0 || count > LENGTH_BYTES_MAX) throw new RangeError("Invalid DER length");
    length = 0;
    for (const end = content + count; content < end; content++) length = length * 256 + (bytes[content] ?? 0);
  }
  if (content + length > limit) throw new RangeError("DER element is longer than its parent");
  return { tag: bytes[start]!, start, content, end: content + length };
}

function childrenOf(bytes: Uint8Array, parent: Element | undefined, tag: number): Element[] {
  if (parent?.tag !== tag) throw new RangeError("Unexpected DER tag");
  const children: Element[] = [];
  for (let at = parent.content; at < parent.end;) {
    const child = elementAt(bytes, at, parent.end);
    children.push(child);
    at = child.end;
  }
  return children;
}

function attributeText(bytes: Uint8Array, pair: Element): string {
  const [type, value] = childrenOf(bytes, pair, SEQUENCE);
  if (type?.tag !== OBJECT_ID || value === undefined) throw new RangeError("An attribute must have a type and a value");
  const id = objectIdText(bytes.subarray(type.content, type.end));
  const name = NAMES[id];
  if (name === undefined || !STRING_TAGS.has(value.tag)) {
    const hex = Array.from(bytes.subarray(value.start, value.end), (byte) => byte.toString(16).padStart(2, "0"));
    return `${name ?? id}=#${hex.join("")}`;
  }
  const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(
    bytes.subarray(value.content, value.end),
  );
  return `${name}=${escaped(text)}`;
}

function objectIdText(content: Uint8Array): string {
  const numbers: number[] = [];
  let number = 0;
  for (const byte of content) {
    number = number * 128 + (byte & 0x7f);
    if (!Number.isSafeInteger(number)) throw new RangeError("The object id is too long");
    if (byte >= 0x80) continue;
    // The first number encodes the first two components.
    if (numbers.length === 0) numbers.push(Math.min(2, Math.floor(number / 40)));
    numbers.push(numbers.length === 1 ? number - numbers[0]! * 40 : number);
    number = 0;
  }
  return numbers.join(".");
}

function escaped(text: string): string {
  return text.replace(/[,=+<>#;"\\]/g, "\\$&").replaceAll("\0", "\\00").replace(
    /^ +| +$/g,
    (spaces) => "\\ ".repeat(spaces.length),
  );
}
