/** Verifies that a principal produces and consumes normally while others hold connections and memory. */
import { equal } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { once } from "node:events";
import { httpRequest } from "../../bench/http_client.ts";
import { LIMITS } from "../../src/base/limits.ts";
import { greeting } from "../protocols/grpc/http2_peer.ts";
import { bySize, deepTest } from "../test_size.ts";
import { RawSocket, startTenants } from "./tenants.ts";

/** The connections to each port. The release size needs a limit of 13,000 open files. */
const IDLE = bySize(0, LIMITS.unauthenticatedConnectionsMax + 200, 10_000);

/** Closes its sockets at the end of a test. */
class Sockets extends Array<RawSocket> implements Disposable {
  open(address: string): RawSocket {
    const client = new RawSocket(address);
    this.push(client);
    return client;
  }

  [Symbol.dispose](): void {
    for (const { socket } of this) socket.destroy();
  }
}

deepTest("a principal produces and consumes while unauthenticated connections are idle on each port", async () => {
  await using tenants = await startTenants("mine", 1);
  const { binary, http } = tenants.broker;
  using sockets = new Sockets();
  // Neither a gRPC connection nor an HTTP connection between requests is subject to the authentication timeout.
  for (const [address, bytes] of [[binary, greeting()], [http, httpRequest("GET", "/livez")]] as const) {
    for (let count = 0; count < IDLE; count++) {
      const client = sockets.open(address);
      const isSilent = count % 10 === 9;
      if (!isSilent) client.socket.write(bytes);
      await (isSilent ? once(client.socket, "connect") : client.read(1));
      // Keep reading, so that the descriptor of an evicted connection is freed.
      void client.read(Infinity);
    }
  }
  await tenants.assertVictimWorks();
  equal(await sockets[0]!.read(Infinity), null);
  // The oldest connection of all has authenticated, so it was not evicted.
  await tenants.admin.ping();
});

deepTest("a principal produces and consumes while another announces large requests and never sends them", async () => {
  await using tenants = await startTenants("mine", 1);
  const { broker: { binary, http }, token } = tenants;
  using sockets = new Sockets();
  const announce = (topic: string): RawSocket => {
    const client = sockets.open(http);
    client.socket.write(
      `POST /v1/topics/${topic}/records HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer ${token}\r\n` +
        `content-type: application/json\r\ncontent-length: ${LIMITS.httpBodyBytesMax}\r\n\r\n`,
    );
    return client;
  };
  equal(String(await announce("victim").read(12)), "HTTP/1.1 403");
  const bodies = Array.from({ length: 64 }, () => announce("mine"));
  equal(String(await Promise.race(bodies.map((client) => client.read(12)))), "HTTP/1.1 429");
  // The first byte of a large frame allocates 256 KiB.
  const frames: RawSocket[] = [];
  while (frames.length < LIMITS.binaryBytesMax / (256 * 1024)) {
    frames.push(sockets.open(binary));
    await frames.at(-1)!.authenticateNative(token);
  }
  for (const { socket } of frames) socket.write(Buffer.of(1, 0, 0, 0, 0x53));
  await Promise.race(frames.map((client) => client.read(1)));
  await tenants.assertVictimWorks();
});
