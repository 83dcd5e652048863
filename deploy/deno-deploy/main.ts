/**
 * The metadata API: serves a copy of the cluster's metadata (topics and partition leaders) close to clients, on Deno
 * Deploy or any host with Deno. The controller pushes snapshots (`--metadata-push`), Deno KV stores them, and every
 * isolate serves reads from there. See docs/metadata-api.md for the setup.
 */
import { createApp } from "./app.ts";
import { importPublicKeys } from "./signature.ts";
import { SnapshotStore } from "./snapshot_store.ts";

const { env } = Deno;
/** Metadata older than this is considered stale. The controller refreshes it every ten seconds. */
const AGE_SECONDS_MAX = 60;

const app = createApp({
  // Without KV_PATH, this opens the platform's database on Deno Deploy, and Deno's default database file elsewhere.
  store: new SnapshotStore(await Deno.openKv(env.get("KV_PATH"))),
  publicKeys: await importPublicKeys(env.get("PUBLIC_KEY") ?? ""),
  readToken: env.get("READ_TOKEN"),
  ageMsMax: Number(env.get("MAX_AGE_SECONDS") ?? AGE_SECONDS_MAX) * 1_000,
});
Deno.serve({ port: Number(env.get("PORT") ?? 8000), hostname: env.get("HOST") ?? "0.0.0.0" }, app.fetch);
