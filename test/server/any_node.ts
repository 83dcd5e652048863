/**
 * Starts the broker for the HTTP and CLI tests. With `SENTINEL_TEST_NODES=3` it is the third node of a cluster and
 * leads no partitions, which verifies that forwarding is transparent to clients.
 */
import assert from "node:assert/strict";
import process from "node:process";
import type { Settings } from "../../src/base/settings.ts";
import type { Disk } from "../../src/platform/disk.ts";
import type { Platform } from "../../src/platform/platform.ts";
import { joinCluster } from "../../src/server/peers/bootstrap.ts";
import { type Server, type ServerHooks, startServer } from "../../src/server/server.ts";
import { freeClusterPorts } from "../cluster/free_ports.ts";
import { SteadyClock } from "../cluster/steady_clock.ts";
import { startTestBroker as startWith, type TestBroker, type TestBrokerOptions } from "./standalone_broker.ts";

export const IS_CLUSTER = process.env["SENTINEL_TEST_NODES"] === "3";

const LAST = 3;

/** A data directory stores its node's address, so a restart must reuse the same ports. */
const portsByDirectory = new Map<string | Disk, readonly number[]>();

/** Makes the last node appear down to the others, so that it is never chosen as a preferred leader. */
const joinWithoutLast: typeof joinCluster = async (platform, settings, hooks) => {
  const node = await joinCluster(platform, settings, hooks);
  const { peers, directory: { nodeId } } = node;
  if (nodeId === LAST) return node;
  return {
    ...node,
    peers: {
      hasCapacity: (to) => peers.hasCapacity(to),
      send: (to, frame) => peers.send(to, frame),
      call: (to, request, timeoutMs) => peers.call(to, request, timeoutMs),
      featureLevelOf: (other) => peers.featureLevelOf(other),
      isUp: (other) => other !== LAST && peers.isUp(other),
    },
  };
};

async function startLastOfThree(platform: Platform, settings: Settings, hooks: ServerHooks): Promise<Server> {
  const { data } = settings;
  const directory = settings.memory ? platform.disk : data;
  const ports = portsByDirectory.get(directory) ?? await freeClusterPorts(platform.network, LAST);
  portsByDirectory.set(directory, ports);
  const cluster = ports.map((port) => ({ host: "127.0.0.1", port }));
  const clock = new SteadyClock();
  let giveUp = (): void => {};
  const failed = new Promise<void>((resolve) => giveUp = resolve);
  const shutdownRequested = Promise.race([
    failed,
    ...(hooks.shutdownRequested === undefined ? [] : [hooks.shutdownRequested]),
  ]);
  const quiet: ServerHooks = { log: () => {}, shutdownRequested };
  const starts = ports.map(async (port, at) => {
    const isLast = at + 1 === LAST;
    const own = isLast ? {} : { data: `${data}-node-${at + 1}`, httpPort: 0 };
    const nodeHooks = isLast ? { ...hooks, shutdownRequested } : quiet;
    try {
      return await startServer(
        { ...platform, clock },
        { ...settings, port, cluster, ...own },
        nodeHooks,
        joinWithoutLast,
      );
    } catch (thrown) {
      giveUp();
      throw thrown;
    }
  });
  const stop = async (deadlineMs: number): Promise<void> => {
    const started = (await Promise.allSettled(starts)).flatMap((each) => each.status === "fulfilled" ? each.value : []);
    // Stop the client's node first, because its requests in flight need the other nodes.
    await started.pop()?.stop(deadlineMs);
    await Promise.all(started.map((server) => server.stop(deadlineMs)));
    clock[Symbol.dispose]();
  };
  try {
    const servers = await Promise.all(starts);
    await Promise.all(servers.map((server) => server.whenReady()));
    const { broker, binary, http, dashboardUrl, listeners, peer } = servers.at(-1)!;
    return { broker, binary, http, dashboardUrl, listeners, peer, whenReady: async () => {}, stop };
  } catch (thrown) {
    await stop(0);
    throw thrown;
  }
}

export const startAnyNode: typeof startServer = IS_CLUSTER ? startLastOfThree : startServer;

/** Like the function in `standalone_broker.ts`, but honors `SENTINEL_TEST_NODES`. */
export function startTestBroker(platform: Platform, options: TestBrokerOptions = {}): Promise<TestBroker> {
  return startWith(platform, options, startAnyNode);
}

/** Sums a metric over all nodes. `name` includes any labels. */
export async function metricOf(http: string, name: string): Promise<number> {
  const { nodes } = await (await fetch(`${http}/v1/cluster`)).json() as { nodes: readonly { http: string }[] };
  const texts = await Promise.all(nodes.map(async (node) => await (await fetch(`${node.http}/metrics`)).text()));
  const values = texts.flatMap((text) =>
    text.split("\n").filter((line) => line.startsWith(`${name} `)).map((line) => Number(line.slice(name.length)))
  );
  assert.ok(values.length > 0, `There is no metric ${name}`);
  return values.reduce((sum, value) => sum + value);
}
