/** Applies an operation's `delivery` step: no record reaches a client whose credential or permission has ended meanwhile. */
import type { Pending } from "../base/async.ts";
import type { BrokerNode } from "./broker_node.ts";
import type { Caller } from "./caller.ts";
import type { AclCheck, OperationEntry } from "./operations/operation.ts";

/** Calls `start`, ends its wait when the caller loses access, and authorizes the caller again before it gets the result. */
export function guardDelivery(
  node: BrokerNode,
  caller: Caller,
  operation: OperationEntry,
  args: unknown[],
  start: () => unknown,
): unknown {
  const { waits, recheck = operation.acl as AclCheck<unknown[]>, withhold } = operation.delivery!;
  const deliver = (value: unknown): unknown => {
    const denial = recheck(caller, args, node);
    if (denial === null) return value;
    if (withhold === undefined) throw denial;
    return withhold(caller, args, value, denial, node);
  };
  if (operation.kind !== "cancelable") return (start() as Promise<unknown>).then(deliver);

  let pending: Pending<unknown>;
  const cancel = (): void => pending.cancel();
  const onChange = (): void => {
    if (recheck(caller, args, node) !== null) cancel();
  };
  const unwatch = waits?.(args) === true ? caller.authorizer.watch!(onChange) : null;
  try {
    pending = start() as Pending<unknown>;
  } catch (thrown) {
    unwatch?.();
    throw thrown;
  }
  if (unwatch !== null) pending.result.then(unwatch, unwatch);
  return { result: pending.result.then(deliver), cancel };
}
