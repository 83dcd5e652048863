import type { SentinelError } from "../base/errors.ts";

/** Who owns a log. Called synchronously. */
export interface LogListener {
  /** `writtenOffset` or `durableOffset` has risen. */
  onProgress(): void;
  /** `committedOffset` has risen. */
  onCommitted?(): void;
  /**
   * What is above `writtenOffset` could not be written. It stays in the queue, and nothing is written, until the owner
   * truncates there or calls `retryWrite`.
   */
  onWriteRefused(error: SentinelError): void;
  /** The log takes no more writes until a restart: what is not durable now will never be. */
  onFailure(error: SentinelError): void;
  /** The failure that `onFailure` has just reported is corruption, or a missing file. */
  onCorruption?(error: SentinelError): void;
}
