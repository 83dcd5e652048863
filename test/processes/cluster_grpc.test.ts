/** Tests gRPC against a cluster that requires authentication. */
import { deepEqual, equal, rejects } from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { connectNative } from "../../src/client/native/native_client.ts";
import { adminPasswords, generateSecret } from "../../src/sasl/secret_file.ts";
import { currentPlatform } from "../adapters/current.ts";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { callGrpc, METHODS } from "../protocols/grpc/grpc_client.ts";
import { deepTest } from "../test_size.ts";
import { addressOf } from "./broker_process.ts";
import { ClusterProcesses, retried } from "./cluster_processes.ts";
import { ownKind } from "./sentinel_command.ts";

type Metadata = Readonly<Record<string, string>>;

const platform = currentPlatform();
const topic = "orders";

const produce = (address: string, value: number, metadata: Metadata) =>
  Array.fromAsync(
    callGrpc(address, METHODS.Produce, { topic, records: [{ value: Uint8Array.of(value) }], acks: 2 }, metadata),
  );
const consume = (address: string, metadata: Metadata) => callGrpc(address, METHODS.Consume, { topic }, metadata);

async function tokenFor(operation: "read" | "write", address: string, secret: string): Promise<Metadata> {
  const credentials = { user: "admin", password: (adminPasswords(secret) as readonly string[])[0]!, platform };
  const admin = await connectNative(platform.network, platform.clock, addressOf(address), { credentials });
  try {
    const rule = { permission: "allow", resource: "topic", pattern: "literal", name: topic } as const;
    const rules = [{ ...rule, operation }, { ...rule, operation: "create" } as const];
    const { token } = await admin.security.createToken({ name: operation, rules, expiresMs: null });
    return { authorization: `Bearer ${token}` };
  } finally {
    admin.close();
  }
}

deepTest(
  "gRPC enforces the same ACLs on every node, and a stream survives a leader failure",
  async () => {
    await using folder = await createTemporaryDirectory();
    const secret = generateSecret(platform.random);
    const args = ["--secret-file", join(folder.path, "secret")];
    writeFileSync(args[1]!, secret, { mode: 0o600 });
    await using cluster = await ClusterProcesses.start({ kinds: Array(3).fill(ownKind), dataPath: folder.path, args });
    const { addresses, nodes } = cluster;
    const reader = await retried(() => tokenFor("read", addresses[0]!, secret));
    const writer = await retried(() => tokenFor("write", addresses[0]!, secret));
    const offsets: bigint[] = [];
    for (const [at, address] of addresses.entries()) {
      offsets.push((await retried(() => produce(address, at, writer)))[0]!.base_offset);
      await rejects(produce(address, at, {}), /status 16:/);
      await rejects(produce(address, at, reader), /status 7:/);
      await rejects(consume(address, writer).next(), /status 7:/);
    }
    let leaderPort = 0;
    for (const address of addresses) {
      const records = await retried(() => Array.fromAsync(consume(address, reader)));
      deepEqual(offsets.map((offset) => records.find((record) => record.offset === offset)?.value[0]), [0, 1, 2]);
      leaderPort = await retried(async () => {
        const { brokers, topics } = (await Array.fromAsync(callGrpc(address, METHODS.FetchMetadata, {}, reader)))[0]!;
        equal(brokers.length, 3);
        return brokers.find(({ id }) => id === topics[0]!.partitions[0]!.leader)!.port;
      });
    }
    const [one, other] = addresses.filter((address) => addressOf(address).port !== leaderPort);
    const following = consume(one!, { ...reader, "sentinel-follow": "true" });
    const seen = new Set([(await following.next()).value!.value[0]]);
    await nodes.find(({ port }) => port === leaderPort)!.process.kill();
    await retried(() => produce(other!, 3, writer));
    for await (const { value } of following) if (seen.add(value[0]).has(3)) break;
    deepEqual([...seen], [0, 1, 2, 3]);
  },
);
