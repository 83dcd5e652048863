/**
 * Verifies the routes of `deploy/deno-deploy` on an in-memory store. The `metadata_api` interop suite uses real
 * processes.
 */
import assert from "node:assert/strict";
import { generateKeyPairSync, sign } from "node:crypto";
import { test } from "node:test";
import { murmur2Partition } from "../../src/partitions/produce/partitioner.ts";
import { MemoryKv } from "./memory_kv.ts";

// deno-lint-ignore no-explicit-any
type Json = any;

/** Imports dynamically, because the directory needs Deno's types, which this project's type check does not include. */
const load = (name: string): Promise<Json> =>
  import(new URL(`../../deploy/deno-deploy/${name}.ts`, import.meta.url).href);
const [{ createApp }, { importPublicKeys }, { SnapshotStore }, { OPENAPI }, { partitionOf }] = await Promise.all(
  ["app", "signature", "snapshot_store", "openapi", "murmur2"].map(load),
);

const { publicKey, privateKey } = generateKeyPairSync("ed25519");
/** Two keys, as during secret rotation. */
const PUBLIC_KEYS = [generateKeyPairSync("ed25519").publicKey, publicKey].map((key) => key.export({ format: "jwk" }).x);

const METADATA = {
  epoch: 1,
  clusterId: "c",
  controller: 1,
  partitioner: "murmur2",
  nodes: [
    { id: 1, host: "a", port: 9092, http: "https://a.example" },
    { id: 2, host: "b", port: 9092, http: "https://b.example" },
  ],
  topics: [{ name: "orders", topicId: "t1", leaders: [1, 2, 2] }],
};

interface Api {
  readonly kv: MemoryKv;
  get(path: string, headers?: Record<string, string>): Promise<Response>;
  json(path: string): Promise<Json>;
  push(snapshot: object, key?: typeof privateKey): Promise<[status: number, code: string | undefined]>;
}

async function openApi(options: Json = {}, kv = new MemoryKv()): Promise<Api> {
  const app = createApp({
    store: new SnapshotStore(kv),
    publicKeys: await importPublicKeys(PUBLIC_KEYS.join()),
    ageMsMax: 60_000,
    ...options,
  });
  const get = async (path: string, headers: Record<string, string> = {}) => await app.request(path, { headers });
  return {
    kv,
    get,
    json: async (path) => await (await get(path)).json(),
    async push(snapshot, key = privateKey) {
      const body = JSON.stringify(snapshot);
      const signature = sign(null, new TextEncoder().encode(body), key).toString("base64");
      const headers = { "sentinel-signature": signature };
      const response: Response = await app.request("/v1/metadata", { method: "PUT", body, headers });
      return [response.status, response.status === 204 ? undefined : (await response.json()).code];
    },
  };
}

test("metadata API serves the pushed metadata with an ETag that changes only with the content", async () => {
  const api = await openApi();
  assert.equal((await api.json("/v1/cluster")).code, "stale_metadata");
  assert.deepEqual(await api.push({ version: 1, atMs: Date.now(), ...METADATA }), [204, undefined]);
  const { clusterId, controller, nodes } = METADATA;
  assert.deepEqual(await api.json("/v1/cluster"), { clusterId, controller, nodes });
  assert.deepEqual(await api.json("/v1/topics"), { topics: [{ name: "orders", topicId: "t1", partitions: 3 }] });
  assert.deepEqual((await api.json("/v1/topics/orders")).partitions[2], { partition: 2, leader: 2 });
  assert.equal((await api.json("/v1/topics/nothing")).code, "unknown_topic");
  assert.equal((await api.json("/v1/nothing")).code, "unknown_route");
  const partition = murmur2Partition(new TextEncoder().encode("u1"), 3);
  const leader = [1, 2, 2][partition]!;
  const url = `https://${leader === 1 ? "a" : "b"}.example/v1/topics/orders/records?partition=${partition}`;
  assert.deepEqual(await api.json("/v1/route?topic=orders&key=u1"), { topic: "orders", partition, leader, url });
  assert.equal((await api.json("/v1/route?topic=orders")).url, "https://a.example/v1/topics/orders/records");

  const etag = (await api.get("/v1/cluster")).headers.get("etag")!;
  assert.deepEqual(await api.push({ version: 2, atMs: Date.now(), ...METADATA }), [204, undefined]);
  const unchanged = await api.get("/v1/cluster", { "if-none-match": etag });
  assert.deepEqual([unchanged.status, await unchanged.text()], [304, ""]);
  assert.deepEqual(await api.push({ version: 3, atMs: Date.now(), ...METADATA, controller: 2 }), [204, undefined]);
  const changed = await api.get("/v1/cluster", { "if-none-match": etag });
  assert.deepEqual([changed.status, (await changed.json()).controller], [200, 2]);
});

test("metadata API rejects forged, replayed, stale and expired snapshots without changing state", async () => {
  const api = await openApi();
  const first = { version: 5, atMs: Date.now(), ...METADATA };
  assert.deepEqual(await api.push(first), [204, undefined]);
  const evil = { ...first, version: 9, controller: 66 };
  assert.deepEqual(await api.push(evil, generateKeyPairSync("ed25519").privateKey), [401, "unauthenticated"]);
  assert.deepEqual(await api.push({ ...evil, version: 4 }), [409, "stale_version"]);
  assert.deepEqual(await api.push(first), [409, "stale_version"]);
  assert.deepEqual(await api.push({ ...evil, atMs: Date.now() - 61_000 }), [409, "expired"]);
  assert.deepEqual(await api.push({ ...evil, atMs: Date.now() + 120_000 }), [409, "expired"]);
  assert.deepEqual(await api.push({ ...evil, atMs: undefined }), [409, "expired"]);
  assert.equal((await api.json("/v1/cluster")).controller, 1);
});

