/** The context shared by all route handlers. */
import { SentinelError } from "../base/errors.ts";
import type { AdmissionControl } from "./admission.ts";
import type { ResponseMemory } from "./response_memory.ts";
import type { Exchange } from "./exchange.ts";
import type { HttpAppOptions, HttpLimits } from "./http_options.ts";
import { TOPIC_NAME } from "./schemas.ts";

export interface HttpAppContext extends HttpAppOptions {
  readonly admission: AdmissionControl;
  readonly memory: ResponseMemory;
  /** The effective limits: the defaults with the overrides from the options. */
  readonly limits: HttpLimits;
}

/** Path parameters such as `:topic` and `:partition`, percent-decoded exactly once. */
export type PathParameters = Readonly<Record<string, string>>;

export type RouteHandler = (exchange: Exchange, path: PathParameters) => Response | Promise<Response>;

/**
 * Returns the validated topic name from the path. Call this before using the name: topic names become directory names,
 * and the runtimes pass `..%2f` to handlers without normalizing it.
 */
export function topicOf(path: PathParameters): string {
  const name = path["topic"] ?? "";
  if (!TOPIC_NAME.test(name)) {
    throw new SentinelError(
      "invalid_topic",
      `Invalid topic name ${JSON.stringify(name.slice(0, 300))}: must match [a-zA-Z0-9._-]{1,249} and not be . or ..`,
    );
  }
  return name;
}
