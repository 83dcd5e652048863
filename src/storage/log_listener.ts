import type { SentinelError } from "../base/errors.ts";

/** Receives the events of a log. All methods are called synchronously. */
export interface LogListener {
  /** `writtenOffset` or `durableOffset` has advanced. */
  onProgress(): void;
  /** `committedOffset` has advanced. */
  onCommitted?(): void;
  /**
   * The batches above `writtenOffset` could not be written. They remain queued, and writing pauses until the listener
   * truncates the log to that offset or calls `retryWrite`.
   */
  onWriteRejected(error: SentinelError): void;
  /** The log rejects all writes until a restart. Batches that are not durable yet never will be. */
  onFailure(error: SentinelError): void;
  /** The failure that `onFailure` has just reported is corruption, or a missing file. */
  onCorruption?(error: SentinelError): void;
}
