/** Conformance suite for the timeouts of `HttpServer`. The scenarios wait in real time, so they run concurrently. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { HttpServer } from "../../src/platform/http_server.ts";
import { HANG_MS_MAX } from "../test_timeout.ts";
import { echo, type Handler, runScenario, type Scenario, type ServedTls } from "./http_server.ts";
import { GET, postHead, type RawClient } from "./raw_client.ts";

const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

const waitThenRespond: Handler = async (_, context) => {
  context.keepOpen();
  await sleep(4_000);
  return new Response("waited");
};

/** Sends one chunk every 700 ms. */
const countdown: Handler = (_, context) => {
  context.keepOpen();
  let left = 5;
  const encoder = new TextEncoder();
  return new Response(
    new ReadableStream({
      async pull(controller) {
        await sleep(700);
        if (left === 0) controller.close();
        else controller.enqueue(encoder.encode(`event ${left--}\n`));
      },
    }),
    { headers: { "content-type": "text/event-stream" } },
  );
};

/** Sends one chunk, then idles for longer than the stall timeout. An idle stream must not count as stalled. */
const quietStream: Handler = (_, context) => {
  context.keepOpen();
  const texts = ["first", "second"];
  return new Response(
    new ReadableStream({
      async pull(controller) {
        if (texts.length === 1) await sleep(5_000);
        const text = texts.shift();
        if (text === undefined) controller.close();
        else controller.enqueue(new TextEncoder().encode(text));
      },
    }),
  );
};

function stalledReader(): Scenario {
  let whenCancelled: () => void = () => {};
  const cancelled = new Promise<void>((resolve) => whenCancelled = resolve);
  return {
    title: "a stream is aborted if the client stops reading",
    handler: (_, context) => {
      context.keepOpen();
      return new Response(
        new ReadableStream({
          pull: (controller) => controller.enqueue(new Uint8Array(64 * 1024)),
          cancel: () => whenCancelled(),
        }),
      );
    },
    run: async (connect, listener) => {
      const client = connect();
      client.pause();
      client.send(GET);
      await cancelled;
      while (listener.openRequests() > 0) await sleep(10);
    },
  };
}

/** The response is larger than the kernel's socket buffers. */
function stalledLargeResponse(): Scenario {
  // Polling `openRequests` for the start could miss the whole request on a busy machine.
  const started = Promise.withResolvers<void>();
  return {
    title: "a large long-poll response is aborted if the client stops reading",
    handler: (_, context) => {
      context.keepOpen();
      started.resolve();
      return new Response(new Uint8Array(24 * 1024 * 1024));
    },
    run: async (connect, listener) => {
      const client = connect();
      client.pause();
      client.send(GET);
      await started.promise;
      while (listener.openRequests() > 0) await sleep(10);
      client.resume();
      await client.closed;
      assert.ok(client.text.length < 24 * 1024 * 1024);
    },
    // Only the stall timeout can end the request.
    options: { idleMsMax: 250_000 },
  };
}

/** Reads every 300 ms, for longer in total than the stall timeout. The timeout leaves a margin for a loaded machine. */
const slowReader: Scenario = {
  title: "a slow client that keeps reading is not disconnected",
  options: { writeStallMsMax: 2_000 },
  handler: (_, context) => {
    context.keepOpen();
    return new Response(new Uint8Array(24 * 1024 * 1024));
  },
  run: async (connect) => {
    const client = connect();
    client.send(GET);
    const wantedChars = 24 * 1024 * 1024;
    while (client.text.length < wantedChars && !client.isClosed) {
      client.pause();
      await sleep(300);
      client.resume();
      await client.untilChars(client.text.length + 2 * 1024 * 1024, wantedChars);
    }
    assert.ok(client.text.length >= wantedChars, `closed after ${client.text.length} bytes`);
  },
};

