/** All routes, as data: the router and `/openapi.json` are made of this one table. */
import type { z } from "zod";
import {
  aclListSchema,
  aclQuerySchema,
  createAcls,
  createAclsBodySchema,
  deleteAcls,
  deletedAclsSchema,
  listAcls,
} from "./acl_routes.ts";
import { showCluster, showLife, showLimits, showMetrics, showReadiness } from "./broker_routes.ts";
import type { Exchange } from "./exchange.ts";
import {
  groupListQuerySchema,
  groupListSchema,
  groupOffsetsQuerySchema,
  groupOffsetsSchema,
  groupSchema,
  listGroups,
  putGroupOffsets,
  putGroupOffsetsBodySchema,
  showGroup,
  showGroupOffsets,
} from "./group_routes.ts";
import { showHome } from "./home_page.ts";
import type { HttpAppContext, PathParameters } from "./http_app_context.ts";
import { lookUpKey } from "./key_routes.ts";
import {
  changedLeasesSchema,
  changeLeases,
  changeLeasesBodySchema,
  takeLeases,
  takeLeasesBodySchema,
  takenLeasesSchema,
} from "./lease_routes.ts";
import { nodeQuerySchema, nodeSchema, showNode } from "./node_routes.ts";
import { produceRaw, produceRecords } from "./produce_routes.ts";
import { readPartition, readTopic } from "./read_routes.ts";
import * as schemas from "./schemas.ts";
import { searchAnswerSchema, searchQuerySchema, searchTopic } from "./search_routes.ts";
import {
  createdTokenSchema,
  createToken,
  createTokenBodySchema,
  listTokens,
  revokeToken,
  tokenListSchema,
} from "./token_routes.ts";
import { deleteTopic, listTopics, patchTopic, putTopic, showTopic, showTopicConfig } from "./topic_routes.ts";

/** What one status of a route's answer holds; null: nothing. */
export type AnswerSchemas = Readonly<Record<number, z.ZodType | string | null>>;

export interface Route {
  readonly method: "GET" | "POST" | "PUT" | "PATCH" | "DELETE";
  /** `:name` is one segment. */
  readonly path: string;
  /** Names the operation in the OpenAPI document. */
  readonly operationId: string;
  readonly summary: string;
  readonly query?: z.ZodObject | z.ZodLazy<z.ZodObject>;
  /** A JSON or CBOR body, or `any`: bytes of whatever type. */
  readonly body?: z.ZodType | "any";
  readonly bodyOptional?: boolean;
  /** The body may also be NDJSON: one of its records a line. */
  readonly takesLines?: boolean;
  /** Takes an `Idempotency-Key`. */
  readonly takesKey?: boolean;
  /** Answers callers without credentials too, where the broker asks for them. */
  readonly isOpen?: boolean;
  readonly answers: AnswerSchemas;
  /** Records can be had as a stream too. */
  readonly streams?: boolean;
  /** Media types in which the answer can be had besides JSON and CBOR. */
  readonly otherTypes?: readonly string[];
  readonly handle: (app: HttpAppContext, exchange: Exchange, path: PathParameters) => Response | Promise<Response>;
}

const TOPIC = "/v1/topics/:topic";
const ONE_VALUE = ["application/octet-stream"];
const GROUP_OFFSETS = "/v1/groups/:group/offsets";

