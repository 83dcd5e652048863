/** The key lookup API that protocol handlers call. */
import type { Offset, PartitionId } from "../../base/ids.ts";
import type { StoredRecord } from "../../records/record.ts";

/** A request for the latest committed record with a key. */
export interface KeyLookupRequest {
  /** Set by the dispatcher. Owns the lookup while it is in flight. See `FairShare`. */
  readonly owner?: string;
  readonly topic: string;
  readonly key: Uint8Array;
  /** Defaults to the partition that the partitioner assigns to the key. */
  readonly partition?: PartitionId;
  /** The maximum time to wait for the index to catch up, after which the lookup fails with `key_index_behind`. */
  readonly waitMs: number;
  /** Called when the lookup starts waiting, with a function that cancels the wait. If it throws, the lookup fails. */
  readonly onWait?: (cancel: () => void) => void;
}

export interface KeyLookup {
  readonly topicId: string;
  readonly partition: PartitionId;
  /**
   * The result reflects every record below this offset, which is at least the high watermark at the start of the
   * lookup.
   */
  readonly highWatermark: Offset;
  /** Null if the key does not exist, or if its latest record is a tombstone or was trimmed. */
  readonly record: StoredRecord | null;
}

/** The progress of one partition's key index. */
export interface KeyIndexProgress {
  readonly topic: string;
  readonly partition: PartitionId;
  /** -1 while unknown. */
  readonly appliedOffset: Offset;
  readonly highWatermark: Offset;
}

export interface KeysApi {
  /**
   * Returns the latest committed record of a key, as of at least the high watermark at the time of the call. The first
   * call creates an index that is then maintained in the background, and every call waits for it to catch up. Fails
   * with `key_index_behind` on timeout, `topic_not_compacted` if `cleanup.policy` lacks `compact`, and `storage_error`
   * if the log or the index is corrupt.
   */
  lookUp(request: KeyLookupRequest): Promise<KeyLookup>;
  /** Returns the progress of every index, sorted by topic and partition. */
  progress(): readonly KeyIndexProgress[];
}
