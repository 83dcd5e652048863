/** Runs a NATS JetStream cluster on loopback for comparison. Requires `nats-server` on the PATH. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdir, writeFile } from "node:fs/promises";
import { createConnection } from "node:net";
import { freePort } from "./kafka.ts";
import { outputOf } from "./load_tools.ts";

const REQUEST_TIMEOUT_MS = 2_000;

export interface NatsCluster extends AsyncDisposable {
  /** The client port of each node. A node's `server_name` is its port. */
  readonly ports: readonly number[];
}

/** The fields of a JetStream API response that the benchmarks read. */
interface ApiResponse {
  readonly error?: { readonly description: string };
  readonly cluster?: { readonly leader?: string };
}

/** Returns the version of the installed server, such as `2.15.1`. */
export async function natsVersion(): Promise<string> {
  return (await outputOf("nats-server", ["--version"])).trim().replace(/^nats-server: v?/, "");
}

/** Starts the nodes without waiting for them. With `syncsAlways`, they run with `sync_interval: always`. */
export async function startNats(directory: string, count: number, syncsAlways: boolean): Promise<NatsCluster> {
  await mkdir(directory, { recursive: true });
  const nodes: { port: number; routePort: number }[] = [];
  while (nodes.length < count) nodes.push({ port: await freePort(), routePort: await freePort() });
  const routes = nodes.map(({ routePort }) => `nats://127.0.0.1:${routePort}`).join(",");
  for (const { port, routePort } of nodes) {
    const lines = [
      `server_name: "${port}"`,
      `listen: 127.0.0.1:${port}`,
      `jetstream { store_dir: "${directory}/${port}"${syncsAlways ? ", sync_interval: always" : ""} }`,
      count === 1 ? "" : `cluster { name: bench, listen: 127.0.0.1:${routePort}, routes: [${routes}] }`,
    ];
    await writeFile(`${directory}/${port}.conf`, `${lines.join("\n")}\n`);
  }
  const children = nodes.map(({ port }) =>
    spawn("nats-server", ["-c", `${directory}/${port}.conf`], { stdio: "ignore" })
  );
  const exits = children.map((child) => once(child, "exit"));
  return {
    ports: nodes.map(({ port }) => port),
    async [Symbol.asyncDispose]() {
      for (const child of children) child.kill("SIGKILL");
      await Promise.all(exits);
    },
  };
}

/** Creates a file-backed stream with a replica on every node. Its only subject is its name. */
export async function createStream({ ports }: NatsCluster, name: string): Promise<void> {
  const config = { name, subjects: [name], storage: "file", num_replicas: ports.length };
  await callApi(ports[0]!, `STREAM.CREATE.${name}`, JSON.stringify(config));
}

/** Returns the client port of the stream's leader. Throws if the stream has no leader. */
export async function streamLeader({ ports }: NatsCluster, name: string): Promise<number> {
  if (ports.length === 1) return ports[0]!;
  const leader = (await callApi(ports[0]!, `STREAM.INFO.${name}`, "")).cluster?.leader;
  if (!leader) throw new Error(`Stream ${name} has no leader`);
  return Number(leader);
}

/** Returns the commands that open a session and subscribe it to `inbox`. */
export function natsHandshake(inbox: string): string {
  return `CONNECT {"verbose":false}\r\nSUB ${inbox} 1\r\n`;
}

/** Returns the command that publishes an ASCII payload and requests a reply on `inbox`. */
export function natsPublish(subject: string, inbox: string, payload: string): string {
  return `PUB ${subject} ${inbox} ${payload.length}\r\n${payload}\r\n`;
}

async function callApi(port: number, operation: string, body: string): Promise<ApiResponse> {
  const inbox = `inbox.${crypto.randomUUID()}`;
  const socket = createConnection({ host: "127.0.0.1", port, timeout: REQUEST_TIMEOUT_MS });
  socket.once("timeout", () => socket.destroy(new Error(`NATS ${operation} timed out`)));
  socket.write(natsHandshake(inbox) + natsPublish(`$JS.API.${operation}`, inbox, body));
  let received = "";
  for await (const chunk of socket) {
    received += String(chunk);
    const payload = /^MSG .*\r\n(.*)\r\n/m.exec(received)?.[1];
    if (payload === undefined) continue;
    const response = JSON.parse(payload) as ApiResponse;
    if (response.error !== undefined) throw new Error(`NATS ${operation} failed: ${response.error.description}`);
    return response;
  }
  throw new Error(`NATS closed the connection during ${operation}`);
}
