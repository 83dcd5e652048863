/**
 * The error table shared by all protocols. HTTP uses the status, Kafka the error number, and native frames the code.
 *
 * Failures are reported in three ways:
 * - A bug in Sentinel throws `AssertionError`.
 * - A client error or a failure of the environment throws `SentinelError` with a code from this table.
 * - An expected outcome, such as a malformed batch or an out-of-range flag, is a return value.
 */

/** How one error code is represented in each protocol. */
export interface ErrorDefinition {
  readonly httpStatus: number;
  /** The error code in the Kafka protocol, or null if Kafka has no equivalent. */
  readonly kafkaError: number | null;
  /** Whether the same request may succeed if it is retried (Kafka's "retriable" flag). */
  readonly retryable: boolean;
  readonly title: string;
}

const define = (httpStatus: number, kafkaError: number | null, retryable: boolean, title: string): ErrorDefinition => ({
  httpStatus,
  kafkaError,
  retryable,
  title,
});

/** Codes are append-only, because clients depend on them. */
export const ERRORS = {
  invalid_request: define(400, 42, false, "Malformed request"),
  unauthenticated: define(401, 58, false, "Missing or invalid credentials"),
  forbidden_topic: define(403, 29, false, "Topic authorization failed"),
  forbidden_group: define(403, 30, false, "Group authorization failed"),
  forbidden_cluster: define(403, 31, false, "Cluster authorization failed"),
  forbidden_origin: define(403, null, false, "Requests from this web origin are not allowed"),
  unknown_topic: define(404, 3, true, "The topic does not exist"),
  unknown_partition: define(404, 3, true, "The partition does not exist"),
  unknown_route: define(404, null, false, "Route not found"),
  method_not_allowed: define(405, null, false, "Method not allowed"),
  topic_exists: define(409, 36, false, "The topic already exists"),
  topic_id_mismatch: define(409, 103, true, "The topic was deleted and recreated"),
  request_in_flight: define(409, 51, true, "An identical request is still in flight"),
  lease_fenced: define(409, 22, false, "The lease is no longer valid"),
  offset_mismatch: define(412, null, false, "The partition's next offset does not match the expected offset"),
  too_large: define(413, 10, false, "The request or a record is too large"),
  unsupported_media_type: define(415, null, false, "The content type or encoding is not supported"),
  offset_out_of_range: define(416, 1, false, "Offset out of range"),
  misdirected: define(421, null, false, "This broker does not serve the requested host name"),
  invalid_record: define(422, 87, false, "Invalid record"),
  invalid_parameter: define(422, 42, false, "Invalid parameter"),
  invalid_topic: define(422, 17, false, "Invalid topic name"),
  invalid_config: define(422, 40, false, "Invalid configuration"),
  invalid_partitions: define(422, 37, false, "Invalid number of partitions"),
  invalid_replication_factor: define(422, 38, false, "Invalid replication factor"),
  invalid_timestamp: define(422, 32, false, "Timestamp out of range"),
  corrupt_batch: define(422, 2, true, "Corrupt record batch"),
  idempotency_mismatch: define(422, null, false, "The idempotency key was already used with a different body"),
  overloaded: define(429, 89, true, "The broker is overloaded"),
  internal: define(500, -1, false, "Internal broker error"),
  not_leader: define(503, 6, true, "This node is not the leader of the partition"),
  not_enough_replicas: define(503, 19, true, "Not enough in-sync replicas"),
  storage_error: define(503, 56, true, "The partition's storage is unavailable"),
  shutting_down: define(503, 8, true, "The broker is shutting down"),
  timed_out: define(504, 7, true, "The request timed out"),
  unsupported_version: define(400, 35, false, "The version or message type is not supported"),
  out_of_order_sequence: define(409, 45, false, "Out-of-order producer sequence number"),
  invalid_producer_epoch: define(409, 47, false, "The producer was fenced by a newer epoch"),
  forbidden_transactional_id: define(403, 53, false, "Transactional id authorization failed"),
  coordinator_loading: define(503, 14, true, "The coordinator is still loading"),
  coordinator_unavailable: define(503, 15, true, "The coordinator is not available"),
  not_coordinator: define(503, 16, true, "This node is not the coordinator"),
  offset_metadata_too_large: define(413, 12, false, "The metadata of a committed offset is too large"),
  illegal_generation: define(409, 22, false, "The generation id is not the group's current generation"),
  inconsistent_group_protocol: define(409, 23, false, "The member's protocols are incompatible with the group"),
  invalid_group_id: define(422, 24, false, "Invalid group id"),
  unknown_member: define(409, 25, false, "Unknown group member"),
  invalid_session_timeout: define(422, 26, false, "Session timeout out of range"),
  rebalance_in_progress: define(409, 27, false, "The group is rebalancing"),
  group_not_empty: define(409, 68, false, "The group has members, leases, queue settings or an open transaction"),
  unknown_group: define(404, 69, false, "The group does not exist"),
  member_id_required: define(409, 79, false, "The member must rejoin with its assigned member id"),
  group_full: define(409, 81, false, "The group has reached its maximum size"),
  member_fenced: define(409, 82, false, "Fenced by another member with the same instance id"),
  group_subscribed: define(409, 86, false, "The group is subscribed to the topic"),
  fenced_leader_epoch: define(409, 74, true, "The request's leader epoch is older than the broker's"),
  unknown_leader_epoch: define(503, 75, true, "The request's leader epoch is newer than the broker's"),
  key_not_found: define(404, null, false, "The topic has no record with this key"),
  unknown_scheduled_record: define(404, null, false, "The scheduled record is not pending"),
  already_published: define(409, null, false, "The scheduled record is being published and cannot be canceled"),
  topic_not_compacted: define(409, null, false, "Key lookup requires a compacted topic"),
  key_index_behind: define(503, null, true, "The key index has not caught up with the partition"),
  unknown_token: define(404, 91, false, "The token does not exist"),
  unknown_user: define(404, 91, false, "The user does not exist"),
  invalid_credential: define(422, 93, false, "Invalid name, password or credential"),
  security_disabled: define(409, 54, false, "Authentication is not enabled on this broker"),
  not_ready: define(503, 8, true, "The broker is not ready"),
  token_expired: define(401, 58, false, "The token has expired"),
  unknown_signing_key: define(404, 91, false, "The signing key does not exist"),
  fenced_member_epoch: define(409, 110, false, "The member epoch is fenced, so the member must rejoin"),
  unreleased_instance_id: define(409, 111, false, "The instance id is still in use by another member"),
  unsupported_assignor: define(422, 112, false, "The assignor is not supported"),
  stale_member_epoch: define(409, 113, false, "The member epoch is stale"),
  invalid_regular_expression: define(422, 128, false, "Invalid regular expression"),
  invalid_txn_state: define(409, 48, false, "The request is invalid in the transaction's current state"),
  invalid_producer_id_mapping: define(409, 49, false, "The producer id does not belong to the transactional id"),
  invalid_transaction_timeout: define(422, 50, false, "Transaction timeout out of range"),
  concurrent_transactions: define(409, 51, true, "The previous transaction is still being completed"),
  producer_fenced: define(409, 90, false, "The producer was fenced by a newer one with the same transactional id"),
  unknown_transactional_id: define(404, 105, false, "The transactional id does not exist"),
  transaction_abortable: define(409, 120, false, "The transaction must be aborted"),
  unstable_offset_commit: define(409, 88, true, "An open transaction has committed an offset for the partition"),
  forbidden_stream: define(403, null, false, "Stream authorization failed"),
  unknown_stream: define(404, null, false, "The stream does not exist"),
  stream_gone: define(410, null, false, "The stream was deleted and still has forks"),
  stream_conflict: define(409, null, false, "The request conflicts with the stream's settings or sequence"),
  stream_closed: define(409, null, false, "The stream is closed"),
  stream_producer_fenced: define(403, null, false, "The stream's producer was fenced by a newer epoch"),
} as const satisfies Record<string, ErrorDefinition>;

