/**
 * The broker that the suites of HTTP and of the command line talk to. With `SENTINEL_TEST_NODES=3` it is the last of three
 * nodes, and leads nothing: what a client sees must be the same.
 */
import assert from "node:assert/strict";
import process from "node:process";
import type { Settings } from "../../src/base/settings.ts";
import type { Disk } from "../../src/platform/disk.ts";
import type { Platform } from "../../src/platform/platform.ts";
import { joinCluster } from "../../src/server/peers/bootstrap.ts";
import { type Server, type ServerHooks, startServer } from "../../src/server/server.ts";
import { startTestBroker as startWith } from "../../src/server/test_broker.ts";
import type { TestBroker, TestBrokerOptions } from "../../src/server/test_broker_interface.ts";
import { freeClusterPorts } from "../cluster/free_ports.ts";
import { SteadyClock } from "../cluster/steady_clock.ts";

export const IS_CLUSTER = process.env["SENTINEL_TEST_NODES"] === "3";

const LAST = 3;

/** A node's directory knows its port: whoever starts it again gives it the same. */
const portsByDirectory = new Map<string | Disk, readonly number[]>();

/** To the others the last node seems to be down. So no partition has it as its first replica, which becomes the leader. */
const joinWithoutLast: typeof joinCluster = async (platform, settings, hooks) => {
  const node = await joinCluster(platform, settings, hooks);
  const { peers, directory: { nodeId } } = node;
  if (nodeId === LAST) return node;
  return {
    ...node,
    peers: {
      hasRoom: (to) => peers.hasRoom(to),
      send: (to, frame) => peers.send(to, frame),
      call: (to, request, timeoutMs) => peers.call(to, request, timeoutMs),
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
  const stopAsked = Promise.race([failed, ...(hooks.stopAsked === undefined ? [] : [hooks.stopAsked])]);
  const quiet: ServerHooks = { log: () => {}, stopAsked };
  const starts = ports.map(async (port, at) => {
    const isLast = at + 1 === LAST;
    const own = isLast ? {} : { data: `${data}-node-${at + 1}`, httpPort: 0 };
    const nodeHooks = isLast ? { ...hooks, stopAsked } : quiet;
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
    // The client's node first: its requests in work need the others.
    await started.pop()?.stop(deadlineMs);
    await Promise.all(started.map((server) => server.stop(deadlineMs)));
    clock[Symbol.dispose]();
  };
  try {
    const servers = await Promise.all(starts);
    await Promise.all(servers.map((server) => server.whenReady()));
    const { broker, binary, http, listeners, peer } = servers.at(-1)!;
    return { broker, binary, http, listeners, peer, whenReady: async () => {}, stop };
  } catch (thrown) {
    await stop(0);
    throw thrown;
  }
}

export const startAnyNode: typeof startServer = IS_CLUSTER ? startLastOfThree : startServer;

/** As the package's `startBroker`. */
export function startTestBroker(platform: Platform, options: TestBrokerOptions = {}): Promise<TestBroker> {
  return startWith(platform, options, startAnyNode);
}

/** A metric of all nodes together, with its labels: each node counts what it has done itself. */
export async function metricOf(http: string, name: string): Promise<number> {
  const { nodes } = await (await fetch(`${http}/v1/cluster`)).json() as { nodes: readonly { http: string }[] };
  const texts = await Promise.all(nodes.map(async (node) => await (await fetch(`${node.http}/metrics`)).text()));
  const values = texts.flatMap((text) =>
    text.split("\n").filter((line) => line.startsWith(`${name} `)).map((line) => Number(line.slice(name.length)))
  );
  assert.ok(values.length > 0, `There is no metric ${name}`);
  return values.reduce((sum, value) => sum + value);
}
