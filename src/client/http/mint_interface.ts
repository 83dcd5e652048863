/** The types of `@sentinel-log/broker/tokens`. This file has no imports, because it is also the package's declaration file. */

/** An exact name, or every name that starts with a prefix. End a prefix with a separator: `chat-4` matches `chat-42`. */
export type NamePattern = string | { readonly prefix: string };

/** A Kafka ACL operation. Producing to a topic that does not exist yet needs `create` as well as `write`. */
export type TokenOperation =
  | "read"
  | "write"
  | "create"
  | "delete"
  | "alter"
  | "describe"
  | "describe_configs"
  | "alter_configs"
  | "all";

/** Allows one operation on topics, on consumer groups or on durable streams. */
export type TokenRule =
  | { readonly operation: TokenOperation; readonly topic: NamePattern; readonly group?: never; readonly stream?: never }
  | { readonly operation: TokenOperation; readonly group: NamePattern; readonly topic?: never; readonly stream?: never }
  | {
    readonly operation: TokenOperation;
    readonly stream: NamePattern;
    readonly topic?: never;
    readonly group?: never;
  };

/** Options for `mintToken`. */
export interface MintOptions {
  /** The end user for whom the token is issued: a single line of 1 to 255 characters. */
  readonly subject: string;
  /** Seconds until the token expires. The broker rejects a token that outlasts the key's `maxTtlSeconds`. */
  readonly ttlSeconds: number;
  /** 1 to 16 rules. A request must be allowed by both these rules and those of the signing key. */
  readonly allow: readonly TokenRule[];
  /** Lets the token be sent as `?access_token=`. It may then only read topics and streams, and last at most 900 seconds. */
  readonly url?: boolean | undefined;
}
