/** The route table. Both the router and `/openapi.json` are generated from it. */
import type { z } from "zod";
import type { Operation, Resource } from "../base/acl_rule.ts";
import {
  aclListSchema,
  aclQuerySchema,
  createAcls,
  createAclsBodySchema,
  deleteAcls,
  deletedAclsSchema,
  listAcls,
} from "./acl_routes.ts";
import { getCluster, getLimits, getLiveness, getMetrics, getReadiness } from "./broker_routes.ts";
import { DURABLE_STREAM_ROUTES } from "./durable_streams/routes.ts";
import type { Exchange } from "./exchange.ts";
import {
  deleteGroup,
  getGroup,
  getGroupOffsets,
  groupListQuerySchema,
  groupListSchema,
  groupOffsetsQuerySchema,
  groupOffsetsSchema,
  groupSchema,
  listGroups,
  putGroupOffsets,
  putGroupOffsetsBodySchema,
} from "./group_routes.ts";
import { getHome } from "./home_page.ts";
import type { HttpAppContext, PathParameters } from "./http_app_context.ts";
import { getByKey } from "./key_routes.ts";
import {
  acquiredLeasesSchema,
  acquireLeases,
  acquireLeasesBodySchema,
  leaseResultsSchema,
  updateLeases,
  updateLeasesBodySchema,
} from "./lease_routes.ts";
import { getNode, nodeQuerySchema, nodeSchema } from "./node_routes.ts";
import { produceRaw, produceRecords } from "./produce_routes.ts";
import {
  listDeadLetters,
  pauseGroup,
  purgeDeadLetters,
  putGroup,
  redriveDeadLetters,
  resumeGroup,
} from "./queue_routes.ts";
import {
  deadLetterCountSchema,
  deadLetterPageSchema,
  deadLetterRangeSchema,
  deadLettersQuerySchema,
  queueSettingsSchema,
} from "./queue_schemas.ts";
import { readPartition, readTopic } from "./read_routes.ts";
import { cancelScheduled, listScheduled } from "./scheduled_routes.ts";
import * as schemas from "./schemas.ts";
import { searchQuerySchema, searchResponseSchema, searchTopic } from "./search_routes.ts";
import {
  createdSigningKeySchema,
  createSigningKey,
  createSigningKeyBodySchema,
  listSigningKeys,
  revokedSigningKeySchema,
  revokeSigningKey,
  signingKeyListSchema,
} from "./signing_key_routes.ts";
import {
  createdTokenSchema,
  createToken,
  createTokenBodySchema,
  listTokens,
  revokeToken,
  tokenListSchema,
} from "./token_routes.ts";
import { deleteTopic, getTopic, getTopicConfig, listTopics, patchTopic, putTopic } from "./topic_routes.ts";
import {
  getTransaction,
  listTransactions,
  transactionDescriptionSchema,
  transactionListSchema,
  transactionsQuerySchema,
} from "./transaction_admin_routes.ts";
import { executeTransaction, transactionBodySchema, transactionResultSchema } from "./transaction_routes.ts";

/** The response body for each status: a schema, a media type, or null for no body. */
export type ResponseSchemas = Readonly<Record<number, z.ZodType | string | null>>;

export interface Route {
  readonly method: "GET" | "POST" | "PUT" | "PATCH" | "DELETE";
  /** `:name` matches one path segment. */
  readonly path: string;
  /** Whether the last parameter of `path` matches any number of segments. */
  readonly matchesSubpaths?: boolean;
  /** The OpenAPI operation id. Also labels the route's latency metric. */
  readonly operationId: string;
  readonly summary: string;
  readonly query?: z.ZodObject | z.ZodLazy<z.ZodObject>;
  /** The schema of a JSON or CBOR body, or `any` for raw bytes of any content type. */
  readonly body?: z.ZodType | "any";
  readonly bodyOptional?: boolean;
  /** A permission on the path's topic, group or stream, or on the cluster, that is checked before the body is read. */
  readonly bodyAcl?: readonly [Operation, Resource];
  /** Whether the body may also be NDJSON, with one record per line. */
  readonly acceptsNdjson?: boolean;
  /** Whether the route supports the `Idempotency-Key` header. */
  readonly acceptsIdempotencyKey?: boolean;
  /** Whether the route is served without credentials even if authentication is enabled. */
  readonly isPublic?: boolean;
  /** Whether a minted token may be sent as `access_token`. Only for GET routes that read records. */
  readonly acceptsUrlToken?: boolean;
  readonly responses: ResponseSchemas;
  /** Whether records can also be returned as a stream. */
  readonly streams?: boolean;
  /** Response media types other than JSON and CBOR. */
  readonly otherTypes?: readonly string[];
  readonly handle: (app: HttpAppContext, exchange: Exchange, path: PathParameters) => Response | Promise<Response>;
}

