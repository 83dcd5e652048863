/** What every runtime with `fetch` has: browsers, Workers, Deno, Bun, Node.js. */
import type { ClientPlatform } from "../../src/client/http/transport.ts";

/** The globals are looked up at each call: Workers refuse a `fetch` that has lost its global, and tests replace them. */
export const webWorld: ClientPlatform = {
  fetch: (url, init) => fetch(url, init),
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
