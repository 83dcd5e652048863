/**
 * Runs the operations that `operations/` declares. No other code interprets the fields of the operation table.
 *
 * ```text
 * client request:  acl → quota → owner → intercept → route → handle (here, or by RPC) → delivery, quota, audit
 * peer RPC:        handle
 * ```
 *
 * The dispatcher never awaits before it calls a local `handle`, because the order of produce requests on a connection
 * depends on that. The node that receives a request from a client authorizes it, and other nodes trust that decision.
 */
import type { Pending } from "../base/async.ts";
import { SentinelError } from "../base/errors.ts";
import type { Owner } from "../base/fair_share.ts";
import { type NodeId, type PartitionId, partitionName } from "../base/ids.ts";
import { groupError } from "../coordinator/group/types.ts";
import { PendingRecords } from "../partitions/produce/pending_records.ts";
import type { Origin } from "../security/audit_log.ts";
import { type Authorizer, ownerOf, shareOwnerOf } from "../security/authorizer.ts";
import { NO_QUOTAS, quotaError } from "../security/quotas.ts";
import { type BrokerApi, CLIENT_OPERATIONS, INTERNAL_OPERATIONS } from "./broker_api.ts";
import type { BrokerNode } from "./broker_node.ts";
import { Caller, type QuotaSource } from "./caller.ts";
import { guardDelivery } from "./delivery.ts";
import type { FailedCall, RouteTarget, RpcMethod } from "./forwarding/forwarder.ts";
import type { Operation, OperationEntry, Resolved } from "./operations/operation.ts";

// -- Client requests --------------------------------------------------------------------------------------------------

interface DispatchContext {
  readonly node: BrokerNode;
  /** Whether to forward requests to partition leaders and coordinators. Controller requests are always forwarded. */
  readonly forwards: boolean;
  /** Null for the broker's own calls, which skip the ACL, quota, intercept and audit steps. */
  readonly caller: Caller | null;
}

function dispatch(context: DispatchContext, operation: OperationEntry, args: unknown[]): unknown {
  const { node, forwards, caller } = context;
  if (caller === null) return route(node, forwards, operation, args);

  const denial = authorize(node, caller, operation, args);
  if (denial !== null) {
    return operation.denied === undefined
      ? fail(operation, denial)
      : Promise.resolve(operation.denied(denial.code, args));
  }

  const { quota } = operation;
  const isMetered = quota !== undefined && caller.quota.isLimited(quota.key);
  if (isMetered) {
    const exceeded = quotaError(caller.quota, quota.key);
    if (exceeded !== null) return fail(operation, exceeded);
    if (quota.requestBytes !== undefined) caller.quota.use(quota.key, quota.requestBytes(args));
  }

  const owned = caller.owner === null || operation.withOwner === undefined
    ? args
    : operation.withOwner(args, caller.owner);
  let result = operation.delivery === undefined || caller.authorizer.watch === undefined
    ? start(context, caller, operation, owned)
    : startGuarded(context, caller, operation, owned);
  if (isMetered && quota.resultBytes !== undefined) result = meterResult(caller, operation, result);
  return operation.audit === undefined ? result : auditResult(caller, operation, args, result);
}

function authorize(node: BrokerNode, caller: Caller, { acl }: OperationEntry, args: unknown[]): SentinelError | null {
  if (typeof acl === "function") return acl(caller, args, node);
  switch (acl) {
    case "public":
      return null;
    case "authenticated":
      return caller.authorizer.authenticationError();
    case "internal":
      return new SentinelError("forbidden_cluster", "Clients cannot call an internal operation");
  }
}

function start(context: DispatchContext, caller: Caller, operation: OperationEntry, args: unknown[]): unknown {
  if (operation.intercept !== undefined) return intercept(context, caller, operation, args);
  return route(context.node, context.forwards, operation, args);
}

// The next four steps create closures. Keeping them out of `dispatch` spares other operations that allocation.

function startGuarded(context: DispatchContext, caller: Caller, operation: OperationEntry, args: unknown[]): unknown {
  return guardDelivery(context.node, caller, operation, args, () => start(context, caller, operation, args));
}

function intercept(context: DispatchContext, caller: Caller, operation: OperationEntry, args: unknown[]): unknown {
  return operation.intercept!(caller, args, (nextArgs) => route(context.node, context.forwards, operation, nextArgs));
}

function meterResult(caller: Caller, operation: OperationEntry, result: unknown): unknown {
  const { key, resultBytes } = operation.quota!;
  return onSuccess(operation, result, (value) => caller.quota.use(key, resultBytes!(value)));
}

function auditResult(caller: Caller, operation: OperationEntry, args: unknown[], result: unknown): unknown {
  return onSuccess(operation, result, (value) => {
    const line = operation.audit!(args, value);
    if (line !== null) caller.authorizer.audit?.changed(caller.actor, OPERATION_NAMES.get(operation)!, line);
  });
}

