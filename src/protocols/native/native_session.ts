import { unreachable } from "../../base/assert.ts";
import type { Cancelable } from "../../base/async.ts";
import {
  asSentinelError,
  clientDetails,
  clientMessage,
  type ErrorCode,
  type FieldError,
  SentinelError,
} from "../../base/errors.ts";
import type { Owner } from "../../base/fair_share.ts";
import { LIMITS } from "../../base/limits.ts";
import { ClientIdCache, ownerOfClient } from "../../broker/dispatcher.ts";
import { RequestCost } from "../../broker/request_cost.ts";
import type { RefCount } from "../../bytes/ref_count.ts";
import { cborCostBytes } from "../../cbor/decode_cbor.ts";
import { runWithinQuota } from "../../security/quotas.ts";
import {
  handleBackupStatus,
  handleBalance,
  handleCancelRemoval,
  handleClusterStatus,
  handleFenceNode,
  handleHello,
  handleMetadata,
  handleOffsets,
  handleRemoveNode,
} from "./cluster_handlers.ts";
import { handleFetch, handleGetByKey } from "./fetch_handler.ts";
import {
  handleCommitOffsets,
  handleCommittedOffsets,
  handleDeadLetters,
  handleDeleteGroup,
  handleDescribeGroup,
  handleDescribeQueue,
  handleGroupHeartbeat,
  handleJoinGroup,
  handleLeaveGroup,
  handleListGroups,
  handlePauseQueue,
  handleSyncGroup,
} from "./group_handlers.ts";
import { type HandlerContext, type NativeSessionOptions, ReplyBudget } from "./handler_context.ts";
import { handleAllocateProducerId, handleProduce } from "./produce_handler.ts";
import {
  handleAlterQuotas,
  handleAuthenticate,
  handleCreateAcls,
  handleCreateSigningKey,
  handleCreateToken,
  handleDeleteAcls,
  handleListAcls,
  handleListQuotas,
  handleListSigningKeys,
  handleListTokens,
  handleListUsers,
  handleRemoveUser,
  handleRevokeSigningKey,
  handleRevokeToken,
  handleSetPasswords,
} from "./security_handlers.ts";
import { handleAlterTopic, handleCreateTopic, handleDeleteTopic, handleDescribeTopic } from "./topic_handlers.ts";
import { handleAbortTransaction, handleDescribeTransaction, handleListTransactions } from "./transaction_handlers.ts";
import { encodeFrame, readFrame } from "./wire/frame.ts";
import {
  ERROR_REPLY,
  formatMessageType,
  MESSAGE_TYPES,
  type MessageName,
  messageName,
  REPLY_STEP,
} from "./wire/message_types.ts";
import { type Payload, readPayload, writePayload } from "./wire/payload.ts";
import { pingRequest } from "./wire/requests.ts";

type SecurityMessageName = Extract<
  MessageName,
  | "authenticate"
  | `${string}Token`
  | `${string}Tokens`
  | `${string}SigningKey${"" | "s"}`
  | `${string}User`
  | `${string}Users`
  | `${string}Acls`
  | `${string}Quotas`
  | "setPasswords"
>;
type GroupMessageName = Extract<
  MessageName,
  | `${string}Group`
  | `${string}Groups`
  | "groupHeartbeat"
  | "commitOffsets"
  | "committedOffsets"
  | `${string}DeadLetters`
  | `${string}Queue`
>;

/** The messages that a client may send before it authenticates. */
const PRE_AUTH_APIS: ReadonlySet<MessageName> = new Set<MessageName>(["hello", "authenticate", "ping"]);

/** Errors that reject a request before it reaches the broker. */
const UNREAD_CODES: ReadonlySet<ErrorCode> = new Set([
  "invalid_request",
  "unsupported_version",
  "unauthenticated",
  "token_expired",
]);

/** Error messages may quote client input, so they are truncated to this length. */
const MESSAGE_CHARS_MAX = 4_096;
/** A compressed batch of a few bytes can contain thousands of invalid records, so a reply lists only this many. */
const ERRORS_MAX = 100;

/**
 * The native protocol (version 1) on one connection. Takes request bodies and returns reply frames as slices.
 *
 * Requests run concurrently and replies can be sent in any order. Each request is processed synchronously until it
 * calls the broker, so a connection's produce requests reach the broker in the order in which they were sent.
 */
export class NativeSession {
  readonly #context: HandlerContext;
  readonly #waits: Set<Cancelable> = new Set();
  #isEnded = false;

