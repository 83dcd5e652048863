/**
 * Runs an operation on the node responsible for it (partition leader, coordinator or controller), locally or by RPC.
 * A request is forwarded at most once: a node that receives a forwarded request either handles it or rejects it.
 */
import { formatAddress } from "../../base/address.ts";
import type { Pending } from "../../base/async.ts";
import { asSentinelError, type ErrorCode, SentinelError } from "../../base/errors.ts";
import type { NodeId, Offset } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { ClusterView } from "../../cluster/cluster_view.ts";
import { type Peers, type PendingCall, RpcError } from "../../cluster/peers.ts";
import type { MetadataLog } from "../../metadata/metadata_log.ts";
import type { Clock } from "../../platform/clock.ts";
import {
  decodeRpcRequest,
  decodeRpcResponse,
  encodeRpcRequest,
  encodeRpcResponse,
  type RpcResponse,
} from "./rpc_codec.ts";

/** A method that nodes serve to each other. */
export interface RpcMethod {
  /** Returns a promise, or a `Pending` if the caller can cancel the wait. */
  handle(args: readonly unknown[]): unknown;
  /** Whether the calling node must apply the responding node's metadata before it returns the result. */
  readonly awaitsMetadata: boolean;
  /** Whether a node may serve the method before it has applied the calling node's metadata. */
  readonly allowsStaleMetadata: boolean;
}

/** Finds the node that is currently responsible for a request. */
export interface RouteTarget {
  /** Names the partition, group or cluster at the start of an error message. */
  readonly name: string;
  /** Returns null if no such node is known. It is called again before each attempt. */
  node(): NodeId | null;
}

export interface ForwardOptions {
  /** Whether the call may be retried when its outcome is unknown. */
  readonly idempotent: boolean;
  /** Set if a local attempt modifies and keeps the arguments, as a log does with a batch, so they cannot be resent. */
  readonly keepsArguments?: boolean;
  /** How long the method may wait by design, as in a long poll. Defaults to 0. */
  readonly waitMs?: number;
}

export interface FailedCall {
  readonly node: NodeId;
  readonly error: unknown;
}

export interface ForwarderOptions {
  readonly node: NodeId;
  /** Null on a standalone broker. */
  readonly peers: Pick<Peers, "call"> | null;
  readonly metadata: Pick<MetadataLog, "appliedOffset" | "whenApplied">;
  readonly view?: Pick<ClusterView, "nodes" | "down"> | undefined;
  /** See `ClusterMember.isCutOff`. */
  readonly isCutOff?: () => boolean;
  readonly clock: Clock;
  /** The methods by their name on the wire. */
  readonly methods: ReadonlyMap<string, RpcMethod>;
}

export class Forwarder {
  readonly node: NodeId;
  readonly #options: ForwarderOptions;
  #isStopping = false;
  /** Set when the broker closes. It learns of no new leaders after that, so calls are no longer retried. */
  isClosed = false;

  constructor(options: ForwarderOptions) {
    this.#options = options;
    this.node = options.node;
  }

  /** Rejects all further RPCs with `not_leader`, so that other nodes retry them on the next leader. */
  stop(): void {
    this.#isStopping = true;
  }

