/** Encoding, decoding and validation of CBOR payloads. */
import type { z } from "zod";
import { type FieldError, SentinelError } from "../../../base/errors.ts";
import { LIMITS } from "../../../base/limits.ts";
import { isBytes } from "../../../bytes/is_bytes.ts";
import { validateDocument } from "../../../base/validate.ts";
import { decodeCbor, isCborError } from "../../../cbor/decode_cbor.ts";
import { type CborInput, encodeCbor } from "../../../cbor/encode_cbor.ts";

/** A payload before encoding. */
export type Payload = { readonly [key: string]: CborInput | undefined };

/** The maximum number of invalid fields that one error lists. */
const FIELD_ERRORS_MAX = 20;

/**
 * Decodes `payload` and validates it against `schema`. For any invalid input it throws `invalid_request`, listing the
 * invalid fields. A payload with more than `itemsMax` CBOR items is rejected.
 */
export function readPayload<Schema extends z.ZodType>(
  payload: Uint8Array,
  schema: Schema,
  itemsMax: number = LIMITS.bodyItemsMax,
): z.output<Schema> {
  const decoded = decodeCbor(payload, { depthMax: LIMITS.bodyDepthMax, itemsMax });
  if (isCborError(decoded)) {
    throw new SentinelError("invalid_request", `The payload is not a CBOR map: ${decoded.error}`);
  }
  const value = decoded.value;
  if (typeof value !== "object" || value === null || Array.isArray(value) || isBytes(value)) {
    throw new SentinelError("invalid_request", "The payload is not a CBOR map");
  }
  const parsed = validateDocument(schema, value, payload.length, FIELD_ERRORS_MAX);
  if ("data" in parsed) return parsed.data;
  const errors: FieldError[] = parsed.issues.map((issue) => ({
    pointer: issue.path.map((step) => `/${step}`).join(""),
    detail: issue.message,
  }));
  const detail = errors.map((error) => `${error.pointer.slice(1).replaceAll("/", ".")} ${error.detail}`).join("; ");
  throw new SentinelError("invalid_request", detail, { errors });
}

/**
 * Encodes a payload as CBOR, omitting undefined fields. A `Uint8Array` is returned as is because it is already encoded.
 */
export function writePayload(value: Payload | Uint8Array): Uint8Array {
  return isBytes(value) ? value : encodeCbor(value);
}
