/**
 * Appends each webhook to a topic, and responds once the broker has acknowledged it. The delivery id is the record's
 * `dedupId`, so a retry is not stored again, although it has a new timestamp and signature.
 * The body and signature headers are stored unchanged, so that
 * consumers can verify the signature.
 */
import { env } from "node:process";
import { createClient } from "@sentinel-log/broker";

const log = createClient(env["SENTINEL_URL"]!, { token: env["SENTINEL_TOKEN"] });
const STORED_HEADERS = ["content-type", "webhook-id", "webhook-timestamp", "webhook-signature", "x-hub-signature-256"];

export default {
  async fetch(request: Request): Promise<Response> {
    if (request.method !== "POST") return new Response("POST an event\n", { status: 405, headers: { allow: "POST" } });
    const value = new Uint8Array(await request.arrayBuffer());
    const headers = [...request.headers].filter(([name]) => STORED_HEADERS.includes(name));
    const dedupId = request.headers.get("webhook-id") ?? request.headers.get("x-github-delivery") ?? undefined;
    const metadata = await log.produce("events", { value, headers, dedupId });
    return Response.json(metadata, { status: 202 });
  },
};
