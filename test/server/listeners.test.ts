/** Fears: a client is sent to an address of another network; a second port is a way around the rules of the first. */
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
import { makeSecret } from "../../src/sasl/secret_file.ts";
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
  await disk.makeDirectory("/");
  for (const [path, text] of Object.entries(files)) {
    const file = await disk.open(path, "create");
    await file.writeAt(0, [new TextEncoder().encode(text)]);
    await file.close();
  }
  const settings = SETTINGS.parse({ data: "/data", port: 0, httpPort: 0, offsetsTopicPartitions: 1, ...flags });
  const server = await startServer({ ...platform, disk, files: disk }, settings, { log: () => {} });
  return Object.assign(server, { [Symbol.asyncDispose]: () => server.stop(1_000) });
}

/** What Metadata, DescribeCluster and FindCoordinator say. */
async function toldAt(address: Address): Promise<string[]> {
  const connection = await KafkaConnection.open(platform, address);
  const no = { includeClusterAuthorizedOperations: false, includeTopicAuthorizedOperations: false };
  const answers = [
    (await connection.ask(metadataApi, 9, { ...no, topics: [], allowAutoTopicCreation: false }))!.brokers,
    (await connection.ask(describeClusterApi, 0, { ...no, endpointType: 1, includeFencedBrokers: false }))!.brokers,
    [(await connection.ask(findCoordinatorApi, 2, { key: "workers", keyType: 0, coordinatorKeys: [] }))!],
  ];
  connection.close();
  return answers.map((nodes) => nodes.map(({ host, port }) => `${host}:${port}`).join());
}

test("each listener tells Kafka's clients its own address", async () => {
  await using server = await open({ advertise: "out:1", listeners: TWO, advertisedListeners: "inside://in:2" });
  const vpn = server.listeners.get("vpn")!;
  deepEqual(await toldAt(server.binary), Array(3).fill("out:1"));
  deepEqual(await toldAt(server.listeners.get("inside")!), Array(3).fill("in:2"));
  deepEqual(await toldAt(vpn), Array(3).fill(`127.0.0.1:${vpn.port}`));
  const { value } = server.broker.describeBrokerConfig().find(({ name }) => name === "advertised.listeners")!;
  equal(value, `PLAINTEXT://out:1,inside://in:2,vpn://127.0.0.1:${vpn.port}`);
});

test("each listener asks for credentials, and speaks TLS unless it is told not to", async () => {
  await using server = await open(
    { listeners: TWO, plaintextListener: ["inside"], secretFile: "/secret", tlsCert: "/pem", tlsKey: "/key" },
    {
      "/secret": makeSecret(platform.random),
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

test("listeners that are open to all, cannot be found or are too many are refused", () => {
  const many = (count: number) => ({ listeners: Array.from({ length: count }, (_, at) => `n${at}://[::1]:0`).join() });
  const planned = (flags: object) => plannedListeners(SETTINGS.parse(flags));
  const max = LIMITS.namedListenersMax;
  for (const count of [max - 1, max]) equal(planned(many(count)).length, count + 1);
  throws(() => planned(many(max + 1)), /more than 8/);
  throws(() => planned({ listeners: "a://localhost" }), /is not name:/);
  throws(() => planned({ listeners: `${TWO},${TWO}` }), /inside twice/);
  throws(() => planned({ listeners: "SSL://localhost:1" }), /chooses no protocol/);
  throws(() => planned({ listeners: "a://10.0.0.1:1" }), /nobody would be asked for credentials/);
  throws(() => planned({ listeners: "a://0.0.0.0:1", insecure: true }), /need an address/);
  throws(() => planned({ listeners: TWO, advertisedListeners: "vpn://h:0" }), /need an address/);
  throws(() => planned({ listeners: TWO, advertisedListeners: "a://h:1" }), /no listener a/);
  throws(() => planned({ plaintextListener: ["a"] }), /no listener a/);
});

deepTest("in a cluster a listener names those of its name on the other nodes, and no node that has none", async () => {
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
    let told: string | undefined;
    // What a node says of itself may still be on its way.
    while (told !== "n1:1,n3:1" && performance.now() < endMs) {
      [told] = await toldAt(servers[0]!.listeners.get("inside")!);
    }
    equal(told, "n1:1,n3:1");
  } finally {
    await Promise.all(servers.map((server) => server.stop(1_000)));
  }
});

deepTest("a node that --cluster lists as localhost advertises that name", async () => {
  const [port] = await freeClusterPorts(platform.network, 1);
  await using server = await open({ port, cluster: `localhost:${port}` });
  await server.whenReady();
  equal((await toldAt(server.binary))[0], `localhost:${port}`);
});
