/** Records the authentication of HTTP and gRPC requests, each of which carries its own credentials. */
import { asSentinelError } from "../base/errors.ts";
import type { AuditLog, Origin } from "../security/audit_log.ts";
import type { RequestCaller } from "./authenticator.ts";
import type { CallerDispatcher } from "./dispatcher.ts";

/** Wraps `authenticate`, so that its outcome and the request's later events are logged with the request's origin. */
export function auditRequests(
  audit: AuditLog,
  protocol: "http" | "grpc",
  authenticate: (caller: RequestCaller) => CallerDispatcher,
): (caller: RequestCaller) => CallerDispatcher {
  return (caller) => {
    const origin: Origin = { protocol, peer: caller.peer };
    const mechanism = caller.authorization !== null
      ? "token"
      : caller.certificateName !== null
      ? "certificate"
      : "none";
    try {
      const broker = authenticate(caller);
      audit.authenticated(origin, broker.authorizer.principal, mechanism);
      return broker.withClientId("", origin);
    } catch (thrown) {
      const { definition, message: reason } = asSentinelError(thrown);
      if (definition.httpStatus === 401) {
        audit.authenticationFailed(origin, "authentication_failed", { mechanism, user: null, reason });
      }
      throw thrown;
    }
  };
}
