/** Assembles the operation table from `operations/`, and derives from it the API that protocols call. */
import { BACKUP_OPERATIONS, BACKUP_RPCS } from "./operations/backup.ts";
import { CLUSTER_OPERATIONS, CLUSTER_RPCS, PLACEMENT_OPERATIONS } from "./operations/cluster.ts";
import { DEDUP_RPCS } from "./operations/deduplication.ts";
import { GROUP_OPERATIONS, GROUP_RPCS } from "./operations/groups.ts";
import { ONE_SHOT_OPERATIONS, ONE_SHOT_RPCS } from "./operations/one_shot.ts";
import type { Operation } from "./operations/operation.ts";
import { LEASE_OPERATIONS, QUEUE_OPERATIONS, QUEUE_RPCS } from "./operations/queues.ts";
import { KEY_OPERATIONS, RECORD_OPERATIONS, RECORD_RPCS } from "./operations/records.ts";
import { SECURITY_OPERATIONS, SECURITY_RPCS } from "./operations/security.ts";
import { SCHEDULED_OPERATIONS, SCHEDULER_RPCS } from "./operations/scheduled.ts";
import { STREAM_OPERATIONS, STREAM_RPCS } from "./operations/streams.ts";
import { TOPIC_OPERATIONS, TOPIC_RPCS } from "./operations/topics.ts";
import { TRANSACTION_OPERATIONS, TRANSACTION_RPCS } from "./operations/transactions.ts";

/** The operations that clients can call. A nested table becomes a namespace, as in `broker.groups.join(…)`. */
export const CLIENT_OPERATIONS = {
  ...RECORD_OPERATIONS,
  ...ONE_SHOT_OPERATIONS,
  ...TOPIC_OPERATIONS,
  ...CLUSTER_OPERATIONS,
  ...BACKUP_OPERATIONS,
  keys: KEY_OPERATIONS,
  scheduled: SCHEDULED_OPERATIONS,
  streams: STREAM_OPERATIONS,
  groups: { ...GROUP_OPERATIONS, leases: LEASE_OPERATIONS, queues: QUEUE_OPERATIONS },
  transactions: TRANSACTION_OPERATIONS,
  security: SECURITY_OPERATIONS,
  placement: PLACEMENT_OPERATIONS,
};

/** The operations that only nodes can call. */
export const INTERNAL_OPERATIONS = {
  records: RECORD_RPCS,
  dedup: DEDUP_RPCS,
  oneShot: ONE_SHOT_RPCS,
  scheduler: SCHEDULER_RPCS,
  streams: STREAM_RPCS,
  topics: TOPIC_RPCS,
  groups: GROUP_RPCS,
  queues: QUEUE_RPCS,
  transactions: TRANSACTION_RPCS,
  cluster: CLUSTER_RPCS,
  backup: BACKUP_RPCS,
  security: SECURITY_RPCS,
};

/**
 * The broker as protocol handlers see it, with one member for each of `CLIENT_OPERATIONS`. Protocol tests can substitute
 * a fake. Invalid requests fail with a `SentinelError` or return an error code, and never terminate the process.
 */
export type BrokerApi = ApiOf<typeof CLIENT_OPERATIONS>;

type ApiOf<Table> = { [Name in keyof Table]: MemberOf<Table[Name]> };

type MemberOf<Entry> = Entry extends Operation<infer Args, infer Result, infer Kind>
  ? Kind extends "property" ? Result : (...args: Args) => Result
  : ApiOf<Entry>;
