/** Tests what `MetadataPush` sends and when, with a manual clock. */
import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { createPublicKey, verify } from "node:crypto";
import { test } from "node:test";
import { PlatformError } from "../../src/base/errors.ts";
import { settingsWith } from "../../src/base/settings.ts";
import type { BrokerApi } from "../../src/broker/broker_api.ts";
import type { OutboundHttp, PutResponse } from "../../src/platform/outbound_http.ts";
import { MetadataPush } from "../../src/server/metadata_push.ts";
import { currentPlatform } from "../adapters/current.ts";
import { ManualClock } from "../manual_clock.ts";

const platform = currentPlatform();
/** Test 1 of RFC 8032 §7.1. */
const privateKey = new Uint8Array(
  Buffer.from("9d61b19deffd5a60ba844af492ec2cc44449c5697b326919703bac031cae7f60", "hex"),
);
const PUBLIC_KEY = "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo";
const publicKey = createPublicKey({ format: "jwk", key: { kty: "OKP", crv: "Ed25519", x: PUBLIC_KEY } });
const URL_OF_API = "https://metadata.example";
const TAKEN: PutResponse = { status: 204, text: "" };

/** Starts a push for single-partition topics. Requests succeed unless the test queues another response. */
async function pushing() {
  const clock = new ManualClock();
  const leaders = new Map([["orders", 1]]);
  const sent: {
    epoch: number;
    version: number;
    base?: number;
    removed?: string[];
    topics: { name: string; leaders: number[] }[];
  }[] = [];
  const responses: (PutResponse | PlatformError)[] = [];
  const logged: string[] = [];
  const outbound: OutboundHttp = {
    ...platform.outbound!,
    async put(url, body, { headers }) {
      equal(url, `${URL_OF_API}/v1/metadata`);
      ok(verify(null, body, publicKey, new Uint8Array(Buffer.from(headers["sentinel-signature"]!, "base64"))));
      sent.push(JSON.parse(new TextDecoder().decode(body)));
      const response = responses.shift() ?? TAKEN;
      if (response instanceof PlatformError) throw response;
      return response;
    },
  };
  const cluster = { clusterId: "c", controller: 1, controllerEpoch: 1, nodes: [{ id: 1, host: "a", port: 1 }] };
  const broker = {
    isReady: true,
    describeCluster: () => cluster,
    topicNames: () => [...leaders.keys()],
    describeTopic: (name: string) => ({ name, topicId: `id-${name}`, partitions: [{ leader: leaders.get(name) }] }),
  } as unknown as BrokerApi;
  const push = new MetadataPush({
    clock,
    outbound,
    url: URL_OF_API,
    privateKey,
    partitioner: "murmur2",
    log: (_level, message) => logged.push(message),
  });
  const ended = push.run(broker);
  /** Waits until the push is idle, advances the clock, and waits again. */
  const pass = async (ms: number): Promise<void> => {
    while (clock.pending === 0) await new Promise((resolve) => setTimeout(resolve, 0));
    clock.advance(ms);
    while (clock.pending === 0) await new Promise((resolve) => setTimeout(resolve, 0));
  };
  return { clock, cluster, leaders, sent, responses: responses, logged: logged, push, ended, pass };
}

test("MetadataPush sends changes at the next poll and a heartbeat every ten seconds", async () => {
  const { clock, leaders, sent, push, ended, pass } = await pushing();
  for (let second = 0; second < 9; second++) await pass(1_000);
  equal(sent.length, 1);
  await pass(1_000);
  equal(sent.length, 2);
  leaders.set("orders", 2);
  await pass(1_000);
  leaders.delete("orders");
  await pass(250);
  deepEqual(sent.map(({ topics }) => topics.map(({ leaders }) => leaders[0])), [[1], [], [2], []]);
  deepEqual(sent.map(({ removed }) => removed), [undefined, [], [], ["orders"]]);
  deepEqual(sent.slice(1).map(({ base }) => base), sent.slice(0, -1).map(({ version }) => version));
  ok(sent[0]!.version < sent[1]!.version && sent[1]!.version < sent[2]!.version);
  push.stop();
  await ended;
  equal(clock.pending, 0);
});

test("MetadataPush logs a failure once and catches up with a higher version", async () => {
  const { clock, sent, responses, logged, push, ended, pass } = await pushing();
  await pass(0);
  const version = clock.nowMs() + 1_000_000;
  responses.push(
    new PlatformError("timed_out", "reach", URL_OF_API),
    { status: 502, text: "<html>Bad gateway" },
    { status: 409, text: JSON.stringify({ code: "stale_version", detail: "older", version }) },
  );
  for (let second = 0; second < 13; second++) await pass(1_000);
  equal(sent.length, 5);
  equal(sent.at(-1)!.version, version + 1);
  equal(sent.at(-1)!.base, undefined);
  equal(logged.length, 2);
  match(logged[0]!, /failed: Cannot reach/);
  match(logged[1]!, /recovered/);
  push.stop();
  await ended;
});

test("MetadataPush sends only on the controller and starts each epoch with a full snapshot", async () => {
  const { cluster, leaders, sent, push, ended, pass } = await pushing();
  await pass(0);
  Object.assign(cluster, { controller: 2, controllerEpoch: 2 });
  leaders.set("mails", 2);
  await pass(60_000);
  Object.assign(cluster, { controller: 1, controllerEpoch: 3 });
  await pass(250);
  deepEqual(sent.map(({ epoch, base, topics }) => [epoch, base, topics.length]), [[1, undefined, 1], [
    3,
    undefined,
    2,
  ]]);
  push.stop();
  await ended;
});

test("publicKeyOf() matches the RFC 8032 test vector", async () => {
  equal(await platform.outbound!.publicKeyOf(privateKey), PUBLIC_KEY);
});

test("MetadataPush.open() requires a secret file", async () => {
  const log = (): void => {};
  equal(await MetadataPush.open(platform, settingsWith({}), log), null);
  const settings = settingsWith({ metadataPush: URL_OF_API });
  await rejects(MetadataPush.open(platform, settings, log), /--metadata-push requires --secret-file/);
});
