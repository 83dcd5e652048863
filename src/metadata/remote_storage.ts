/**
 * A topic's `remote.storage.enable`. A broker with a bucket sets it for each topic that can have it and does not say no.
 * It stands in the metadata, so that a broker which is started without its bucket knows what it lacks. Pure.
 */
import { SentinelError } from "../base/errors.ts";
import type { StoredSettings } from "./storage_engine.ts";
import type { TopicConfig, TopicConfigDefaults } from "./topic_config.ts";

export const REMOTE_STORAGE = "remote.storage.enable";
const DELETE_ON_DISABLE = "remote.log.delete.on.disable";

export function isInBucket({ config }: Pick<StoredSettings, "config">): boolean {
  return config[REMOTE_STORAGE] === "true";
}

/** Why a topic cannot be in a bucket, or null. */
export function bucketObstacle({ engine, config }: StoredSettings): string | null {
  if (engine !== "log") return `storage.engine=${engine}`;
  return config["cleanup.policy"]?.includes("compact") ? "cleanup.policy=compact" : null;
}

/** What a topic's settings become; `before` is empty for a new one. Fails with `invalid_config`. */
export function withRemoteStorage(
  name: string,
  before: TopicConfig,
  after: StoredSettings,
  { hasBucket = false }: TopicConfigDefaults,
): StoredSettings {
  const refuse = (reason: string): never => {
    const detail = `Invalid value for configuration ${REMOTE_STORAGE}: The topic ${name} ${reason}`;
    throw new SentinelError("invalid_config", detail, { errors: [{ pointer: `/config/${REMOTE_STORAGE}`, detail }] });
  };
  const obstacle = bucketObstacle(after);
  // Without tiered storage, "false" is an ordinary override that can be removed again.
  const isSticky = hasBucket || isInBucket({ config: before }) || before[DELETE_ON_DISABLE] === "true";
  const previous = isSticky ? before[REMOTE_STORAGE] : undefined;
  const value = after.config[REMOTE_STORAGE] ?? previous ?? (hasBucket && !obstacle ? "true" : null);
  if (value === null) return after;
  const config: Record<string, string> = { ...after.config, [REMOTE_STORAGE]: value };
  if (value === "true" && obstacle !== null) refuse(`cannot have ${obstacle} and be in a bucket`);
  if (value === "false" && isInBucket({ config: before }) && config[DELETE_ON_DISABLE] !== "true") {
    refuse(`would lose what only the bucket has; set ${DELETE_ON_DISABLE}=true with it, if it should`);
  }
  // Its old objects may be there still, or be half removed.
  if (before[REMOTE_STORAGE] === "false" && before[DELETE_ON_DISABLE] === "true") {
    if (value === "true") refuse("has left the bucket, and cannot come back");
    config[DELETE_ON_DISABLE] = "true";
  }
  return { ...after, config };
}