/** Calls `observe` with the value of an asynchronous or cancelable operation before the caller receives it. */
function onSuccess({ kind }: OperationEntry, result: unknown, observe: (value: unknown) => void): unknown {
  const passThrough = (value: unknown): unknown => {
    observe(value);
    return value;
  };
  if (kind !== "cancelable") return (result as Promise<unknown>).then(passThrough);
  const pending = result as Pending<unknown>;
  return { result: pending.result.then(passThrough), cancel: () => pending.cancel() };
}

/** Reports an error in the way that callers of this kind of operation expect. */
function fail({ kind }: OperationEntry, error: unknown): unknown {
  if (kind === "async") return Promise.reject(error);
  if (kind === "cancelable") return { result: Promise.reject(error), cancel: () => {} };
  throw error;
}

// -- The classes that implement BrokerApi -----------------------------------------------------------------------------

interface OperationTable {
  readonly [name: string]: OperationTable | { readonly kind: string };
}

function isOperation(entry: OperationTable[string]): entry is OperationEntry {
  return typeof entry.kind === "string";
}

/**
 * Creates a class with a method or getter on its prototype for each operation, and a getter for each nested table. These
 * are instantiated on first use, because every authenticated HTTP request creates a dispatcher.
 */
function defineApi(table: OperationTable): new (context: DispatchContext) => object {
  return class Api {
    readonly #context: DispatchContext;
    readonly #namespaces: object[] = [];

    constructor(context: DispatchContext) {
      this.#context = context;
    }

    static {
      let namespaceCount = 0;
      for (const [name, entry] of Object.entries(table)) {
        if (!isOperation(entry)) {
          const Namespace = defineApi(entry as OperationTable);
          const index = namespaceCount++;
          const get = function (this: Api): object {
            return this.#namespaces[index] ??= new Namespace(this.#context);
          };
          Object.defineProperty(this.prototype, name, { get });
          continue;
        }
        const method = function (this: Api, ...args: unknown[]): unknown {
          try {
            return dispatch(this.#context, entry, args);
          } catch (thrown) {
            return fail(entry, thrown);
          }
        };
        const descriptor = entry.kind === "property" ? { get: method } : { value: method, writable: true };
        Object.defineProperty(this.prototype, name, descriptor);
      }
    }
  };
}

const OPERATION_NAMES = new Map(listOperations(CLIENT_OPERATIONS).map(([name, operation]) => [operation, name]));

const Api = defineApi(CLIENT_OPERATIONS) as new (context: DispatchContext) => BrokerApi;

/** Runs operations without authorization or quotas. Protocol handlers get only the result of `forCaller`. */
export class Dispatcher extends Api {
  readonly #node: BrokerNode;
  readonly #forwards: boolean;

  /** With `forwards`, requests go to the partition leader or coordinator. Without it, they run on this node. */
  constructor(node: BrokerNode, forwards: boolean) {
    super({ node, forwards, caller: null });
    this.#node = node;
    this.#forwards = forwards;
  }

  /** Returns a dispatcher with the same routing that enforces a principal's ACLs and quotas. */
  forCaller(
    authorizer: Authorizer,
    quotas: QuotaSource = NO_QUOTAS,
    pendingRecords = new PendingRecords(),
  ): CallerDispatcher {
    return new CallerDispatcher(this.#node, this.#forwards, new Caller(authorizer, quotas, pendingRecords, ""));
  }
}

/** Runs operations on behalf of one principal. Every connection and HTTP request uses one in place of the broker. */
export class CallerDispatcher extends Api {
  readonly authorizer: Authorizer;
  readonly #node: BrokerNode;
  readonly #forwards: boolean;
  readonly #caller: Caller;

  constructor(node: BrokerNode, forwards: boolean, caller: Caller) {
    super({ node, forwards, caller });
    this.authorizer = caller.authorizer;
    this.#node = node;
    this.#forwards = forwards;
    this.#caller = caller;
  }

  /** Returns a dispatcher for the same principal with the quotas that apply to `clientId`. */
  withClientId(clientId: string, origin = this.#caller.actor.origin): CallerDispatcher {
    return new CallerDispatcher(this.#node, this.#forwards, this.#caller.withClientId(clientId, origin));
  }
}

/** Identifies the subject of a minted token. Undefined for every other client. */
export function subjectOfClient(broker: BrokerApi): string | undefined {
  const principal = broker instanceof CallerDispatcher ? broker.authorizer.principal : null;
  return principal?.kind === "minted" ? ownerOf(principal) : undefined;
}

/** Returns the owner of the entries that a protocol adds to its own tables for the client of `broker`. */
export function ownerOfClient(broker: BrokerApi): Owner {
  if (!(broker instanceof CallerDispatcher)) return null;
  const { authorizer } = broker;
  // Anyone can register with a public issuer, and a dozen owners could fill a table.
  return authorizer.isUnknownUser?.() === true
    ? "The group of OIDC users without ACLs"
    : shareOwnerOf(authorizer.principal);
}

/** Returns `broker` for a request that has no client id, so that the audit log can say where it came from. */
export function withOrigin(broker: BrokerApi, origin: Origin): BrokerApi {
  return broker instanceof CallerDispatcher ? broker.withClientId("", origin) : broker;
}

/** Caches the result of `withClientId` for one connection, whose principal and client id rarely change. */
export class ClientIdCache {
  readonly #origin: Origin;
  #source: BrokerApi | null = null;
  #clientId = "";
  #cached: BrokerApi | null = null;

  constructor(origin: Origin) {
    this.#origin = origin;
  }

  get(broker: BrokerApi, clientId: string): BrokerApi {
    if (this.#cached === null || this.#source !== broker || this.#clientId !== clientId) {
      this.#source = broker;
      this.#clientId = clientId;
      this.#cached = broker instanceof CallerDispatcher ? broker.withClientId(clientId, this.#origin) : broker;
    }
    return this.#cached;
  }
}

// -- Routing ----------------------------------------------------------------------------------------------------------

function route(node: BrokerNode, forwards: boolean, operation: OperationEntry, args: unknown[]): unknown {
  const { route } = operation;
  if (route === "controller") return toController(node, operation, args);
  if (route === "local" || !forwards) return operation.handle(node, ...args);
  if (typeof route === "function") return route(node, args);
  switch (route) {
    case "leader":
      return toLeader(node, args[0] as string, args[1] as PartitionId, operation, args);
    case "group_coordinator":
      return toGroupCoordinator(node, args[0] as string, operation, args);
    case "transaction_coordinator":
      return toTransactionCoordinator(node, args[0] as string, operation, args);
    case "explicit":
      throw new SentinelError("internal", `The ${operation.rpcName} RPC needs an explicit target node`);
  }
}

async function toController(node: BrokerNode, operation: OperationEntry, args: unknown[]): Promise<unknown> {
  const target = { name: "The cluster", node: () => node.metadata.controller };
  const value = await forward(node, target, operation, args).result;
  if (operation.awaitMetadata === "all_nodes") await node.forwarder.waitForOthersToCatchUp();
  return value;
}

async function toLeader(
  node: BrokerNode,
  topic: string,
  partition: PartitionId,
  operation: OperationEntry,
  args: unknown[],
): Promise<unknown> {
  await node.refreshIfUnknown([topic]);
  const target: RouteTarget = {
    name: partitionName(topic, partition),
    node: () => {
      // This node reports the error for a partition that does not exist, or that has failed here and has no leader.
      const isHealthy = node.topics.get(topic)?.replicas[partition]?.failure === null;
      return node.leaderOf(topic, partition) ?? (isHealthy ? null : node.id);
    },
  };
  return await forward(node, target, operation, args).result;
}

function toGroupCoordinator(node: BrokerNode, groupId: string, operation: OperationEntry, args: unknown[]): unknown {
  const name = `Group ${JSON.stringify(groupId.slice(0, 100))}`;
  const pending = forward(
    node,
    { name, node: () => node.groups.coordinatorOf(groupId, node.leaderOfReplica) },
    operation,
    args,
  );
  return operation.kind === "cancelable" ? pending : pending.result;
}

async function toTransactionCoordinator(
  node: BrokerNode,
  id: string,
  operation: OperationEntry,
  args: unknown[],
): Promise<unknown> {
  if (!node.transactions.isOpen) await node.transactions.prepare();
  const name = `Transactional id ${JSON.stringify(id.slice(0, 100))}`;
  const target = { name, node: () => node.transactions.coordinatorOf(id, node.leaderOfReplica) };
  return await forward(node, target, operation, args).result;
}

function forward(node: BrokerNode, target: RouteTarget, operation: OperationEntry, args: unknown[]): Pending<unknown> {
  const { idempotent = false, keepsArguments = false, waitMs } = operation;
  return node.forwarder.forward(target, operation.rpcName!, wireArguments(operation, args), {
    idempotent: typeof idempotent === "function" ? idempotent(args) : idempotent,
    keepsArguments,
    waitMs: waitMs?.(args) ?? 0,
  });
}

function wireArguments({ groupMethod }: OperationEntry, args: unknown[]): unknown[] {
  return groupMethod === undefined ? args : [groupMethod, args];
}

/** Lets operations and background tasks call other operations, without authorization and with type-checked arguments. */
export class Router {
  readonly #node: BrokerNode;

  constructor(node: BrokerNode) {
    this.#node = node;
  }

  /** Runs an operation on the node that its `route` selects. */
  run<Args extends unknown[], Result>(operation: Operation<Args, Result>, args: NoInfer<Args>): Result {
    return route(this.#node, this.#node.member !== null, entryOf(operation), args) as Result;
  }

  /** Runs an operation on `target`, retrying as `Forwarder.forward` describes. */
  forward<Args extends unknown[], Result>(
    target: RouteTarget,
    operation: Operation<Args, Result>,
    args: NoInfer<Args>,
  ): Pending<Resolved<Result>> {
    return forward(this.#node, target, entryOf(operation), args) as Pending<Resolved<Result>>;
  }

  /** Like `forward`, with a partition's leader as the target. */
  forwardToLeader<Args extends unknown[], Result>(
    topic: string,
    partition: PartitionId,
    operation: Operation<Args, Result>,
    args: NoInfer<Args>,
  ): Promise<Resolved<Result>> {
    return toLeader(this.#node, topic, partition, entryOf(operation), args) as Promise<Resolved<Result>>;
  }

  /** Runs an operation on one node, which may be this one, without retrying. */
  call<Args extends unknown[], Result>(
    id: NodeId,
    operation: Operation<Args, Result>,
    args: NoInfer<Args>,
    timeoutMs: number,
  ): Pending<Resolved<Result>> {
    const entry = entryOf(operation);
    const pending = this.#node.forwarder.call(id, entry.rpcName!, wireArguments(entry, args), timeoutMs);
    return pending as Pending<Resolved<Result>>;
  }

  /** Runs an operation on every other node that is up, and returns the calls that failed. */
  callOthers<Args extends unknown[]>(operation: Operation<Args, unknown>, args: NoInfer<Args>): Promise<FailedCall[]> {
    const entry = entryOf(operation);
    return this.#node.forwarder.callOthers(entry.rpcName!, wireArguments(entry, args));
  }
}

/** The functions in `operation.ts` create every `Operation` from a complete declaration, so this cast is safe. */
function entryOf(operation: { readonly kind: string }): OperationEntry {
  return operation as OperationEntry;
}

// -- Peer RPCs --------------------------------------------------------------------------------------------------------

/** Lists the operations of a table and of its nested tables, with names such as `groups.join`. */
export function listOperations(table: OperationTable, prefix = ""): [string, OperationEntry][] {
  return Object.entries(table).flatMap(([name, entry]): [string, OperationEntry][] =>
    isOperation(entry) ? [[prefix + name, entry]] : listOperations(entry as OperationTable, `${prefix}${name}.`)
  );
}

/** Returns the methods that a node serves to its peers, by wire name. They call `handle`, and never route again. */
export function rpcMethods(node: BrokerNode): ReadonlyMap<string, RpcMethod> {
  const methods = new Map<string, RpcMethod>();
  const groupMethods = new Map<unknown, OperationEntry>();
  for (const [, operation] of [...listOperations(CLIENT_OPERATIONS), ...listOperations(INTERNAL_OPERATIONS)]) {
    const { rpcName, groupMethod, awaitMetadata, allowsStaleMetadata = false } = operation;
    if (groupMethod !== undefined) groupMethods.set(groupMethod, operation);
    else if (rpcName !== undefined) {
      const handle = (args: readonly unknown[]): unknown => operation.handle(node, ...args);
      methods.set(rpcName, { handle, awaitsMetadata: awaitMetadata !== undefined, allowsStaleMetadata });
    }
  }
  return methods.set("ofGroup", {
    handle: ([name, args]) => handleGroupMethod(node, groupMethods.get(name), String(name), args as unknown[]),
    awaitsMetadata: false,
    allowsStaleMetadata: false,
  });
}

/**
 * Serves the `ofGroup` RPC. Group operations return errors as values, but the forwarder retries only errors that are
 * thrown. This function therefore throws the two errors that mean that the request must be retried.
 */
async function handleGroupMethod(
  node: BrokerNode,
  operation: OperationEntry | undefined,
  name: string,
  args: unknown[],
): Promise<unknown> {
  if (operation === undefined) throw new SentinelError("unsupported_version", `Unknown group method ${name}`);
  const value = await operation.handle(node, ...args);
  const code = errorCodeIn(value);
  if (code === "not_coordinator" || code === "coordinator_loading") throw groupError(code, args[0] as string);
  return value;
}

/** Returns the error code in the result of a group operation. For a list of outcomes, it uses the first one. */
function errorCodeIn(value: unknown): unknown {
  if (Array.isArray(value)) return errorCodeIn(value[0]);
  return typeof value === "object" && value !== null && "error" in value ? value.error : value;
}
