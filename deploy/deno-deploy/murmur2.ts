/**
 * Maps a key to a partition as the broker and Kafka's Java client do: the positive MurmurHash2 modulo the partition
 * count. This is a copy of src/bytes/murmur2.ts, because this directory is deployed on its own. A test compares the
 * two.
 */
const SEED = 0x9747b28c;
const MULTIPLIER = 0x5bd1e995;

export function partitionOf(key: string, partitionCount: number): number {
  const bytes = new TextEncoder().encode(key);
  const view = new DataView(bytes.buffer);
  const wordsEnd = bytes.length & ~3;
  let hash = SEED ^ bytes.length;
  for (let at = 0; at < wordsEnd; at += 4) {
    const word = Math.imul(view.getInt32(at, true), MULTIPLIER);
    hash = Math.imul(hash, MULTIPLIER) ^ Math.imul(word ^ (word >>> 24), MULTIPLIER);
  }
  for (let at = bytes.length - 1; at >= wordsEnd; at--) hash ^= bytes[at]! << (8 * (at - wordsEnd));
  if (wordsEnd < bytes.length) hash = Math.imul(hash, MULTIPLIER);
  hash = Math.imul(hash ^ (hash >>> 13), MULTIPLIER);
  return ((hash ^ (hash >>> 15)) & 0x7fffffff) % partitionCount;
}
