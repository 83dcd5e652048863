/** Verifies that each listener advertises the addresses of its own network and enforces the same security rules. */
import { deepEqual, equal, rejects, throws } from "node:assert/strict";
import { test } from "node:test";
import { memoryDisk } from "../../adapters/memory/disk.ts";
import type { Address } from "../../src/base/address.ts";
import { LIMITS } from "../../src/base/limits.ts";
import { SETTINGS } from "../../src/base/settings.ts";
import { connectNative } from "../../src/client/native/native_client.ts";
import { describeClusterApi } from "../../src/protocols/kafka/wire/messages/describe_cluster.ts";
import { findCoordinatorApi } from "../../src/protocols/kafka/wire/messages/find_coordinator.ts";
import { metadataApi } from "../../src/protocols/kafka/wire/messages/metadata.ts";
import { generateSecret } from "../../src/sasl/secret_file.ts";
import { plannedListeners } from "../../src/server/listeners.ts";
import { startServer } from "../../src/server/server.ts";
import { currentPlatform } from "../adapters/current.ts";
import { certificateText, clientTls } from "../certificates/certificates.ts";
import { freeClusterPorts } from "../cluster/free_ports.ts";
import { HANG_MS_MAX } from "../test_timeout.ts";
import { deepTest } from "../test_size.ts";
import { KafkaConnection } from "./kafka_connection.ts";

const platform = currentPlatform({ memory: true });
const TWO = "inside://127.0.0.1:0,vpn://127.0.0.1:0";

async function open(flags: object, files: Readonly<Record<string, string>> = {}) {
  const disk = memoryDisk();
  await disk.createDirectory("/");
  for (const [path, text] of Object.entries(files)) {
    const file = await disk.open(path, "create");
    await file.writeAt(0, [new TextEncoder().encode(text)]);
    await file.close();
  }
  const settings = SETTINGS.parse({ data: "/data", port: 0, httpPort: 0, offsetsTopicPartitions: 1, ...flags });
  const server = await startServer({ ...platform, disk, files: disk }, settings, { log: () => {} });
  return Object.assign(server, { [Symbol.asyncDispose]: () => server.stop(1_000) });
}

/** Returns the addresses that Metadata, DescribeCluster and FindCoordinator advertise. */
async function advertisedAt(address: Address): Promise<string[]> {
  const connection = await KafkaConnection.open(platform, address);
  const no = { includeClusterAuthorizedOperations: false, includeTopicAuthorizedOperations: false };
  const results = [
    (await connection.ask(metadataApi, 9, { ...no, topics: [], allowAutoTopicCreation: false }))!.brokers,
    (await connection.ask(describeClusterApi, 0, { ...no, endpointType: 1, includeFencedBrokers: false }))!.brokers,
    [(await connection.ask(findCoordinatorApi, 2, { key: "workers", keyType: 0, coordinatorKeys: [] }))!],
  ];
  connection.close();
  return results.map((nodes) => nodes.map(({ host, port }) => `${host}:${port}`).join());
}

test("listeners advertise their own address to Kafka clients", async () => {
  await using server = await open({ advertise: "out:1", listeners: TWO, advertisedListeners: "inside://in:2" });
  const vpn = server.listeners.get("vpn")!;
  deepEqual(await advertisedAt(server.binary), Array(3).fill("out:1"));
  deepEqual(await advertisedAt(server.listeners.get("inside")!), Array(3).fill("in:2"));
  deepEqual(await advertisedAt(vpn), Array(3).fill(`127.0.0.1:${vpn.port}`));
  const { value } = server.broker.describeBrokerConfig().find(({ name }) => name === "advertised.listeners")!;
  equal(value, `PLAINTEXT://out:1,inside://in:2,vpn://127.0.0.1:${vpn.port}`);
});

test("listeners require authentication, and use TLS unless configured as plaintext", async () => {
  await using server = await open(
    { listeners: TWO, plaintextListener: ["inside"], secretFile: "/secret", tlsCert: "/pem", tlsKey: "/key" },
    {
      "/secret": generateSecret(platform.random),
      "/pem": certificateText("server.pem"),
      "/key": certificateText("server.key"),
    },
  );
  for (const [name, address] of server.listeners) {
    const client = await connectNative(
      platform.network,
      platform.clock,
      address,
      name === "vpn" ? { tls: clientTls() } : {},
    );
    await rejects(client.createTopic("orders"), { code: "unauthenticated" });
    client.close();
  }
});

test("plannedListeners() rejects unauthenticated, unreachable and too many listeners", () => {
  const many = (count: number) => ({ listeners: Array.from({ length: count }, (_, at) => `n${at}://[::1]:0`).join() });
  const planned = (flags: object) => plannedListeners(SETTINGS.parse(flags));
  const max = LIMITS.namedListenersMax;
  for (const count of [max - 1, max]) equal(planned(many(count)).length, count + 1);
  throws(() => planned(many(max + 1)), /at most 8/);
  throws(() => planned({ listeners: "a://localhost" }), /is not name:/);
  throws(() => planned({ listeners: `${TWO},${TWO}` }), /inside is listed twice/);
  throws(() => planned({ listeners: "SSL://localhost:1" }), /do not select a security protocol/);
  throws(() => planned({ listeners: "a://10.0.0.1:1" }), /authentication is not enabled/);
  throws(() => planned({ listeners: "a://0.0.0.0:1", insecure: true }), /needs an address/);
  throws(() => planned({ listeners: TWO, advertisedListeners: "vpn://h:0" }), /needs an address/);
  throws(() => planned({ listeners: TWO, advertisedListeners: "a://h:1" }), /Listener a is not defined/);
  throws(() => planned({ plaintextListener: ["a"] }), /Listener a is not defined/);
});

deepTest("listeners in a cluster advertise only the nodes that have a listener of the same name", async () => {
  const ports = await freeClusterPorts(platform.network, 3);
  const cluster = ports.map((port) => `127.0.0.1:${port}`).join();
  const servers = await Promise.all(
    ports.map((port, at) =>
      open({ port, cluster, ...(at === 1 ? {} : { listeners: TWO, advertisedListeners: `inside://n${at + 1}:1` }) })
    ),
  );
  try {
    await Promise.all(servers.map((server) => server.whenReady()));
    const endMs = performance.now() + HANG_MS_MAX;
    let advertised: string | undefined;
    // The other nodes' registrations may not have propagated yet.
    while (advertised !== "n1:1,n3:1" && performance.now() < endMs) {
      [advertised] = await advertisedAt(servers[0]!.listeners.get("inside")!);
    }
    equal(advertised, "n1:1,n3:1");
  } finally {
    await Promise.all(servers.map((server) => server.stop(1_000)));
  }
});

deepTest("a node that --cluster lists as localhost advertises that name", async () => {
  const [port] = await freeClusterPorts(platform.network, 1);
  await using server = await open({ port, cluster: `localhost:${port}` });
  await server.whenReady();
  equal((await advertisedAt(server.binary))[0], `localhost:${port}`);
});
