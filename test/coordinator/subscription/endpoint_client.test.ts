import { deepEqual, equal, match } from "node:assert/strict";
import { test } from "node:test";
import { AddressPolicy } from "../../../src/coordinator/subscription/address_policy.ts";
import { parseEndpoint } from "../../../src/coordinator/subscription/endpoint.ts";
import { EndpointClient } from "../../../src/coordinator/subscription/endpoint_client.ts";
import { EndpointConnector, type NodeListeners } from "../../../src/coordinator/subscription/endpoint_connector.ts";
import { PeerWorld } from "../../server/peers/peer_world.ts";
import { FaultyDisk } from "../../storage/faulty_disk.ts";
import { httpResponse, ScriptedEndpoint } from "./scripted_endpoint.ts";

const [ALLOWED, DENIED] = ["10.0.0.1", "192.168.0.1"];

async function setUp(listeners: readonly NodeListeners[] = []) {
  const world = new PeerWorld();
  const listen = (host: string) => ScriptedEndpoint.listen(world.networks.host(host), { host, port: 80 });
  const [endpoint, victim] = [await listen(ALLOWED), await listen(DENIED)];
  world.networks.dns.set("app.example", () => [ALLOWED]);
  const { network, clock } = world.process("broker", new FaultyDisk()).platform;
  const policy = new AddressPolicy(["10.0.0.0/8"]);
  const connector = new EndpointConnector({ network, clock, policy, listeners: () => listeners });
  const client = new EndpointClient(parseEndpoint("http://app.example/jobs?a")!, connector, clock);
  /** Returns `STATUS BODY`, or the kind of failure and its reason. */
  const post = async (): Promise<string> => {
    let text: string | null = null;
    void client.post({}, Uint8Array.of(49), 30_000).then((result) => {
      if (result.kind !== "response") text = `${result.kind}: ${result.reason}`;
      else text = `${result.head.status} ${result.body && new TextDecoder().decode(result.body)}`;
    });
    await world.until(() => text !== null);
    return text!;
  };
  return { world, dns: world.networks.dns, endpoint, victim, post };
}

test("EndpointClient connects to the address that it checked, although the name resolves elsewhere afterwards", async () => {
  const { world, dns, endpoint, victim, post } = await setUp();
  let lookups = 0;
  dns.set("app.example", () => [lookups++ === 0 ? ALLOWED : DENIED]);
  equal(await post(), "200 ");
  deepEqual([endpoint.requests[0]?.line, endpoint.requests[0]?.headers["host"]], [
    "POST /jobs?a HTTP/1.1",
    "app.example",
  ]);
  await world.pass(5_000);
  match(await post(), /^unreachable: Cannot connect to app.example: permission denied \(its address is not public/);
  equal(victim.connections.length, 0);
});

test("EndpointClient connects nowhere if any address is denied, and otherwise tries each", async () => {
  const { dns, endpoint, victim, post } = await setUp();
  dns.set("app.example", () => [ALLOWED, DENIED]);
  match(await post(), /permission denied/);
  deepEqual([endpoint.connections.length, victim.connections.length], [0, 0]);
  dns.set("app.example", () => ["10.0.0.9"]);
  equal(await post(), "unreachable: Cannot connect to app.example: name not found");
  dns.set("app.example", () => ["10.0.0.9", ALLOWED]);
  equal(await post(), "200 ");
});

test("EndpointClient never connects to a listener of the cluster", async () => {
  const cases = [[false, "node", 80, true], [true, "other", 80, true], [false, "node", 81, false]] as const;
  for (const [isLocal, host, port, isDenied] of cases) {
    const { dns, post } = await setUp([{ isLocal, hosts: [host], ports: [port] }]);
    dns.set("node", () => [`::ffff:${ALLOWED}`]).set("broker", () => [ALLOWED]);
    match(await post(), isDenied ? /listener of this cluster/ : /^200/);
  }
});

test("EndpointClient parses every response framing, however the bytes are split", async () => {
  const { world, endpoint, victim, post } = await setUp();
  const chunked = "HTTP/1.1 207 OK\r\nTransfer-Encoding: chunked\r\n";
  const cases = {
    [`HTTP/1.1 100 Continue\r\n\r\n${httpResponse(207, "é")}`]: "207 é",
    [`${chunked}\r\n2;x=y\r\nab\r\nA\r\n0123456789\r\n0\r\nt: 1\r\n\r\n`]: "207 ab0123456789",
    "HTTP/1.1 204\r\n\r\n": "204 ",
    "HTTP/1.0 200 OK\r\n\r\nuntil the end": "200 until the end",
    [httpResponse(307, "", `location: http://${DENIED}/\r\n`)]: "307 ",
    [`${chunked}\r\n1\r\nab\r\n0\r\n\r\n`]: "207 null",
    [`${chunked}\r\n-1\r\n`]: "207 null",
    [`${chunked}content-length: 5\r\n\r\n0\r\n\r\n`]: "207 null",
    [httpResponse(207, "ab", "content-length: 1\r\n")]: "207 null",
    "HTTP/1.0 207 OK\r\ncontent-length: 9\r\n\r\nshort": "207 null",
    "HTTP/1.1 207 OK\r\ncontent-length: 9\r\n\r\nstalled": "207 null",
    "SSH-2.0-OpenSSH\r\n": "failed: The connection ended without a valid HTTP response",
    "HTTP/1.1 200 OK\r\n": "failed: No response within 30000 ms",
  };
  for (const segmentBytesMax of [3, 65_536]) {
    world.networks.timing = { ...world.networks.timing, segmentBytesMax };
    for (const [response, expected] of Object.entries(cases)) {
      endpoint.respond = () => response;
      equal(await post(), expected, response);
    }
  }
  equal(victim.connections.length, 0);
});

test("EndpointClient reads at most 64 KiB of a response", async () => {
  const { endpoint, post } = await setUp();
  endpoint.respond = () => httpResponse(200, "x".repeat(70_000));
  equal(await post(), "200 null");
  endpoint.respond = () => "HTTP/1.1 102 Processing\r\n\r\n".repeat(3_000) + httpResponse(200);
  match(await post(), /^failed: The connection ended/);
});

test("EndpointClient reuses a connection, and retries once if the server closes it before responding", async () => {
  const { endpoint, post } = await setUp();
  deepEqual([await post(), await post(), endpoint.connections.length], ["200 ", "200 ", 1]);
  endpoint.respond = ({ connection }) => connection === endpoint.connections[0] ? null : httpResponse(201);
  equal(await post(), "201 ");
  endpoint.respond = () => null;
  match(await post(), /^failed/);
  equal(endpoint.connections.length, 3);
});

test("EndpointClient does not take surplus bytes for the response to the next request", async () => {
  const { world, endpoint, post } = await setUp();
  endpoint.respond = () => httpResponse(500) + httpResponse(200);
  equal(await post(), "500 ");
  await world.pass(500);
  equal(await post(), "500 ");
});
