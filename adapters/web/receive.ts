import type { Job, PushHandler, ReceiveOptions } from "../../src/client/http/client_interface.ts";
import { createReceiver, type ReceiverPlatform } from "../../src/client/http/receive.ts";

const HMAC = { name: "HMAC", hash: "SHA-256" };
type Bytes = Uint8Array<ArrayBuffer>;

const platform: ReceiverPlatform = {
  nowMs: () => Date.now(),
  async verifyHmac(key, signature, message) {
    const imported = await crypto.subtle.importKey("raw", key as Bytes, HMAC, false, ["verify"]);
    return await crypto.subtle.verify(HMAC, imported, signature as Bytes, message as Bytes);
  },
  logError: (error) => console.error(error),
};

/**
 * Creates the HTTP handler for a push subscription. It verifies the request's Standard Webhooks signature, calls
 * `handler` for each job, and reports the results to the broker. A request without a valid signature gets status 401.
 *
 * @param handler Return to acknowledge the job, or throw to retry it. `env` is the second argument of the HTTP handler,
 * which holds the bindings on Cloudflare Workers.
 * @throws {ClientError} If the secret is missing or malformed. If `secret` is a function, each request throws instead.
 *
 * @example
 * ```ts
 * import { receive } from "@sentinel-log/broker";
 *
 * const handler = receive((job) => console.log(job.data), { secret: () => process.env.PUSH_SECRET });
 * export const POST = handler; // Next.js
 * export default { fetch: handler }; // Workers, Deno, Bun
 * ```
 */
export function receive<Data = unknown, Env = unknown>(
  handler: (job: Job<Data>, env: Env) => unknown,
  options: ReceiveOptions<Env>,
): PushHandler<Env> {
  return createReceiver(handler, options, platform);
}
