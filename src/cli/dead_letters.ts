import { SentinelError } from "../base/errors.ts";
import { deadLetterTopic } from "../coordinator/group/lease/dead_letters.ts";
import { decodeUtf8Leniently } from "../bytes/utf8.ts";
import type { NativeClient } from "../client/native/native_client.ts";
import { PartitionReader } from "../client/native/partition_reader.ts";
import type { StoredRecord } from "../records/record.ts";
import { counted, type Output, writeTable } from "./output.ts";

// Implements `sentinel groups dead-letters`, `redrive` and `purge`.

const LISTED_MAX = 1_000;
const VALUE_CHARS = 60;

/** Returns the queue's topics, or only `named`. Fails if the group does not exist or does not consume that topic. */
async function topicsOf(client: NativeClient, group: string, named: string | undefined) {
  const queue = await client.groups.describeQueue(group);
  if (queue === null) throw new SentinelError("unknown_group", `Group ${group} does not exist or is not a queue`);
  const topics = queue.topics.filter(({ topic }) => named === undefined || topic === named);
  if (named === undefined || topics.length > 0) return topics;
  throw new SentinelError("unknown_topic", `Group ${group} does not consume topic ${named}`);
}

export async function listDeadLetters(
  output: Output,
  client: NativeClient,
  group: string,
  named: string | undefined,
): Promise<void> {
  const rows = [["TOPIC", "PARTITION", "OFFSET", "ATTEMPTS", "REASON", "KEY", "VALUE"]];
  const truncationNotices: string[] = [];
  for (const { topic, deadLettersFrom } of await topicsOf(client, group, named)) {
    const name = deadLetterTopic(topic, group);
    const letters = await readLetters(client, name, deadLettersFrom, LISTED_MAX + 1 - rows.length);
    rows.push(...letters.records.map((record) => [topic, ...rowOf(record)]));
    if (letters.left > 0) truncationNotices.push(`  and ${letters.left} more: sentinel consume ${name}`);
  }
  writeTable(output, rows);
  for (const line of truncationNotices) output.line(line);
}

export async function changeDeadLetters(
  output: Output,
  client: NativeClient,
  action: "redrive" | "purge",
  group: string,
  named: string | undefined,
): Promise<void> {
  for (const { topic } of await topicsOf(client, group, named)) {
    const count = await client.groups[`${action}DeadLetters`](group, topic);
    output.line(`✓ ${action === "redrive" ? "Redrove" : "Purged"} ${counted(count, "dead letter")} of ${topic}`);
  }
}

async function readLetters(
  client: NativeClient,
  topic: string,
  from: number,
  recordsMax: number,
): Promise<{ readonly records: readonly StoredRecord[]; readonly left: number }> {
  try {
    const next = Math.max(from, (await client.offsets(topic, 0, "earliest")).offset);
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
    return preview(headers.findLast((each) => each.key === `dead-letter-${name}`)?.value ?? null);
  };
  return [...["partition", "offset", "attempts", "reason"].map(headerValue), preview(key), preview(value)];
}

/** Formats arbitrary bytes as one short line without control characters. */
function preview(bytes: Uint8Array | null): string {
  if (bytes === null) return "-";
  const text = decodeUtf8Leniently(bytes.subarray(0, 4 * VALUE_CHARS)).replace(/\p{C}/gu, " ");
  return text.length <= VALUE_CHARS ? text : `${text.slice(0, VALUE_CHARS - 1)}…`;
}