  constructor(options: NativeSessionOptions) {
    const connection = { clientName: "native" };
    const view = new ClientIdCache({ protocol: "native", peer: options.peer ?? "" });
    this.#context = {
      ...options,
      get broker() {
        return view.get(options.saslSession?.broker ?? options.broker, connection.clientName);
      },
      connection,
      replyBudget: new ReplyBudget(LIMITS.connectionBytesMax),
      track: (wait) => {
        this.#waits.add(wait);
        // A request that starts waiting after the waits were canceled must not wait either.
        if (this.#isEnded) wait.cancel();
      },
      untrack: (wait) => void this.#waits.delete(wait),
    };
  }

  get isSignedIn(): boolean {
    return this.#context.saslSession?.isAuthenticated !== false;
  }

  get hasFailedAuthentication(): boolean {
    return this.#context.saslSession?.hasFailed === true;
  }

  get owner(): Owner {
    return ownerOfClient(this.#context.saslSession?.broker ?? this.#context.broker);
  }

  /** Resolves to the reply frame. Never rejects: a failure becomes an error reply, and the connection stays open. */
  async handle(
    body: Uint8Array,
    refCount: RefCount | null = null,
    cost = new RequestCost(),
  ): Promise<readonly Uint8Array[]> {
    const { type, correlationId, payload } = readFrame(body);
    try {
      const name = messageName(type);
      if (name === null) {
        throw new SentinelError("unsupported_version", `unknown message type ${formatMessageType(type)}`);
      }
      const authError = this.#context.saslSession?.broker.authorizer.authenticationError() ?? null;
      if (authError !== null && !PRE_AUTH_APIS.has(name)) throw authError;
      // Records are not validated by a schema, and `PendingRecords` limits the objects that they become.
      if (name !== "produce") cost.add(cborCostBytes(payload));
      const { clock, requestTimes } = this.#context;
      const startedMs = clock.monotonicMs();
      const { quota } = this.#context.broker.security;
      const task = () => this.#dispatch(name, payload, refCount);
      const reply = await (PRE_AUTH_APIS.has(name) ? task() : runWithinQuota(quota, task));
      requestTimes?.record("native", name, clock.monotonicMs() - startedMs);
      const encoded = quota.work(() => writePayload(reply));
      // An acknowledgment must not be dropped. A fetch reserved memory only for its batches before decompression.
      if (name === "produce") cost.set(encoded.length);
      else cost.respond(encoded.length);
      return encodeFrame(MESSAGE_TYPES[name] + REPLY_STEP, correlationId, encoded);
    } catch (thrown) {
      const error = asSentinelError(thrown);
      cost.release();
      if (error.code === "internal") this.#context.onInternalError?.(error);
      if (UNREAD_CODES.has(error.code)) this.#context.onUnread?.();
      return encodeErrorReply(correlationId, error);
    }
  }

  /** Frees a large payload's buffer immediately instead of leaving it to the garbage collector. */
  onSent(reply: readonly Uint8Array[]): void {
    const payload = reply[1];
    if (payload !== undefined && payload.length > LIMITS.smallRequestBytesMax) {
      (payload.buffer as ArrayBuffer).transfer(0);
    }
  }

  /** Cancels current and future waits, so that requests reply immediately with whatever is available. */
  endWaits(): void {
    this.#isEnded = true;
    for (const wait of this.#waits) wait.cancel();
  }

  #dispatch(
    name: MessageName,
    payload: Uint8Array,
    refCount: RefCount | null,
  ): Payload | Promise<Payload | Uint8Array> {
    const context = this.#context;
    switch (name) {
      case "hello":
        return handleHello(context, payload);
      case "produce":
        return handleProduce(context, payload, refCount);
      case "fetch":
        return handleFetch(context, payload);
      case "metadata":
        return handleMetadata(context, payload);
      case "offsets":
        return handleOffsets(context, payload);
      case "createTopic":
        return handleCreateTopic(context, payload);
      case "deleteTopic":
        return handleDeleteTopic(context, payload);
      case "ping":
        readPayload(payload, pingRequest);
        return {};
      case "allocateProducerId":
        return handleAllocateProducerId(context, payload);
      case "alterTopic":
        return handleAlterTopic(context, payload);
      case "describeTopic":
        return handleDescribeTopic(context, payload);
      case "clusterStatus":
        return handleClusterStatus(context, payload);
      case "backupStatus":
        return handleBackupStatus(context, payload);
      case "removeNode":
        return handleRemoveNode(context, payload);
      case "cancelRemoval":
        return handleCancelRemoval(context, payload);
      case "fenceNode":
        return handleFenceNode(context, payload);
      case "balance":
        return handleBalance(context, payload);
      case "getByKey":
        return handleGetByKey(context, payload);
      case "listTransactions":
        return handleListTransactions(context, payload);
      case "describeTransaction":
        return handleDescribeTransaction(context, payload);
      case "abortTransaction":
        return handleAbortTransaction(context, payload);
      case "authenticate":
      case "createToken":
      case "listTokens":
      case "revokeToken":
      case "createSigningKey":
      case "listSigningKeys":
      case "revokeSigningKey":
      case "setPasswords":
      case "listUsers":
      case "removeUser":
      case "createAcls":
      case "listAcls":
      case "deleteAcls":
      case "alterQuotas":
      case "listQuotas":
        return this.#dispatchSecurity(name, payload);
      default:
        return this.#dispatchGroups(name, payload);
    }
  }

  #dispatchSecurity(name: SecurityMessageName, payload: Uint8Array): Payload | Promise<Payload> {
    const context = this.#context;
    switch (name) {
      case "authenticate":
        return handleAuthenticate(context, payload);
      case "createToken":
        return handleCreateToken(context, payload);
      case "listTokens":
        return handleListTokens(context, payload);
      case "revokeToken":
        return handleRevokeToken(context, payload);
      case "createSigningKey":
        return handleCreateSigningKey(context, payload);
      case "listSigningKeys":
        return handleListSigningKeys(context, payload);
      case "revokeSigningKey":
        return handleRevokeSigningKey(context, payload);
      case "setPasswords":
        return handleSetPasswords(context, payload);
      case "listUsers":
        return handleListUsers(context, payload);
      case "removeUser":
        return handleRemoveUser(context, payload);
      case "createAcls":
        return handleCreateAcls(context, payload);
      case "listAcls":
        return handleListAcls(context, payload);
      case "deleteAcls":
        return handleDeleteAcls(context, payload);
      case "alterQuotas":
        return handleAlterQuotas(context, payload);
      case "listQuotas":
        return handleListQuotas(context, payload);
      default:
        return unreachable(name);
    }
  }

