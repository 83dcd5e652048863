/**
 * Routes of the metadata API. Responses have the same shape as in the broker's HTTP API, so its clients work here too.
 */
import { type Context, Hono } from "hono";
import { bearerAuth } from "hono/bearer-auth";
import { bodyLimit } from "hono/body-limit";
import { partitionOf } from "./murmur2.ts";
import { OPENAPI } from "./openapi.ts";
import { isSigned } from "./signature.ts";
import type { Snapshot, SnapshotStore, View } from "./snapshot_store.ts";

export interface AppOptions {
  readonly store: SnapshotStore;
  readonly publicKeys: readonly CryptoKey[];
  /** The bearer token for reads. Without it, reads are unauthenticated. */
  readonly readToken?: string | undefined;
  readonly ageMsMax: number;
}

/** Enough for 100,000 single-partition topics. */
const SNAPSHOT_BYTES_MAX = 16 * 1024 * 1024;
/** A signed snapshot whose timestamp is further than this from the local clock indicates a replay or clock skew. */
const CLOCK_SKEW_MS_MAX = 60_000;

const ERRORS = {
  unauthenticated: [401, "Missing or invalid credentials"],
  unknown_topic: [404, "The topic does not exist"],
  unknown_route: [404, "Route not found"],
  stale_version: [409, "A newer snapshot is already stored"],
  unknown_base: [409, "The delta's base version is not the stored version"],
  expired: [409, "The snapshot has expired"],
  too_large: [413, "The snapshot is too large"],
  invalid_parameter: [422, "Invalid parameter"],
  internal: [500, "Internal error"],
  stale_metadata: [503, "The metadata is stale"],
} as const;

function problem(
  c: Context,
  code: keyof typeof ERRORS,
  detail: string,
  details: Record<string, unknown> = {},
): Response {
  const [status, title] = ERRORS[code];
  const retryable = status === 503;
  const body = { ...details, type: `urn:sentinel:problem:${code}`, title, status, detail, code, retryable };
  return c.json(body, status, {
    "content-type": "application/problem+json",
    "cache-control": "no-store",
    ...(retryable ? { "retry-after": "5" } : {}),
  });
}