export type ErrorCode = keyof typeof ERRORS;

/** An error in one field of a request. `pointer` is a JSON pointer (RFC 6901). */
export interface FieldError {
  readonly pointer: string;
  readonly detail: string;
}

/** Optional data that accompanies an error's code and message. */
export interface ErrorExtras {
  /** One entry for each invalid field of the request. */
  readonly errors?: readonly FieldError[];
  /**
   * Machine-readable details that help the client recover (`tail`, `earliest`, `limit`). HTTP sends them as extension
   * members of the problem document. The keys are also sent between nodes, so they must not be renamed.
   */
  readonly details?: Readonly<Record<string, number | string>>;
  readonly cause?: unknown;
}

/**
 * A client error or a failure of the environment, as opposed to a bug. `detail` should give the offending value and the
 * limit. It is sent to the client through `clientMessage`, so it must not contain a stack trace or a secret.
 */
export class SentinelError extends Error {
  override readonly name = "SentinelError";
  readonly code: ErrorCode;
  readonly errors: readonly FieldError[];
  readonly details: Readonly<Record<string, number | string>>;

  constructor(code: ErrorCode, detail: string, extras: ErrorExtras = {}) {
    super(detail, extras.cause === undefined ? undefined : { cause: extras.cause });
    this.code = code;
    this.errors = extras.errors ?? [];
    this.details = extras.details ?? {};
  }

