/**
 * The audit log of one node: who authenticated, who was denied, and who changed what.
 *
 * Every event is counted, and every change is logged. Clients can cause the other events at any rate, so those are
 * sampled per type and interval: identical events are logged once, and each source gets a fair share of the lines. A
 * flood can therefore neither fill the disk nor hide another client's events.
 */
import { networkOf } from "../base/ip_address.ts";
import { LIMITS } from "../base/limits.ts";
import type { Clock } from "../platform/clock.ts";
import { describePrincipal, ownerOf, type Principal, userOf } from "./authorizer.ts";
import { LogSampler } from "./log_sampler.ts";

export const CLIENT_PROTOCOLS = ["kafka", "native", "http", "grpc"] as const;
export type ClientProtocol = typeof CLIENT_PROTOCOLS[number];

/** Where a request came from. */
export interface Origin {
  readonly protocol: ClientProtocol;
  /** `host:port`. */
  readonly peer: string;
}

export const AUDIT_EVENTS = ["authenticated", "authentication_failed", "throttled", "denied", "changed"] as const;
export type AuditEvent = typeof AUDIT_EVENTS[number];

/** The machine-readable part of an event. Log pipelines depend on the names, which docs/audit-log.md lists. */
export type AuditFields = Readonly<Record<string, string | number>>;

export type AuditSink = (level: "info" | "warn", message: string, fields: AuditFields) => void;

/** The client that made a request. `origin` is null for work that the broker does in the background on its behalf. */
export interface Actor {
  readonly principal: Principal;
  readonly origin: Origin | null;
  /** Empty if the client reports none. */
  readonly clientId: string;
}

export class AuditLog {
  readonly #sink: AuditSink;
  readonly #counts = new Map(CLIENT_PROTOCOLS.map((protocol) => [protocol, zeroCounts()]));
  readonly #successes: LogSampler;
  readonly #failures: LogSampler;
  readonly #denials: LogSampler;

  constructor(clock: Clock, sink: AuditSink) {
    this.#sink = sink;
    const reporter = (what: string) => (count: number): void =>
      sink("warn", `Omitted ${count} repeated or excess ${what} from the audit log`, { event: "omitted", count });
    this.#successes = new LogSampler(clock, LIMITS.auditSuccessIntervalMs, reporter("authentications"), false);
    this.#failures = new LogSampler(clock, LIMITS.auditIntervalMs, reporter("authentication failures"), true);
    this.#denials = new LogSampler(clock, LIMITS.auditIntervalMs, reporter("denials"), true);
  }

  /** The number of events since startup, including those that were not logged. */
  count(protocol: ClientProtocol, event: AuditEvent): number {
    return this.#counts.get(protocol)![event];
  }

  /** `mechanism` is a SASL mechanism, `token` or `certificate`. HTTP and gRPC call this for every request. */
  authenticated(origin: Origin, principal: Principal, mechanism: string): void {
    this.#count(origin, "authenticated");
    const { protocol, peer } = origin;
    const key = `${protocol} ${peer.slice(0, peer.lastIndexOf(":"))} ${credentialOf(principal)}`;
    if (!this.#successes.admit(ownerOf(principal), key)) return;
    const fields = { event: "authenticated", ...actorFields({ principal, origin, clientId: "" }), mechanism };
    this.#sink("info", `${describePrincipal(principal)} authenticated`, fields);
  }

  /** `user` is the name that the client claimed, or null. `reason` must not contain the credentials. */
  authenticationFailed(
    origin: Origin,
    event: "authentication_failed" | "throttled",
    { mechanism, user, reason }: { readonly mechanism: string; readonly user: string | null; readonly reason: string },
  ): void {
    this.#count(origin, event);
    const claimed = user === null ? {} : { user: shorten(user) };
    const key = `${origin.protocol} ${mechanism} ${claimed.user} ${shorten(reason)}`;
    if (!this.#failures.admit(networkOf(origin.peer), key)) return;
    this.#sink("warn", `Authentication failed: ${shorten(reason)}`, { event, ...origin, mechanism, ...claimed });
  }

  denied(actor: Actor, operation: string, resource: string, fullName: string): void {
    this.#count(actor.origin, "denied");
    const name = shorten(fullName);
    const key = `${actor.origin?.protocol} ${credentialOf(actor.principal)} ${operation} ${resource} ${name}`;
    if (!this.#denials.admit(ownerOf(actor.principal), key)) return;
    const message = `${describePrincipal(actor.principal)} was denied "${operation}" on ${resource} ${name}`;
    this.#sink("warn", message, { event: "denied", ...actorFields(actor), operation, resource, name });
  }

  /** `action` is the name of the operation. `description` continues a sentence, as in "deleted topic orders". */
  changed(actor: Actor, action: string, description: string): void {
    this.#count(actor.origin, "changed");
    const fields = { event: "changed", ...actorFields(actor), action };
    this.#sink("info", `${describePrincipal(actor.principal)} ${description}`, fields);
  }

  /** Reports the events that were omitted so far, and cancels the timers. */
  flush(): void {
    for (const sampler of [this.#successes, this.#failures, this.#denials]) sampler.flush();
  }

  #count(origin: Origin | null, event: AuditEvent): void {
    if (origin !== null) this.#counts.get(origin.protocol)![event] += 1;
  }
}

function zeroCounts(): Record<AuditEvent, number> {
  return { authenticated: 0, authentication_failed: 0, throttled: 0, denied: 0, changed: 0 };
}

/** Distinguishes the credentials of one owner, so that the use of a leaked token is not hidden by its replacement. */
function credentialOf(principal: Principal): string {
  return principal.kind === "token" ? principal.id : principal.kind;
}

function actorFields({ principal, origin, clientId }: Actor): AuditFields {
  return {
    principal: userOf(principal),
    principalType: principal.kind,
    ...(principal.kind === "token" ? { tokenId: principal.id } : {}),
    ...(principal.kind === "minted" ? { subject: shorten(principal.subject) } : {}),
    ...origin,
    ...(clientId === "" ? {} : { clientId: shorten(clientId) }),
  };
}

function shorten(text: string): string {
  return text.length <= LIMITS.auditFieldCharsMax ? text : `${text.slice(0, LIMITS.auditFieldCharsMax)}…`;
}
