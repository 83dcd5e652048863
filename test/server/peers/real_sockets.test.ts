/** Tests peer connections over real sockets, in plaintext and with TLS. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { memoryDisk } from "../../../adapters/memory/disk.ts";
import type { Address } from "../../../src/base/address.ts";
import { settingsWith } from "../../../src/base/settings.ts";
import type { Platform } from "../../../src/platform/platform.ts";
import { generateSecret } from "../../../src/sasl/secret_file.ts";
import { type FormedNode, joinCluster } from "../../../src/server/peers/bootstrap.ts";
import { currentPlatform } from "../../adapters/current.ts";
import { freeClusterPorts } from "../../cluster/free_ports.ts";
import { bytesOf, RecordingPeer, textOf } from "./recording_peer.ts";
import { deepTest } from "../../test_size.ts";

/** Returns a platform with an in-memory disk that contains the secret file, if any. */
async function platformWith(secret: string | null): Promise<Platform> {
  const disk = memoryDisk();
  if (secret !== null) {
    await disk.createDirectory("/");
    const file = await disk.open("/secret", "create");
    await file.writeAt(0, [bytesOf(secret)]);
    await file.close();
  }
  return { ...currentPlatform({ memory: true }), disk, files: disk };
}

interface Starting {
  readonly lines: string[];
  readonly node: Promise<FormedNode>;
  readonly stop: () => void;
}

async function start(cluster: readonly Address[], place: number, secret: string | null = null): Promise<Starting> {
  const lines: string[] = [];
  const { promise: shutdownRequested, resolve: stop } = Promise.withResolvers<void>();
  const { port } = cluster[place]!;
  const settings = settingsWith({
    data: "/data",
    port,
    cluster,
    ...(secret === null ? {} : { secretFile: "/secret" }),
  });
  const log = (_level: string, line: string): void => void lines.push(line);
  const node = joinCluster(await platformWith(secret), settings, { log, shutdownRequested });
  node.catch(() => {});
  return { lines, node, stop };
}

async function untilLine({ lines }: Starting, pattern: RegExp): Promise<void> {
  while (!lines.some((line) => pattern.test(line))) await new Promise((resolve) => setTimeout(resolve, 5));
}

const clusterOf = async (count: number): Promise<Address[]> =>
  (await freeClusterPorts(currentPlatform().network, count)).map((port) => ({ host: "localhost", port }));

/** Connects two nodes, exchanges RPCs, and checks that closing one is detected. */
async function speak(secrets: readonly (string | null)[]): Promise<void> {
  const cluster = await clusterOf(2);
  const [one, two] = await Promise.all(
    (await Promise.all(secrets.map((secret, place) => start(cluster, place, secret)))).map(({ node }) => node),
  );
  const heard = [new RecordingPeer(), new RecordingPeer()] as const;
  one!.begin(heard[0]);
  two!.begin(heard[1]);
  while (heard.some(({ connected }) => connected.length === 0)) await new Promise((resolve) => setTimeout(resolve, 5));
  const text = "x".repeat(2_000_000);
  assert.equal(textOf(await one!.peers.call(2, bytesOf(text), 60_000).result), text);
  assert.equal(textOf(await two!.peers.call(1, bytesOf("small"), 60_000).result), "small");
  await two!.close();
  while (heard[0].stopped.length === 0) await new Promise((resolve) => setTimeout(resolve, 5));
  await one!.close();
}

test("peers on one host connect without a secret", () => speak([null, null]));

deepTest("peers with a shared secret connect over TLS, also during rotation", async () => {
  const { random } = currentPlatform();
  const [before, after] = [generateSecret(random), generateSecret(random)];
  await speak([before, before]);
  await speak([`${before}\n${after}`, `${after}\n${before}`]);
});

deepTest("peers with a different or missing secret cannot connect, and the reason is logged", async () => {
  const { random } = currentPlatform();
  const secret = generateSecret(random);
  const cluster = await clusterOf(2);
  for (const other of [generateSecret(random), null]) {
    const nodes = await Promise.all([start(cluster, 0, secret), start(cluster, 1, other)]);
    await untilLine(nodes[0]!, /is unreachable \(its --secret-file is different or missing\)/);
    for (const { stop, node } of nodes) {
      stop();
      await assert.rejects(node, { code: "shutting_down" });
    }
  }
});

test("PeerListener closes connections that send invalid or too much data, and keeps serving", async () => {
  const { network } = currentPlatform();
  const cluster = await clusterOf(1);
  const starting = await start(cluster, 0);
  const node = await starting.node;
  const cases: [Uint8Array, RegExp][] = [
    [bytesOf("GET / HTTP/1.1\r\n\r\n"), /Closed peer connection .*: frame of \d+ bytes exceeds the limit/],
    [Uint8Array.of(0, 0, 0, 6, 0, 8, 0, 0, 0, 0), /unexpected first frame of type 0x0008/],
    [new Uint8Array([0, 1, 0, 0, ...new Uint8Array(70_000)]), /sent too much data before the handshake/],
  ];
  for (const [bytes, line] of cases) {
    const foreign = await network.connect({ host: "127.0.0.1", port: node.peerPort.port });
    await foreign.write([bytes]).catch(() => {});
    await foreign.read().catch(() => null);
    foreign.close();
    await untilLine(starting, line);
  }
  const hello = await network.connect({ host: "127.0.0.1", port: node.peerPort.port });
  await hello.write([Uint8Array.of(0, 0, 0, 7, 0, 3, 0, 0, 0, 0, 0xa0)]);
  assert.match(textOf((await hello.read())!), /undefined is not 1: all nodes must run the same version/);
  hello.close();
  await node.close();
});
