/**
 * The audit log of one node: who authenticated, who was denied, and who changed what.
 *
 * Every event is counted, and every change is logged. Clients can cause the other events at any rate, so those are
 * sampled per type and interval: identical events are logged once, and each source gets a fair share of the lines. A
 * flood can therefore neither fill the disk nor hide another client's events.
 */
import { FairShare } from "../base/fair_share.ts";
import { networkOf } from "../base/ip_address.ts";
import { LIMITS } from "../base/limits.ts";
import type { Cancel, Clock } from "../platform/clock.ts";
import { describePrincipal, type Principal, userOf } from "./authorizer.ts";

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
  readonly #successes: Sampler;
  readonly #failures: Sampler;
  readonly #denials: Sampler;

  constructor(clock: Clock, sink: AuditSink) {
    this.#sink = sink;
    const reporter = (what: string) => (count: number): void =>
      sink("warn", `Omitted ${count} repeated or excess ${what} from the audit log`, { event: "omitted", count });
    this.#successes = new Sampler(clock, LIMITS.auditSuccessIntervalMs, reporter("authentications"), false);
    this.#failures = new Sampler(clock, LIMITS.auditIntervalMs, reporter("authentication failures"), true);
    this.#denials = new Sampler(clock, LIMITS.auditIntervalMs, reporter("denials"), true);
  }

  /** The number of events since startup, including those that were not logged. */
  count(protocol: ClientProtocol, event: AuditEvent): number {
    return this.#counts.get(protocol)![event];
  }

  /** `mechanism` is a SASL mechanism, `token` or `certificate`. HTTP and gRPC call this for every request. */
  authenticated(origin: Origin, principal: Principal, mechanism: string): void {
    this.#count(origin, "authenticated");
    const { protocol, peer } = origin;
    const user = userOf(principal);
    if (!this.#successes.admit(user, `${protocol} ${peer.slice(0, peer.lastIndexOf(":"))} ${principal.kind}`)) return;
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
    if (!this.#denials.admit(userOf(actor.principal), `${actor.origin?.protocol} ${operation} ${resource} ${name}`)) {
      return;
    }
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

/** Decides which events of one type are logged. */
class Sampler {
  readonly #clock: Clock;
  readonly #intervalMs: number;
  readonly #report: (omitted: number) => void;
  readonly #reportsRepeats: boolean;
  /** The keys that were logged in this interval, by source. */
  readonly #logged = new Map<string, Set<string>>();
  #lines = new FairShare(LIMITS.auditLinesMax, "audit log lines");
  #endMs = -Infinity;
  #omitted = 0;
  #cancelReport: Cancel | null = null;

  constructor(clock: Clock, intervalMs: number, report: (omitted: number) => void, reportsRepeats: boolean) {
    this.#clock = clock;
    this.#intervalMs = intervalMs;
    this.#report = report;
    this.#reportsRepeats = reportsRepeats;
  }

  /** Returns whether to log the event. Events with the same source and key are identical. */
  admit(source: string, key: string): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs >= this.#endMs) {
      this.#logged.clear();
      this.#lines = new FairShare(LIMITS.auditLinesMax, "audit log lines");
      this.#endMs = nowMs + this.#intervalMs;
    }
    const keys = this.#logged.get(source);
    const isRepeat = keys?.has(key) === true;
    if (!isRepeat && this.#lines.tryAdd(source)) {
      this.#logged.set(source, (keys ?? new Set<string>()).add(key));
      return true;
    }
    if (isRepeat && !this.#reportsRepeats) return false;
    this.#omitted += 1;
    this.#cancelReport ??= this.#clock.after(this.#endMs - nowMs, () => this.flush());
    return false;
  }

  flush(): void {
    this.#cancelReport?.();
    this.#cancelReport = null;
    if (this.#omitted > 0) this.#report(this.#omitted);
    this.#omitted = 0;
  }
}
