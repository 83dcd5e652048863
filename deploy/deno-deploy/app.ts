/** The routes. Answers have the shapes of the broker's own API, so that its clients can ask here too. */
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
  /** Reading is open without one. */
  readonly readToken?: string | undefined;
  readonly ageMsMax: number;
}

/** 100,000 topics of one partition. */
const SNAPSHOT_BYTES_MAX = 16 * 1024 * 1024;
/** A signed snapshot that is older was kept by somebody and sent again, or the clocks differ. */
const CLOCK_MS_MAX = 60_000;

const FAULTS = {
  unauthenticated: [401, "Credentials are missing or wrong"],
  unknown_topic: [404, "The topic does not exist"],
  unknown_route: [404, "There is no such resource"],
  stale_version: [409, "A newer snapshot is here already"],
  unknown_base: [409, "The changes are of another version than the one that is here"],
  expired: [409, "The snapshot was signed too long ago"],
  too_large: [413, "The snapshot is too large"],
  invalid_parameter: [422, "A parameter is not valid"],
  internal: [500, "The metadata API failed"],
  stale_metadata: [503, "The broker has not confirmed its metadata for too long"],
} as const;

function problem(c: Context, code: keyof typeof FAULTS, detail: string, facts: Record<string, unknown> = {}): Response {
  const [status, title] = FAULTS[code];
  const retryable = status === 503;
  const body = { ...facts, type: `urn:sentinel:problem:${code}`, title, status, detail, code, retryable };
  return c.json(body, status, {
    "content-type": "application/problem+json",
    "cache-control": "no-store",
    ...(retryable ? { "retry-after": "5" } : {}),
  });
}

export function createApp({ store, publicKeys, readToken, ageMsMax }: AppOptions): Hono {
  const app = new Hono();
  const onError = (c: Context): Response =>
    problem(c, "too_large", `A snapshot has up to ${SNAPSHOT_BYTES_MAX} bytes`, { limit: SNAPSHOT_BYTES_MAX });

  app.put("/v1/metadata", bodyLimit({ maxSize: SNAPSHOT_BYTES_MAX, onError }), async (c) => {
    const bytes = new Uint8Array(await c.req.arrayBuffer());
    const signature = c.req.header("sentinel-signature") ?? "";
    if (!await isSigned(publicKeys, signature, bytes)) {
      return problem(c, "unauthenticated", "The snapshot is not signed with the key of this broker");
    }
    const { epoch, version, atMs, base, removed, ...snapshot } = JSON.parse(new TextDecoder().decode(bytes));
    const ageMs = Date.now() - atMs;
    if (!(Math.abs(ageMs) <= CLOCK_MS_MAX)) {
      return problem(c, "expired", `The snapshot is ${ageMs} ms old by the clock here, and may be ${CLOCK_MS_MAX}`);
    }
    if (base !== undefined) {
      const view = await store.read("strong");
      if (view === null || view.version !== base) {
        return problem(c, "unknown_base", `The changes are of version ${base}; here is ${view?.version ?? "none"}`);
      }
      snapshot.topics = changedTopics(view.snapshot, snapshot.topics, removed);
    }
    const newest = await store.write({ epoch, version, atMs }, JSON.stringify(snapshot));
    if (newest === null) return c.body(null, 204);
    const detail = `Version ${version} of epoch ${epoch} is not newer than ${newest.version} of epoch ${newest.epoch}`;
    return problem(c, "stale_version", detail, { version: newest.version });
  });

  app.get("/openapi.json", (c) => c.json(OPENAPI));
  if (readToken !== undefined) app.use("/v1/*", bearerAuth({ token: readToken }));

  /** Answers out of the view, unless it is too old or the caller has the same. */
  const get = (path: string, answer: (c: Context, snapshot: Snapshot) => object | Response): void => {
    app.get(path, async (c) => {
      // A copy near by may be some moments old, which the caller is told as the view's age.
      const view: View | null = await store.read("eventual");
      const ageMs = view === null ? Infinity : Math.max(0, Date.now() - view.atMs);
      if (view === null || ageMs > ageMsMax) {
        const what = view === null ? "No snapshot has come yet" : `The metadata are ${ageMs} ms old`;
        return problem(c, "stale_metadata", `${what}; the limit is ${ageMsMax} ms`, { ageMsMax });
      }
      const answered = answer(c, view.snapshot);
      if (answered instanceof Response) return answered;
      const etag = `"${view.tag}"`;
      c.header("etag", etag);
      c.header("cache-control", `${readToken === undefined ? "public" : "private"}, max-age=1`);
      c.header("log-age-ms", String(ageMs));
      const known = c.req.header("if-none-match")?.split(",").map((tag) => tag.trim().replace(/^W\//, "")) ?? [];
      return known.includes(etag) || known.includes("*") ? c.body(null, 304) : c.json(answered);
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
    if (name === undefined) return problem(c, "invalid_parameter", "Parameter topic is missing");
    const topic = topicOf(snapshot, name);
    if (topic === undefined) return problem(c, "unknown_topic", `Topic ${name} does not exist`);
    // Only murmur2 is a function of the key that is known everywhere; without a partition any node takes the record.
    const isSpread = key !== undefined && snapshot.partitioner === "murmur2";
    const partition = isSpread ? partitionOf(key, topic.leaders.length) : null;
    const leader = partition === null ? snapshot.controller : topic.leaders[partition]!;
    // During an election another node takes the record, and passes it on to whoever wins.
    const http = (snapshot.nodes.find(({ id }) => id === leader) ?? snapshot.nodes[0])?.http ?? null;
    const path = `/v1/topics/${topic.name}/records${partition === null ? "" : `?partition=${partition}`}`;
    return { topic: topic.name, partition, leader, url: http === null ? null : http + path };
  });

  app.notFound((c) => problem(c, "unknown_route", `There is nothing at ${c.req.path}`));
  app.onError((error, c) => {
    // Hono's own refusals are answers: a missing or wrong READ_TOKEN.
    if ("getResponse" in error) return problem(c, "unauthenticated", "Reading needs the token that this app was given");
    console.error(error);
    return problem(c, "internal", "The log of this app says more");
  });
  return app;
}

/** Sorted by name, as in a snapshot. */
function changedTopics({ topics }: Snapshot, changed: Snapshot["topics"], removed: string[]): Snapshot["topics"] {
  const byName = new Map([...topics, ...changed].map((topic) => [topic.name, topic]));
  for (const name of removed) byName.delete(name);
  return [...byName.values()].sort((left, right) => left.name < right.name ? -1 : 1);
}

function topicOf(snapshot: Snapshot, name: string | undefined): Snapshot["topics"][number] | undefined {
  return snapshot.topics.find((topic) => topic.name === name);
}
