/**
 * Verifies ACLs and quotas with third-party clients, each running as a separate user. A denied write must surface as
 * the client's own authorization error, and a quota must throttle the client without losing or duplicating records.
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { aclSchema } from "../../src/base/acl_rule.ts";
import { parseAddress } from "../../src/base/address.ts";
import { connectNative, type NativeClient } from "../../src/client/native/native_client.ts";
import { adminPasswords, generateSecret } from "../../src/sasl/secret_file.ts";
import { currentPlatform } from "../adapters/current.ts";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { startBroker } from "../clients/broker_process.mjs";
import { ClientRun } from "../clients/client_run.mjs";
import { CLIENTS, type Prepare, readAll, send } from "./senders.ts";
import { cacheDirectory, CannotRun } from "./suite.mjs";

const PASSWORD = "of a client";
/** The quota in bytes per second. The quota window allows a burst of ten times this. */
const RATE = 100_000;
const VALUE_BYTES = 2_000;
const COUNT = 900;
/** The last batch may exceed the quota. No client sends a batch larger than this. */
const BATCH_BYTES_MAX = 200_000;
const QUOTA_MS_MIN = ((COUNT * VALUE_BYTES - 10 * RATE - BATCH_BYTES_MAX) / RATE) * 1_000;

function assert(condition: boolean, message: string): void {
  if (!condition) throw new Error(message);
}

async function checkClient(
  run: ClientRun,
  prepare: Prepare,
  at: { cache: string; address: string; admin: NativeClient },
) {
  const { cache, address, admin } = at;
  const user = freshUser();
  const check = async (capability: string, what: string, body: () => Promise<void>) => {
    try {
      await body();
      run.add("ok", capability, what);
    } catch (thrown) {
      const isMissing = thrown instanceof CannotRun;
      run.add(isMissing ? "none" : "failed", capability, isMissing ? thrown.message : `${what}: ${thrown}`);
    }
  };
  await check("ACL denied", "the client reports an authorization error and nothing is stored", async () => {
    const program = prepare(cache);
    await admin.security.setPassword(user, PASSWORD, platform);
    const failure = await send(program(address, "closed", user, PASSWORD), ["no"]);
    assert(/authoriz|denied/i.test(failure ?? ""), failure ?? "the send succeeded");
    assert((await readAll(admin, "closed")).length === 0, "the record was stored");
  });
  await check("quota", `${COUNT} records are throttled and each is stored exactly once`, async () => {
    const program = prepare(cache);
    const topic = `open-${user}`;
    await admin.createTopic(topic, { partitions: 1 });
    const values = Array.from({ length: COUNT }, (_, index) => String(index).padEnd(VALUE_BYTES, "."));
    const startedMs = performance.now();
    const failure = await send(program(address, topic, user, PASSWORD), values);
    const tookMs = performance.now() - startedMs;
    assert(failure === null, failure ?? "");
    assert(tookMs >= QUOTA_MS_MIN, `took ${tookMs} ms, but the quota requires at least ${QUOTA_MS_MIN} ms`);
    const stored = await readAll(admin, topic);
    assert(stored.toSorted().join() === values.toSorted().join(), `${stored.length} records are stored`);
  });
}

let users = 0;
const freshUser = (): string => `user-${++users}`;

const platform = currentPlatform();
const selected = process.env["SENTINEL_INTEROP_CLIENTS"]?.split(",") ?? Object.keys(CLIENTS);
try {
  const cache = cacheDirectory();
  await using directory = await createTemporaryDirectory();
  const secret = generateSecret(platform.random);
  const secretFile = join(directory.path, "secret");
  writeFileSync(secretFile, secret, { mode: 0o600 });
  const runtime = process.env["SENTINEL_INTEROP_RUNTIME"] ?? "bun";
  const broker = await startBroker(runtime, { args: ["--secret-file", secretFile, "--partitions", "1"] });
  const password = (adminPasswords(secret) as readonly string[])[0]!;
  const admin = await connectNative(platform.network, platform.clock, parseAddress(broker.address)!, {
    credentials: { user: "admin", password, platform },
  });
  await admin.createTopic("closed");
  // The client may describe the topic "closed", but not write to it.
  await admin.security.createAcls([
    aclSchema.parse({ principal: "User:*", operation: "describe", resource: "topic", name: "closed" }),
    aclSchema.parse({ principal: "User:*", operation: "write", resource: "topic", name: "open-", pattern: "prefixed" }),
  ]);
  await admin.security.alterQuotas([{ user: null, limits: { producer_byte_rate: RATE } }]);
  const runs = selected.map((name) => ({ name, run: new ClientRun(name, "", `${name} access`) }));
  // Run the clients concurrently, because they are throttled most of the time.
  await Promise.all(
    runs.map(({ name, run }) => checkClient(run, CLIENTS[name]!, { cache, address: broker.address, admin })),
  );
  admin.close();
  await broker.stop();
  for (const { run } of runs) run.save();
  const sum = (result: string) => runs.reduce((count, { run }) => count + run.count(result), 0);
  console.log(`${sum("ok")} passed, ${sum("failed")} failed`);
  process.exitCode = sum("failed") === 0 ? 0 : 1;
} catch (thrown) {
  if (!(thrown instanceof CannotRun)) throw thrown;
  console.log(`cannot run: ${thrown.message}`);
}
