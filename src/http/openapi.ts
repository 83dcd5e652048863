/** Generates the OpenAPI 3.1 document from the route table and the validation schemas. */
import { z } from "zod";
import { problemSchema, topicNameSchema } from "./schemas.ts";
import { STREAM_CONTENT_TYPES } from "./media_types.ts";
import { type Route, ROUTES } from "./routes.ts";

type Json = null | boolean | number | string | readonly Json[] | { readonly [key: string]: Json };

/** Returns the document as JSON. It is generated on the first call and then cached. */
export function openApiText(): string {
  cached ??= JSON.stringify(openApiDocument());
  return cached;
}

let cached: string | null = null;

function openApiDocument(): Json {
  const paths: Record<string, Record<string, Json>> = {};
  for (const route of ROUTES) {
    const path = route.path.replace(/:([a-z]+)/g, "{$1}");
    paths[path] = { ...paths[path], [route.method.toLowerCase()]: operation(route) };
  }
  return {
    openapi: "3.1.0",
    info: {
      title: "Sentinel",
      version: "1",
      description: "A distributed log over HTTP. Errors are RFC 9457 problem documents, in JSON or CBOR.",
    },
    paths,
    components: {
      schemas: components,
      securitySchemes: {
        token: { type: "http", scheme: "bearer", description: "Required if authentication is enabled" },
        urlToken: { type: "apiKey", in: "query", name: "access_token", description: "A minted token with url: true" },
      },
    },
  };
}

function operation(route: Route): Json {
  const parameters = [...pathParameters(route), ...queryParameters(route), ...headerParameters(route)];
  const responses: Record<string, Json> = {};
  for (const [status, schema] of Object.entries(route.responses)) {
    responses[status] = { description: route.summary, ...responseContent(route, schema) };
  }
  responses["default"] = {
    description: "An error, as an RFC 9457 problem document",
    content: {
      "application/problem+json": { schema: jsonSchema(problemSchema, "output") },
      "application/problem+cbor": { schema: jsonSchema(problemSchema, "output") },
    },
  };
  return {
    operationId: route.operationId,
    summary: route.summary,
    // The empty requirement makes the token optional, because authentication may be disabled.
    security: route.isPublic === true
      ? []
      : [{}, { token: [] }, ...(route.acceptsUrlToken === true ? [{ urlToken: [] }] : [])],
    ...(parameters.length === 0 ? {} : { parameters }),
    ...requestBody(route),
    responses,
  };
}

function pathParameters(route: Route): Json[] {
  return [...route.path.matchAll(/:([a-z]+)/g)].map(([, name]) => ({
    name: name!,
    in: "path",
    required: true,
    schema: name === "topic"
      ? jsonSchema(topicNameSchema, "input")
      : name === "group" || name === "stream" || name === "key" || name === "token" || name === "id"
      ? { type: "string", minLength: 1 }
      : { type: "integer", minimum: 0 },
  }));
}

/** Uses each parameter's parsed type, so that an integer is documented with its range instead of as a string. */
function queryParameters(route: Route): Json[] {
  if (route.query === undefined) return [];
  const { shape } = route.query instanceof z.ZodLazy ? route.query.unwrap() : route.query;
  return Object.entries(shape).map(([name, schema]) => ({
    name,
    in: "query",
    required: false,
    schema: jsonSchema(schema as z.ZodType, "output"),
  }));
}

function headerParameters(route: Route): Json[] {
  if (route.acceptsIdempotencyKey !== true) return [];
  return [{
    name: "Idempotency-Key",
    in: "header",
    required: false,
    description:
      "1 to 255 visible ASCII characters in double quotes. A retry with the same key appends nothing and returns " +
      "the original response with Idempotency-Replayed: true. Append ;retry if the key need only last 15 minutes",
    schema: { type: "string" },
  }];
}

function requestBody(route: Route): { readonly [key: string]: Json } {
  if (route.body === undefined) return {};
  if (route.body === "any") return { requestBody: { required: true, content: { "*/*": { schema: {} } } } };
  const schema = jsonSchema(route.body, "input");
  return {
    requestBody: {
      required: route.bodyOptional !== true,
      content: {
        "application/json": { schema },
        "application/cbor": { schema },
        ...(route.acceptsNdjson === true ? { "application/x-ndjson": { schema: { type: "string" } } } : {}),
      },
    },
  };
}

function responseContent(route: Route, schema: z.ZodType | string | null): { readonly [key: string]: Json } {
  if (schema === null) return {};
  if (typeof schema === "string") return { content: { [schema]: { schema: { type: "string" } } } };
  const document = jsonSchema(schema, "output");
  const content: Record<string, Json> = {
    "application/json": { schema: document },
    "application/cbor": { schema: document },
  };
  if (route.streams === true) {
    for (const type of Object.values(STREAM_CONTENT_TYPES)) content[type] = { schema: { type: "string" } };
  }
  for (const type of route.otherTypes ?? []) content[type] = { schema: { type: "string" } };
  return { content };
}

/** Named schemas, collected here so that operations can reference them. */
const components: Record<string, Json> = {};

function jsonSchema(schema: z.ZodType, io: "input" | "output"): Json {
  const generated = z.toJSONSchema(schema, { io, unrepresentable: "any" });
  const text = JSON.stringify(generated).replaceAll('"#/$defs/', '"#/components/schemas/');
  const { $schema: _, $defs, id: __, ...rest } = JSON.parse(text) as Record<string, Json>;
  for (const [name, named] of Object.entries(($defs ?? {}) as Record<string, Record<string, Json>>)) {
    const { id: ___, ...withoutId } = named;
    components[name] = withoutId;
  }
  return rest;
}
