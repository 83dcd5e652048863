/**
 * Defines the entries of the operation table. Each entry declares an operation's ACL, route, quota and audit line next
 * to its implementation, and `dispatcher.ts` applies them.
 *
 * A lookup that an operation needs belongs in its `handle`. If a protocol handler calls several operations for one
 * request item, the client needs the ACLs of all of them. `test/security/required_acls.ts` independently lists the ACLs
 * that each API and route may require.
 */
import { CLUSTER, type Operation as AclOperation } from "../../base/acl_rule.ts";
import type { Pending } from "../../base/async.ts";
import type { ErrorCode, SentinelError } from "../../base/errors.ts";
import type { PartitionId } from "../../base/ids.ts";
import type { BrokerNode } from "../broker_node.ts";
import type { Caller } from "../caller.ts";

/** The value that an operation eventually produces, given the return type of its `handle`. */
export type Resolved<Result> = Result extends Pending<infer Value> ? Value : Awaited<Result>;

/** Returns null if the caller may run the operation, and otherwise the error to report. */
export type AclCheck<Args> = (caller: Caller, args: Args, node: BrokerNode) => SentinelError | null;

/**
 * The node on which an operation runs.
 *
 * - `controller`: always the controller.
 * - `leader`: the leader of the partition that the first two arguments name.
 * - `group_coordinator`: the coordinator of the group that the first argument names.
 * - `transaction_coordinator`: the coordinator of the transactional id that is the first argument.
 * - `explicit`: the node that the calling code passes to the `Router`.
 *
 * Kafka clients find leaders and coordinators themselves, so their dispatcher handles those routes locally.
 */
type PeerRoute<Args> =
  | "controller"
  | "explicit"
  | (Args extends readonly [string, PartitionId, ...unknown[]] ? "leader" : never)
  | (Args extends readonly [string, ...unknown[]] ? "group_coordinator" | "transaction_coordinator" : never);

/** Declares an operation that other nodes can call. */
interface Forwarded<Args> {
  readonly route: PeerRoute<Args>;
  /**
   * The method name on the peer wire. Nodes of different versions call each other during a rolling upgrade, so never
   * change this name, the order of the arguments, or the property names of the arguments and the result.
   */
  readonly rpcName: string;
  /** For `rpcName: "ofGroup"`, which several operations share: the name that selects this one on the wire. */
  readonly groupMethod?: string;
  /** Whether the call may be retried when its outcome is unknown. Defaults to false. */
  readonly idempotent?: boolean | ((args: Args) => boolean);
  /** Set if `handle` modifies and keeps its arguments, so that they cannot be sent again after a local attempt. */
  readonly keepsArguments?: boolean;
  /** How long `handle` may wait by design, as in a long poll. This is added to the forwarding timeout. */
  readonly waitMs?: (args: Args) => number;
  /**
   * Delays the result until the metadata that the target had when it responded is applied on the calling node, or on
   * every node that is up. `all_nodes` needs the `controller` route, and waits at most `metadataLagMsMax` for the others.
   */
  readonly awaitMetadata?: "this_node" | "all_nodes";
  /** By default, a node serves an RPC only after it has applied all the metadata that the calling node has. */
  readonly allowsStaleMetadata?: boolean;
}

/** Declares an operation that starts on the node that received the request. It may call internal operations. */
interface NotForwarded<Args, Result> {
  /** A function implements scatter-gather or other custom routing. A forwarding dispatcher calls it instead of `handle`. */
  readonly route: "local" | ((node: BrokerNode, args: Args) => Result);
}

/** Makes TypeScript infer an array literal as a tuple, which it does not do for `NoInfer<Args>` alone. */
type Tuple<Args> = Args & { readonly 0?: unknown };

/** Declares the steps that apply only to requests from clients, in the order in which they run. */
interface ClientSteps<Args, Result> {
  /** `authenticated` requires valid credentials but no ACL. `public` requires nothing. */
  readonly acl: "public" | "authenticated" | AclCheck<Args>;
  /** Builds the result of a denied call, for operations that return errors as values. */
  readonly denied?: (code: ErrorCode, args: Args) => Resolved<Result>;
  /** The request's bytes count against the quota before the operation runs, and the result's bytes after it succeeds. */
  readonly quota?: {
    readonly key: "producer_byte_rate" | "consumer_byte_rate";
    readonly requestBytes?: (args: Args) => number;
    readonly resultBytes?: (value: Resolved<Result>) => number;
  };
  /** Returns the arguments with the owner of the entries that the call adds to shared tables. See `FairShare`. */
  readonly withOwner?: (args: Args, owner: string) => Tuple<Args>;
  /** Wraps the rest of the call, `next`, in a step that depends on the caller, such as authorizing individual items. */
  readonly intercept?: (caller: Caller, args: Args, next: (args: Args) => Result) => Result;
  /**
   * Required for an operation that returns records. The caller is authorized again when the result is ready, and a wait
   * ends as soon as the caller's credentials or permissions do.
   */
  readonly delivery?: {
    /** Whether this call of a cancelable operation may wait. */
    readonly waits?: (args: Args) => boolean;
    /** Defaults to `acl`, which must then be a function. */
    readonly recheck?: AclCheck<Args>;
    /** Releases what a denied caller must not get, and returns the rest or throws. The default throws `denial`. */
    readonly withhold?: (
      caller: Caller,
      args: Args,
      value: Resolved<Result>,
      denial: SentinelError,
      node: BrokerNode,
    ) => Resolved<Result>;
  };
  /** Returns the audit log line for a successful call, or null for none. It must not contain tokens or passwords. */
  readonly audit?: (args: Args, value: Resolved<Result>) => string | null;
}

