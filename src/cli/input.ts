import { SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import { concatBytes } from "../bytes/concat.ts";
import { decodeUtf8 } from "../bytes/utf8.ts";
import { findRawValue } from "../records/raw_json.ts";
import { type DecodedRecord, isFieldFault, recordFromJson } from "../records/record_encoding.ts";

const LF = 0x0a;

/**
 * Cuts a stream of bytes into lines at LF. A CR stays part of its line, and so does a last line that has no LF at its
 * end. Lines that lie in one chunk are views of it.
 */
export class LineSplitter {
  #pieces: Uint8Array[] = [];
  #pieceBytes = 0;
  #lineNumber = 0;

  /** Of the line that was given last; the first one is 1. */
  get lineNumber(): number {
    return this.#lineNumber;
  }

  /** The lines that `chunk` ends. Fails with `too_large` when a line passes the largest batch that there can be. */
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
    this.#pieceBytes += chunk.length - start;
    if (this.#pieceBytes > LIMITS.batchBytesMax) {
      throw new SentinelError("too_large", `line ${this.#lineNumber + 1} is longer than ${LIMITS.batchBytesMax} bytes`);
    }
  }

  /** The last line, or null when the stream ended with LF or was empty. */
  end(): Uint8Array | null {
    if (this.#pieces.length === 0) return null;
    this.#lineNumber += 1;
    return this.#join(new Uint8Array(0));
  }

  #join(last: Uint8Array): Uint8Array {
    const line = concatBytes([...this.#pieces, last]);
    this.#pieces = [];
    this.#pieceBytes = 0;
    return line;
  }
}

/** Chunks of a source that may stay silent for ever: `stop` ends the wait for the next one. */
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

  /** Null at the source's end and after `stop`. */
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
/** JSON's own white space. */
const BLANK = /^[ \t\r]*$/;
const OPENING = /[[{]/g;

/**
 * One line of `produce --json`: a record as the HTTP API has it. Null for a blank line; a byte order mark before the first
 * line is left out. Fails with `invalid_record`, which names the line.
 */
export function readJsonLine(line: Uint8Array, lineNumber: number): DecodedRecord | null {
  const decoded = decodeUtf8(line);
  if (decoded === null) throw wrongLine(lineNumber, "it is not UTF-8");
  const text = lineNumber === 1 && decoded.startsWith(BYTE_ORDER_MARK) ? decoded.slice(1) : decoded;
  if (BLANK.test(text)) return null;
  // So many brackets cannot nest deeper than they are; the parser's own stack must not end the process.
  if ((text.match(OPENING)?.length ?? 0) > LIMITS.bodyDepthMax && depthOf(text) > LIMITS.bodyDepthMax) {
    throw wrongLine(lineNumber, `it nests deeper than ${LIMITS.bodyDepthMax}`);
  }
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    throw wrongLine(lineNumber, "it is not JSON");
  }
  const formed = recordFromJson(value, "", () => findRawValue(line));
  if (isFieldFault(formed)) {
    throw wrongLine(lineNumber, formed.pointer === "" ? formed.detail : `${formed.pointer}: ${formed.detail}`);
  }
  return formed;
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

function wrongLine(lineNumber: number, detail: string): SentinelError {
  return new SentinelError("invalid_record", `line ${lineNumber}: ${detail}`);
}
