/** The OpenAPI document for the routes in app.ts. A test verifies that the two match. */
const object = (properties: Record<string, unknown>) => ({
  type: "object",
  required: Object.keys(properties),
  properties,
});
const list = (items: unknown) => ({ type: "array", items });
const text = { type: "string" };
const number = { type: "integer" };
const nullable = (type: string) => ({ type: [type, "null"] });
const topic = { name: "topic", required: true, schema: text };

const get = (summary: string, schema: unknown, parameters: readonly unknown[] = []) => ({
  get: {
    summary,
    parameters,
    responses: {
      200: {
        description: "The metadata most recently pushed by the controller",
        content: { "application/json": { schema } },
      },
      304: { description: "Not modified: the ETag in If-None-Match is current" },
      503: { description: "The metadata is stale: the controller has not pushed a snapshot recently" },
    },
  },
});

export const OPENAPI = {
  openapi: "3.1.0",
  info: {
    title: "Sentinel metadata",
    version: "1",
    description: "Topics and partition leaders. The Log-Age-Ms response header reports the age of the metadata.",
  },
  paths: {
    "/v1/cluster": get(
      "Get the nodes and the controller",
      object({
        clusterId: text,
        controller: number,
        nodes: list(object({ id: number, host: text, port: number, http: nullable("string") })),
      }),
    ),
    "/v1/topics": get(
      "List topics",
      object({ topics: list(object({ name: text, topicId: text, partitions: number })) }),
    ),
    "/v1/topics/{topic}": get(
      "Get a topic and its partition leaders",
      object({ name: text, topicId: text, partitions: list(object({ partition: number, leader: number })) }),
      [{ ...topic, in: "path" }],
    ),
    "/v1/route": get(
      "Get the partition, leader and produce URL for a record key",
      object({ topic: text, partition: nullable("integer"), leader: number, url: nullable("string") }),
      [{ ...topic, in: "query" }, { name: "key", in: "query", schema: text }],
    ),
    "/v1/metadata": {
      put: {
        summary: "Store a snapshot or delta pushed by the controller",
        parameters: [{ name: "Sentinel-Signature", in: "header", required: true, schema: text }],
        requestBody: { required: true, content: { "application/json": { schema: { type: "object" } } } },
        responses: {
          204: { description: "The snapshot was stored" },
          401: { description: "Missing or invalid signature" },
          409: {
            description: "The snapshot is outdated or expired, or the delta's base version is not the stored version",
          },
        },
      },
    },
  },
} as const;
