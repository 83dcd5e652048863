/**
 * Has things done on the node that can do them: this one or another. A call from another node is served here or
 * refused, never forwarded.
 */
import { formatAddress } from "../../base/address.ts";
import type { Pending } from "../../base/async.ts";
import { asSentinelError, type ErrorCode, SentinelError } from "../../base/errors.ts";
import type { NodeId, Offset } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { ClusterView } from "../../cluster/cluster_view.ts";
import type { MetadataLog } from "../../metadata/metadata_log.ts";
import { type Peers, type PendingCall, RpcError } from "../../cluster/peers.ts";
import type { Clock } from "../../platform/clock.ts";
import { decodeCall, decodeOutcome, encodeCall, encodeOutcome, type RpcResponse } from "./rpc_codec.ts";
import { NodeService } from "../node_service.ts";

export type MethodName = keyof NodeService;
export type Arguments<Method extends MethodName> = Parameters<NodeService[Method]>;
type Returned<Method extends MethodName> = Awaited<ReturnType<NodeService[Method]>>;
export type Answer<Method extends MethodName> = Returned<Method> extends Pending<infer Result> ? Result
  : Returned<Method>;

/** The node that can serve a call now. */
export interface RouteTarget {
  /** What has this owner, for the caller to read. */
  readonly of: string;
  /** Null when no such node is known. */
  node(): NodeId | null;
}

export interface AskOptions {
  /** Whether the call may be repeated after an unknown outcome, because it is idempotent. */
  readonly idempotent: boolean;
  /** This node changes and keeps the arguments when it does it, as a log does with a batch: they cannot be sent again. */
  readonly keepsArguments?: boolean;
  /** For how long the answer may be waited for by itself. Default: it comes at once. */
  readonly waitMs?: number;
}

export interface ForwarderOptions {
  readonly node: NodeId;
  /** Null: this node is alone. */
  readonly peers: Pick<Peers, "call"> | null;
  readonly metadata: Pick<MetadataLog, "appliedOffset" | "whenApplied">;
  readonly view?: Pick<ClusterView, "nodes" | "down"> | undefined;
  readonly clock: Clock;
  readonly service: NodeService;
}

export class Forwarder {
  readonly node: NodeId;
  readonly #options: ForwarderOptions;
  #isStopping = false;
  /** Set when the broker closes: it hears of no new leader, so calls are not tried again. */
  isClosed = false;

  constructor(options: ForwarderOptions) {
    this.#options = options;
    this.node = options.node;
  }

  /** From now on other nodes are told to ask elsewhere. */
  stop(): void {
    this.#isStopping = true;
  }

  /**
   * Asks the owner, and whoever owns it next, until it is done or refused. Fails with `not_leader` when no node could
   * be asked for `forwardTimeoutMs`, and with `timed_out` and the fact `outcome: "unknown"` when the answer was lost.
   */
  forward<Method extends MethodName>(
    owner: RouteTarget,
    method: Method,
    args: Arguments<Method>,
    options: AskOptions,
  ): Promise<Answer<Method>> {
    return this.askWaiting(owner, method, args, options).result;
  }

