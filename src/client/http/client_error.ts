import type { ClientError as ClientErrorMembers, ClientErrorCode } from "./client_interface.ts";

/** Statuses with which a gateway or a broker says: not now. 520 to 530 are Cloudflare's. */
const PASSING_STATUS = /^(?:408|425|429|50[234]|52\d|530)$/;

export interface ClientErrorExtras {
  readonly status?: number;
  readonly problem?: Readonly<Record<string, unknown>>;
  /** How long the answer asks to wait. */
  readonly retryAfterMs?: number;
  readonly cause?: unknown;
}

export class ClientError extends Error implements ClientErrorMembers {
  override readonly name = "ClientError";
  readonly code: ClientErrorCode;
  readonly status: number;
  readonly retryable: boolean;
  readonly problem: Readonly<Record<string, unknown>>;
  /** The same request may be sent again at once: it was not refused. */
  readonly isPassing: boolean;
  readonly retryAfterMs: number;

  constructor(code: ClientErrorCode, message: string, extras: ClientErrorExtras = {}) {
    super(message, extras.cause === undefined ? undefined : { cause: extras.cause });
    this.code = code;
    this.status = extras.status ?? 0;
    this.problem = extras.problem ?? {};
    this.retryAfterMs = extras.retryAfterMs ?? 0;
    this.isPassing = code === "unreachable" || code === "timed_out" || code === "unexpected_answer" ||
      code === "request_in_flight" || PASSING_STATUS.test(String(this.status));
    this.retryable = typeof this.problem["retryable"] === "boolean" ? this.problem["retryable"] : this.isPassing;
  }
}

/** The error that a problem (RFC 9457) tells, whether it is an answer of its own or a part of one. */
export function errorOfProblem(
  problem: Readonly<Record<string, unknown>>,
  status = Number(problem["status"] ?? 0),
  retryAfterMs = 0,
): ClientError {
  const code = String(problem["code"]);
  return new ClientError(code, String(problem["detail"] ?? code), { status, problem, retryAfterMs });
}
