/** Field schemas shared by native messages, with their validation messages. */
import { z } from "zod";
import type { Offset, TimestampMs } from "../../../base/ids.ts";
import { isBytes } from "../../../bytes/is_bytes.ts";

/** The part of a zod issue that is used here. */
interface Issue {
  readonly input?: unknown;
}

/** Builds the message for a field that is missing or has the wrong type. `readPayload` prepends the field name. */
export function expected(description: string): (issue: Issue) => string {
  return ({ input }) => input === undefined ? "is required" : `is not ${description}`;
}

export const text = z.string({ error: expected("text") });

/** A topic's name. The broker validates it. */
export const topicName = text.min(1, { error: "is required" });

/** An integer from `min` to `max`, inclusive. Values out of range are rejected, never clamped. */
export function integer(min: number, max: number): z.ZodNumber {
  return z.int({ error: expected("an integer") })
    .min(min, { error: ({ input }) => `${String(input)} is below ${min}` })
    .max(max, { error: ({ input }) => `${String(input)} is above the limit of ${max}` });
}

/** The maximum partition index and count, which are int32 in Kafka. */
const INT32_MAX = 2_147_483_647;

export const partitionIndex = integer(0, INT32_MAX);
export const partitionsCount = integer(1, INT32_MAX);
/** −1 selects the broker's default. */
export const replicasCount = integer(-1, 32_767);

export const startOffset = z.custom<Offset | "earliest" | "latest">(
  (value) => value === "earliest" || value === "latest" || isCount(value),
  { error: expected('"earliest", "latest" or an offset from 0 on') },
);

export const timePoint = z.custom<"earliest" | "latest" | TimestampMs>(
  (value) => value === "earliest" || value === "latest" || isCount(value),
  { error: expected('"earliest", "latest" or milliseconds since 1970') },
);

export const byteString = z.custom<Uint8Array>(isBytes, {
  error: expected("a byte string"),
});

/** A list whose items are validated by the handler, because zod would copy the list and every record in it. */
export const uncheckedList = z.custom<readonly unknown[]>((value) => Array.isArray(value), {
  error: expected("a list"),
});

function isCount(value: unknown): boolean {
  return typeof value === "number" && Number.isSafeInteger(value) && value >= 0;
}