  /** The same for what waits by itself: `cancel` ends that wait, wherever it is. */
  askWaiting<Method extends MethodName>(
    owner: RouteTarget,
    method: Method,
    args: Arguments<Method>,
    options: AskOptions,
  ): Pending<Answer<Method>> {
    let call: Pending<unknown> | null = null;
    let isCancelled = false;
    const cancel = (): void => {
      isCancelled = true;
      call?.cancel();
    };
    const begin = (node: NodeId, msMax: number): Promise<Answer<Method>> => {
      const begun = this.call(node, method, args, msMax);
      call = begun;
      if (isCancelled) begun.cancel();
      return begun.result;
    };
    return { result: this.#untilDone(owner, begin, options), cancel };
  }

  async #untilDone<Result>(
    owner: RouteTarget,
    begin: (node: NodeId, msMax: number) => Promise<Result>,
    { idempotent, keepsArguments = false, waitMs = 0 }: AskOptions,
  ): Promise<Result> {
    const { clock, peers } = this.#options;
    if (peers === null) return await begin(this.node, 0);
    const deadlineMs = clock.monotonicMs() + LIMITS.forwardTimeoutMs;
    while (true) {
      const node = owner.node();
      let refusal = `${owner.of} has no leader now`;
      if (node !== null) {
        try {
          return await begin(node, waitMs + deadlineMs - clock.monotonicMs());
        } catch (thrown) {
          const isUnknown = isOutcomeUnknown(thrown) || (node !== this.node && isStopping(thrown));
          const isSpent = keepsArguments && node === this.node;
          if (isUnknown && (!idempotent || isSpent)) throw unknownOutcome(thrown as Error);
          if (!isUnknown && !isWrongNode(thrown)) throw thrown;
          refusal = (thrown as Error).message;
        }
      }
      if (this.isClosed || clock.monotonicMs() + LIMITS.ownerRetryMs >= deadlineMs) throw this.unavailable(refusal);
      await this.pause();
    }
  }

  /** Resolves when the nodes that are up know the metadata as far as this one, or after `metadataLagMsMax`. */
  async whenOthersKnow(): Promise<void> {
    // No question is answered before that, and this one costs nothing.
    await this.callOthers("ownPartitions", [[]]);
  }

  /** Calls every other node that is up, waiting `metadataLagMsMax` at most. Returns the calls that failed. */
  async callOthers<Method extends MethodName>(
    method: Method,
    args: Arguments<Method>,
  ): Promise<{ readonly node: NodeId; readonly error: unknown }[]> {
    const others = this.#options.view?.nodes.filter(({ id }) => id !== this.node) ?? [];
    const failures = await Promise.all(
      others.map(({ id: node }) =>
        this.call(node, method, args, LIMITS.metadataLagMsMax).result.then(() => [], (error) => [{ node, error }])
      ),
    );
    return failures.flat();
  }

  /** `not_leader`, with the nodes that are down. */
  unavailable(detail: string): SentinelError {
    const down = this.#options.view?.down.map((node) => `node ${node.id} (${formatAddress(node)})`) ?? [];
    return new SentinelError("not_leader", down.length === 0 ? detail : `${detail}. Down: ${down.join(", ")}`);
  }

