import { brand } from "./brand.ts";
import type { ClientError as ClientErrorMembers, ClientErrorCode } from "./client_interface.ts";

/** HTTP statuses that indicate a transient failure of a gateway or broker. 520 to 530 are specific to Cloudflare. */
const TRANSIENT_STATUS = /^(?:408|425|429|50[234]|52\d|530)$/;

export interface ClientErrorExtras {
  readonly status?: number;
  readonly problem?: Readonly<Record<string, unknown>>;
  /** The delay requested by the `Retry-After` header. */
  readonly retryAfterMs?: number;
  readonly cause?: unknown;
}

/**
 * The error of a failed call. Check `code` instead of `message`, which may change between versions.
 *
 * @example
 * ```ts
 * import { ClientError, createClient } from "@sentinel-log/broker";
 *
 * try {
 *   await createClient("http://localhost:8080").read("missing");
 * } catch (error) {
 *   if (!(error instanceof ClientError) || error.code !== "unknown_topic") throw error;
 * }
 * ```
 */
export class ClientError extends Error implements ClientErrorMembers {
  static {
    brand(this, "ClientError");
  }

  override readonly name = "ClientError";
  readonly code: ClientErrorCode;
  readonly status: number;
  readonly retryable: boolean;
  readonly problem: Readonly<Record<string, unknown>>;
  /** Whether the failure is transient, in which case the client retries the request automatically. */
  readonly isTransient: boolean;
  readonly retryAfterMs: number;

  constructor(code: ClientErrorCode, message: string, extras: ClientErrorExtras = {}) {
    super(message, extras.cause === undefined ? undefined : { cause: extras.cause });
    this.code = code;
    this.status = extras.status ?? 0;
    this.problem = extras.problem ?? {};
    this.retryAfterMs = extras.retryAfterMs ?? 0;
    this.isTransient = code === "unreachable" || code === "timed_out" || code === "unexpected_response" ||
      code === "request_in_flight" || TRANSIENT_STATUS.test(String(this.status));
    this.retryable = typeof this.problem["retryable"] === "boolean" ? this.problem["retryable"] : this.isTransient;
  }
}

/** Converts an RFC 9457 problem document, which may be an entire response or part of one, to an error. */
export function errorOfProblem(
  problem: Readonly<Record<string, unknown>>,
  status = Number(problem["status"] ?? 0),
  retryAfterMs = 0,
): ClientError {
  const code = String(problem["code"]);
  return new ClientError(code, String(problem["detail"] ?? code), { status, problem, retryAfterMs });
}

/** Returns `value` if it is an integer of at least `min`. Otherwise throws `invalid_parameter`. */
export function checkInteger(name: string, value: number, min: number): number {
  if (Number.isSafeInteger(value) && value >= min) return value;
  throw new ClientError("invalid_parameter", `Invalid ${name} ${value}: expected an integer of at least ${min}`);
}

/** Throws `invalid_parameter` for an unknown option. Ignoring `delay` instead of `delayMs` would run a job early. */
export function checkOptions(method: string, options: object, names: readonly string[]): void {
  const unknown = Object.keys(options).find((name) => !names.includes(name));
  if (unknown === undefined) return;
  throw new ClientError("invalid_parameter", `${method} has no option "${unknown}". It accepts ${names.join(", ")}`);
}
