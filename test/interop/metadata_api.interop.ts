/**
 * Verifies the unmodified `deploy/deno-deploy` app: three processes share one Deno KV and receive metadata pushes from
 * a cluster whose controllers are killed. The KV is a local file. When selected by name, the suite also builds
 * `denokv`, which takes minutes, and runs against it. Timings are printed but not asserted.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { cpSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { createClient } from "../../adapters/web/client.ts";
import { DENO, ROOT } from "../../tools/paths.mjs";
import { currentPlatform } from "../adapters/current.ts";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { equal, until } from "../clients/checks.mjs";
import { freeClusterPorts } from "../cluster/free_ports.ts";
import { HANG_MS_MAX } from "../test_timeout.ts";
import { ClusterProcesses } from "../processes/cluster_processes.ts";
import { gather, sentinel } from "../processes/sentinel_command.ts";
import { check, IS_NAMED, runChecks } from "./counted_checks.mjs";
import { cacheDirectory, install, installOnce } from "./suite.mjs";

const DENOKV = "0.14.0";
const [FAILOVERS, READS] = IS_NAMED ? [5, 3_000] : [1, 100];
const BUILD_MS_MAX = 30 * 60_000;
const APPS = 3;
const KV_TOKEN = "a-token-for-this-test";

type Environment = Readonly<Record<string, string>>;

interface Fixture {
  readonly cluster: ClusterProcesses;
  readonly apps: readonly string[];
  /** An admin token for the cluster. */
  readonly token: string;
}

const bearer = (token: string) => ({ authorization: `Bearer ${token}` });
const get = async (url: string, headers = {}) => await (await fetch(url, { headers })).json();

async function runCli(...args: string[]): Promise<string> {
  const { code, out, errors } = await sentinel(args);
  equal(code, 0, `the exit code (${errors})`);
  return out.trim();
}

function kill(child: ChildProcess): void {
  child.kill("SIGKILL");
}

async function startDenokv(stack: DisposableStack, folder: string): Promise<string> {
  const root = join(cacheDirectory(), `denokv-${DENOKV}`);
  const program = join(root, "bin/denokv");
  const build = ["install", "denokv", "--version", DENOKV, "--locked", "--debug", "--root", root];
  installOnce(root, program, () => install("cargo", build, { timeout: BUILD_MS_MAX, stdio: "inherit" }));
  const address = `127.0.0.1:${await freeClusterPorts(currentPlatform().network, 1)}`;
  const args = ["--sqlite-path", join(folder, "kv"), "serve", "--access-token", KV_TOKEN, "--addr", address];
  stack.adopt(spawn(program, args, { stdio: "ignore" }), kill);
  await until(() => fetch(`http://${address}`).then(() => true, () => false), "denokv listens", HANG_MS_MAX);
  return `http://${address}`;
}

/** Starts the apps from a standalone copy of their folder, as a hosting platform would. Resolves to their URLs. */
async function startApps(stack: DisposableStack, cwd: string, variables: Environment): Promise<string[]> {
  cpSync(join(ROOT, "deploy/deno-deploy"), cwd, { recursive: true });
  const env = { ...process.env, ...variables, PORT: "0", HOST: "127.0.0.1", NO_COLOR: "1" };
  install(DENO, ["install"], { cwd });
  const urls: string[] = [];
  while (urls.length < APPS) {
    const stderr = gather(stack.adopt(spawn(DENO, ["run", "-NERW", "main.ts"], { cwd, env }), kill).stderr);
    const url = () => /Listening on (\S+)\//.exec(stderr())?.[1];
    await until(url, () => `an app listens: ${stderr()}`, HANG_MS_MAX);
    urls.push(url()!);
  }
  return urls;
}

/** Waits until every app reports the same controller and leaders as a live node, and all of those nodes are up. */
async function untilConverged({ cluster, apps, token }: Fixture): Promise<void> {
  const liveNodes = cluster.nodes.filter(({ process }) => !process.hasExited);
  await until(
    async () => {
      const { controller, nodes, leaders } = await get(`${liveNodes[0]!.process.http}/v1/cluster`, bearer(token));
      const expected: number[] = [controller, ...leaders[0].leaders];
      const isUp = (id: number) => liveNodes.some(({ port }) => port === portOf(nodes, id));
      const reported = await Promise.all(apps.map(async (url) => {
        const [{ controller }, { partitions = [] }] = [
          await get(`${url}/v1/cluster`),
          await get(`${url}/v1/topics/orders`),
        ];
        return [controller, ...partitions.map(({ leader }: { leader: number }) => leader)].join();
      }));
      return expected.every(isUp) && reported.every((each) => each === expected.join());
    },
    () => `the apps report the current leaders\n${cluster.recentOutput()}`,
    HANG_MS_MAX,
  );
}

