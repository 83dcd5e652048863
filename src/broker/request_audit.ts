/** Records the authentication of HTTP and gRPC requests, each of which carries its own credentials. */
import { asSentinelError } from "../base/errors.ts";
import type { AuditLog, Origin } from "../security/audit_log.ts";
import type { RequestCaller } from "./authenticator.ts";
import type { CallerDispatcher } from "./dispatcher.ts";

/** Wraps `authenticate`, so that its outcome and the request's later events are logged with the request's origin. */
export function auditRequests(
  audit: AuditLog,
  protocol: "http" | "grpc",
  authenticate: (caller: RequestCaller) => CallerDispatcher | Promise<CallerDispatcher>,
): (caller: RequestCaller) => CallerDispatcher | Promise<CallerDispatcher> {
  return (caller) => {
    const origin: Origin = { protocol, peer: caller.peer };
    const mechanism = caller.authorization !== null || caller.urlToken !== undefined
      ? "token"
      : caller.certificateName !== null
      ? "certificate"
      : "none";
    const accept = (broker: CallerDispatcher): CallerDispatcher => {
      audit.authenticated(origin, broker.authorizer.principal, mechanism);
      return broker.withClientId("", origin);
    };
    const reject = (thrown: unknown): never => {
      const { code, definition, message: reason } = asSentinelError(thrown);
      if (definition.httpStatus === 401 || code === "overloaded") {
        const event = code === "overloaded" ? "throttled" : "authentication_failed";
        audit.authenticationFailed(origin, event, { mechanism, user: null, reason });
      }
      throw thrown;
    };
    try {
      const broker = authenticate(caller);
      return broker instanceof Promise ? broker.then(accept, reject) : accept(broker);
    } catch (thrown) {
      return reject(thrown);
    }
  };
}
