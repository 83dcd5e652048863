/** What the handlers of native frames work with. */
import type { SentinelError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import type { SignIn } from "../../broker/sasl_session.ts";
import type { BrokerApi } from "../../broker/broker_api.ts";
import type { WaitKeeper } from "../../base/until_end.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Compression } from "../../platform/compression.ts";
import type { RequestTimes } from "../../metrics/request_latencies.ts";
import type { ReadMemory } from "../../partitions/types.ts";
import type { ReplyBudget } from "./reply_budget.ts";

export interface NativeSessionOptions {
  /** As this connection may use it. */
  readonly broker: BrokerApi;
  /** How this connection signs in; it then gets its broker from there. Absent when no credentials are needed. */
  readonly signIn?: SignIn | null;
  readonly clock: Clock;
  readonly compression: Compression;
  /** Name and version of this program, as `hello` tells it. */
  readonly brokerName: string;
  /** `host:port` of the client, for people. */
  readonly peer?: string;
  /** This node's id. */
  readonly nodeId: NodeId;
  /** Told of every failure that is our bug, so that it reaches the log. */
  readonly onInternalError?: (error: SentinelError) => void;
  readonly requestTimes?: RequestTimes;
  /** What the reads of all connections share; each connection has its `replyBudget` besides. */
  readonly readMemory?: ReadMemory;
  /** Told which topic was deleted, and by whom, for the log. */
  readonly onTopicDeleted?: (topic: string, by: string) => void;
  /** Told of each request that failed before it reached the broker, which counts only those that did. */
  readonly onUnread?: () => void;
}

/** What a handler needs besides its request. */
export interface HandlerContext extends NativeSessionOptions, WaitKeeper {
  /** What is known of the connection besides its requests. */
  readonly connection: { clientName: string };
  readonly replyBudget: ReplyBudget;
}