const TOPIC = "/v1/topics/:topic";
const ONE_VALUE = ["application/octet-stream"];
const GROUP_OFFSETS = "/v1/groups/:group/offsets";

/** `/openapi.json` is generated from this table and is not listed in it. */
export const ROUTES: readonly Route[] = [
  {
    method: "POST",
    path: `${TOPIC}/records`,
    operationId: "produceRecords",
    summary: "Append records",
    query: schemas.produceQuerySchema,
    body: schemas.produceBodySchema,
    bodyAcl: ["write", "topic"],
    acceptsNdjson: true,
    acceptsIdempotencyKey: true,
    responses: {
      200: schemas.produceRecordsResponseSchema,
      202: schemas.noQuerySchema,
      207: schemas.partialResponseSchema,
    },
    handle: produceRecords,
  },
  {
    method: "POST",
    path: `${TOPIC}/raw`,
    operationId: "produceRaw",
    summary: "Append the request body as one record",
    query: schemas.rawQuerySchema,
    body: "any",
    bodyAcl: ["write", "topic"],
    acceptsIdempotencyKey: true,
    responses: { 200: schemas.produceResponseSchema, 202: schemas.noQuerySchema },
    handle: produceRaw,
  },
  {
    method: "POST",
    path: "/v1/transactions",
    operationId: "executeTransaction",
    summary: "Append records to several topics and acknowledge jobs atomically",
    body: transactionBodySchema,
    acceptsIdempotencyKey: true,
    responses: { 200: transactionResultSchema },
    handle: executeTransaction,
  },
  {
    method: "GET",
    path: `${TOPIC}/partitions/:partition/records`,
    operationId: "readPartition",
    summary: "Read records from one partition",
    query: schemas.readPartitionQuerySchema,
    responses: { 200: schemas.partitionPageSchema, 204: null, 304: null },
    streams: true,
    otherTypes: ONE_VALUE,
    acceptsUrlToken: true,
    handle: readPartition,
  },
  {
    method: "GET",
    path: `${TOPIC}/records`,
    operationId: "readTopic",
    summary: "Read records from all partitions",
    query: schemas.readAllQuerySchema,
    responses: { 200: schemas.allPartitionsPageSchema },
    streams: true,
    otherTypes: ONE_VALUE,
    acceptsUrlToken: true,
    handle: readTopic,
  },
  {
    method: "GET",
    path: `${TOPIC}/search`,
    operationId: "searchTopic",
    summary: "Search records, newest first",
    query: searchQuerySchema,
    responses: { 200: searchResponseSchema },
    acceptsUrlToken: true,
    handle: searchTopic,
  },
  {
    method: "GET",
    path: `${TOPIC}/scheduled`,
    operationId: "listScheduled",
    summary: "List the records that wait for their due time",
    query: schemas.scheduledQuerySchema,
    responses: { 200: schemas.scheduledListSchema },
    handle: listScheduled,
  },
  {
    method: "DELETE",
    path: `${TOPIC}/scheduled/:id`,
    operationId: "cancelScheduled",
    summary: "Cancel a scheduled record",
    responses: { 204: null },
    handle: cancelScheduled,
  },
  {
    method: "GET",
    path: `${TOPIC}/keys/:key`,
    operationId: "getByKey",
    summary: "Get the latest record for a key in a compacted topic",
    query: schemas.lookUpQuerySchema,
    responses: { 200: schemas.storedRecordSchema, 304: null },
    otherTypes: ONE_VALUE,
    acceptsUrlToken: true,
    handle: getByKey,
  },
  {
    method: "GET",
    path: `${TOPIC}/keys/`,
    operationId: "getByEmptyKey",
    summary: "Get the latest record for the empty key",
    query: schemas.lookUpQuerySchema,
    responses: { 200: schemas.storedRecordSchema, 304: null },
    otherTypes: ONE_VALUE,
    acceptsUrlToken: true,
    handle: getByKey,
  },
  {
    method: "GET",
    path: "/v1/topics",
    operationId: "listTopics",
    summary: "List topics by name",
    query: schemas.pageQuerySchema,
    responses: { 200: schemas.topicListSchema },
    handle: listTopics,
  },
  {
    method: "PUT",
    path: TOPIC,
    operationId: "putTopic",
    summary: "Create a topic if it does not exist",
    body: schemas.createTopicBodySchema,
    bodyOptional: true,
    responses: { 200: schemas.topicSchema, 201: schemas.topicSchema },
    handle: putTopic,
  },
  {
    method: "GET",
    path: TOPIC,
    operationId: "getTopic",
    summary: "Describe a topic and its partitions",
    responses: { 200: schemas.topicSchema },
    handle: getTopic,
  },
  {
    method: "GET",
    path: `${TOPIC}/config`,
    operationId: "getTopicConfig",
    summary: "Get the configuration of a topic, including defaults",
    responses: { 200: schemas.topicConfigSchema },
    handle: getTopicConfig,
  },
  {
    method: "PATCH",
    path: TOPIC,
    operationId: "patchTopic",
    summary: "Update a topic's configuration or add partitions",
    body: schemas.alterTopicBodySchema,
    responses: { 200: schemas.topicSchema },
    handle: patchTopic,
  },
  {
    method: "DELETE",
    path: TOPIC,
    operationId: "deleteTopic",
    summary: "Delete a topic and its records",
    responses: { 204: null },
    handle: deleteTopic,
  },
  {
    method: "GET",
    path: "/v1/transactions",
    operationId: "listTransactions",
    summary: "List open transactions",
    query: transactionsQuerySchema,
    responses: { 200: transactionListSchema },
    handle: listTransactions,
  },
  {
    method: "GET",
    path: "/v1/transactions/:id",
    operationId: "getTransaction",
    summary: "Describe a transactional id",
    responses: { 200: transactionDescriptionSchema },
    handle: getTransaction,
  },
  {
    method: "GET",
    path: "/v1/groups",
    operationId: "listGroups",
    summary: "List consumer groups by name, with their lag",
    query: groupListQuerySchema,
    responses: { 200: groupListSchema },
    handle: listGroups,
  },
  {
    method: "GET",
    path: "/v1/groups/:group",
    operationId: "getGroup",
    summary: "Describe a group: its members or, for a queue, its settings and depth",
    responses: { 200: groupSchema },
    handle: getGroup,
  },
  {
    method: "PUT",
    path: "/v1/groups/:group",
    operationId: "putGroup",
    summary: "Replace a group's queue settings",
    body: queueSettingsSchema,
    bodyAcl: ["alter_configs", "group"],
    responses: { 200: groupSchema },
    handle: putGroup,
  },
  {
    method: "DELETE",
    path: "/v1/groups/:group",
    operationId: "deleteGroup",
    summary: "Delete a group with its settings and committed offsets",
    responses: { 204: null },
    handle: deleteGroup,
  },
  {
    method: "POST",
    path: "/v1/groups/:group/pause",
    operationId: "pauseGroup",
    summary: "Stop delivering the jobs of a queue",
    responses: { 204: null },
    handle: pauseGroup,
  },
  {
    method: "POST",
    path: "/v1/groups/:group/resume",
    operationId: "resumeGroup",
    summary: "Resume a paused queue",
    responses: { 204: null },
    handle: resumeGroup,
  },
  {
    method: "GET",
    path: "/v1/groups/:group/dead-letters",
    operationId: "listDeadLetters",
    summary: "List a queue's dead letters",
    query: deadLettersQuerySchema,
    responses: { 200: deadLetterPageSchema },
    handle: listDeadLetters,
  },
  {
    method: "POST",
    path: "/v1/groups/:group/redrive",
    operationId: "redriveDeadLetters",
    summary: "Deliver dead letters to the group again",
    body: deadLetterRangeSchema,
    bodyAcl: ["read", "group"],
    responses: { 200: deadLetterCountSchema },
    handle: redriveDeadLetters,
  },
  {
    method: "POST",
    path: "/v1/groups/:group/purge",
    operationId: "purgeDeadLetters",
    summary: "Discard dead letters",
    body: deadLetterRangeSchema,
    bodyAcl: ["read", "group"],
    responses: { 200: deadLetterCountSchema },
    handle: purgeDeadLetters,
  },
  {
    method: "GET",
    path: GROUP_OFFSETS,
    operationId: "getGroupOffsets",
    summary: "Get a group's committed offsets and lag",
    query: groupOffsetsQuerySchema,
    responses: { 200: groupOffsetsSchema },
    handle: getGroupOffsets,
  },
  {
    method: "PUT",
    path: GROUP_OFFSETS,
    operationId: "putGroupOffsets",
    summary: "Set the committed offsets of a group that has no members",
    query: groupOffsetsQuerySchema,
    body: putGroupOffsetsBodySchema,
    bodyAcl: ["read", "group"],
    responses: { 200: groupOffsetsSchema },
    handle: putGroupOffsets,
  },
  {
    method: "POST",
    path: "/v1/groups/:group/leases",
    operationId: "acquireLeases",
    summary: "Acquire leases on records",
    body: acquireLeasesBodySchema,
    bodyAcl: ["read", "group"],
    responses: { 200: acquiredLeasesSchema },
    handle: acquireLeases,
  },
  {
    method: "POST",
    path: "/v1/groups/:group/ack",
    operationId: "updateLeases",
    summary: "Acknowledge or release leased records, or extend leases",
    body: updateLeasesBodySchema,
    bodyAcl: ["read", "group"],
    responses: { 200: leaseResultsSchema },
    handle: updateLeases,
  },
  {
    method: "POST",
    path: "/v1/tokens",
    operationId: "createToken",
    summary: "Create a bearer token",
    body: createTokenBodySchema,
    bodyAcl: ["alter", "cluster"],
    responses: { 201: createdTokenSchema },
    handle: createToken,
  },
  {
    method: "GET",
    path: "/v1/tokens",
    operationId: "listTokens",
    summary: "List tokens, without their secrets",
    responses: { 200: tokenListSchema },
    handle: listTokens,
  },
  {
    method: "DELETE",
    path: "/v1/tokens/:token",
    operationId: "revokeToken",
    summary: "Revoke a token by id",
    responses: { 204: null },
    handle: revokeToken,
  },
  {
    method: "POST",
    path: "/v1/signing-keys",
    operationId: "createSigningKey",
    summary: "Create a key for minting tokens",
    body: createSigningKeyBodySchema,
    bodyAcl: ["alter", "cluster"],
    responses: { 201: createdSigningKeySchema },
    handle: createSigningKey,
  },
  {
    method: "GET",
    path: "/v1/signing-keys",
    operationId: "listSigningKeys",
    summary: "List signing keys",
    responses: { 200: signingKeyListSchema },
    handle: listSigningKeys,
  },
  {
    method: "DELETE",
    path: "/v1/signing-keys/:id",
    operationId: "revokeSigningKey",
    summary: "Revoke a signing key and all of its tokens",
    responses: { 200: revokedSigningKeySchema },
    handle: revokeSigningKey,
  },
  {
    method: "POST",
    path: "/v1/acls",
    operationId: "createAcls",
    summary: "Create ACLs",
    body: createAclsBodySchema,
    bodyAcl: ["alter", "cluster"],
    responses: { 204: null },
    handle: createAcls,
  },
  {
    method: "GET",
    path: "/v1/acls",
    operationId: "listAcls",
    summary: "List ACLs",
    query: aclQuerySchema,
    responses: { 200: aclListSchema },
    handle: listAcls,
  },
  {
    method: "DELETE",
    path: "/v1/acls",
    operationId: "deleteAcls",
    summary: "Delete all ACLs that match a filter",
    query: aclQuerySchema,
    responses: { 200: deletedAclsSchema },
    handle: deleteAcls,
  },
  {
    method: "GET",
    path: "/v1/limits",
    operationId: "getLimits",
    summary: "Get the request limits",
    responses: { 200: schemas.limitsSchema },
    handle: getLimits,
  },
  {
    method: "GET",
    path: "/v1/cluster",
    operationId: "getCluster",
    summary: "Describe the cluster: nodes, controller and partition leaders",
    query: schemas.pageQuerySchema,
    responses: { 200: schemas.clusterSchema },
    handle: getCluster,
  },
  {
    method: "GET",
    path: "/v1/node",
    operationId: "getNode",
    summary: "Get this node's status and its metrics for the last hour",
    query: nodeQuerySchema,
    responses: { 200: nodeSchema },
    handle: getNode,
  },
  {
    method: "GET",
    path: "/",
    operationId: "getHome",
    summary: "Get the broker's addresses and first topics, or the dashboard in a browser",
    // The dashboard page contains no data. Its API calls require a token.
    isPublic: true,
    responses: { 200: schemas.homeSchema },
    otherTypes: ["text/html"],
    handle: getHome,
  },
  ...DURABLE_STREAM_ROUTES,
  {
    method: "GET",
    path: "/livez",
    operationId: "getLiveness",
    summary: "Liveness probe",
    isPublic: true,
    responses: { 200: schemas.statusSchema },
    handle: getLiveness,
  },
  {
    method: "GET",
    path: "/readyz",
    operationId: "getReadiness",
    summary: "Readiness probe",
    isPublic: true,
    responses: { 200: schemas.statusSchema },
    handle: getReadiness,
  },
  {
    method: "GET",
    path: "/metrics",
    operationId: "getMetrics",
    summary: "Get metrics in the Prometheus text format",
    query: schemas.metricsQuerySchema,
    responses: { 200: "text/plain" },
    handle: getMetrics,
  },
];
