/** A step of the differential test: one request that is sent to both Kafka and Sentinel. */
import type { Message } from "./message_definitions.ts";

/** The inputs for building a request: its version, and values saved from the same broker's earlier responses. */
export interface StepContext {
  readonly version: number;
  /** Returns a value saved by an earlier step's `keep`. Throws if there is none. */
  recall(name: string): string;
}

export interface Step {
  /** Describes the request. Must be unique across all scripts, because `differences.ts` matches steps by name. */
  readonly name: string;
  /** The API key. */
  readonly api: number;
  /** Selects the versions to test. Defaults to all versions that both brokers support. */
  readonly versions?: (version: number) => boolean;
  /** The message or its encoded bytes. */
  readonly request: Message | Uint8Array | ((context: StepContext) => Message | Uint8Array);
  /** Extracts named values from the response for later steps. */
  readonly keep?: (response: Message, version: number) => Readonly<Record<string, string>>;
  /**
   * Marks a read-only request, which is retried against Kafka for a short time while the responses differ. Kafka's
   * broker learns of a change slightly after the controller has acknowledged it.
   */
  readonly isRead?: boolean;
  /** If set, the comparison includes whether the response took at least this long. */
  readonly waitMs?: number;
  /**
   * If set, the request is retried against each broker until the response satisfies this predicate, to wait for an
   * earlier change to complete. The request must be safe to repeat.
   */
  readonly isSettled?: (response: Message) => boolean;
}

/** A sequence of dependent steps, run in order. */
export interface Script {
  readonly name: string;
  readonly steps: readonly Step[];
}

export const NO_ID = "AAAAAAAAAAAAAAAAAAAAAA";
