/**
 * Conformance suite for `HttpServer`. It uses raw sockets, because an HTTP library would not send most of these
 * requests.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SentinelError } from "../../src/base/errors.ts";
import type { HttpListener, HttpServer, HttpServerOptions, RequestContext } from "../../src/platform/http_server.ts";
import type { ServerIdentity } from "../../src/platform/tls.ts";
import { HANG_MS_MAX } from "../test_timeout.ts";
import { GET, postHead, RawClient } from "./raw_client.ts";

export interface ServedTls {
  readonly identity: () => ServerIdentity;
  /** The CAs that the clients trust. */
  readonly authorities: string;
}

export interface HttpServerUnderTest {
  readonly httpServer: HttpServer;
  /** Whether the server counts connections. A server that counts only requests responds with 503 at the limit. */
  readonly countsConnections: boolean;
  /** Runs the suite over HTTPS. */
  readonly tls?: ServedTls;
}

export const OPTIONS: HttpServerOptions = {
  headerMsMax: 1_000,
  idleMsMax: 2_000,
  headerBytesMax: 8 * 1024,
  bodyBytesMax: 256 * 1024,
  bodyMsMax: 1_000,
  writeStallMsMax: 1_000,
  connectionsMax: 100,
};

export type Handler = (request: Request, context: RequestContext) => Response | Promise<Response>;

/** Responds with the method, path and body size, or with the error code if reading the body fails. */
export const echo: Handler = async (request, context) => {
  try {
    const body = await context.readBody();
    return Response.json({ method: request.method, path: new URL(request.url).pathname, bodyBytes: body.length });
  } catch (thrown) {
    return Response.json({ code: thrown instanceof SentinelError ? thrown.code : String(thrown) }, { status: 400 });
  }
};

export interface Scenario {
  readonly title: string;
  readonly handler: Handler;
  readonly run: (connect: () => RawClient, listener: HttpListener) => Promise<void>;
  readonly options?: Partial<HttpServerOptions>;
}

/** Runs a scenario against its own server and cleans up afterward. */
export async function runScenario(httpServer: HttpServer, scenario: Scenario, tls?: ServedTls): Promise<void> {
  const listener = await httpServer.listen({ host: "127.0.0.1", port: 0 }, scenario.handler, {
    ...OPTIONS,
    ...scenario.options,
    ...(tls === undefined ? {} : { identity: tls.identity }),
  });
  const clients: RawClient[] = [];
  const connect = (): RawClient => {
    const client = new RawClient(listener.address.port, tls?.authorities);
    clients.push(client);
    return client;
  };
  try {
    await scenario.run(connect, listener);
  } finally {
    for (const client of clients) client.end();
    await listener.stop(0);
  }
}

