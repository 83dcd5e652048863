/**
 * Verifies that each Kafka client can produce with each authentication method. An ACL allows writes only for the
 * principal that the client should be authenticated as. All methods are tested when the suite is selected by name, and
 * otherwise only the first.
 */
import { deepEqual, equal } from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { aclSchema } from "../../src/base/acl_rule.ts";
import { parseAddress } from "../../src/base/address.ts";
import { connectNative } from "../../src/client/native/native_client.ts";
import { adminPasswords, generateSecret } from "../../src/sasl/secret_file.ts";
import { currentPlatform } from "../adapters/current.ts";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { certificatePath, certificateText, CLIENT_NAME, clientTls } from "../certificates/certificates.ts";
import { startBroker } from "../clients/broker_process.mjs";
import { freshName, numbered } from "../clients/checks.mjs";
import { ClientRun } from "../clients/client_run.mjs";
import { IS_NAMED } from "./counted_checks.mjs";
import { CLIENTS, type Prepare, readAll, send } from "./senders.ts";
import { cacheDirectory, CannotRun } from "./suite.mjs";

const [USER, PASSWORD] = ["app", "of a client"];
const METHODS = [
  { capability: "SCRAM", mechanism: "SCRAM-SHA-512", tls: "server", user: USER },
  { capability: "SCRAM", mechanism: "SCRAM-SHA-256", tls: null, user: USER },
  { capability: "PLAIN over TLS", mechanism: "PLAIN", tls: "server", user: USER },
  { capability: "TLS", mechanism: "", tls: "server", user: null },
  { capability: "mutual TLS", mechanism: "", tls: "mutual", user: CLIENT_NAME },
] as const;

const platform = currentPlatform();
await using directory = await createTemporaryDirectory();
const [secretFile, identityFile] = [join(directory.path, "secret"), join(directory.path, "client.pem")];
const secret = generateSecret(platform.random);
writeFileSync(secretFile, secret, { mode: 0o600 });
writeFileSync(identityFile, certificateText("client.key") + certificateText("client.pem"));

const clients = (process.env["SENTINEL_INTEROP_CLIENTS"]?.split(",") ?? Object.keys(CLIENTS)).map((name) => {
  let program: ReturnType<Prepare> | undefined;
  return {
    run: new ClientRun(name, "", `${name} sign in`),
    prepare: () => program ??= CLIENTS[name]!(cacheDirectory()),
  };
});

async function checkMethod({ capability, mechanism, tls, user }: typeof METHODS[number]): Promise<void> {
  const args = [
    ...(user === null ? [] : ["--secret-file", secretFile]),
    ...(tls === null ? [] : ["--tls-cert", certificatePath("server.pem"), "--tls-key", certificatePath("server.key")]),
    ...(tls === "mutual" ? ["--tls-client-ca", certificatePath("ca.pem")] : []),
  ];
  const security = {
    SEND_MECHANISM: mechanism,
    ...(tls === null ? {} : { SEND_CA: certificatePath("ca.pem") }),
    ...(tls === "mutual" ? { SEND_IDENTITY: identityFile } : {}),
  };
  await using started = new AsyncDisposableStack();
  const broker = await startBroker(process.env["SENTINEL_INTEROP_RUNTIME"] ?? "bun", { args });
  started.defer(() => broker.stop());
  const password = (adminPasswords(secret) as readonly string[])[0]!;
  const admin = await connectNative(platform.network, platform.clock, parseAddress(broker.address)!, {
    ...(user === null ? {} : { credentials: { user: "admin", password, platform } }),
    ...(tls === null ? {} : { tls: clientTls({ presents: "client" }) }),
  });
  started.defer(() => admin.close());
  if (user !== null) {
    await admin.security.setPassword(USER, PASSWORD, platform);
    const rule = { principal: `User:${user}`, operation: "write", resource: "topic", name: "*" };
    await admin.security.createAcls([aclSchema.parse(rule)]);
  }
  const what = mechanism === "" ? "records are stored" : `records are stored after authenticating with ${mechanism}`;
  for (const { run, prepare } of clients) {
    const [topic, values] = [freshName("sasl"), numbered(25)];
    await admin.createTopic(topic);
    try {
      equal(await send(prepare()(broker.address, topic, USER, PASSWORD), values, security), null);
      deepEqual(await readAll(admin, topic), values);
      run.add("ok", capability, what);
    } catch (thrown) {
      if (thrown instanceof CannotRun) run.add("none", capability, thrown.message);
      else run.add("failed", capability, `${what}: ${thrown}`);
    }
  }
}

for (const method of IS_NAMED ? METHODS : [METHODS[0]]) await checkMethod(method);
for (const { run } of IS_NAMED ? clients : []) run.save();
const sum = (result: string) => clients.reduce((count, { run }) => count + run.count(result), 0);
console.log(`${sum("ok")} passed, ${sum("failed")} failed`);
process.exitCode = sum("failed") === 0 ? 0 : 1;