/** Creates fresh scenarios for each server, because some are stateful. */
const scenarios = (): readonly Scenario[] => [
  {
    title: "slow headers and idle connections time out",
    handler: echo,
    run: async (connect) => {
      const [slow, idle, used] = [connect(), connect(), connect()];
      slow.send("GET / HTTP/1.1\r\nHost: a\r\n");
      const drip = setInterval(() => slow.send("X-A: b\r\n"), 200);
      used.send(GET);
      await Promise.all([slow.closed, idle.closed, used.closed]);
      clearInterval(drip);
      assert.equal(used.status, 200);
      assert.ok(slow.status === 0 || slow.status === 408 || slow.status === 400, slow.text);
    },
  },
  {
    title: "an incomplete body of any size times out",
    handler: echo,
    run: async (connect) => {
      const started = Date.now();
      const clients = ["Content-Length: 10", "Content-Length: 100000", "Transfer-Encoding: chunked"].map((header) => {
        const client = connect();
        client.send(postHead(header));
        client.send("1");
        return client;
      });
      await Promise.all(clients.map((client) => client.closed));
      for (const client of clients) assert.ok(client.status === 0 || client.status >= 400, client.text);
      assert.ok(Date.now() - started >= 900, "closed before the timeout");
    },
  },
  {
    title: "a slowly sent body times out",
    handler: echo,
    run: async (connect) => {
      const clients = ["Content-Length: 1000", "Content-Length: 100000"].map((header) => {
        const client = connect();
        client.send(postHead(header));
        return client;
      });
      const drip = setInterval(() => clients.forEach((client) => client.send("x")), 200);
      await Promise.all(clients.map((client) => client.closed));
      clearInterval(drip);
      for (const client of clients) assert.ok(client.status === 0 || client.status >= 400, client.text);
    },
  },
  {
    title: "a keepOpen request outlives the idle timeout",
    handler: waitThenRespond,
    run: async (connect) => {
      const client = connect();
      client.send(GET);
      await client.until("waited");
      client.send(GET);
      await client.until("waited", 2);
      // The idle timeout applies again afterward.
      await client.closed;
    },
    options: { idleMsMax: 1_000 },
  },
  {
    title: "a request without keepOpen times out",
    handler: () => new Promise(() => {}),
    run: async (connect) => {
      const client = connect();
      client.send(GET);
      await client.closed;
      assert.equal(client.text, "");
    },
    options: { idleMsMax: 1_000 },
  },
  {
    title: "stream chunks are sent as they are produced, however slowly",
    handler: countdown,
    run: async (connect) => {
      const client = connect();
      client.send(GET);
      await client.until("event 5");
      assert.ok(!client.text.includes("event 4"), "parts were held back");
      await client.until("event 1");
      await client.until("\r\n0\r\n\r\n");
    },
    options: { idleMsMax: 1_000 },
  },
  {
    title: "a stream may idle for longer than the stall timeout",
    handler: quietStream,
    run: async (connect) => {
      const client = connect();
      client.send(GET);
      await client.until("second");
    },
    options: { idleMsMax: 1_000 },
  },
  {
    title: "an idle keep-alive connection is not closed early",
    handler: echo,
    run: async (connect) => {
      const clients: RawClient[] = [];
      const idleMs: number[] = [];
      // Some servers check for idle connections every few seconds. One of these goes idle just before a check.
      for (let count = 0; count < 8; count++) {
        const client = connect();
        clients.push(client);
        // Measure from before the request, because a busy machine may deliver the response long after it was sent.
        const idleSince = performance.now();
        client.send(GET);
        await client.until(`"path":"/a"`);
        void client.closed.then(() => idleMs.push(performance.now() - idleSince));
        await sleep(500);
      }
      await Promise.all(clients.map((client) => client.closed));
      assert.ok(Math.min(...idleMs) >= 5_000, `closed after ${idleMs.map(Math.round).join(", ")} ms`);
    },
    options: { idleMsMax: 5_000 },
  },
  {
    title: "after a long poll, the connection has the idle timeout and not the stall timeout",
    handler: (_, context) => {
      context.keepOpen();
      return new Response("polled");
    },
    run: async (connect) => {
      const client = connect();
      const startMs = performance.now();
      client.send(GET);
      await client.until("polled");
      await client.closed;
      const idleMs = performance.now() - startMs;
      assert.ok(idleMs >= 9_000, `closed after ${Math.round(idleMs)} ms`);
    },
    options: { idleMsMax: 9_000 },
  },
  stalledReader(),
  stalledLargeResponse(),
  slowReader,
];

/** A server to run the scenarios against, over HTTPS if `tls` is set. */
export interface TimedServer {
  readonly name: string;
  readonly httpServer: HttpServer;
  readonly tls?: ServedTls;
}

/** Runs all scenarios in one test, so that their waits overlap. */
export function describeHttpServerTimes(servers: readonly TimedServer[]): void {
  const names = servers.map(({ name }) => name).join(" and ");
  test(`${names}: ${scenarios().map(({ title }) => title).join("; ")}`, { timeout: HANG_MS_MAX }, async () => {
    const failures: Error[] = [];
    const runs = servers.flatMap((server) => scenarios().map((scenario) => ({ ...server, scenario })));
    await Promise.all(runs.map(async ({ name, httpServer, tls, scenario }) => {
      try {
        await runScenario(httpServer, scenario, tls);
      } catch (thrown) {
        failures.push(new Error(`${name}, ${scenario.title}: ${thrown}`, { cause: thrown }));
      }
    }));
    assert.deepEqual(failures, []);
  });
}
