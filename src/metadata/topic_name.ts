import { SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";

const TOPIC_NAME_REGEXP = /^[a-zA-Z0-9._-]+$/;
const RESERVED = new Set([".", "..", "__cluster_metadata"]);

/**
 * Returns an error message if the name is invalid, otherwise null. The rules and messages are Kafka's (Topic.java).
 * They also make the name safe to use as a directory name.
 */
export function validateTopicName(name: string): string | null {
  const prefix = "Topic name is invalid:";
  if (name === "") return `${prefix} the empty string is not allowed`;
  if (RESERVED.has(name)) return `${prefix} '${name}' is not allowed`;
  if (name.length > LIMITS.topicNameCharsMax) {
    return `${prefix} the length of '${name}' is longer than the max allowed length ${LIMITS.topicNameCharsMax}`;
  }
  if (TOPIC_NAME_REGEXP.test(name)) return null;
  return `${prefix} '${name}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'`;
}

/** Throws `invalid_topic` if the name is invalid. */
export function assertTopicName(name: string): void {
  const message = validateTopicName(name);
  if (message !== null) throw new SentinelError("invalid_topic", message);
}

/** Kafka treats names that differ only in `.` and `_` as colliding. Such names have the same collision name. */
export function collisionName(name: string): string {
  return name.replaceAll(".", "_");
}