interface Handler<Args extends unknown[], Result> {
  /** Runs on the target node, with unrestricted access to it. */
  readonly handle: (node: BrokerNode, ...args: Args) => Result;
}

/** Determines how the dispatcher returns results and errors. See the function that creates each kind. */
export type OperationKind = "async" | "cancelable" | "sync" | "property";

/** An entry of the table. Its type parameters define the corresponding member of `BrokerApi`. */
export interface Operation<Args extends unknown[], Result, Kind extends OperationKind = OperationKind>
  extends Handler<Args, Result> {
  readonly kind: Kind;
}

/** An entry with all of its fields and without its argument and result types, as the dispatcher reads it. */
export interface OperationEntry
  extends
    Operation<unknown[], unknown>,
    Omit<ClientSteps<unknown[], unknown>, "acl">,
    Partial<Omit<Forwarded<unknown[]>, "route">> {
  readonly acl: ClientSteps<unknown[], unknown>["acl"] | "internal";
  readonly route: PeerRoute<[string, PartitionId]> | NotForwarded<unknown[], unknown>["route"];
}

type Declaration<Args extends unknown[], Result> =
  & Handler<Args, Result>
  & ClientSteps<NoInfer<Args>, NoInfer<Result>>
  & (Forwarded<NoInfer<Args>> | NotForwarded<NoInfer<Args>, NoInfer<Result>>);

type SyncDeclaration<Args extends unknown[], Result> =
  & Handler<Args, Result>
  & Pick<ClientSteps<NoInfer<Args>, NoInfer<Result>>, "acl" | "withOwner" | "intercept">
  & { readonly route: "local" };

/** Declares an operation that returns a promise. It reports every error, including a denial, by rejecting. */
export function operation<Args extends unknown[], Result extends Promise<unknown>>(
  declaration: Declaration<Args, Result>,
): Operation<Args, Result, "async"> {
  return { ...declaration, kind: "async" };
}

/** Declares a long poll, which returns a `Pending` so that the caller can end the wait early. */
export function cancelableOperation<Args extends unknown[], Result extends Pending<unknown>>(
  declaration: Declaration<Args, Result>,
): Operation<Args, Result, "cancelable"> {
  return { ...declaration, kind: "cancelable" };
}

/** Declares an operation that reads this node's state. It reports errors by throwing. */
export function syncOperation<Args extends unknown[], Result>(
  declaration: SyncDeclaration<Args, Result>,
): Operation<Args, Result, "sync"> {
  return { ...declaration, kind: "sync" };
}

/** Declares a synchronous operation without arguments that `BrokerApi` exposes as a getter. */
export function property<Result>(declaration: SyncDeclaration<[], Result>): Operation<[], Result, "property"> {
  return { ...declaration, kind: "property" };
}

/**
 * Declares an operation that only nodes call, through the `Router`. The dispatcher never runs it for a client. If `handle`
 * returns a `Pending`, use the `explicit` route.
 */
export function internalOperation<Args extends unknown[], Result extends Promise<unknown> | Pending<unknown>>(
  declaration: Handler<Args, Result> & Forwarded<NoInfer<Args>>,
): Operation<Args, Result, "async"> & { readonly acl: "internal" } {
  return { ...declaration, kind: "async", acl: "internal" };
}

/** Requires `operation` on the topic that the first argument names. */
export function onTopic(operation: AclOperation): AclCheck<readonly [string, ...unknown[]]> {
  return (caller, args) => caller.authorize(operation, "topic", args[0]);
}

/** Requires `operation` on the group that the first argument names. */
export function onGroup(operation: AclOperation): AclCheck<readonly [string, ...unknown[]]> {
  return (caller, args) => caller.authorize(operation, "group", args[0]);
}

/** Requires `operation` on the cluster. */
export function onCluster(operation: AclOperation): AclCheck<unknown> {
  return (caller) => caller.authorize(operation, "cluster", CLUSTER);
}

/** Runs `check` on each item in order, and returns the first denial or null. */
export function firstDenial<Item>(
  items: readonly Item[],
  check: (item: Item) => SentinelError | null,
): SentinelError | null {
  for (const item of items) {
    const denial = check(item);
    if (denial !== null) return denial;
  }
  return null;
}
