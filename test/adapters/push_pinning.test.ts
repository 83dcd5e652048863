/** Verifies on real sockets that this runtime connects to the pinned address and checks the certificate's name. */
import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { test } from "node:test";
import { AddressPolicy } from "../../src/coordinator/subscription/address_policy.ts";
import { parseEndpoint } from "../../src/coordinator/subscription/endpoint.ts";
import { EndpointClient } from "../../src/coordinator/subscription/endpoint_client.ts";
import { EndpointConnector } from "../../src/coordinator/subscription/endpoint_connector.ts";
import { certificateText, serverFiles } from "../certificates/certificates.ts";
import { ScriptedEndpoint } from "../coordinator/subscription/scripted_endpoint.ts";
import { HANG_MS_MAX } from "../test_timeout.ts";
import { currentPlatform, currentRuntime } from "./current.ts";

const { network, clock, tls, cipher } = currentPlatform();
const identity = tls.serverIdentity(serverFiles());
const LOOPBACK = { host: "127.0.0.1", port: 0 };
const TRUSTED = { authorities: certificateText("ca.pem") };

/** Posts to `origin`, whose name resolves to 127.0.0.1 only for the connector. Returns the status or the failure. */
async function post(origin: string, { listener }: ScriptedEndpoint, trust: object = TRUSTED): Promise<string> {
  const connector = new EndpointConnector({
    network: { ...network, resolve: () => Promise.resolve([LOOPBACK.host]) },
    clock,
    policy: new AddressPolicy([LOOPBACK.host]),
    listeners: () => [],
    ...trust,
  });
  const client = new EndpointClient(parseEndpoint(`${origin}:${listener.address.port}/`)!, connector, clock);
  const result = await client.post({}, new Uint8Array(100_000), HANG_MS_MAX);
  client.close();
  return result.kind === "response" ? String(result.head.status) : result.reason;
}

test(`${currentRuntime}: push connects to the pinned address without resolving the name again`, async () => {
  await using endpoint = await ScriptedEndpoint.listen(network, LOOPBACK);
  equal(await post("http://app.invalid", endpoint), "200");
  equal(endpoint.requests[0]?.headers["host"], `app.invalid:${endpoint.listener.address.port}`);
});

test(`${currentRuntime}: push verifies the certificate against the URL's host, not the pinned address`, async () => {
  await using endpoint = await ScriptedEndpoint.listen(network, LOOPBACK, () => identity);
  // The certificate lists localhost and 127.0.0.1.
  match(await post("https://app.invalid", endpoint), /tls failed/);
  match(await post("https://localhost", endpoint, {}), /tls failed/);
  equal(endpoint.requests.length, 0);
  deepEqual([await post("https://localhost", endpoint), await post("https://127.0.0.1", endpoint)], ["200", "200"]);
});

test(`${currentRuntime}: the network resolves names and lists local addresses`, async () => {
  ok((await network.resolve("localhost")).some((address) => ["127.0.0.1", "::1"].includes(address)));
  // An empty label is rejected without a query.
  await rejects(network.resolve("a..invalid"), { code: "name_not_found" });
  ok(network.localAddresses().includes("127.0.0.1"));
});

test(`${currentRuntime}: the cipher matches test case 14 of the GCM specification, and detects changes`, () => {
  const [key, nonce, none] = [new Uint8Array(32), new Uint8Array(12), new Uint8Array(0)];
  const sealed = cipher!.encrypt(key, nonce, new Uint8Array(16), none);
  equal(Buffer.from(sealed).toString("hex"), "cea7403d4d606b6e074ec5d3baf39d18d0d1c8a799996bf0265b98b5d48ab919");
  deepEqual(cipher!.decrypt(key, nonce, sealed, none), new Uint8Array(16));
  equal(cipher!.decrypt(key, nonce, sealed, Uint8Array.of(1)), null);
});
