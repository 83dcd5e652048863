/**
 * Serves a compacted topic as a key-value table: `GET /u1` returns the latest value of the key `u1`. The client caches
 * records and revalidates them, so the broker resends a record only if it has changed.
 */
import { env } from "node:process";
import { ClientError, createClient } from "@sentinel-log/broker";

const users = createClient(env["SENTINEL_URL"]!, { token: env["SENTINEL_TOKEN"] }).table("users");

export default {
  async fetch(request: Request): Promise<Response> {
    const row = await users.get(decodeURIComponent(new URL(request.url).pathname.slice(1))).catch((error) => {
      if (error instanceof ClientError && error.code === "unknown_topic") return null;
      throw error;
    });
    if (row === null || row.value === null) return new Response("not found\n", { status: 404 });
    return new Response(row.text(), { headers: { "log-offset": String(row.offset) } });
  },
};