  /**
   * Calls the target, and retries on its successors until one of them completes or rejects the request. Canceling the
   * result ends a long poll, on whichever node it is waiting.
   *
   * Fails with `not_leader` if no node accepts the request within `forwardTimeoutMs`, or at once if this node is cut
   * off and knows no target. Fails with `timed_out` and the detail `outcome: "unknown"` if an attempt may have taken
   * effect and no retry has determined its result.
   */
  forward(target: RouteTarget, method: string, args: readonly unknown[], options: ForwardOptions): Pending<unknown> {
    let current: Pending<unknown> | null = null;
    let isCanceled = false;
    const cancel = (): void => {
      isCanceled = true;
      current?.cancel();
    };
    const attempt = (node: NodeId, timeoutMs: number): Promise<unknown> => {
      const call = current = this.call(node, method, args, timeoutMs);
      if (isCanceled) call.cancel();
      return call.result;
    };
    return { result: this.#retry(target, attempt, options), cancel };
  }

  async #retry(
    target: RouteTarget,
    attempt: (node: NodeId, timeoutMs: number) => Promise<unknown>,
    { idempotent, keepsArguments = false, waitMs = 0 }: ForwardOptions,
  ): Promise<unknown> {
    const { clock, peers } = this.#options;
    if (peers === null) return await attempt(this.node, 0);
    const deadlineMs = clock.monotonicMs() + LIMITS.forwardTimeoutMs;
    let lost: Error | null = null;
    while (true) {
      const node = target.node();
      let reason = `${target.name} has no leader`;
      if (node !== null) {
        try {
          return await attempt(node, waitMs + deadlineMs - clock.monotonicMs());
        } catch (thrown) {
          const isUnknown = isOutcomeUnknown(thrown) || (node !== this.node && isShuttingDown(thrown));
          const areArgumentsUsed = keepsArguments && node === this.node;
          if (isUnknown && (!idempotent || areArgumentsUsed)) throw unknownOutcome(thrown as Error);
          if (!isUnknown && !isWrongNode(thrown)) {
            throw lost !== null && isUnavailable(thrown) ? unknownOutcome(lost) : thrown;
          }
          if (isUnknown) lost = thrown as Error;
          reason = (thrown as Error).message;
        }
      }
      const isHopeless = this.isClosed || (node === null && this.#options.isCutOff?.() === true);
      if (isHopeless || clock.monotonicMs() + LIMITS.ownerRetryMs >= deadlineMs) {
        throw lost === null ? this.unavailable(reason) : unknownOutcome(lost);
      }
      await this.backOff();
    }
  }

  /**
   * Resolves when every node that is up has applied the metadata that this node has, or after `metadataLagMsMax`.
   * Returns the nodes that are down or did not confirm it.
   */
  async waitForOthersToCatchUp(): Promise<NodeId[]> {
    const down = this.#options.view?.down.map(({ id }) => id) ?? [];
    // A node catches up before it serves an RPC, and this RPC does nothing for an empty list of topics.
    const failed = await this.callOthers("ownPartitions", [[]]);
    return [...down, ...failed.map(({ node }) => node)].sort((left, right) => left - right);
  }

  /** Calls every other node that is up, waiting `metadataLagMsMax` at most. Returns the calls that failed. */
  async callOthers(method: string, args: readonly unknown[]): Promise<FailedCall[]> {
    const others = this.#options.view?.nodes.filter(({ id }) => id !== this.node) ?? [];
    const failures = await Promise.all(
      others.map(({ id: node }) =>
        this.call(node, method, args, LIMITS.metadataLagMsMax).result.then(() => [], (error) => [{ node, error }])
      ),
    );
    return failures.flat();
  }

  /** Returns a `not_leader` error that also lists the nodes that are down. */
  unavailable(detail: string): SentinelError {
    const down = this.#options.view?.down.map((node) => `node ${node.id} (${formatAddress(node)})`) ?? [];
    return new SentinelError("not_leader", down.length === 0 ? detail : `${detail}. Down: ${down.join(", ")}`);
  }

  /** Calls one node, without retrying. Fails with that node's error, or with `RpcError` if no response arrives. */
  call(node: NodeId, method: string, args: readonly unknown[], timeoutMs: number): Pending<unknown> {
    const { peers, methods, metadata } = this.#options;
    if (node === this.node) return startCancelable(() => this.#handle(method, args));
    if (peers === null) {
      return startCancelable(() => Promise.reject(new RpcError(`Node ${node} does not exist`, false)));
    }
    const request = encodeRpcRequest({ method, args, metadataOffset: metadata.appliedOffset });
    const pending = peers.call(node, request, Math.max(1, Math.ceil(timeoutMs)));
    const receive = async (): Promise<unknown> => {
      const response = decodeRpcResponse(await pending.result);
      if ("error" in response) throw response.error;
      // The client must be able to read its own change from this node.
      if (methods.get(method)?.awaitsMetadata && !(await this.#waitForMetadata(response.metadataOffset, timeoutMs))) {
        const detail = `Timed out waiting for node ${this.node} to apply the metadata change from node ${node}`;
        throw new SentinelError("timed_out", detail, { details: { outcome: "unknown" } });
      }
      return response.value;
    };
    return { result: receive(), cancel: () => pending.cancel() };
  }

  /** Serves an RPC from another node. The result never rejects, because errors are encoded in the response. */
  handleRpc(request: Uint8Array): PendingCall {
    const { metadata, methods } = this.#options;
    const pending = startCancelable(async () => {
      if (this.#isStopping) throw new SentinelError("not_leader", `Node ${this.node} is shutting down`);
      const { method, args, metadataOffset } = decodeRpcRequest(request);
      const mustCatchUp = methods.get(method)?.allowsStaleMetadata !== true;
      if (mustCatchUp && !(await this.#waitForMetadata(metadataOffset, LIMITS.metadataLagMsMax))) {
        throw new SentinelError("not_leader", `Node ${this.node} has not caught up with the calling node's metadata`);
      }
      return this.#handle(method, args);
    });
    const respond = async (): Promise<Uint8Array> => {
      let response: RpcResponse;
      try {
        response = { value: await pending.result, metadataOffset: metadata.appliedOffset };
      } catch (thrown) {
        response = { error: asSentinelError(thrown) };
      }
      return encodeRpcResponse(response);
    };
    return { result: respond(), cancel: pending.cancel };
  }

  /** Waits before a retry, to give an election time to complete. */
  backOff(): Promise<void> {
    return new Promise((resolve) => void this.#options.clock.after(LIMITS.ownerRetryMs, resolve));
  }

  #handle(name: string, args: readonly unknown[]): unknown {
    const method = this.#options.methods.get(name);
    if (method !== undefined) return method.handle(args);
    throw new SentinelError("unsupported_version", `Node ${this.node} does not support the ${name} RPC`);
  }

  /** Returns whether this node applies every metadata record before `offset` within the timeout. */
  async #waitForMetadata(offset: Offset, timeoutMs: number): Promise<boolean> {
    const { metadata } = this.#options;
    if (offset <= metadata.appliedOffset) return true;
    return await metadata.whenApplied(offset, timeoutMs).then(() => true, (thrown: unknown) => {
      if (thrown instanceof SentinelError && thrown.code === "timed_out") return false;
      throw thrown;
    });
  }
}

/** Calls `work` synchronously. If it produces a `Pending`, canceling the returned one cancels that too. */
function startCancelable(work: () => unknown): Pending<unknown> {
  let inner: Pending<unknown> | null = null;
  let isCanceled = false;
  const run = async (): Promise<unknown> => {
    const started = await work();
    if (!isPending(started)) return started;
    inner = started;
    if (isCanceled) inner.cancel();
    return await inner.result;
  };
  const cancel = (): void => {
    isCanceled = true;
    inner?.cancel();
  };
  return { result: run(), cancel };
}

function isPending(value: unknown): value is Pending<unknown> {
  return typeof value === "object" && value !== null && "result" in value && "cancel" in value;
}

const WRONG_NODE_CODES: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  "not_leader",
  "not_coordinator",
  "coordinator_loading",
]);

/** Returns whether the request certainly had no effect, and may succeed on another node or on the same node later. */
export function isWrongNode(thrown: unknown): boolean {
  if (thrown instanceof RpcError) return !thrown.wasSent;
  return thrown instanceof SentinelError && WRONG_NODE_CODES.has(thrown.code) &&
    thrown.details["outcome"] !== "unknown";
}

function isOutcomeUnknown(thrown: unknown): boolean {
  if (thrown instanceof RpcError) return thrown.wasSent;
  return thrown instanceof SentinelError && thrown.details["outcome"] === "unknown";
}

/** Such a rejection of a retry says nothing about the earlier attempt, which may still take effect. */
function isUnavailable(thrown: unknown): boolean {
  return thrown instanceof SentinelError && (thrown.code === "storage_error" || thrown.code === "overloaded");
}

/** A node that shuts down during a request cannot report whether the request took effect. */
function isShuttingDown(thrown: unknown): boolean {
  return thrown instanceof SentinelError && thrown.code === "shutting_down";
}

function unknownOutcome(thrown: Error): SentinelError {
  const detail = `The request may or may not have been applied: ${thrown.message}`;
  return new SentinelError("timed_out", detail, { details: { outcome: "unknown" }, cause: thrown });
}
