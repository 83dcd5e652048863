/**
 * How much clients may send and fetch, in Kafka's terms, as it is stored and as native frames carry it: a *quota* is the
 * limits of one entity, which is a user, a client id, or both. They hold on each node by itself.
 */
import { z } from "zod";
import { LIMITS } from "./limits.ts";

/** Bytes a second, of record batches as they are stored; and the share of a node's time that requests take. */
export const QUOTA_KEYS = ["producer_byte_rate", "consumer_byte_rate", "request_percentage"] as const;
export type QuotaKey = (typeof QUOTA_KEYS)[number];

const quotaKey = z.enum(QUOTA_KEYS);
const rate = z.number().positive();

function areBytesWhole(limits: { readonly [Key in QuotaKey]?: number | null }): boolean {
  return [limits.producer_byte_rate, limits.consumer_byte_rate].every((bytes) => Number.isSafeInteger(bytes ?? 1));
}

const WHOLE_BYTES = "Bytes a second are a whole number";
const limitsSchema = z.partialRecord(quotaKey, rate).refine(areBytesWhole, WHOLE_BYTES);
const limitChangesSchema = z.lazy(() => z.partialRecord(quotaKey, rate.nullable()).refine(areBytesWhole, WHOLE_BYTES));

/** Null stands for everybody who has no quota by name, each of whom gets as much. */
const entityName = z.string().min(1).max(LIMITS.userNameCharsMax).nullable().optional();

const entityShape = { user: entityName, clientId: entityName };

function hasEntity({ user, clientId }: QuotaEntity): boolean {
  return user !== undefined || clientId !== undefined;
}

const NO_ENTITY = "A quota is for a user, a client id, or both";

export const quotaSchema = z.lazy(() =>
  z.strictObject({ ...entityShape, limits: limitsSchema })
    .refine(hasEntity, NO_ENTITY)
);

/** Limits that are null are taken back; those that are not named stay. */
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