test("metadata API returns 503 for stale metadata and requires the read token if one is set", async () => {
  const old = await openApi({ ageMsMax: 1_000 });
  await old.push({ version: 1, atMs: Date.now() - 1_001, ...METADATA });
  const response = await old.get("/v1/topics");
  assert.deepEqual([response.status, response.headers.get("retry-after")], [503, "5"]);
  const closed = await openApi({ readToken: "secret" });
  await closed.push({ version: 1, atMs: Date.now(), ...METADATA });
  for (const headers of [{}, { authorization: "Bearer wrong" }] as Record<string, string>[]) {
    assert.equal((await closed.get("/v1/cluster", headers)).status, 401);
  }
  const open = await closed.get("/v1/cluster", { authorization: "Bearer secret" });
  assert.deepEqual([open.status, open.headers.get("cache-control")], [200, "private, max-age=1"]);
});

test("SnapshotStore chunks large snapshots and keeps only the newest of concurrent pushes", async () => {
  const api = await openApi();
  const other = await openApi({}, api.kv);
  const topics = (count: number) =>
    Array.from({ length: count }, (_, at) => ({ name: `topic-${at}`, topicId: `id-${at}`, leaders: [1] }));
  await Promise.all(Array.from({ length: 10 }, (_, at) => {
    const snapshot = { version: at + 1, atMs: Date.now(), ...METADATA, topics: topics(3_000 + at) };
    return (at % 2 === 0 ? api : other).push(snapshot);
  }));
  for (const { json } of [api, other]) assert.equal((await json("/v1/topics")).topics.length, 3_009);
  const kept = [...api.kv.keys()].filter((key) => key.includes("text"));
  assert.ok(kept.length > 1 && kept.every((key) => key.startsWith('["text","10 ')), kept.join());
});

test("metadata API's OpenAPI document matches its routes, and its partitioner matches the broker's", async () => {
  const app = createApp({ store: null, publicKeys: [], ageMsMax: 0 });
  const routes: string[] = app.routes.map(({ path }: { path: string }) => path.replace(/:(\w+)/g, "{$1}"));
  const described = Object.keys(OPENAPI.paths);
  assert.deepEqual([...new Set(routes)].filter((path) => path !== "/openapi.json").toSorted(), described.toSorted());
  for (const key of ["", "a", "ab", "abc", "abcd", "u1", "Grüße", "a much longer key 0123456789"]) {
    assert.equal(partitionOf(key, 1_000_003), murmur2Partition(new TextEncoder().encode(key), 1_000_003), key);
  }
});

test("SnapshotStore accepts a snapshot once and retains it when two isolates receive it concurrently", async () => {
  const api = await openApi();
  const other = await openApi({}, api.kv);
  const snapshot = { version: 1, atMs: Date.now(), ...METADATA };
  // Make both isolates read the head before either replaces it.
  const { promise: bothWrite, resolve } = Promise.withResolvers<void>();
  const set = api.kv.set.bind(api.kv);
  let writers = 0;
  api.kv.set = async (key, value) => {
    if (++writers === 2) resolve();
    await bothWrite;
    await set(key, value);
  };
  const responses = await Promise.all([api.push(snapshot), other.push(snapshot)]);
  assert.deepEqual(responses.map(([status]) => status).toSorted(), [204, 409]);
  assert.equal((await api.json("/v1/cluster")).controller, 1);
});

test("metadata API applies a delta only to its base version, with the same result as a full snapshot", async () => {
  const api = await openApi();
  const push = (version: number, more: object) => api.push({ version, atMs: Date.now(), ...METADATA, ...more });
  const [a, b, c] = ["a", "b", "c"].map((name) => ({ name, topicId: name, leaders: [-1] }));
  const change = { base: 1, topics: [a], removed: ["c"] };
  assert.deepEqual(await push(2, change), [409, "unknown_base"]);
  await push(1, { topics: [b, c] });
  assert.deepEqual(await push(2, change), [204, undefined]);
  assert.deepEqual(await push(2, change), [409, "unknown_base"]);
  const etag = (await api.get("/v1/topics")).headers.get("etag")!;
  assert.deepEqual(await push(3, { topics: [a, b] }), [204, undefined]);
  assert.equal((await api.get("/v1/topics", { "if-none-match": etag })).status, 304);
  const { leader, url } = await api.json("/v1/route?topic=a&key=k");
  assert.deepEqual([leader, url], [-1, "https://a.example/v1/topics/a/records?partition=0"]);
});

test("SnapshotStore prefers the higher controller epoch regardless of timestamps, for up to a minute", async () => {
  const api = await openApi();
  const nowMs = Date.now();
  const push = async (epoch: number, version: number, laterMs: number) =>
    (await api.push({ ...METADATA, epoch, version, atMs: nowMs + laterMs }))[0];
  assert.deepEqual([await push(1, 50, 0), await push(2, 40, -1_000), await push(1, 60, 1_000)], [204, 204, 409]);
  assert.deepEqual([await push(0, 70, 59_500), await push(2, 40, -1_000)], [204, 409]);
});
