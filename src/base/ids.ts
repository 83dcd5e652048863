/** Identifier types shared by all layers. */

/** Position of a record in its partition, from 0 to 2^53 − 1 (the largest safe integer in JavaScript and JSON). */
export type Offset = number;
/** Kafka's partition leader epoch, the Raft term of the partition's group. */
export type Epoch = number;
/** Index of a partition inside its topic, from 0. */
export type PartitionId = number;
/** Kafka's broker id. */
export type NodeId = number;
/** Kafka's producer id, an i64. */
export type ProducerId = bigint;
/**
 * Transactional producers have the ids from this value to twice this value (exclusive), so that a partition recognizes
 * them without any state. These are still safe integers.
 */
export const TRANSACTIONAL_PRODUCER_ID_MIN: ProducerId = 2n ** 52n;
/** Milliseconds since 1970-01-01T00:00Z. */
export type TimestampMs = number;

/**
 * Identifies one replica of a partition. A replica that is recreated on the same node gets a new incarnation, so ids
 * are never reused.
 */
export interface ReplicaId {
  readonly node: NodeId;
  readonly incarnation: number;
}

export function isSameReplica(one: ReplicaId, other: ReplicaId): boolean {
  return one.node === other.node && one.incarnation === other.incarnation;
}

export const OFFSET_MAX: Offset = Number.MAX_SAFE_INTEGER;

/** Formats a topic partition for logs, errors and metrics. */
export function partitionName(topic: string, partition: PartitionId): string {
  return `${topic}-${partition}`;
}

const BASE64URL = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/** Formats a 16-byte Kafka `Uuid` as 22 characters of unpadded base64url. */
export function formatUuid(bytes: Uint8Array): string {
  let text = "";
  for (let at = 0; at < 16; at += 3) {
    const word = (bytes[at]! << 16) | ((bytes[at + 1] ?? 0) << 8) | (bytes[at + 2] ?? 0);
    text += BASE64URL[word >>> 18]! + BASE64URL[(word >>> 12) & 63]!;
    if (at + 1 < 16) text += BASE64URL[(word >>> 6) & 63]! + BASE64URL[word & 63]!;
  }
  return text;
}

/** Parses a `Uuid` string into its 16 bytes. Returns null if the string is invalid. */
export function parseUuid(text: string): Uint8Array | null {
  if (text.length !== 22) return null;
  const bytes = new Uint8Array(16);
  let bits = 0;
  let bitCount = 0;
  let at = 0;
  for (const character of text) {
    const value = BASE64URL.indexOf(character);
    if (value < 0) return null;
    bits = ((bits << 6) | value) & 0xffff;
    bitCount += 6;
    if (bitCount >= 8) {
      bitCount -= 8;
      if (at < 16) bytes[at++] = (bits >>> bitCount) & 0xff;
    }
  }
  return formatUuid(bytes) === text ? bytes : null;
}

/**
 * Generates a random version 4 `Uuid`. Like Kafka, it skips values that start with `-`, because command-line tools
 * would parse them as flags.
 */
export function randomUuid(fill: (into: Uint8Array) => void): string {
  const bytes = new Uint8Array(16);
  while (true) {
    fill(bytes);
    bytes[6] = (bytes[6]! & 0x0f) | 0x40;
    bytes[8] = (bytes[8]! & 0x3f) | 0x80;
    const text = formatUuid(bytes);
    if (!text.startsWith("-")) return text;
  }
}
