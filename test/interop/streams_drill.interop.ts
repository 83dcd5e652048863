/**
 * Fills three nodes with durable streams, then kills a leader while writers and their live readers run. Every reader must
 * get every acknowledged message once and in order. Only the long form has the full size and checks the memory.
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import process from "node:process";
import { setTimeout as pause } from "node:timers/promises";
import { residentBytes } from "../../bench/server_process.ts";
import { followStream } from "../../bench/stream_client.ts";
import { startCluster } from "../clients/broker_process.mjs";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { check, IS_NAMED, runChecks } from "./counted_checks.mjs";

const [STREAMS, WRITERS, MESSAGES] = IS_NAMED ? [100_000, 1_000, 40] : [100, 12, 10];
const CREATORS = 64;
const EXTRA_BYTES_MAX = 100e6;
const RETRY_MS_MAX = 120_000;
const JSON_TYPE = { "content-type": "application/json" };

type Nodes = Awaited<ReturnType<typeof startCluster>>["nodes"];

/** Calls `attempt` with one node after another until it returns true. */
async function onAnyNode(nodes: Nodes, stream: number, attempt: (url: string) => Promise<boolean>): Promise<void> {
  const endMs = performance.now() + RETRY_MS_MAX;
  let failure: unknown;
  for (let at = stream; performance.now() < endMs; at++, await pause(50)) {
    const url = `${nodes[at % nodes.length]!.http}/v1/stream/drill/${stream}`;
    if (await attempt(url).catch((thrown) => void (failure = thrown))) return;
  }
  throw new Error(`No node served stream ${stream}`, { cause: failure });
}

function send(nodes: Nodes, stream: number, init: RequestInit): Promise<void> {
  return onAnyNode(nodes, stream, async (url) => {
    const response = await fetch(url, init);
    const text = await response.text();
    ok(response.ok, text);
    return true;
  });
}

async function createStreams(nodes: Nodes): Promise<void> {
  const resident = () => Promise.all(nodes.map(({ processId }) => residentBytes(processId!)));
  const idle = await resident();
  let next = 0;
  const init = { method: "PUT", headers: { ...JSON_TYPE, "stream-ttl": "86400" }, body: "0" };
  await Promise.all(Array.from({ length: CREATORS }, async () => {
    while (next < STREAMS) await send(nodes, next++, init);
  }));
  if (!IS_NAMED) return;
  // Let the runtimes return the garbage of the requests.
  await pause(60_000);
  const extra = (await resident()).map((bytes, at) => bytes - idle[at]!);
  console.log(`        memory above an idle node: ${extra.map((bytes) => (bytes / 1e6).toFixed(0)).join(", ")} MB`);
  ok(Math.max(...extra) <= EXTRA_BYTES_MAX);
}

async function survivesKill(nodes: Nodes): Promise<void> {
  const counts = await Promise.all(nodes.map(async ({ http }) => {
    return Number(/^sentinel_streams (\d+)/m.exec(await (await fetch(`${http}/metrics`)).text())![1]);
  }));
  const leader = nodes[counts.indexOf(Math.max(...counts))]!;
  let acknowledged = 0;
  const write = async (stream: number): Promise<void> => {
    for (let seq = 0; seq < MESSAGES; seq++) {
      const producer = { "producer-id": "writer", "producer-epoch": "0", "producer-seq": `${seq}` };
      const headers = { ...JSON_TYPE, ...producer, "stream-closed": `${seq === MESSAGES - 1}` };
      await send(nodes, stream, { method: "POST", headers, body: `${seq + 1}` });
      if (++acknowledged === WRITERS * MESSAGES / 2) process.kill(leader.processId!, "SIGKILL");
    }
  };
  const read = async (stream: number): Promise<void> => {
    const [position, received] = [{ offset: "-1" }, [] as unknown[]];
    await onAnyNode(nodes, stream, (url) => followStream(url, position, (message) => received.push(message)));
    deepEqual(received, Array.from({ length: MESSAGES + 1 }, (_, at) => at), `stream ${stream}`);
  };
  await Promise.all(Array.from({ length: WRITERS }, (_, stream) => [read(stream), write(stream)]).flat());
  equal(acknowledged, WRITERS * MESSAGES);
}

await runChecks(async () => {
  await using folder = await createTemporaryDirectory();
  const { nodes } = await startCluster(process.env["SENTINEL_INTEROP_RUNTIME"] ?? "bun", { dataPath: folder.path });
  try {
    await check(`three nodes hold ${STREAMS} streams`, () => createStreams(nodes));
    await check(`${WRITERS} live readers get every message once when a leader is killed`, () => survivesKill(nodes));
  } finally {
    // The node that was killed reports that.
    await Promise.allSettled(nodes.map((node) => node.stop()));
  }
});