export function createApp({ store, publicKeys, readToken, ageMsMax }: AppOptions): Hono {
  const app = new Hono();
  const onError = (c: Context): Response =>
    problem(c, "too_large", `The snapshot exceeds the limit of ${SNAPSHOT_BYTES_MAX} bytes`, {
      limit: SNAPSHOT_BYTES_MAX,
    });

  app.put("/v1/metadata", bodyLimit({ maxSize: SNAPSHOT_BYTES_MAX, onError }), async (c) => {
    const bytes = new Uint8Array(await c.req.arrayBuffer());
    const signature = c.req.header("sentinel-signature") ?? "";
    if (!await isSigned(publicKeys, signature, bytes)) {
      return problem(c, "unauthenticated", "The snapshot's signature does not match any key in PUBLIC_KEY");
    }
    const { epoch, version, atMs, base, removed, ...snapshot } = JSON.parse(new TextDecoder().decode(bytes));
    const ageMs = Date.now() - atMs;
    if (!(Math.abs(ageMs) <= CLOCK_SKEW_MS_MAX)) {
      return problem(c, "expired", `The snapshot's age is ${ageMs} ms; the limit is ±${CLOCK_SKEW_MS_MAX} ms`);
    }
    if (base !== undefined) {
      const view = await store.read("strong");
      if (view === null || view.version !== base) {
        return problem(
          c,
          "unknown_base",
          `The delta is based on version ${base}, but the stored version is ${view?.version ?? "none"}`,
        );
      }
      snapshot.topics = applyDelta(view.snapshot, snapshot.topics, removed);
    }
    const newest = await store.write({ epoch, version, atMs }, JSON.stringify(snapshot));
    if (newest === null) return c.body(null, 204);
    const detail = `Version ${version} of epoch ${epoch} is not newer than ${newest.version} of epoch ${newest.epoch}`;
    return problem(c, "stale_version", detail, { version: newest.version });
  });

  app.get("/openapi.json", (c) => c.json(OPENAPI));
  if (readToken !== undefined) app.use("/v1/*", bearerAuth({ token: readToken }));

  /** Registers a GET route served from the stored snapshot: 503 if it is stale, 304 if the client's ETag matches. */
  const get = (path: string, respond: (c: Context, snapshot: Snapshot) => object | Response): void => {
    app.get(path, async (c) => {
      // An eventually consistent read may lag slightly. The Log-Age-Ms header reports the age of the snapshot.
      const view: View | null = await store.read("eventual");
      const ageMs = view === null ? Infinity : Math.max(0, Date.now() - view.atMs);
      if (view === null || ageMs > ageMsMax) {
        const reason = view === null ? "No snapshot has been received yet" : `The metadata is ${ageMs} ms old`;
        return problem(c, "stale_metadata", `${reason}; the limit is ${ageMsMax} ms`, { ageMsMax });
      }
      const result = respond(c, view.snapshot);
      if (result instanceof Response) return result;
      const etag = `"${view.tag}"`;
      c.header("etag", etag);
      c.header("cache-control", `${readToken === undefined ? "public" : "private"}, max-age=1`);
      c.header("log-age-ms", String(ageMs));
      const known = c.req.header("if-none-match")?.split(",").map((tag) => tag.trim().replace(/^W\//, "")) ?? [];
      return known.includes(etag) || known.includes("*") ? c.body(null, 304) : c.json(result);
    });
  };

  get("/v1/cluster", (_c, { clusterId, controller, nodes }) => ({ clusterId, controller, nodes }));
  get("/v1/topics", (_c, { topics }) => ({
    topics: topics.map(({ name, topicId, leaders }) => ({ name, topicId, partitions: leaders.length })),
  }));
  get("/v1/topics/:topic", (c, snapshot) => {
    const topic = topicOf(snapshot, c.req.param("topic"));
    if (topic === undefined) return problem(c, "unknown_topic", `Topic ${c.req.param("topic")} does not exist`);
    const { name, topicId, leaders } = topic;
    return { name, topicId, partitions: leaders.map((leader, partition) => ({ partition, leader })) };
  });
  get("/v1/route", (c, snapshot) => {
    const { topic: name, key } = c.req.query();
    if (name === undefined) return problem(c, "invalid_parameter", "The query parameter topic is required");
    const topic = topicOf(snapshot, name);
    if (topic === undefined) return problem(c, "unknown_topic", `Topic ${name} does not exist`);
    // Only the murmur2 partitioner can be computed here. Without a partition, any node accepts the record.
    const isHashed = key !== undefined && snapshot.partitioner === "murmur2";
    const partition = isHashed ? partitionOf(key, topic.leaders.length) : null;
    const leader = partition === null ? snapshot.controller : topic.leaders[partition]!;
    // During an election, route to another node, which forwards the record to the new leader.
    const http = (snapshot.nodes.find(({ id }) => id === leader) ?? snapshot.nodes[0])?.http ?? null;
    const path = `/v1/topics/${topic.name}/records${partition === null ? "" : `?partition=${partition}`}`;
    return { topic: topic.name, partition, leader, url: http === null ? null : http + path };
  });

  app.notFound((c) => problem(c, "unknown_route", `No route matches ${c.req.path}`));
  app.onError((error, c) => {
    // Hono's bearerAuth middleware throws an HTTPException if the token is missing or differs from READ_TOKEN.
    if ("getResponse" in error) {
      return problem(c, "unauthenticated", "Reads require the bearer token configured in READ_TOKEN");
    }
    console.error(error);
    return problem(c, "internal", "See the app's log for details");
  });
  return app;
}

/** Applies a delta to a snapshot's topics. The result is sorted by name, as in a full snapshot. */
function applyDelta({ topics }: Snapshot, changed: Snapshot["topics"], removed: string[]): Snapshot["topics"] {
  const byName = new Map([...topics, ...changed].map((topic) => [topic.name, topic]));
  for (const name of removed) byName.delete(name);
  return [...byName.values()].sort((left, right) => left.name < right.name ? -1 : 1);
}

function topicOf(snapshot: Snapshot, name: string | undefined): Snapshot["topics"][number] | undefined {
  return snapshot.topics.find((topic) => topic.name === name);
}
