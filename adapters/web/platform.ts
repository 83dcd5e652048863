/** The client's platform for any runtime with `fetch`: browsers, Cloudflare Workers, Deno, Bun and Node.js. */
import type { ClientPlatform } from "../../src/client/http/transport.ts";

/** Looks up the globals on each call, because Workers reject an unbound `fetch` and tests replace globals. */
export const webPlatform: ClientPlatform = {
  fetch: (url, init) => fetch(url, init),
  logError: (message, error) => console.error(message, error),
  clock: {
    nowMs: () => Date.now(),
    monotonicMs: () => performance.now(),
    after(delayMs, run) {
      const timer = setTimeout(run, delayMs);
      return () => clearTimeout(timer);
    },
  },
  random: {
    fill: (into) => void crypto.getRandomValues(into as Uint8Array<ArrayBuffer>),
    uint32: () => crypto.getRandomValues(new Uint32Array(1))[0]!,
  },
};
