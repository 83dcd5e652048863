import { SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import { concatBytes } from "../bytes/concat.ts";
import { decodeUtf8 } from "../bytes/utf8.ts";
import { findRawValue } from "../records/raw_json.ts";
import { type DecodedRecord, isFieldError, recordFromJson } from "../records/record_encoding.ts";

const LF = 0x0a;

/**
 * Splits a byte stream into lines at LF. A CR remains part of its line, and a final line does not need an LF. A line
 * that is contained in one chunk is returned as a view of that chunk.
 */
export class LineSplitter {
  #pieces: Uint8Array[] = [];
  #chunkBytes = 0;
  #lineNumber = 0;

  /** The 1-based number of the last line returned. */
  get lineNumber(): number {
    return this.#lineNumber;
  }

  /** Yields the lines that `chunk` completes. Throws `too_large` if a line exceeds the maximum batch size. */
  *push(chunk: Uint8Array): Generator<Uint8Array> {
    let start = 0;
    for (let end = chunk.indexOf(LF); end >= 0; end = chunk.indexOf(LF, start)) {
      const line = chunk.subarray(start, end);
      start = end + 1;
      this.#lineNumber += 1;
      yield this.#pieces.length === 0 ? line : this.#join(line);
    }
    if (start === chunk.length) return;
    this.#pieces.push(chunk.subarray(start));
    this.#chunkBytes += chunk.length - start;
    if (this.#chunkBytes > LIMITS.batchBytesMax) {
      throw new SentinelError("too_large", `line ${this.#lineNumber + 1} is longer than ${LIMITS.batchBytesMax} bytes`);
    }
  }

  /** Returns the final unterminated line, or null if the stream ended with LF or was empty. */
  end(): Uint8Array | null {
    if (this.#pieces.length === 0) return null;
    this.#lineNumber += 1;
    return this.#join(new Uint8Array(0));
  }

  #join(last: Uint8Array): Uint8Array {
    const line = concatBytes([...this.#pieces, last]);
    this.#pieces = [];
    this.#chunkBytes = 0;
    return line;
  }
}

/** Reads chunks from a source that can block forever. `stop` cancels a pending read. */
export class InputChunks {
  readonly #source: AsyncIterator<Uint8Array>;
  #end: () => void = () => {};
  #isStopped = false;

  constructor(source: AsyncIterable<Uint8Array>) {
    this.#source = source[Symbol.asyncIterator]();
  }

  get isStopped(): boolean {
    return this.#isStopped;
  }

  /** Returns the next chunk, or null at the end of the source and after `stop`. */
  async next(): Promise<Uint8Array | null> {
    if (this.#isStopped) return null;
    return await new Promise((resolve, reject) => {
      this.#end = () => resolve(null);
      this.#source.next().then(({ done, value }) => resolve(done === true ? null : value), reject);
    });
  }

  stop(): void {
    this.#isStopped = true;
    this.#end();
  }
}

const BYTE_ORDER_MARK = "\ufeff";
/** Matches a line that contains only JSON whitespace. */
const BLANK = /^[ \t\r]*$/;
const OPENING = /[[{]/g;

/**
 * Parses one line of `produce --json`, a record in the format of the HTTP API. Returns null for a blank line, and
 * ignores a byte order mark on the first line. Throws `invalid_record` with the line number.
 */
export function readJsonLine(line: Uint8Array, lineNumber: number): DecodedRecord | null {
  const decoded = decodeUtf8(line);
  if (decoded === null) throw invalidLine(lineNumber, "invalid UTF-8");
  const text = lineNumber === 1 && decoded.startsWith(BYTE_ORDER_MARK) ? decoded.slice(1) : decoded;
  if (BLANK.test(text)) return null;
  // Limit nesting so that the JSON parser cannot overflow the stack. Counting brackets first is a cheap upper bound.
  if ((text.match(OPENING)?.length ?? 0) > LIMITS.bodyDepthMax && depthOf(text) > LIMITS.bodyDepthMax) {
    throw invalidLine(lineNumber, `JSON is nested deeper than ${LIMITS.bodyDepthMax} levels`);
  }
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    throw invalidLine(lineNumber, "invalid JSON");
  }
  const parsed = recordFromJson(value, "", () => findRawValue(line));
  if (isFieldError(parsed)) {
    throw invalidLine(lineNumber, parsed.pointer === "" ? parsed.detail : `${parsed.pointer}: ${parsed.detail}`);
  }
  return parsed;
}

function depthOf(text: string): number {
  let depth = 0;
  let deepest = 0;
  let isInText = false;
  for (let at = 0; at < text.length; at++) {
    const character = text[at]!;
    if (isInText) {
      if (character === "\\") at += 1;
      else if (character === '"') isInText = false;
    } else if (character === '"') {
      isInText = true;
    } else if (character === "{" || character === "[") {
      depth += 1;
      deepest = Math.max(deepest, depth);
    } else if (character === "}" || character === "]") {
      depth -= 1;
    }
  }
  return deepest;
}

function invalidLine(lineNumber: number, detail: string): SentinelError {
  return new SentinelError("invalid_record", `line ${lineNumber}: ${detail}`);
}
