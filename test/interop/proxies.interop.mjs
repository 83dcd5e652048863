/** Verifies the HTTP API behind Debian's builds of nginx, HAProxy and Caddy. */
import { spawn } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { startBroker } from "../clients/broker_process.mjs";
import { ensure, equal, until } from "../clients/checks.mjs";
import { cacheDirectory, CannotRun, debianProgram, install } from "./suite.mjs";

/**
 * The deadline for a streamed record to pass through the proxy. A proxy that buffers or compresses the stream never
 * delivers it.
 */
const DELIVERY_MS_MAX = 10_000;
const NAME = "log.example";

/**
 * Each proxy has compression enabled for all content types, and defaults otherwise. `config` is written to a file in
 * the proxy's temporary folder.
 */
const PROXIES = [
  {
    name: "nginx",
    packages: ["nginx"],
    version: ["-v"],
    config: ({ port, upstream, folder }) => `
      daemon off;
      ${process.getuid() === 0 ? "user root;" : ""}
      pid ${folder}/pid;
      error_log ${folder}/errors;
      events {}
      http {
        access_log off;
        client_body_temp_path ${folder}/body;
        proxy_temp_path ${folder}/proxy;
        fastcgi_temp_path ${folder}/fastcgi;
        uwsgi_temp_path ${folder}/uwsgi;
        scgi_temp_path ${folder}/scgi;
        client_max_body_size 64m;
        gzip on;
        gzip_proxied any;
        gzip_types *;
        server {
          listen 127.0.0.1:${port};
          location / { proxy_pass http://${upstream}; }
        }
      }`,
    args: (file, folder) => ["-p", folder, "-c", file, "-e", join(folder, "errors")],
  },
  {
    name: "haproxy",
    packages: ["haproxy", "liblua5.3-0", "libopentracing-c-wrapper0", "libopentracing1"],
    version: ["-v"],
    // HAProxy's health check is an HTTP/1.0 GET without a Host header. A server that fails it receives no requests.
    config: ({ port, upstream }) => `
      defaults
        mode http
        timeout connect 5s
        timeout client 60s
        timeout server 60s
        compression algo gzip
        compression type text/event-stream application/x-ndjson application/json
      frontend all
        bind 127.0.0.1:${port}
        default_backend brokers
      backend brokers
        option httpchk GET /readyz
        server one ${upstream} check
        stats enable
        stats uri /haproxy
`,
    isHealthy: async (url) => (await (await fetch(`${url}/haproxy;csv`)).text()).includes(",L7OK,"),
    args: (file) => ["-db", "-f", file],
  },
  {
    name: "caddy",
    packages: ["caddy"],
    version: ["version"],
    config: ({ port, upstream, folder }) => `
{
  admin off
  auto_https off
  storage file_system ${folder}
}
http://:${port} {
  bind 127.0.0.1
  encode gzip zstd {
    minimum_length 1
    match header Content-Type *
  }
  reverse_proxy ${upstream}
}
`,
    args: (file) => ["run", "--adapter", "caddyfile", "--config", file],
  },
];

const counts = { passed: 0, failed: 0 };

async function check(what, body) {
  try {
    await body();
    counts.passed += 1;
    console.log(`ok      ${what}`);
  } catch (error) {
    counts.failed += 1;
    console.log(`FAILED  ${what}: ${error.message}`);
  }
}

async function freePort() {
  const server = createServer().listen(0, "127.0.0.1");
  await new Promise((resolve) => server.once("listening", resolve));
  const { port } = server.address();
  await new Promise((resolve) => server.close(resolve));
  return port;
}

/** Starts a proxy in front of `upstream` and waits until it forwards requests. */
async function startProxy(proxy, program, upstream) {
  const folder = mkdtempSync(join(tmpdir(), `sentinel-${proxy.name}-`));
  const port = await freePort();
  const file = join(folder, "config");
  writeFileSync(file, proxy.config({ port, upstream, folder }));
  const env = { ...program.env, HOME: folder, XDG_DATA_HOME: folder, XDG_CONFIG_HOME: folder };
  const child = spawn(program.command, proxy.args(file, folder), { env, stdio: ["ignore", "pipe", "pipe"] });
  let output = "";
  for (const stream of [child.stdout, child.stderr]) {
    stream.on("data", (text) => output = (output + text).slice(-2_000));
  }
  const exited = new Promise((resolve) => child.on("close", resolve));
  const url = `http://127.0.0.1:${port}`;
  const stop = async () => {
    child.kill("SIGTERM");
    const timer = setTimeout(() => child.kill("SIGKILL"), 5_000);
    await exited;
    clearTimeout(timer);
    rmSync(folder, { recursive: true, force: true });
  };
  try {
    await until(async () => {
      if (child.exitCode !== null) throw new Error(`the proxy exited: ${output}`);
      return await fetch(`${url}/livez`).then((response) => response.ok, () => false);
    }, () => `a request through ${proxy.name}: ${output}`);
  } catch (error) {
    await stop();
    throw error;
  }
  return { url, stop };
}

