/**
 * Verifies signed tokens with real peers. Three Kafka clients stay connected by SASL/OAUTHBEARER while tokens of an OIDC
 * server expire, and the page of docs/tokens.md follows a topic in Chromium with minted tokens.
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { type AddressInfo, connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { mintToken } from "../../adapters/web/tokens.ts";
import { ROOT } from "../../tools/paths.mjs";
import { commandLine, startBroker } from "../clients/broker_process.mjs";
import { findChromium, openPage } from "./chromium.mjs";
import { check, runChecks } from "./counted_checks.mjs";
import { buildGoProgram } from "./go_program.mjs";
import { compileJava, JAVA_FLAGS, kafkaClassPath } from "./kafka_libraries.mjs";
import { pythonEnvironment } from "./python_program.mjs";
import { cacheDirectory, install, npmPackageFile } from "./suite.mjs";

const OIDC_SERVER = "oauth2-mock-server@9.4.0";
const PROGRAMS = join(ROOT, "test/interop/programs");
const TOKEN_SECONDS = 6;
/** The number of tokens that must expire on each of a client's producing and consuming connections. */
const EXPIRIES = 3;
/** The time after which a client is reported as hung. */
const WAIT_MS_MAX = 120_000;
const API_KEYS = { produce: 0, fetch: 1, saslAuthenticate: 36 };

interface Program {
  readonly command: readonly string[];
  readonly env?: NodeJS.ProcessEnv;
}

/** Installs and builds each client. The keys are also the names of its OAuth client, topic and group. */
const CLIENTS: Record<string, (cache: string) => Program> = {
  "java": (cache) => {
    const classPath = compileJava(cache, kafkaClassPath(cache), join(PROGRAMS, "KafkaClientsOAuth.java"));
    return { command: ["java", ...JAVA_FLAGS, "-cp", classPath, "KafkaClientsOAuth"] };
  },
  "librdkafka": (cache) => ({
    command: ["python3", join(PROGRAMS, "confluent_kafka_oauth.py")],
    env: pythonEnvironment(cache, "confluent-kafka==2.16.1"),
  }),
  "franz-go": (cache) => ({ command: [buildGoProgram(cache, "franz_go_oauth", "github.com/twmb/franz-go").program] }),
};

/** Starts an OIDC server that signs with RS256, and uses the requested scope as the subject. */
async function startIssuer(): Promise<string> {
  const entry = npmPackageFile(OIDC_SERVER, "oauth2-mock-server/dist/index.mjs");
  const server = new (await import(entry)).OAuth2Server();
  await server.issuer.keys.generate("RS256");
  server.service.on("beforeTokenSigning", ({ payload }: { payload: { scope: string } }) => {
    Object.assign(payload, { sub: payload.scope, aud: "sentinel", exp: Math.ceil(Date.now() / 1_000) + TOKEN_SECONDS });
  });
  await server.start(0, "127.0.0.1");
  return server.issuer.url = `http://127.0.0.1:${server.address().port}`;
}

/** Relays Kafka connections, and records how many of its own tokens a connection has outlived. */
class ObservingProxy {
  /** By client id and API key: the most tokens that had expired on one connection when it sent such a request. */
  readonly outlived = new Map<string, number>();
  brokerPort = 0;
  readonly server = createServer((client) => {
    const broker = connect(this.brokerPort, "127.0.0.1");
    const expiries = new Set<number>();
    let buffered = Buffer.alloc(0);
    client.on("data", (chunk: Buffer) => {
      buffered = Buffer.concat([buffered, chunk]);
      while (buffered.length >= 4 && buffered.length >= 4 + buffered.readInt32BE(0)) {
        const end = 4 + buffered.readInt32BE(0);
        this.#observe(buffered.subarray(4, end), expiries);
        buffered = buffered.subarray(end);
      }
    });
    for (const [from, to] of [[client, broker], [broker, client]] as const) {
      from.on("error", () => to.destroy()).pipe(to);
    }
  }).listen(0, "127.0.0.1");

  #observe(request: Buffer, expiries: Set<number>): void {
    const apiKey = request.readInt16BE(0);
    if (apiKey === API_KEYS.saslAuthenticate) {
      const claims = /Bearer [\w-]+\.([\w-]+)/.exec(request.toString("latin1"))?.[1];
      if (claims !== undefined) expiries.add(1_000 * JSON.parse(Buffer.from(claims, "base64url").toString()).exp);
    }
    const key = `${request.toString("latin1", 10, 10 + request.readInt16BE(8))} ${apiKey}`;
    const expired = [...expiries].filter((expiresMs) => expiresMs < Date.now()).length;
    this.outlived.set(key, Math.max(expired, this.outlived.get(key) ?? 0));
  }
}

async function checkClient(name: string, { command, env }: Program, args: string[], proxy: ObservingProxy) {
  const child = spawn(command[0]!, [...command.slice(1), ...args, name], { env, stdio: ["ignore", "pipe", "pipe"] });
  let [output, errors] = ["", ""];
  child.stdout.on("data", (chunk) => output += chunk);
  child.stderr.on("data", (chunk) => errors += chunk);
  const deadlineMs = performance.now() + WAIT_MS_MAX;
  const until = async (condition: () => boolean): Promise<void> => {
    while (!condition()) {
      ok(child.exitCode === null && performance.now() < deadlineMs, `${[...proxy.outlived]}\n${errors.slice(-2_000)}`);
      await Bun.sleep(50);
    }
  };
  const values = () => output.match(/^\d+(?=\n)/gm)?.map(Number) ?? [];
  try {
    await until(() =>
      [API_KEYS.produce, API_KEYS.fetch].every((key) => proxy.outlived.get(`${name} ${key}`)! >= EXPIRIES)
    );
    const count = values().length;
    await until(() => values().length > count);
    // Consumer groups deliver at least once.
    const distinct = [...new Set(values())];
    deepEqual(distinct, [...distinct.keys()]);
  } finally {
    child.kill("SIGKILL");
  }
}