  #dispatchGroups(name: GroupMessageName, payload: Uint8Array): Payload | Promise<Payload> {
    const context = this.#context;
    switch (name) {
      case "joinGroup":
        return handleJoinGroup(context, payload);
      case "syncGroup":
        return handleSyncGroup(context, payload);
      case "groupHeartbeat":
        return handleGroupHeartbeat(context, payload);
      case "leaveGroup":
        return handleLeaveGroup(context, payload);
      case "commitOffsets":
        return handleCommitOffsets(context, payload);
      case "committedOffsets":
        return handleCommittedOffsets(context, payload);
      case "listGroups":
        return handleListGroups(context, payload);
      case "describeGroup":
        return handleDescribeGroup(context, payload);
      case "deleteGroup":
        return handleDeleteGroup(context, payload);
      case "describeQueue":
        return handleDescribeQueue(context, payload);
      case "pauseQueue":
        return handlePauseQueue(context, payload);
      case "redriveDeadLetters":
        return handleDeadLetters(context, payload, "redrive");
      case "purgeDeadLetters":
        return handleDeadLetters(context, payload, "purge");
      default:
        return unreachable(name);
    }
  }
}

function truncated({ pointer, detail }: FieldError): Payload {
  const limit = (text: string): string => text.slice(0, MESSAGE_CHARS_MAX).toWellFormed();
  return { pointer: limit(pointer), detail: limit(detail) };
}

function encodeErrorReply(correlationId: number, error: SentinelError): Uint8Array[] {
  const { kafkaError, retryable } = error.definition;
  // Truncation can split a surrogate pair, and a lone surrogate is not valid CBOR text.
  const message = clientMessage(error).slice(0, MESSAGE_CHARS_MAX).toWellFormed();
  const payload = writePayload({
    code: error.code,
    message,
    kafkaError,
    retryable,
    ...(error.errors.length === 0 ? {} : { errors: error.errors.slice(0, ERRORS_MAX).map(truncated) }),
    ...(Object.keys(error.details).length === 0 ? {} : { details: clientDetails(error) }),
  });
  return encodeFrame(ERROR_REPLY, correlationId, payload);
}
