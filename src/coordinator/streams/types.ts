/**
 * The requests, results and stored state of Durable Streams. Property names are part of the peer wire format and of the
 * on-disk format.
 *
 * A *position* is the number of appends that precede it in its stream. It does not depend on the log, so it is also
 * valid in a fork and after a restore.
 */
import type { TimestampMs } from "../../base/ids.ts";

/** Where a fork branched off. `subOffset` counts messages (JSON) or bytes of the append at `position`. */
export interface ForkOrigin {
  readonly name: string;
  readonly id: string;
  readonly position: number;
  readonly subOffset: number;
}

/** At most one of the two is set. */
export interface Expiry {
  /** The stream expires after this long without a read or write. */
  readonly ttlSeconds?: number | undefined;
  readonly expiresAtMs?: TimestampMs | undefined;
}

/** What is fixed when a stream is created. */
export interface StreamSettings extends Expiry {
  /** Random. It distinguishes streams that have had the same name. */
  readonly id: string;
  readonly contentType: string;
  /** See `FairShare`. */
  readonly owner?: string | undefined;
  readonly origin?: ForkOrigin | undefined;
}

export interface Producer {
  readonly id: string;
  readonly epoch: number;
  /** Counts the producer's requests in this epoch, from 0. */
  readonly seq: number;
}

export interface StreamState extends StreamSettings {
  /** The position after the last append. */
  readonly end: number;
  readonly isClosed?: boolean | undefined;
  readonly closedBy?: Producer | undefined;
  /** The last accepted `Stream-Seq`. */
  readonly streamSeq?: string | undefined;
  /** The names of the streams that may be forks of this one. */
  readonly forks?: readonly string[] | undefined;
  /** The stream was deleted or has expired, and only reserves its name while it has forks. */
  readonly isGone?: boolean | undefined;
}

/** The messages of one append. A stream that is not JSON has one message per append. */
export type Messages = readonly Uint8Array[];

export interface ForkRequest {
  readonly source: string;
  /** Null for the source's end. */
  readonly position: number | null;
  readonly subOffset: number;
}

export interface CreateRequest extends Expiry {
  /** Null selects the source's type for a fork, and otherwise `application/octet-stream`. */
  readonly contentType: string | null;
  readonly body: Uint8Array;
  readonly closes: boolean;
  readonly fork: ForkRequest | null;
  readonly owner?: string | undefined;
}

/** The part of a source that a fork inherits. */
export interface ForkCopy extends Expiry {
  readonly origin: ForkOrigin;
  readonly contentType: string;
  readonly appends: readonly Messages[];
}

export interface StreamInfo extends Expiry {
  readonly id: string;
  readonly contentType: string;
  readonly end: number;
  readonly isClosed: boolean;
}

export interface CreateResult extends StreamInfo {
  /** False if the stream already existed with the same settings. */
  readonly isCreated: boolean;
  /** The bytes that were copied from the source of a fork. */
  readonly copiedBytes: number;
}

export interface AppendRequest {
  /** Null only if the body is empty. */
  readonly contentType: string | null;
  /** Empty only with `closes`. */
  readonly body: Uint8Array;
  readonly closes: boolean;
  readonly producer: Producer | null;
  readonly streamSeq: string | null;
}

export interface AppendResult {
  readonly end: number;
  readonly isClosed: boolean;
  /** False for a duplicate, and for a request that only closes the stream. */
  readonly hasAppended: boolean;
  /** The producer's epoch and highest accepted sequence. */
  readonly producer: Producer | null;
}

export interface ReadRequest {
  /** Null for the current end. */
  readonly from: number | null;
  readonly bytesMax: number;
  /** Whether to return the first append even if it exceeds `bytesMax`. */
  readonly mayExceed: boolean;
  /** How long to wait at the end of an open stream. */
  readonly waitMs: number;
  /**
   * Set if the read continues an earlier one of the same client request. It then fails if the name belongs to another
   * stream, and neither resets the TTL nor confirms leadership.
   */
  readonly streamId: string | null;
}

export interface StreamPage extends StreamInfo {
  readonly from: number;
  /** `from <= next <= end`. */
  readonly next: number;
  /** A JSON array of the messages for a JSON stream, and otherwise their concatenation. */
  readonly body: Uint8Array;
}

/** Covers the partitions that one node leads. */
export interface StreamStats {
  readonly streams: number;
  readonly waitingReaders: number;
  /** These three count since the node started. */
  readonly appends: number;
  readonly appendedBytes: number;
  readonly expired: number;
}
