import { SentinelError } from "../base/errors.ts";
import { deadLetterTopic } from "../coordinator/group/lease/dead_letters.ts";
import { decodeUtf8Leniently } from "../bytes/utf8.ts";
import type { NativeClient } from "../client/native/native_client.ts";
import { PartitionReader } from "../client/native/partition_reader.ts";
import type { StoredRecord } from "../records/record.ts";
import { counted, type Output, writeTable } from "./output.ts";

// Implements `sentinel groups dead-letters` and `sentinel groups retry`.

const LISTED_MAX = 1_000;
const VALUE_CHARS = 60;

/** Returns `topic` if given, otherwise all topics for which the group has committed offsets. */
async function topicsOf(client: NativeClient, group: string, topic: string | undefined): Promise<readonly string[]> {
  if (topic !== undefined) return [topic];
  return [...new Set((await client.groups.committed(group)).map((each) => each.topic))].sort();
}

export async function listDeadLetters(
  output: Output,
  client: NativeClient,
  group: string,
  named: string | undefined,
): Promise<void> {
  const rows = [["TOPIC", "PARTITION", "OFFSET", "ATTEMPTS", "KEY", "VALUE"]];
  const truncationNotices: string[] = [];
  for (const topic of await topicsOf(client, group, named)) {
    const name = deadLetterTopic(topic, group);
    const letters = await readLetters(client, name, LISTED_MAX + 1 - rows.length);
    rows.push(...letters.records.map((record) => [topic, ...rowOf(record)]));
    if (letters.left > 0) truncationNotices.push(`  and ${letters.left} more: sentinel consume ${name}`);
  }
  writeTable(output, rows);
  for (const line of truncationNotices) output.line(line);
}

export async function retryDeadLetters(
  output: Output,
  client: NativeClient,
  group: string,
  named: string | undefined,
): Promise<void> {
  for (const topic of await topicsOf(client, group, named)) {
    const count = await client.groups.retryDeadLetters(group, topic);
    output.line(`✓ Requeued ${counted(count, "record")} to ${topic}`);
  }
}

async function readLetters(
  client: NativeClient,
  topic: string,
  recordsMax: number,
): Promise<{ readonly records: readonly StoredRecord[]; readonly left: number }> {
  try {
    const next = (await client.offsets(topic, 0, "earliest")).offset;
    const end = (await client.offsets(topic, 0, "latest")).offset;
    const reader = new PartitionReader(client, { topic, partition: 0, next, end });
    const records: StoredRecord[] = [];
    while (records.length < recordsMax) {
      const read = await reader.read(recordsMax - records.length);
      if (read === null) break;
      records.push(...read);
    }
    return { records, left: end - next - records.length };
  } catch (thrown) {
    // The dead-letter topic is created only when the first record is dead-lettered.
    if (thrown instanceof SentinelError && thrown.code === "unknown_topic") return { records: [], left: 0 };
    throw thrown;
  }
}

function rowOf({ key, value, headers }: StoredRecord): string[] {
  const headerValue = (name: string): string => {
    const header = headers.findLast((each) => each.key === `dead-letter-${name}`);
    return header?.value == null ? "-" : decodeUtf8Leniently(header.value);
  };
  return [headerValue("partition"), headerValue("offset"), headerValue("attempts"), preview(key), preview(value)];
}

/** Formats arbitrary bytes as one short line without control characters. */
function preview(bytes: Uint8Array | null): string {
  if (bytes === null) return "-";
  const text = decodeUtf8Leniently(bytes.subarray(0, 4 * VALUE_CHARS)).replace(/\p{C}/gu, " ");
  return text.length <= VALUE_CHARS ? text : `${text.slice(0, VALUE_CHARS - 1)}…`;
}
