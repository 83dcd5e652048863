/**
 * Creates, lists, copies and deletes entire partitions in a store. A partition exists if its state key exists, which
 * distinguishes an empty log from a missing one.
 */
import type { PartitionId } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import { isCorruption } from "../corruption.ts";
import type { KeyValueStore } from "../key_value_store.ts";
import { LeaderEpochs } from "../leader_epochs.ts";
import { WriteBatch } from "../write_batch.ts";
import { PartitionKeys, TOPIC_ID_BYTES } from "./partition_keys.ts";
import { encodePartitionState } from "./partition_state.ts";
import { emptySegment } from "./virtual_segments.ts";

/** The partition that a key prefix identifies. */
export interface StoredPartition {
  readonly topicId: Uint8Array;
  readonly partition: PartitionId;
}

const PARTITION_PREFIX_BYTES = TOPIC_ID_BYTES + 4;

/** Creates an empty log for a partition that does not exist yet. It is durable after the store's next `sync()`. */
export async function createPartition(store: KeyValueStore, { topicId, partition }: StoredPartition): Promise<void> {
  const keys = new PartitionKeys(topicId, partition);
  const active = emptySegment(0);
  const epochs = new LeaderEpochs();
  const state = { startOffset: 0, endOffset: 0, compactedOffset: 0, rewrittenEnd: 0, removedTo: 0, active, epochs };
  await store.put(keys.state, encodePartitionState(state));
}

export async function hasPartition(store: KeyValueStore, { topicId, partition }: StoredPartition): Promise<boolean> {
  return await store.get(new PartitionKeys(topicId, partition).state) !== null;
}

/** Whether a partition has records. */
export async function hasBatches(store: KeyValueStore, { topicId, partition }: StoredPartition): Promise<boolean> {
  return await firstKey(store, new PartitionKeys(topicId, partition).batches(0)) !== null;
}

/** Durably deletes all data of the partitions in [from, to). Returns the number of individually deleted keys. */
export async function removePartitions(
  store: KeyValueStore,
  topicId: Uint8Array,
  from: PartitionId,
  to: PartitionId,
): Promise<number> {
  if (from >= to) return 0;
  const first = new PartitionKeys(topicId, from).all.from!;
  const last = new PartitionKeys(topicId, to - 1).all.to!;
  await store.discardRange({ from: first, to: last });
  const count = await store.deleteRange({ from: first, to: last });
  if (count > 0) await store.sync();
  return count;
}

/**
 * Copies a partition to another store. If it is corrupt, deletes the partial copy and returns false. `onStep` is called
 * between writes, and may throw to abort.
 */
export async function copyPartition(
  from: KeyValueStore,
  to: KeyValueStore,
  { topicId, partition }: StoredPartition,
  onStep: () => void,
): Promise<boolean> {
  const batch = new WriteBatch();
  const scan = from.scan(new PartitionKeys(topicId, partition).all);
  try {
    for (let pair = await scan.next(); pair !== null; pair = await scan.next()) {
      batch.put(pair.key, pair.value);
      if (batch.bytes.length < LIMITS.segmentReadBytes && batch.count < LIMITS.storeDeleteStepKeysMax) continue;
      await to.write(batch);
      batch.clear();
      onStep();
    }
    await to.write(batch);
    return true;
  } catch (thrown) {
    if (!isCorruption(thrown)) throw thrown;
    await removePartitions(to, topicId, partition, partition + 1);
    return false;
  } finally {
    scan.close();
  }
}

/** Lists every partition that has any key in the store, with one seek per partition. */
export async function* storedPartitions(store: KeyValueStore): AsyncGenerator<StoredPartition> {
  let from: Uint8Array | null = new Uint8Array(0);
  while (from !== null) {
    const key: Uint8Array | null = await firstKey(store, { from });
    if (key === null) return;
    const prefix = new Uint8Array(PARTITION_PREFIX_BYTES);
    prefix.set(key.subarray(0, PARTITION_PREFIX_BYTES));
    const partition = new DataView(prefix.buffer).getUint32(TOPIC_ID_BYTES);
    yield { topicId: prefix.subarray(0, TOPIC_ID_BYTES), partition };
    from = prefixSuccessor(prefix);
  }
}

async function firstKey(
  store: KeyValueStore,
  range: { readonly from?: Uint8Array; readonly to?: Uint8Array },
): Promise<Uint8Array | null> {
  const scan = store.scan(range);
  try {
    return (await scan.next())?.key ?? null;
  } finally {
    scan.close();
  }
}

/** Returns the smallest key greater than all keys with this prefix, or null if there is none. */
function prefixSuccessor(prefix: Uint8Array): Uint8Array | null {
  const next = prefix.slice();
  for (let at = next.length - 1; at >= 0; at -= 1) {
    next[at] = (next[at]! + 1) & 0xff;
    if (next[at] !== 0) return next;
  }
  return null;
}
