/** gRPC message framing. Each message consists of a compressed flag (u8), a length (u32) and the payload. */
import { ByteWriter } from "../../bytes/byte_writer.ts";
import type { FieldTable, MessageInput, MessageType } from "./protobuf/message_type.ts";
import { writeMessage } from "./protobuf/write_message.ts";

const PREFIX_BYTES = 5;
const FIRST_BUFFER_BYTES = 16 * 1024;
const GROWTH = 4;
const EMPTY = new Uint8Array(0);

export interface FramedMessage {
  readonly isCompressed: boolean;
  readonly bytes: Uint8Array;
}

/** An invalid message prefix: the length exceeds the limit, or the flag is unknown. */
export interface PrefixError {
  readonly code: "too_large" | "invalid_request";
  readonly detail: string;
}

/**
 * Reassembles messages from stream data. Call `push`, then call `next` until it returns null. The buffer grows with the
 * bytes received, so a large declared length alone allocates nothing.
 */
export class MessageAssembler {
  readonly #messageBytesMax: number;
  readonly #prefix: Uint8Array = new Uint8Array(PREFIX_BYTES);
  #prefixFilled = 0;
  #buffer: Uint8Array = EMPTY;
  #filled = 0;
  #length = 0;
  #input: Uint8Array = EMPTY;

  constructor(messageBytesMax: number) {
    this.#messageBytesMax = messageBytesMax;
  }

  get isInsideMessage(): boolean {
    return this.#prefixFilled > 0;
  }

  /** The bytes still needed to complete the current message. */
  get missingBytes(): number {
    return this.#prefixFilled < PREFIX_BYTES ? 0 : this.#length - this.#filled;
  }

  get heldBytes(): number {
    return this.#buffer.length;
  }

  /** The bytes are no longer referenced once `next` has returned null. */
  push(bytes: Uint8Array): void {
    this.#input = bytes;
  }

  next(): FramedMessage | PrefixError | null {
    while (this.#prefixFilled < PREFIX_BYTES) {
      if (this.#input.length === 0) return null;
      this.#prefix[this.#prefixFilled++] = this.#input[0]!;
      this.#input = this.#input.subarray(1);
      const error = this.#prefixFilled === PREFIX_BYTES ? this.#readPrefix() : null;
      if (error !== null) return error;
    }
    const taken = Math.min(this.#length - this.#filled, this.#input.length);
    this.#ensureCapacity(this.#filled + taken);
    this.#buffer.set(this.#input.subarray(0, taken), this.#filled);
    this.#filled += taken;
    this.#input = this.#input.subarray(taken);
    if (this.#filled < this.#length) return null;
    const message = { isCompressed: this.#prefix[0] === 1, bytes: this.#buffer.subarray(0, this.#length) };
    this.#prefixFilled = 0;
    this.#buffer = EMPTY;
    this.#filled = 0;
    return message;
  }

  #readPrefix(): PrefixError | null {
    const [flag, a, b, c, d] = this.#prefix as unknown as [number, number, number, number, number];
    this.#length = ((a << 24) | (b << 16) | (c << 8) | d) >>> 0;
    if (flag > 1) return { code: "invalid_request", detail: `invalid compressed flag ${flag}` };
    if (this.#length <= this.#messageBytesMax) return null;
    return {
      code: "too_large",
      detail: `message of ${this.#length} bytes exceeds the limit of ${this.#messageBytesMax}`,
    };
  }

  #ensureCapacity(bytes: number): void {
    if (bytes <= this.#buffer.length) return;
    const larger = new Uint8Array(
      Math.min(this.#length, Math.max(bytes, FIRST_BUFFER_BYTES, this.#buffer.length * GROWTH)),
    );
    larger.set(this.#buffer.subarray(0, this.#filled));
    this.#buffer = larger;
  }
}

/** Writes a length-prefixed message. */
export function writeFramed<Fields extends FieldTable>(
  writer: ByteWriter,
  type: MessageType<Fields>,
  values: MessageInput<Fields>,
): void {
  const start = writer.at;
  writer.uint8(0);
  writer.int32(0);
  writeMessage(writer, type, values);
  writer.patchInt32(start + 1, writer.at - start - PREFIX_BYTES);
}

export function framedMessage<Fields extends FieldTable>(
  type: MessageType<Fields>,
  values: MessageInput<Fields>,
): Uint8Array {
  const writer = new ByteWriter();
  writeFramed(writer, type, values);
  return writer.written;
}

export function isPrefixError(value: FramedMessage | PrefixError): value is PrefixError {
  return "code" in value;
}
