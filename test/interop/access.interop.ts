/**
 * Clients that others have written, each as a user of its own: what an ACL denies must end in the client's own error, and
 * a quota must slow it down without losing or doubling a record.
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { aclSchema } from "../../src/base/acl_rule.ts";
import { parseAddress } from "../../src/base/address.ts";
import { connectNative, type NativeClient } from "../../src/client/native/native_client.ts";
import { adminPasswords, generateSecret } from "../../src/sasl/secret_file.ts";
import { currentPlatform } from "../adapters/current.ts";
import { makeTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { startBroker } from "../clients/broker_process.mjs";
import { ClientRun } from "../clients/client_run.mjs";
import { CLIENTS, type Prepare, readAll, send } from "./senders.ts";
import { cacheDirectory, CannotRun } from "./suite.mjs";

const PASSWORD = "of a client";
/** Bytes a second. What the window allows at once is ten times as much. */
const RATE = 100_000;
const VALUE_BYTES = 2_000;
const COUNT = 900;
/** What was sent at last may be a batch above the quota, and no client's is larger. */
const BATCH_BYTES_MAX = 200_000;
const QUOTA_MS_MIN = ((COUNT * VALUE_BYTES - 10 * RATE - BATCH_BYTES_MAX) / RATE) * 1_000;

function assert(condition: boolean, otherwise: string): void {
  if (!condition) throw new Error(otherwise);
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
  await check("ACL denied", "the client says that it is not authorized, and nothing is stored", async () => {
    const program = prepare(cache);
    await admin.access.setPassword(user, PASSWORD, platform);
    const said = await send(program(address, "closed", user, PASSWORD), ["no"]);
    assert(/authoriz|denied/i.test(said ?? ""), said ?? "it has sent the record");
    assert((await readAll(admin, "closed")).length === 0, "the record is stored");
  });
  await check("quota", `${COUNT} records take their time, and each is stored once`, async () => {
    const program = prepare(cache);
    const topic = `open-${user}`;
    await admin.createTopic(topic, { partitions: 1 });
    const values = Array.from({ length: COUNT }, (_, index) => String(index).padEnd(VALUE_BYTES, "."));
    const startedMs = performance.now();
    const said = await send(program(address, topic, user, PASSWORD), values);
    const tookMs = performance.now() - startedMs;
    assert(said === null, said ?? "");
    assert(tookMs >= QUOTA_MS_MIN, `it took ${tookMs} ms, and its quota allows no less than ${QUOTA_MS_MIN}`);
    const stored = await readAll(admin, topic);
    assert(stored.toSorted().join() === values.toSorted().join(), `${stored.length} records are stored`);
  });
}

let users = 0;
const freshUser = (): string => `user-${++users}`;

const platform = currentPlatform();
const wanted = process.env["SENTINEL_INTEROP_CLIENTS"]?.split(",") ?? Object.keys(CLIENTS);
try {
  const cache = cacheDirectory();
  await using directory = await makeTemporaryDirectory();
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
  // The client finds the topic, and is refused when it writes.
  await admin.access.createAcls([
    aclSchema.parse({ principal: "User:*", operation: "describe", resource: "topic", name: "closed" }),
    aclSchema.parse({ principal: "User:*", operation: "write", resource: "topic", name: "open-", pattern: "prefixed" }),
  ]);
  await admin.access.alterQuotas([{ user: null, limits: { producer_byte_rate: RATE } }]);
  const runs = wanted.map((name) => ({ name, run: new ClientRun(name, "", `${name} access`) }));
  // They wait most of the time.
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