  get definition(): ErrorDefinition {
    return ERRORS[this.code];
  }
}

/**
 * Converts any thrown value to a `SentinelError`. A `PlatformError` becomes `storage_error`, because callers use this
 * function for disk operations. Anything else is a bug and becomes `internal`, without exposing its message.
 */
export function asSentinelError(thrown: unknown): SentinelError {
  if (thrown instanceof SentinelError) return thrown;
  if (thrown instanceof PlatformError) return new SentinelError("storage_error", thrown.message, { cause: thrown });
  return new SentinelError("internal", "Internal error while processing the request", { cause: thrown });
}

/** The folders inside the data directory: a partition's, or that of the LSM store. */
const STORAGE_FOLDER = /^(?:.+-\d+|tree)$/;

/** Shortens each path in the description of a storage failure, so that clients do not learn where data is stored. */
export function withoutDirectories(text: string): string {
  return text.split(" ").map((word) => {
    if (!word.includes("/") || word === "I/O") return word;
    const [folder = "", name = ""] = word.split("/").slice(-2);
    return STORAGE_FOLDER.test(folder) && !STORAGE_FOLDER.test(name.replace(/[:,.;]$/, ""))
      ? `${folder}/${name}`
      : name;
  }).join(" ");
}

/** Returns the message to send to a client. The broker's log has the complete one. */
export function clientMessage({ code, definition, message }: SentinelError): string {
  // Readiness details are shown only to clients that may describe the cluster.
  return definition.httpStatus >= 500 && code !== "not_ready" ? withoutDirectories(message) : message;
}

/** Like `clientMessage`, for the details. */
export function clientDetails({ details }: SentinelError): SentinelError["details"] {
  const { file } = details;
  return typeof file === "string" ? { ...details, file: withoutDirectories(file) } : details;
}

/**
 * Runtime-independent codes for operating system errors. Adapters map their runtime's errors to these codes, because
 * Bun and Deno name the same failure differently and some Deno errors have no code. Nothing in `src/` inspects a
 * runtime's own errors.
 */
export type PlatformErrorCode =
  | "not_found"
  | "already_exists"
  | "no_space" // ENOSPC, EDQUOT, EFBIG: a retry can succeed once space is freed
  | "io" // EIO and any error without a more specific code
  | "too_many_open_files"
  | "permission_denied"
  | "not_a_directory"
  | "directory_not_empty"
  | "locked"
  | "closed"
  | "address_in_use"
  | "address_not_available"
  | "connection_refused"
  | "connection_reset"
  | "name_not_found"
  | "timed_out"
  | "tls_failed"; // the TLS handshake failed; the detail gives the reason

/** A disk, network or timeout error. `operation` and `subject` (a path or an address) describe what was attempted. */
export class PlatformError extends Error {
  override readonly name = "PlatformError";
  readonly code: PlatformErrorCode;
  readonly operation: string;

  constructor(
    code: PlatformErrorCode,
    operation: string,
    subject: string,
    extras: { cause?: unknown; detail?: string } = {},
  ) {
    super(
      `Cannot ${operation} ${subject}: ${code.replaceAll("_", " ")}${
        extras.detail === undefined ? "" : ` (${extras.detail})`
      }`,
      extras.cause === undefined ? undefined : { cause: extras.cause },
    );
    this.code = code;
    this.operation = operation;
  }
}

/** Whether `thrown` is a `PlatformError` with this code. */
export function isPlatformError(thrown: unknown, code: PlatformErrorCode): thrown is PlatformError {
  return thrown instanceof PlatformError && thrown.code === code;
}
