/** Errors for a request body that exceeds the server's size or time limit. */
import { SentinelError } from "../../src/base/errors.ts";

export function bodyTooLarge(bytesMax: number): SentinelError {
  return new SentinelError("too_large", `The request body exceeds the limit of ${bytesMax} bytes`, {
    details: { limit: bytesMax },
  });
}

export function bodyTooSlow(bodyMsMax: number): SentinelError {
  return new SentinelError("timed_out", `The request body was not received within ${bodyMsMax} ms`);
}
