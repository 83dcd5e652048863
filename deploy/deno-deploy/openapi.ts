/** Describes the routes of app.ts; a test compares the two. */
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
      200: { description: "As the broker has said it last", content: { "application/json": { schema } } },
      304: { description: "What If-None-Match names is still so" },
      503: { description: "The broker has said nothing for too long" },
    },
  },
});

export const OPENAPI = {
  openapi: "3.1.0",
  info: {
    title: "Sentinel metadata",
    version: "1",
    description: "Which node leads which partition. The header Log-Age-Ms says how old an answer is.",
  },
  paths: {
    "/v1/cluster": get(
      "Nodes and controller",
      object({
        clusterId: text,
        controller: number,
        nodes: list(object({ id: number, host: text, port: number, http: nullable("string") })),
      }),
    ),
    "/v1/topics": get(
      "All topics",
      object({ topics: list(object({ name: text, topicId: text, partitions: number })) }),
    ),
    "/v1/topics/{topic}": get(
      "A topic and the leader of each partition",
      object({ name: text, topicId: text, partitions: list(object({ partition: number, leader: number })) }),
      [{ ...topic, in: "path" }],
    ),
    "/v1/route": get(
      "Where to send a record with this key",
      object({ topic: text, partition: nullable("integer"), leader: number, url: nullable("string") }),
      [{ ...topic, in: "query" }, { name: "key", in: "query", schema: text }],
    ),
    "/v1/metadata": {
      put: {
        summary: "Take a snapshot, or changes of the last one, from the controller",
        parameters: [{ name: "Sentinel-Signature", in: "header", required: true, schema: text }],
        requestBody: { required: true, content: { "application/json": { schema: { type: "object" } } } },
        responses: {
          204: { description: "It is the newest now" },
          401: { description: "Not signed by the broker" },
          409: { description: "Not newer than what is here, changes of another version, or signed too long ago" },
        },
      },
    },
  },
} as const;
