/** Encodes errors as RFC 9457 problem documents, in JSON or CBOR. Every response with status 400 or above is one. */
import { clientDetails, clientMessage, ERRORS, type SentinelError } from "../base/errors.ts";
import { type CborInput, encodeCbor } from "../cbor/encode_cbor.ts";
import { asBody, commonHeaders } from "./exchange.ts";
import type { DocumentFormat } from "./media_types.ts";

/** The default for `Retry-After` if the error does not specify a delay. */
const RETRY_AFTER_MS = 1_000;

/**
 * Builds a problem document. `instance` is the request id, and error details (`tail`, `limit`) become extension fields.
 */
export function problemOf(error: SentinelError, requestId: string): Record<string, CborInput> {
  const row = ERRORS[error.code];
  const problem: Record<string, CborInput> = {
    ...clientDetails(error),
    type: `urn:sentinel:problem:${error.code}`,
    title: row.title,
    status: row.httpStatus,
    detail: clientMessage(error).toWellFormed(),
    instance: requestId,
    code: error.code,
    retryable: row.retryable,
  };
  if (row.kafkaError !== null) problem["kafkaError"] = row.kafkaError;
  if (error.errors.length > 0) {
    problem["errors"] = error.errors.map(({ pointer, detail }) => ({
      pointer: pointer.toWellFormed(),
      detail: detail.toWellFormed(),
    }));
  }
  return problem;
}

/** `onBody` receives the encoded document. */
export function problemResponse(
  error: SentinelError,
  request: { readonly id: string; readonly format: DocumentFormat },
  headers: Readonly<Record<string, string>> = {},
  onBody?: (body: string | Uint8Array) => void,
): Response {
  const row = ERRORS[error.code];
  const all: Record<string, string> = {
    ...commonHeaders(request),
    "content-type": request.format === "json" ? "application/problem+json" : "application/problem+cbor",
    ...headers,
  };
  const isBusy = row.httpStatus === 429 || row.httpStatus === 503 || error.code === "request_in_flight";
  if (isBusy) all["retry-after"] = `${Math.ceil(Number(error.details["retryAfterMs"] ?? RETRY_AFTER_MS) / 1_000)}`;
  const problem = problemOf(error, request.id);
  const body = request.format === "json" ? JSON.stringify(problem) : asBody(encodeCbor(problem));
  onBody?.(body);
  return new Response(body, { status: row.httpStatus, headers: all });
}
