import { SentinelError } from "../base/errors.ts";

/**
 * Fails with `topic_id_mismatch` when a caller means another incarnation of a topic. It was deleted and made again then:
 * an offset of the old one means another record in the new one.
 */
export function assertTopicId(name: string, topicId: string, wanted: string | undefined): void {
  if (wanted === undefined || wanted === topicId) return;
  throw new SentinelError(
    "topic_id_mismatch",
    `Topic ${name} has the id ${topicId}, not ${JSON.stringify(wanted.slice(0, 100))}: it was deleted and made again`,
    { facts: { topicId } },
  );
}
