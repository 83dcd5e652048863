/**
 * Kafka-style client quotas, in the format used in storage and native frames. A *quota* is the set of limits for one
 * entity: a user, a client id, or both. Each node enforces quotas independently.
 */
import { z } from "zod";
import { LIMITS } from "./limits.ts";

/** The rates are in bytes per second of record batches as stored. The percentage is a share of a node's time. */
export const QUOTA_KEYS = ["producer_byte_rate", "consumer_byte_rate", "request_percentage"] as const;
export type QuotaKey = (typeof QUOTA_KEYS)[number];

const quotaKey = z.enum(QUOTA_KEYS);
const rate = z.number().positive();

function areRatesIntegers(limits: { readonly [Key in QuotaKey]?: number | null }): boolean {
  return [limits.producer_byte_rate, limits.consumer_byte_rate].every((bytes) => Number.isSafeInteger(bytes ?? 1));
}

const RATE_NOT_INTEGER = "A byte rate must be an integer";
const limitsSchema = z.partialRecord(quotaKey, rate).refine(areRatesIntegers, RATE_NOT_INTEGER);
const limitChangesSchema = z.lazy(() =>
  z.partialRecord(quotaKey, rate.nullable()).refine(areRatesIntegers, RATE_NOT_INTEGER)
);

/** Null is the default entity. Its quota applies separately to each user or client id without a quota of its own. */
const entityName = z.string().min(1).max(LIMITS.userNameCharsMax).nullable().optional();

const entityShape = { user: entityName, clientId: entityName };

function hasEntity({ user, clientId }: QuotaEntity): boolean {
  return user !== undefined || clientId !== undefined;
}

const NO_ENTITY = "A quota requires a user, a client id, or both";

export const quotaSchema = z.lazy(() =>
  z.strictObject({ ...entityShape, limits: limitsSchema })
    .refine(hasEntity, NO_ENTITY)
);

/** A null limit is removed. An omitted limit is left unchanged. */
export const quotaChangeSchema = z.lazy(() =>
  z.strictObject({ ...entityShape, limits: limitChangesSchema })
    .refine(hasEntity, NO_ENTITY)
);

export const quotaChangesSchema = z.array(quotaChangeSchema).min(1).max(LIMITS.quotaChangesMax);

export interface QuotaEntity {
  readonly user?: string | null | undefined;
  readonly clientId?: string | null | undefined;
}
export type Quota = Readonly<z.output<typeof quotaSchema>>;
export type QuotaChange = Readonly<z.output<typeof quotaChangeSchema>>;