export function describeHttpServer(name: string, server: HttpServerUnderTest): void {
  const scenario = (
    title: string,
    handler: Handler,
    run: Scenario["run"],
    options: Partial<HttpServerOptions> = {},
  ): void => {
    test(
      `${name}: ${title}`,
      { timeout: HANG_MS_MAX },
      () => runScenario(server.httpServer, { title, handler, run, options }, server.tls),
    );
  };

  const everyByte = Uint8Array.from({ length: 256 }, (_, byte) => byte);
  for (const length of [256, 64 * 1024]) {
    scenario(
      `a ${length}-byte binary response arrives unchanged`,
      () => new Response(Uint8Array.from({ length }, (_, at) => everyByte[at % 256]!)),
      async (connect) => {
        const client = connect();
        client.send(GET);
        await client.until("\r\n\r\n");
        const headChars = client.text.indexOf("\r\n\r\n") + 4;
        await client.untilChars(headChars + length, Infinity);
        const expected = String.fromCharCode(...everyByte).repeat(length / 256);
        assert.ok(client.text.slice(headChars) === expected, "the body differs");
      },
    );
  }

  scenario("a connection serves consecutive requests", echo, async (connect) => {
    const client = connect();
    client.send(GET);
    await client.until(`"path":"/a"`);
    client.send(`${postHead("Content-Length: 5")}hello`);
    await client.until(`"bodyBytes":5`);
    client.send(`${postHead("Transfer-Encoding: chunked")}3\r\nabc\r\n10;x=y\r\n0123456789abcdef\r\n0\r\n\r\n`);
    await client.until(`"bodyBytes":19`);
    client.send(GET + GET);
    await client.until(`"path":"/a"`, 3);
  });

  scenario("a request may arrive byte by byte", echo, async (connect) => {
    const client = connect();
    for (const character of `${postHead("Content-Length: 5")}hello`) {
      client.send(character);
      await new Promise((resolve) => setImmediate(resolve));
    }
    await client.until(`"bodyBytes":5`);
  });

  scenario("the handler receives the client's address", (_, context) => new Response(context.peer), async (connect) => {
    const client = connect();
    client.send(GET);
    await client.until("127.0.0.1:");
  });

  const early: Handler = () => new Response("no", { status: 413 });
  scenario(
    "a response sent before the body is read reaches the client, and the connection closes",
    early,
    async (connect) => {
      const client = connect();
      client.send(`${postHead("Content-Length: 200000")}${"x".repeat(100_000)}`);
      await client.closed;
      assert.match(client.text, /^HTTP\/1.1 413 .*connection: close.*no$/is);
    },
  );

  scenario("a client can finish sending a body that is too large, and gets the error", early, async (connect) => {
    const client = connect();
    const [chunk, count] = [new Uint8Array(64 * 1024), 16];
    client.send(postHead(`Content-Length: ${chunk.length * count}`));
    // Waiting between chunks gives an early reset time to arrive.
    for (let sent = 0; sent < count; sent++) {
      assert.equal(await client.sendMany(chunk, 1), 1);
      await new Promise((resolve) => setImmediate(resolve));
    }
    await client.closed;
    assert.equal(client.status, 413);
  });

  scenario("Expect: 100-continue gets an interim response before the body is sent", echo, async (connect) => {
    const client = connect();
    client.send(postHead("Content-Length: 2\r\nExpect: 100-continue"));
    await client.until("100 Continue\r\n\r\n");
    client.send("hi");
    await client.until(`"bodyBytes":2`);
  });

  scenario("trailers are skipped or rejected, never parsed as a request", echo, async (connect) => {
    const client = connect();
    client.send(`${postHead("Transfer-Encoding: chunked")}3\r\nabc\r\n0\r\nA: b\r\nC: d\r\n\r\n${GET}`);
    await Promise.race([client.until(`"path":"/a"`).catch(() => {}), client.closed]);
    // A server without trailer support may close the connection, but must not misinterpret them.
    const paths = client.text.match(/"path":"[^"]*"/g) ?? [];
    assert.deepEqual(paths, [`"path":"/b"`, `"path":"/a"`].slice(0, paths.length));
    assert.ok(client.isClosed || paths.length === 2, client.text);
  });

  const headerBack: Handler = (request) => new Response(null, { headers: { "x-a": request.headers.get("x-a")! } });
  scenario("header values keep their bytes above 127", headerBack, async (connect) => {
    const client = connect();
    client.send(
      Uint8Array.from("GET / HTTP/1.1\r\nHost: a\r\nX-A: \t \xe9 \t\r\n\r\n", (character) => character.charCodeAt(0)),
    );
    await client.until("\r\n\r\n");
    assert.match(client.text, /x-a: \xe9\r\n/i);
  });

  scenario("an HTTP/1.0 response is not chunked and closes the connection", () => {
    const parts = ["part", "part"].map((part) => new TextEncoder().encode(part));
    return new Response(
      new ReadableStream({
        async pull(controller) {
          await new Promise((resolve) => setImmediate(resolve));
          const part = parts.shift();
          if (part === undefined) controller.close();
          else controller.enqueue(part);
        },
      }),
    );
  }, async (connect) => {
    const client = connect();
    client.send("GET / HTTP/1.0\r\nHost: a\r\n\r\n");
    await client.closed;
    assert.match(client.text, /\r\n\r\npartpart$/);
  });

  scenario(
    "an HTTP/1.0 request without a Host, as in load balancer health checks, is served",
    echo,
    async (connect) => {
      const get = connect();
      get.send("GET /readyz?a=b HTTP/1.0\r\n\r\n");
      await get.closed;
      assert.equal(get.status, 200);
      assert.match(get.text, /"path":"\/readyz"/);
      const post = connect();
      post.send("POST /a HTTP/1.0\r\nContent-Length: 3\r\n\r\nabc");
      await post.closed;
      assert.match(post.text, /"bodyBytes":3/);
    },
  );

  const ambiguous: readonly (readonly [string, string])[] = [
    ["no Host", "GET / HTTP/1.1\r\n\r\n"],
    ["two Hosts", "GET / HTTP/1.1\r\nHost: a\r\nHost: b\r\n\r\n"],
    ["a length with chunked encoding", `${postHead("Content-Length: 5\r\nTransfer-Encoding: chunked")}0\r\n\r\n`],
    ["two lengths", `${postHead("Content-Length: 5\r\nContent-Length: 6")}hello!`],
    ["a negative length", postHead("Content-Length: -1")],
    ["a length with a sign", `${postHead("Content-Length: +5")}hello`],
    ["an unknown transfer encoding", `${postHead("Transfer-Encoding: xchunked")}0\r\n\r\n`],
    ["a space before the colon", "GET / HTTP/1.1\r\nHost: a\r\nX-A : b\r\n\r\n"],
    ["a header without a colon", "GET / HTTP/1.1\r\nHost: a\r\nnonsense\r\n\r\n"],
    ["a NUL in a value", "GET / HTTP/1.1\r\nHost: a\r\nX-A: b\0c\r\n\r\n"],
    ["no HTTP at all", "\x16\x03\x01\x02\0\x01\0\x01\xfc\x03\x03\r\n\r\n"],
    ["a head whose lines end with LF only", "GET / HTTP/1.1\nHost: a\n\n"],
    ["a line that ends with LF only", "GET / HTTP/1.1\r\nHost: a\nX-A: b\r\n\r\n"],
    ["a folded line", "GET / HTTP/1.1\r\nHost: a\r\nX-A: b\r\n c\r\n\r\n"],
    ["a bare CR in a value", "GET / HTTP/1.1\r\nHost: a\r\nX-A: b\rc\r\n\r\n"],
    ["a Host with a path", "GET / HTTP/1.1\r\nHost: a/b\r\n\r\n"],
    ["CONNECT", "CONNECT b:80 HTTP/1.1\r\nHost: b:80\r\n\r\n"],
    ["a space in the target", "GET /a b HTTP/1.1\r\nHost: a\r\n\r\n"],
  ];
  for (const [what, text] of ambiguous) {
    let calls = 0;
    scenario(`rejects ${what}`, () => new Response(String(++calls)), async (connect) => {
      calls = 0;
      const client = connect();
      client.send(new Uint8Array(Array.from(text, (character) => character.charCodeAt(0))));
      await client.closed;
      assert.equal(calls, 0, "the handler was called");
      assert.ok(client.text === "" || [400, 505].includes(client.status), client.text);
    });
  }

  scenario("rejects headers above the limit with 431 and accepts smaller ones", echo, async (connect) => {
    const [small, large, huge] = [connect(), connect(), connect()];
    const many = connect();
    const withHeader = (bytes: number): string =>
      `GET /a HTTP/1.1\r\nHost: localhost\r\nX-A: ${"a".repeat(bytes)}\r\n\r\n`;
    small.send(withHeader(7_000));
    large.send(withHeader(9_000));
    huge.send(withHeader(100_000));
    many.send(`GET /a HTTP/1.1\r\nHost: localhost\r\n${"X: y\r\n".repeat(3_000)}\r\n`);
    await many.until("\r\n\r\n");
    assert.equal(many.status, 431);
    await Promise.all([small.until("\r\n\r\n"), large.until("\r\n\r\n"), huge.until("\r\n\r\n")]);
    assert.deepEqual([small.status, large.status, huge.status], [200, 431, 431]);
  });

  scenario("accepts a body at the limit and rejects a larger one, declared or chunked", echo, async (connect) => {
    const bytesMax = OPTIONS.bodyBytesMax;
    const [at, above, chunked] = [connect(), connect(), connect()];
    at.send(postHead(`Content-Length: ${bytesMax}`));
    at.send(new Uint8Array(bytesMax));
    above.send(postHead(`Content-Length: ${bytesMax + 1}`));
    above.send(new Uint8Array(1_000));
    chunked.send(postHead("Transfer-Encoding: chunked"));
    chunked.send(`${(bytesMax + 1).toString(16)}\r\n`);
    chunked.send(new Uint8Array(bytesMax + 1));
    chunked.send("\r\n0\r\n\r\n");
    await Promise.all([at.until(`"bodyBytes":${bytesMax}`), above.until(`"too_large"`), chunked.until(`"too_large"`)]);
  });

  scenario("stops reading an endless body", echo, async (connect) => {
    const client = connect();
    client.send(postHead("Content-Length: 1000000000"));
    const chunk = new Uint8Array(64 * 1024);
    const sent = client.sendMany(chunk, 16_000);
    await client.until(`"too_large"`);
    await client.closed;
    assert.ok((await sent) * chunk.length < 100_000_000);
  });

  const malformedBodies: readonly (readonly [string, string])[] = [
    ["a length that is not a number", "xyz\r\n"],
    ["a length with a sign", "+3\r\nabc\r\n0\r\n\r\n"],
    ["a length of 17 digits", "10000000000000000\r\n"],
    ["a line that ends with LF only", "3\nabc\r\n0\r\n\r\n"],
    ["data longer than its length", "3\r\nabcd\r\n0\r\n\r\n"],
    ["an unterminated extension", `3;${"x".repeat(40_000)}`],
  ];
  scenario("unterminated trailers close the connection", echo, async (connect) => {
    const client = connect();
    client.send(`${postHead("Transfer-Encoding: chunked")}0\r\n${"A: bbbbbbbbbbbbbbbb\r\n".repeat(3_000)}`);
    await client.closed;
  });
  for (const [what, body] of malformedBodies) {
    scenario(`a chunked body with ${what} fails`, echo, async (connect) => {
      const client = connect();
      client.send(postHead("Transfer-Encoding: chunked") + body);
      await client.closed;
      assert.ok(!client.text.includes(`"bodyBytes"`), client.text);
    });
  }

  let cancelled: () => void = () => {};
  const whenCancelled = new Promise<void>((resolve) => cancelled = resolve);
  const endless: Handler = (_, context) => {
    context.keepOpen();
    return new Response(
      new ReadableStream({
        start: (controller) => controller.enqueue(new TextEncoder().encode("begun")),
        cancel: () => cancelled(),
      }),
    );
  };
  scenario("a response stream is canceled when the client disconnects", endless, async (connect, listener) => {
    const client = connect();
    client.send(GET);
    await client.until("begun");
    client.end();
    await whenCancelled;
    while (listener.openRequests() > 0) await new Promise((resolve) => setImmediate(resolve));
  });

  // A stream's source holds resources, so it must be canceled even if no byte has been sent yet.
  for (const isLate of [false, true]) {
    const callers = 20;
    let cancels = 0;
    let onCancel: () => void = () => {};
    const quiet: Handler = async (request, context) => {
      context.keepOpen();
      if (isLate) await new Promise((resolve) => request.signal.addEventListener("abort", resolve));
      const cancel = (): void => {
        cancels += 1;
        onCancel();
      };
      return new Response(new ReadableStream({ pull: () => new Promise(() => {}), cancel }, { highWaterMark: 0 }));
    };
    const when = isLate ? "before the handler returns" : "before the first byte";
    scenario(`a response stream is canceled when the client disconnects ${when}`, quiet, async (connect, listener) => {
      const clients = Array.from({ length: callers }, connect);
      for (const client of clients) client.send(GET);
      while (listener.openRequests() < callers) await new Promise((resolve) => setImmediate(resolve));
      for (const client of clients) client.end();
      while (cancels < callers) await new Promise<void>((resolve) => onCancel = resolve);
      while (listener.openRequests() > 0) await new Promise((resolve) => setImmediate(resolve));
    });
  }

  let aborted: () => void = () => {};
  const whenAborted = new Promise<void>((resolve) => aborted = resolve);
  const untilAborted: Handler = async (request, context) => {
    context.keepOpen();
    request.signal.addEventListener("abort", () => aborted());
    await whenAborted;
    return new Response("nobody");
  };
  scenario("the request signal aborts when the client disconnects", untilAborted, async (connect, listener) => {
    const client = connect();
    client.send(GET);
    while (listener.openRequests() === 0) await new Promise((resolve) => setImmediate(resolve));
    await new Promise((resolve) => setTimeout(resolve, 50));
    client.end();
    await whenAborted;
    while (listener.openRequests() > 0) await new Promise((resolve) => setImmediate(resolve));
  });

  let pulledBytes = 0;
  const flood: Handler = (_, context) => {
    context.keepOpen();
    return new Response(
      new ReadableStream({
        pull(controller) {
          pulledBytes += 64 * 1024;
          controller.enqueue(new Uint8Array(64 * 1024));
        },
      }),
    );
  };
  scenario("a response stream is pulled no faster than the client reads", flood, async (connect) => {
    const client = connect();
    client.pause();
    client.send(GET);
    await Promise.race([new Promise((resolve) => setTimeout(resolve, 500)), client.closed]);
    assert.ok(pulledBytes > 0 && pulledBytes < 64 * 1024 * 1024, `${pulledBytes} bytes were pulled`);
  }, { writeStallMsMax: 30_000 });

  scenario("a handler exception yields 500 without leaking its message", () => {
    throw new Error("secret");
  }, async (connect) => {
    const client = connect();
    client.send(GET);
    await client.until("\r\n\r\n");
    assert.equal(client.status, 500);
    assert.ok(!client.text.includes("secret"));
  });

  const statuses: Handler = (request) => {
    const path = new URL(request.url).pathname;
    if (path === "/204") return new Response(null, { status: 204 });
    if (path === "/empty") return new Response("");
    return new Response("~".repeat(300_000), { headers: { etag: "1" } });
  };
  scenario("empty and large responses keep the connection usable", statuses, async (connect) => {
    const client = connect();
    for (const request of ["HEAD /", "GET /204", "GET /empty", "GET /large", "HEAD /large", "GET /204"]) {
      const before = client.text.split("HTTP/1.1 20").length;
      client.send(`${request} HTTP/1.1\r\nHost: a\r\n\r\n`);
      await client.until("HTTP/1.1 20", before);
    }
    assert.equal(client.text.split("~").length - 1, 300_000);
  });

  let release: () => void = () => {};
  let onHeld: () => void = () => {};
  const held: Handler = async (request) => {
    if (new URL(request.url).pathname !== "/held") return new Response("at once");
    onHeld();
    await new Promise<void>((resolve) => release = resolve);
    return new Response("finished");
  };
  scenario("stop() lets an in-flight request finish and accepts no new ones", held, async (connect, listener) => {
    const client = connect();
    const idle = connect();
    idle.send(GET);
    await idle.until("at once");
    // The earlier request may still count as open, so wait for the handler instead of `openRequests`.
    const isHeld = new Promise<void>((resolve) => onHeld = resolve);
    client.send("GET /held HTTP/1.1\r\nHost: a\r\n\r\n");
    await isHeld;
    const stopped = listener.stop(10_000);
    await new Promise((resolve) => setTimeout(resolve, 50));
    const late = connect();
    late.send(GET);
    await late.closed;
    assert.ok(late.text === "" || late.status === 503, late.text);
    release();
    await Promise.all([client.until("finished"), stopped, idle.closed]);
    assert.equal(listener.openRequests(), 0);
  });

  scenario(
    "stop() aborts requests that miss the deadline",
    () => new Promise<Response>(() => {}),
    async (connect, listener) => {
      const client = connect();
      client.send(GET);
      while (listener.openRequests() === 0) await new Promise((resolve) => setImmediate(resolve));
      await Promise.all([listener.stop(100), client.closed]);
      assert.equal(client.text, "");
    },
  );

  scenario("stop() closes connections that have no request", echo, async (connect, listener) => {
    const [fresh, used, half] = [connect(), connect(), connect()];
    used.send(GET);
    half.send("GET / HTTP/1.1\r\nHos");
    await Promise.all([used.until(`"path":"/a"`), fresh.connected, half.connected]);
    await Promise.all([listener.stop(60_000), used.closed, half.closed]);
    // The kernel may have queued a connection that the server never accepted. Its first bytes then close it.
    fresh.send(GET);
    await fresh.closed;
    assert.equal(fresh.text, "");
  });

  let inFlight = 0;
  const oneAtATime: Handler = async () => {
    inFlight++;
    await new Promise((resolve) => setImmediate(resolve));
    return new Response(`one of ${inFlight--}`);
  };
  scenario("pipelined requests are served one at a time", oneAtATime, async (connect) => {
    const client = connect();
    const count = 300;
    client.send(GET.repeat(count));
    // Bun closes a connection that pipelines requests behind a slow response.
    await Promise.race([client.until("one of 1", count).catch(() => {}), client.closed]);
    const responses = client.text.match(/one of \d+/g) ?? [];
    assert.ok(client.isClosed || responses.length === count, `${responses.length} responses`);
    assert.deepEqual(new Set(responses).size <= 1, true, "several at a time");
  });

  const waits: (() => void)[] = [];
  const untilReleased: Handler = async (request, context) => {
    if (new URL(request.url).pathname === "/free") { for (const free of waits) free(); }
    else {
      context.keepOpen();
      await new Promise<void>((resolve) => waits.push(resolve));
    }
    return new Response("served");
  };
  scenario("connections above the limit are not served", untilReleased, async (connect, listener) => {
    const held = [connect(), connect()];
    for (const client of held) client.send(GET);
    while (listener.openRequests() < 2) await new Promise((resolve) => setImmediate(resolve));
    const third = connect();
    third.send(GET);
    await third.closed;
    assert.ok(third.text === "" || (!server.countsConnections && third.status === 503), third.text);
    for (const free of waits) free();
    await Promise.all(held.map((client) => client.until("served")));
    for (const client of held) client.end();
    await Promise.all(held.map((client) => client.closed));
    // The server may notice the close later than the client.
    let fourth = connect();
    fourth.send("GET /free HTTP/1.1\r\nHost: a\r\n\r\n");
    while (await Promise.race([fourth.closed.then(() => true), fourth.until("served").then(() => false, () => true)])) {
      fourth = connect();
      fourth.send("GET /free HTTP/1.1\r\nHost: a\r\n\r\n");
    }
  }, { connectionsMax: 2 });

  if (server.countsConnections) {
    scenario(
      "the oldest unauthenticated connection is evicted, and an authenticated one is not",
      (request, context) => {
        if (request.url.endsWith("/login")) context.onAuthenticated?.(null);
        return new Response(`served ${new URL(request.url).pathname}`);
      },
      async (connect) => {
        const get = async (client: RawClient, path: string): Promise<RawClient> => {
          client.send(`GET ${path} HTTP/1.1\r\nHost: a\r\n\r\n`);
          await client.until(`served ${path}`);
          return client;
        };
        const [known, oldest, second] = [
          await get(connect(), "/login"),
          await get(connect(), "/a"),
          await get(connect(), "/b"),
        ];
        await get(connect(), "/c");
        await oldest.closed;
        await get(known, "/again");
        await get(second, "/again");
      },
      { unauthenticatedConnectionsMax: 2, headerMsMax: 2 * HANG_MS_MAX, idleMsMax: 2 * HANG_MS_MAX },
    );
  }

  test(`${name}: listen() fails with address_in_use for an occupied port`, async () => {
    const first = await server.httpServer.listen({ host: "127.0.0.1", port: 0 }, echo, OPTIONS);
    await assert.rejects(server.httpServer.listen(first.address, echo, OPTIONS), { code: "address_in_use" });
    await first.stop(0);
  });
}