/** `/openapi.json` describes this table and so is not in it. */
export const ROUTES: readonly Route[] = [
  {
    method: "POST",
    path: `${TOPIC}/records`,
    operationId: "produceRecords",
    summary: "Append records",
    query: schemas.produceQuerySchema,
    body: schemas.produceBodySchema,
    takesLines: true,
    takesKey: true,
    answers: {
      200: schemas.produceAnswerSchema,
      202: schemas.noQuerySchema,
      207: schemas.partialAnswerSchema,
    },
    handle: produceRecords,
  },
  {
    method: "POST",
    path: `${TOPIC}/raw`,
    operationId: "produceRaw",
    summary: "Append the body as one record",
    query: schemas.rawQuerySchema,
    body: "any",
    takesKey: true,
    answers: { 200: schemas.produceAnswerSchema, 202: schemas.noQuerySchema },
    handle: produceRaw,
  },
  {
    method: "GET",
    path: `${TOPIC}/partitions/:partition/records`,
    operationId: "readPartition",
    summary: "Read one partition",
    query: schemas.readPartitionQuerySchema,
    answers: { 200: schemas.partitionPageSchema, 204: null, 304: null },
    streams: true,
    otherTypes: ONE_VALUE,
    handle: readPartition,
  },
  {
    method: "GET",
    path: `${TOPIC}/records`,
    operationId: "readTopic",
    summary: "Read all partitions",
    query: schemas.readAllQuerySchema,
    answers: { 200: schemas.allPartitionsPageSchema },
    streams: true,
    otherTypes: ONE_VALUE,
    handle: readTopic,
  },
  {
    method: "GET",
    path: `${TOPIC}/search`,
    operationId: "searchTopic",
    summary: "Find records, newest first",
    query: searchQuerySchema,
    answers: { 200: searchAnswerSchema },
    handle: searchTopic,
  },
  {
    method: "GET",
    path: `${TOPIC}/keys/:key`,
    operationId: "lookUpKey",
    summary: "Get the newest record of a key in a compacted topic",
    query: schemas.lookUpQuerySchema,
    answers: { 200: schemas.storedRecordSchema, 304: null },
    otherTypes: ONE_VALUE,
    handle: lookUpKey,
  },
  {
    method: "GET",
    path: `${TOPIC}/keys/`,
    operationId: "lookUpEmptyKey",
    summary: "Get the newest record whose key has no bytes",
    query: schemas.lookUpQuerySchema,
    answers: { 200: schemas.storedRecordSchema, 304: null },
    otherTypes: ONE_VALUE,
    handle: lookUpKey,
  },
  {
    method: "GET",
    path: "/v1/topics",
    operationId: "listTopics",
    summary: "List topics by name",
    query: schemas.pageQuerySchema,
    answers: { 200: schemas.topicListSchema },
    handle: listTopics,
  },
  {
    method: "PUT",
    path: TOPIC,
    operationId: "putTopic",
    summary: "Make a topic, or make sure that it is there",
    body: schemas.createTopicBodySchema,
    bodyOptional: true,
    answers: { 200: schemas.topicSchema, 201: schemas.topicSchema },
    handle: putTopic,
  },
  {
    method: "GET",
    path: TOPIC,
    operationId: "showTopic",
    summary: "Show a topic and its partitions",
    answers: { 200: schemas.topicSchema },
    handle: showTopic,
  },
  {
    method: "GET",
    path: `${TOPIC}/config`,
    operationId: "showTopicConfig",
    summary: "Show every setting of a topic",
    answers: { 200: schemas.topicConfigSchema },
    handle: showTopicConfig,
  },
  {
    method: "PATCH",
    path: TOPIC,
    operationId: "patchTopic",
    summary: "Change settings, add partitions",
    body: schemas.alterTopicBodySchema,
    answers: { 200: schemas.topicSchema },
    handle: patchTopic,
  },
  {
    method: "DELETE",
    path: TOPIC,
    operationId: "deleteTopic",
    summary: "Remove a topic and its records",
    answers: { 204: null },
    handle: deleteTopic,
  },
  {
    method: "GET",
    path: "/v1/groups",
    operationId: "listGroups",
    summary: "List consumer groups by name, with their lag",
    query: groupListQuerySchema,
    answers: { 200: groupListSchema },
    handle: listGroups,
  },
  {
    method: "GET",
    path: "/v1/groups/:group",
    operationId: "showGroup",
    summary: "Show a group and its members",
    answers: { 200: groupSchema },
    handle: showGroup,
  },
  {
    method: "GET",
    path: GROUP_OFFSETS,
    operationId: "showGroupOffsets",
    summary: "Show a group's committed offsets and its lag",
    query: groupOffsetsQuerySchema,
    answers: { 200: groupOffsetsSchema },
    handle: showGroupOffsets,
  },
  {
    method: "PUT",
    path: GROUP_OFFSETS,
    operationId: "putGroupOffsets",
    summary: "Set offsets of a group without members",
    query: groupOffsetsQuerySchema,
    body: putGroupOffsetsBodySchema,
    answers: { 200: groupOffsetsSchema },
    handle: putGroupOffsets,
  },
  {
    method: "POST",
    path: "/v1/groups/:group/leases",
    operationId: "takeLeases",
    summary: "Take records to work on",
    body: takeLeasesBodySchema,
    answers: { 200: takenLeasesSchema },
    handle: takeLeases,
  },
  {
    method: "POST",
    path: "/v1/groups/:group/ack",
    operationId: "changeLeases",
    summary: "Acknowledge records, give them back, or keep them for longer",
    body: changeLeasesBodySchema,
    answers: { 200: changedLeasesSchema },
    handle: changeLeases,
  },
  {
    method: "POST",
    path: "/v1/tokens",
    operationId: "createToken",
    summary: "Make a bearer token",
    body: createTokenBodySchema,
    answers: { 201: createdTokenSchema },
    handle: createToken,
  },
  {
    method: "GET",
    path: "/v1/tokens",
    operationId: "listTokens",
    summary: "List tokens, without what their owners send",
    answers: { 200: tokenListSchema },
    handle: listTokens,
  },
  {
    method: "DELETE",
    path: "/v1/tokens/:token",
    operationId: "revokeToken",
    summary: "Refuse a token from now on, by its id",
    answers: { 204: null },
    handle: revokeToken,
  },
  {
    method: "POST",
    path: "/v1/acls",
    operationId: "createAcls",
    summary: "Say what users may do",
    body: createAclsBodySchema,
    answers: { 204: null },
    handle: createAcls,
  },
  {
    method: "GET",
    path: "/v1/acls",
    operationId: "listAcls",
    summary: "List what users may do",
    query: aclQuerySchema,
    answers: { 200: aclListSchema },
    handle: listAcls,
  },
  {
    method: "DELETE",
    path: "/v1/acls",
    operationId: "deleteAcls",
    summary: "Remove all ACLs that have these parameters",
    query: aclQuerySchema,
    answers: { 200: deletedAclsSchema },
    handle: deleteAcls,
  },
  {
    method: "GET",
    path: "/v1/limits",
    operationId: "showLimits",
    summary: "Show the limits that requests must keep",
    answers: { 200: schemas.limitsSchema },
    handle: showLimits,
  },
  {
    method: "GET",
    path: "/v1/cluster",
    operationId: "showCluster",
    summary: "Show nodes, controller and leaders",
    query: schemas.pageQuerySchema,
    answers: { 200: schemas.clusterSchema },
    handle: showCluster,
  },
  {
    method: "GET",
    path: "/v1/node",
    operationId: "showNode",
    summary: "Show the node that answers, and what it did in the last hour",
    query: nodeQuerySchema,
    answers: { 200: nodeSchema },
    handle: showNode,
  },
  {
    method: "GET",
    path: "/",
    operationId: "showHome",
    summary: "Show the addresses of the broker and its first topics, and to browsers the dashboard",
    // The dashboard is a page without data. Its API calls then need a token.
    isOpen: true,
    answers: { 200: schemas.homeSchema },
    otherTypes: ["text/html"],
    handle: showHome,
  },
  {
    method: "GET",
    path: "/livez",
    operationId: "showLife",
    summary: "Whether the process answers",
    isOpen: true,
    answers: { 200: schemas.statusSchema },
    handle: showLife,
  },
  {
    method: "GET",
    path: "/readyz",
    operationId: "showReadiness",
    summary: "Whether the broker takes work",
    isOpen: true,
    answers: { 200: schemas.statusSchema },
    handle: showReadiness,
  },
  {
    method: "GET",
    path: "/metrics",
    operationId: "showMetrics",
    summary: "Counters in Prometheus' text format",
    query: schemas.metricsQuerySchema,
    answers: { 200: "text/plain" },
    handle: showMetrics,
  },
];
