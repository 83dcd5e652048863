/**
 * A baseline HTTP server: a Hono app on the same `HttpServer` adapter as the broker. Its POST routes parse and validate
 * the body, and its GET route does no work. All routes return a recorded broker response.
 */
import { readFile } from "node:fs/promises";
import { Hono } from "hono";
import { z } from "zod";
import { LIMITS } from "../../src/base/limits.ts";
import { decodeCbor } from "../../src/cbor/decode_cbor.ts";
import type { RequestContext } from "../../src/platform/http_server.ts";
import { produceBodySchema } from "../../src/http/schemas.ts";
import { HTTP_LIMITS } from "../../src/server/listeners.ts";
import { currentPlatform } from "../runtime.ts";
import { entryOptions, serveUntilInputEnds } from "./serve.ts";

const { responsePath } = entryOptions<{ readonly responsePath: string }>();
const response = new Uint8Array(await readFile(responsePath));
const app = new Hono<{ Bindings: RequestContext }>();

const bytes = z.instanceof(Uint8Array);
/** The equivalent of `produceBodySchema` with CBOR's types. */
const cborBodySchema = z.strictObject({
  records: z.array(z.object({
    key: bytes.nullable().optional(),
    value: bytes.nullable().optional(),
    headers: z.array(z.tuple([z.string(), bytes.nullable()])).optional(),
    timestamp: z.number().int().min(0).optional(),
    partition: z.number().int().min(0).optional(),
  })).min(1),
});

// Validate the entire body against its schema, as a typical application would.
app.post("/json", async (c) => {
  produceBodySchema.parse(JSON.parse(new TextDecoder().decode(await c.env.readBody())));
  return new Response(response, { headers: { "content-type": "application/json" } });
});

app.post("/cbor", async (c) => {
  const decoded = decodeCbor(await c.env.readBody(), { depthMax: LIMITS.bodyDepthMax });
  if ("error" in decoded) throw new Error(decoded.error);
  cborBodySchema.parse(decoded.value);
  return new Response(response, { headers: { "content-type": "application/cbor" } });
});

app.get("/recorded", () => new Response(response, { headers: { "content-type": "application/cbor" } }));

const { httpServer } = await currentPlatform();
const listener = await httpServer.listen(
  { host: "127.0.0.1", port: 0 },
  (request, context) => app.fetch(request, context),
  HTTP_LIMITS,
);
await serveUntilInputEnds({ httpPort: listener.address.port }, () => listener.stop(1_000));