  /** Asks one node, once. Fails with what it refuses, or with `RpcError`. */
  call<Method extends MethodName>(
    node: NodeId,
    method: Method,
    args: Arguments<Method>,
    timeoutMs: number,
  ): Pending<Answer<Method>> {
    const { peers, service, metadata } = this.#options;
    if (node === this.node) return begin(() => perform(service, method, args)) as Pending<Answer<Method>>;
    if (peers === null) return begin(() => Promise.reject(new RpcError(`There is no node ${node}`, false)));
    const request = encodeCall({ method, args, metadataOffset: metadata.appliedOffset });
    const pending = peers.call(node, request, Math.max(1, Math.ceil(timeoutMs)));
    const handleRpc = async (): Promise<Answer<Method>> => {
      const outcome = decodeOutcome(await pending.result);
      if ("error" in outcome) throw outcome.error;
      // This node applies the change before it answers the caller.
      if (CHANGES.has(method) && !(await this.#knows(outcome.metadataOffset, timeoutMs))) {
        const detail = `Node ${this.node} does not know yet what node ${node} has changed`;
        throw new SentinelError("timed_out", detail, { facts: { outcome: "unknown" } });
      }
      return outcome.value as Answer<Method>;
    };
    return { result: handleRpc(), cancel: () => pending.cancel() };
  }

  /** Does what another node asks for. Never fails. */
  handleRpc(request: Uint8Array): PendingCall {
    const { metadata, service } = this.#options;
    const pending = begin(async () => {
      if (this.#isStopping) throw new SentinelError("not_leader", `Node ${this.node} is stopping`);
      const { method, args, metadataOffset } = decodeCall(request);
      // A node must be able to report that its metadata log is corrupt.
      if (method !== "ownTroubles" && !(await this.#knows(metadataOffset, LIMITS.metadataLagMsMax))) {
        throw new SentinelError("not_leader", `Node ${this.node} does not know yet what the caller knows`);
      }
      if (isMethod(method)) return perform(service, method, args as never);
      throw new SentinelError("unsupported_version", `Node ${this.node} does not know how to do ${method}`);
    });
    const outcome = async (): Promise<Uint8Array> => {
      let answered: RpcResponse;
      try {
        answered = { value: await pending.result, metadataOffset: metadata.appliedOffset };
      } catch (thrown) {
        answered = { error: asSentinelError(thrown) };
      }
      return encodeOutcome(answered);
    };
    return { result: outcome(), cancel: pending.cancel };
  }

  /** Some time in which another node may be elected. */
  pause(): Promise<void> {
    return new Promise((resolve) => void this.#options.clock.after(LIMITS.ownerRetryMs, resolve));
  }

  /** Whether this node gets to know the changes of the metadata below `offset` in time. */
  async #knows(offset: Offset, timeoutMs: number): Promise<boolean> {
    const { metadata, clock } = this.#options;
    if (offset <= metadata.appliedOffset) return true;
    return await new Promise<boolean>((resolve, reject) => {
      const cancel = clock.after(timeoutMs, () => resolve(false));
      metadata.whenApplied(offset).then(() => {
        cancel();
        resolve(true);
      }, reject);
    });
  }
}

/** What changes the metadata. */
const CHANGES: ReadonlySet<MethodName> = new Set<MethodName>([
  "createTopic",
  "getOrCreateTopic",
  "deleteTopic",
  "alterTopic",
  "alterBrokerConfig",
  "reassign",
  "removeNode",
  "createToken",
  "revokeToken",
  "setPasswords",
  "removePasswords",
  "createAcls",
  "deleteAcls",
  "alterQuotas",
  "learnMetadata",
]);

function perform<Method extends MethodName>(service: NodeService, method: Method, args: Arguments<Method>): unknown {
  return (service[method] as (...all: Arguments<Method>) => unknown).apply(service, args);
}

function isMethod(name: string): name is MethodName {
  return name !== "constructor" && Object.hasOwn(NodeService.prototype, name);
}

/** Runs work that may be a wait by itself, which `cancel` then ends. */
function begin<Result>(work: () => unknown): Pending<Result> {
  let inner: Pending<unknown> | null = null;
  let isCancelled = false;
  const run = async (): Promise<Result> => {
    const begun = await work();
    if (!isPending(begun)) return begun as Result;
    inner = begun;
    if (isCancelled) inner.cancel();
    return await inner.result as Result;
  };
  const cancel = (): void => {
    isCancelled = true;
    inner?.cancel();
  };
  return { result: run(), cancel };
}

function isPending(value: unknown): value is Pending<unknown> {
  return typeof value === "object" && value !== null && "result" in value && "cancel" in value;
}

const ELSEWHERE: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  "not_leader",
  "not_coordinator",
  "coordinator_loading",
]);

/** Another node can do it, or this one soon, and it has not been done. */
export function isWrongNode(thrown: unknown): boolean {
  if (thrown instanceof RpcError) return !thrown.wasSent;
  return thrown instanceof SentinelError && ELSEWHERE.has(thrown.code) && thrown.facts["outcome"] !== "unknown";
}

function isOutcomeUnknown(thrown: unknown): boolean {
  if (thrown instanceof RpcError) return thrown.wasSent;
  return thrown instanceof SentinelError && thrown.facts["outcome"] === "unknown";
}

/** The node has stopped before it could tell. */
function isStopping(thrown: unknown): boolean {
  return thrown instanceof SentinelError && thrown.code === "shutting_down";
}

function unknownOutcome(thrown: Error): SentinelError {
  const detail = `It is unknown whether the request was done: ${thrown.message}`;
  return new SentinelError("timed_out", detail, { facts: { outcome: "unknown" }, cause: thrown });
}