async function post(url, path, body, headers = {}) {
  const response = await fetch(url + path, {
    method: "POST",
    body: typeof body === "string" ? body : JSON.stringify(body),
    headers: { "content-type": "application/json", ...headers },
  });
  equal(response.status, 200, `POST ${path}`);
  return await response.json();
}

/** Opens a stream through the proxy, then produces. The record must arrive while the stream is still open. */
async function checkStream(url, topic, accept) {
  await post(url, `/v1/topics/${topic}/records`, { value: "before" });
  const controller = new AbortController();
  const timer = setTimeout(
    () => controller.abort(new Error(`no record arrived within ${DELIVERY_MS_MAX} ms`)),
    DELIVERY_MS_MAX,
  );
  try {
    const response = await fetch(`${url}/v1/topics/${topic}/records?from=latest`, {
      headers: { accept, "accept-encoding": "gzip, zstd" },
      signal: controller.signal,
    });
    let text = "";
    const reading = (async () => {
      for await (const chunk of response.body.pipeThrough(new TextDecoderStream())) {
        text += chunk;
        if (text.includes("while it is open")) return;
      }
      throw new Error(`the stream ended: ${text}`);
    })();
    await Promise.all([reading, post(url, `/v1/topics/${topic}/records`, { value: "while it is open" })]);
  } catch (error) {
    throw controller.signal.aborted ? controller.signal.reason : error;
  } finally {
    clearTimeout(timer);
    controller.abort();
  }
}

async function checkProxy(name, url, runtime) {
  const through = `${name}, broker on ${runtime}`;
  for (const accept of ["text/event-stream", "application/x-ndjson"]) {
    await check(
      `${through}: ${accept} is streamed without buffering`,
      () => checkStream(url, `${name}-stream`, accept),
    );
  }
  await check(`${through}: a long poll returns when a record arrives`, async () => {
    const topic = `/v1/topics/${name}-poll`;
    await post(url, `${topic}/records`, { value: "first" });
    const poll = fetch(`${url}${topic}/records?from=latest&wait=20`).then((response) => response.json());
    // A record produced before the poll starts waiting is not returned, so keep producing until the poll returns.
    let hasResponded = false;
    const { records } = await Promise.race([
      poll.finally(() => hasResponded = true),
      (async () => {
        for (let count = 0; !hasResponded && count < 100; count++) {
          await post(url, `${topic}/records`, { value: "next" });
          await new Promise((resolve) => setTimeout(resolve, 100));
        }
        return await poll;
      })(),
    ]);
    equal(records[0].value, "next", "the record");
  });
  await check(`${through}: a 5 MB value round-trips unchanged`, async () => {
    const topic = `/v1/topics/${name}-raw`;
    const config = JSON.stringify({ config: { "max.message.bytes": "20971520" } });
    const headers = { "content-type": "application/json" };
    equal((await fetch(url + topic, { method: "PUT", headers, body: config })).status, 201, "PUT");
    const photo = Uint8Array.from({ length: 5_000_000 }, (_, at) => (at * 31) >> 3);
    equal((await fetch(`${url}${topic}/raw`, { method: "POST", body: photo })).status, 200, "POST");
    const response = await fetch(`${url}${topic}/records`, { headers: { accept: "application/octet-stream" } });
    equal(response.status, 200, "GET");
    const bytes = Buffer.from(await response.arrayBuffer());
    equal(bytes.length, photo.length, "the length");
    ensure(Buffer.from(photo).equals(bytes), "the consumed bytes differ from the produced bytes");
  });
  await check(`${through}: writes are allowed from the public origin and rejected from others`, async () => {
    const write = (origin) =>
      fetch(`${url}/v1/topics/${name}-origin/raw`, { method: "POST", body: "x", headers: { origin } });
    equal((await write(`https://${NAME}`)).status, 200, "status for the public origin");
    equal((await write("https://evil.example")).status, 403, "status for another origin");
  });
}

async function main() {
  const cache = cacheDirectory();
  const programs = PROXIES.map((proxy) => debianProgram(cache, proxy.name, proxy.packages));
  for (const [at, { name, version }] of PROXIES.entries()) {
    const text = install(programs[at].command, version, { env: programs[at].env });
    console.log(`        ${name} ${/\d+\.\d+\.\d+/.exec(text)?.[0] ?? "from Debian"}`);
  }
  for (const runtime of ["bun", "deno"]) {
    const broker = await startBroker(runtime, { args: ["--http-name", NAME] });
    try {
      for (const [at, proxy] of PROXIES.entries()) {
        await check(`${proxy.name}, broker on ${runtime}: starts and reports the broker as healthy`, async () => {
          const { url, stop } = await startProxy(proxy, programs[at], broker.http.replace("http://", ""));
          try {
            if (proxy.isHealthy !== undefined) await until(() => proxy.isHealthy(url), "the broker is healthy");
            await checkProxy(proxy.name, url, runtime);
          } finally {
            await stop();
          }
        });
      }
    } finally {
      await broker.stop();
    }
  }
}

try {
  await main();
  console.log(`${counts.passed} passed, ${counts.failed} failed`);
  process.exit(counts.failed === 0 ? 0 : 1);
} catch (error) {
  if (!(error instanceof CannotRun)) throw error;
  console.log(`cannot run: ${error.message}`);
}