/** Serves the page of docs/tokens.md and its token endpoint, from another origin than the broker's. */
function servePage() {
  const site = { key: "", broker: "", minted: 0 };
  const [, html] = /```html\n([^]*?)```/.exec(readFileSync(join(ROOT, "docs/tokens.md"), "utf8"))!;
  const server = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    async fetch({ url }) {
      const { pathname, searchParams } = new URL(url);
      if (pathname !== "/token") {
        return new Response(html!.replace("http://localhost:8080", site.broker), {
          headers: { "content-type": "text/html" },
        });
      }
      site.minted += 1;
      const ttlSeconds = Number(searchParams.get("ttl") ?? 3);
      const allow = [{ operation: "read", topic: "chat-42" }] as const;
      return new Response(await mintToken(site.key, { subject: "42", ttlSeconds, url: true, allow }));
    },
  });
  return Object.assign(site, { url: `http://127.0.0.1:${server.port}` });
}

async function checkPage(site: ReturnType<typeof servePage>, sentinel: (...args: string[]) => string) {
  site.key = sentinel("keys", "create", "--name", "web", "--read", "chat-*");
  const headers = {
    authorization: `Bearer ${sentinel("tokens", "create", "--write", "chat-*")}`,
    "content-type": "application/json",
  };
  const send = async (topic: string, value: string) => {
    const body = JSON.stringify({ value });
    equal((await fetch(`${site.broker}/v1/topics/${topic}/records`, { method: "POST", headers, body })).status, 200);
  };
  await send("chat-42", "first");
  await send("chat-43", "private");
  const page = await openPage(findChromium(), site.url);
  try {
    await page.until(`document.body.innerText.includes("first")`);
    // The page asks for another token only after the broker has ended its stream.
    const deadlineMs = performance.now() + WAIT_MS_MAX;
    for (const { minted } = site; site.minted === minted; await Bun.sleep(50)) ok(performance.now() < deadlineMs);
    await send("chat-42", "second");
    await page.until(`document.body.innerText.includes("second")`);
    equal(await page.text(), "first\nsecond");
    const outcomes = await page.run(`fetch("/token?ttl=600").then((response) => response.text()).then((token) => {
      const url = "${site.broker}/v1/topics/chat-43/records?access_token=" + token;
      const source = new EventSource(url);
      const event = new Promise((resolve) => source.onopen = source.onerror = ({ type }) => resolve(type));
      return Promise.all([event, fetch(url).then(({ status }) => status)]);
    })`);
    deepEqual(outcomes, ["error", 403]);
  } finally {
    await page.close();
  }
}

await runChecks(async () => {
  const cache = cacheDirectory();
  // Installations block this process, which also serves the tokens, so they must finish before any client starts.
  const programs = Object.entries(CLIENTS).map(([name, prepare]) => {
    const prepared = Promise.try(prepare, cache);
    prepared.catch(() => {});
    return { name, prepared };
  });
  const [issuer, proxy, site] = [await startIssuer(), new ObservingProxy(), servePage()];
  if (!proxy.server.listening) await once(proxy.server, "listening");
  const address = `127.0.0.1:${(proxy.server.address() as AddressInfo).port}`;
  const directory = mkdtempSync(join(tmpdir(), "sentinel-tokens-"));
  const secretFile = join(directory, "secret");
  const [bun, ...main] = commandLine("bun") as [string, ...string[]];
  writeFileSync(secretFile, install(bun, [...main, "secret"]), { mode: 0o600 });
  const oidc = JSON.stringify([{ issuer, audience: "sentinel" }]);
  const broker = await startBroker(process.env["SENTINEL_INTEROP_RUNTIME"] ?? "bun", {
    args: ["--secret-file", secretFile, "--oidc", oidc, "--advertise", address, "--cors-origin", site.url],
  });
  try {
    [proxy.brokerPort, site.broker] = [Number(broker.address.split(":").at(-1)), broker.http];
    const sentinel = (...args: string[]): string =>
      install(bun, [...main, ...args, "--broker", broker.address, "--secret-file", secretFile]).trim();
    for (const { name } of programs) {
      sentinel("topics", "create", name);
      sentinel("acls", "add", `oidc:${name}`, "--read", name, "--write", name, "--group", name);
    }
    // First, so that starting a browser does not delay the Kafka clients while their tokens run out.
    await check(
      "Chromium follows a topic across token expiries, and cannot read another",
      () => checkPage(site, sentinel),
    );
    await Promise.all(programs.map(({ name, prepared }) =>
      check(
        `${name} produces and consumes on connections that outlive ${EXPIRIES} OIDC tokens`,
        async () => await checkClient(name, await prepared, [address, `${issuer}/token`], proxy),
      )
    ));
    await check("the broker's log contains no token", () => ok(!broker.errors().includes("eyJ")));
  } finally {
    await broker.stop();
    rmSync(directory, { recursive: true });
  }
});
