/**
 * Where is which topic? A copy of a broker's metadata near its callers, on Deno Deploy or any machine with Deno. The broker
 * sends it (`--metadata-push`), Deno KV keeps it, every isolate answers from it. docs/metadata-api.md has the steps.
 */
import { createApp } from "./app.ts";
import { importPublicKeys } from "./signature.ts";
import { SnapshotStore } from "./snapshot_store.ts";

const { env } = Deno;
/** A view that nobody has confirmed for so long may be wrong. The broker confirms it every ten seconds. */
const AGE_SECONDS_MAX = 60;

const app = createApp({
  // Without a path it is the platform's own, or on another machine a file of Deno's.
  store: new SnapshotStore(await Deno.openKv(env.get("KV_PATH"))),
  publicKeys: await importPublicKeys(env.get("PUBLIC_KEY") ?? ""),
  readToken: env.get("READ_TOKEN"),
  ageMsMax: Number(env.get("MAX_AGE_SECONDS") ?? AGE_SECONDS_MAX) * 1_000,
});
Deno.serve({ port: Number(env.get("PORT") ?? 8000), hostname: env.get("HOST") ?? "0.0.0.0" }, app.fetch);
