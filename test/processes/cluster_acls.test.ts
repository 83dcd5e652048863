/**
 * Verifies that a node that restarts after a crash neither accepts revoked credentials nor permanently rejects valid
 * ones.
 */
import { equal, rejects } from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { connectNative, type NativeClientOptions } from "../../src/client/native/native_client.ts";
import { saslAuthenticateApi } from "../../src/protocols/kafka/wire/messages/sasl_authenticate.ts";
import { saslHandshakeApi } from "../../src/protocols/kafka/wire/messages/sasl_handshake.ts";
import { adminPasswords, generateSecret } from "../../src/sasl/secret_file.ts";
import { currentPlatform } from "../adapters/current.ts";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { KafkaConnection } from "../server/kafka_connection.ts";
import { deepTest } from "../test_size.ts";
import { addressOf } from "./broker_process.ts";
import { ClusterProcesses, retried } from "./cluster_processes.ts";
import { ownKind } from "./sentinel_command.ts";

const platform = currentPlatform();
const RULES = [{ permission: "allow", operation: "read", resource: "topic", pattern: "literal", name: "*" }] as const;

async function statusOf(url: string, token: string): Promise<number> {
  const response = await fetch(url, { headers: { authorization: `Bearer ${token}` } });
  await response.text();
  return response.status;
}

deepTest("node without a quorum authenticates only the administrator and makes other clients retry", async () => {
  await using folder = await createTemporaryDirectory();
  const secret = generateSecret(platform.random);
  const args = ["--secret-file", join(folder.path, "secret")];
  writeFileSync(args[1]!, secret, { mode: 0o600 });
  await using cluster = await ClusterProcesses.start({ kinds: Array(3).fill(ownKind), dataPath: folder.path, args });
  const node = cluster.nodes[0]!;
  const [address, { http }] = [addressOf(node.address), node.process];
  const connect = (user: string, password: string, options?: NativeClientOptions) =>
    connectNative(platform.network, platform.clock, address, { credentials: { user, password, platform }, ...options });
  const connectAdmin = () => connect("admin", (adminPasswords(secret) as readonly string[])[0]!);
  const admin = await connectAdmin();
  const newToken = () => retried(() => admin.security.createToken({ name: "app", rules: RULES, expiresMs: null }));
  const [kept, revoked] = [await newToken(), await newToken()];
  await retried(() => admin.security.setPassword("app", "password", platform));
  await admin.security.revokeToken(revoked.description.id);
  admin.close();
  const lasting = await connect("app", "password", { reconnect: {} });

  await Promise.all(cluster.nodes.map(({ process }) => process.kill()));
  const ready = node.start(["--http-port", new URL(http).port]);
  // /livez responds before the other listeners are open.
  await retried(async () => (await connectAdmin()).close());
  await retried(async () => equal(await statusOf(`${http}/openapi.json`, kept.token), 200));
  equal(await statusOf(`${http}/livez`, kept.token), 200);
  const responded = lasting.hello("app");
  for (const { token } of [kept, revoked]) equal(await statusOf(`${http}/v1/topics`, token), 503);
  await rejects(connect("app", "password"), { code: "not_leader" });
  (await connectAdmin()).close();
  const kafka = await KafkaConnection.open(platform, address);
  await kafka.ask(saslHandshakeApi, 1, { mechanism: "PLAIN" });
  equal(await kafka.ask(saslAuthenticateApi, 2, { authBytes: new TextEncoder().encode("\0app\0password") }), null);
  kafka.close();

  await Promise.all([ready, cluster.nodes[1]!.start(), responded]);
  lasting.close();
  equal(await statusOf(`${http}/v1/topics`, kept.token), 200);
  equal(await statusOf(`${http}/v1/topics`, revoked.token), 401);
});
