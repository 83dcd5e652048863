import { CLUSTER, type Operation as AclOperation, type Resource } from "../base/acl_rule.ts";
import type { SentinelError } from "../base/errors.ts";
import type { Owner } from "../base/fair_share.ts";
import { SCHEDULED_TOPIC } from "../metadata/internal_topics.ts";
import type { PendingRecords } from "../partitions/produce/pending_records.ts";
import type { Actor, Origin } from "../security/audit_log.ts";
import { authorizationError, type Authorizer, shareOwnerOf, userOf } from "../security/authorizer.ts";
import { type ClientQuota, type Quotas } from "../security/quotas.ts";

export type QuotaSource = Pick<Quotas, "quotaFor">;

/** The client on whose behalf an operation runs, with its permissions and its quotas. */
export class Caller {
  readonly authorizer: Authorizer;
  /** The owner of the entries that this client adds to shared tables. See `FairShare`. */
  readonly owner: Owner;
  readonly quota: ClientQuota;
  /** Limits the number of records in flight. It is shared with other callers. */
  readonly pendingRecords: PendingRecords;
  /** Identifies the client in the audit log. */
  readonly actor: Actor;
  readonly #quotas: QuotaSource;

  constructor(
    authorizer: Authorizer,
    quotas: QuotaSource,
    pendingRecords: PendingRecords,
    clientId: string,
    origin: Origin | null = null,
    quota: ClientQuota = quotas.quotaFor(userOf(authorizer.principal), clientId),
  ) {
    this.authorizer = authorizer;
    this.owner = shareOwnerOf(authorizer.principal);
    this.quota = quota;
    this.pendingRecords = pendingRecords;
    this.actor = { principal: authorizer.principal, origin, clientId };
    this.#quotas = quotas;
  }

  /** Returns the same principal with the quotas that apply to `clientId`. */
  withClientId(clientId: string, origin: Origin | null): Caller {
    // Every authenticated HTTP request changes only the origin. It must not repeat the quota lookups.
    const quota = clientId === this.actor.clientId ? this.quota : undefined;
    return new Caller(this.authorizer, this.#quotas, this.pendingRecords, clientId, origin, quota);
  }

  /** With a null `name`, returns whether the operation is allowed on at least one resource of the type. */
  allows(operation: AclOperation, resource: Resource, name: string | null): boolean {
    if (name === SCHEDULED_TOPIC && operation === "read" && resource === "topic") return false;
    return this.authorizer.allows(operation, resource, name);
  }

  /** Returns null if the operation is allowed, and otherwise the error to report. */
  authorize(operation: AclOperation, resource: Resource, name: string): SentinelError | null {
    return this.allows(operation, resource, name) ? null : this.denial(operation, resource, name);
  }

  /** As in Kafka, Create on either the topic or the cluster permits creating a topic. */
  mayCreate(topic: string): boolean {
    return this.allows("create", "topic", topic) || this.allows("create", "cluster", CLUSTER);
  }

  authorizeCreate(topic: string): SentinelError | null {
    return this.mayCreate(topic) ? null : this.denial("create", "topic", topic);
  }

  /** Returns the error for a denied operation, and records the denial in the audit log. */
  denial(operation: AclOperation, resource: Resource, name: string): SentinelError {
    const error = authorizationError(this.authorizer, operation, resource, name);
    if (error.definition.httpStatus === 403) this.authorizer.audit?.denied(this.actor, operation, resource, name);
    return error;
  }
}