function portOf(nodes: readonly { id: number; port: number }[], id: number): number | undefined {
  return nodes.find((node) => node.id === id)?.port;
}

/** Produces to the URL that each app returns. With the partition omitted, the broker must choose the same partition. */
async function followRoutes({ apps, token }: Fixture): Promise<void> {
  for (const [at, app] of apps.entries()) {
    const { url, partition } = await get(`${app}/v1/route?topic=orders&key=u${at}`);
    const headers = { ...bearer(token), "content-type": "application/json" };
    for (const target of [url, url.split("?")[0]]) {
      const response = await fetch(target, {
        method: "POST",
        headers,
        body: JSON.stringify({ key: `u${at}`, value: 1 }),
      });
      equal((await response.json()).offsets[0][0], partition);
    }
  }
}

async function timeReads([first, second]: readonly string[]): Promise<void> {
  await until(async () => {
    const headers = { "if-none-match": (await fetch(`${first}/v1/topics`)).headers.get("etag")! };
    return (await fetch(`${second}/v1/topics`, { headers })).status === 304;
  }, "304 for an ETag issued by another process");
  const timesMs: number[] = [];
  while (timesMs.length < READS) {
    const startMs = performance.now();
    equal((await get(`${second}/v1/route?topic=orders&key=${timesMs.length}`)).topic, "orders");
    timesMs.push(performance.now() - startMs);
  }
  timesMs.sort((left, right) => left - right);
  const [p50, p99] = [0.5, 0.99].map((share) => timesMs[Math.floor(share * READS)]!.toFixed(2));
  console.log(`        ${READS} routes: p50 ${p50} ms, p99 ${p99} ms`);
}

async function killController(fixture: Fixture): Promise<void> {
  const { controller, nodes } = await get(`${fixture.apps[0]}/v1/cluster`);
  const node = fixture.cluster.nodes.find(({ port }) => port === portOf(nodes, controller))!;
  const startMs = performance.now();
  await node.process.kill();
  await untilConverged(fixture);
  console.log(`        converged ${(performance.now() - startMs).toFixed(0)} ms after node ${controller} was killed`);
  await followRoutes(fixture);
  await node.start();
  await untilConverged(fixture);
}

async function runOver(kv: string): Promise<void> {
  await using folder = await createTemporaryDirectory();
  using stack = new DisposableStack();
  const secret = ["--secret-file", join(folder.path, "secret")];
  writeFileSync(secret[1]!, await runCli("secret"), { mode: 0o600 });
  const apps = await startApps(stack, join(folder.path, "app"), {
    KV_PATH: kv === "denokv" ? await startDenokv(stack, folder.path) : join(folder.path, "kv"),
    DENO_KV_ACCESS_TOKEN: KV_TOKEN,
    PUBLIC_KEY: await runCli("secret", "--public-key", ...secret),
  });
  // As on Deno Deploy, each push may reach a different isolate.
  let pushes = 0;
  const front = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch: () => Response.redirect(`${apps[pushes++ % APPS]}/v1/metadata`, 307),
  });
  stack.defer(() => void front.stop(true));
  const args = [...secret, "--metadata-push", front.url.origin];
  await using cluster = await ClusterProcesses.start({ kinds: ["bun", "deno", "bun"], dataPath: folder.path, args });
  const token = await runCli("tokens", "create", "-admin", "-broker", cluster.addresses[0]!, ...secret);
  await createClient(cluster.nodes[0]!.process.http, { token }).topics.create("orders", { partitions: 6 });
  const fixture = { cluster, apps, token };
  await untilConverged(fixture);
  await followRoutes(fixture);
  await timeReads(apps);
  for (let count = 0; count < FAILOVERS; count++) await killController(fixture);
}

await runChecks(async () => {
  for (const kv of IS_NAMED ? ["a file", "denokv"] : ["a file"]) {
    await check(
      `KV in ${kv}: ${APPS} processes report the current leaders, before and after a failover`,
      () => runOver(kv),
    );
  }
});
