/** Tests half-closed connections. `Network` cannot half-close, so the peer is a raw socket. */
import assert from "node:assert/strict";
import * as net from "node:net";
import { test } from "node:test";
import type { Connection, Network } from "../../src/platform/network.ts";

export function describeHalfClose(name: string, network: Network): void {
  test(`${name}: a half-closed peer still receives the response`, async () => {
    let serve: (connection: Connection) => void = () => {};
    const accepted = new Promise<Connection>((resolve) => serve = resolve);
    const listener = await network.listen({ host: "127.0.0.1", port: 0 }, serve);
    const peer = net.connect({ port: listener.address.port, host: "127.0.0.1", allowHalfOpen: true });
    let response = "";
    peer.on("data", (chunk) => response += chunk.toString());
    const ended = new Promise<void>((resolve) => peer.on("end", resolve));
    peer.end("question");
    const connection = await accepted;
    let request = "";
    for (let chunk = await connection.read(); chunk !== null; chunk = await connection.read()) {
      request += new TextDecoder().decode(chunk);
    }
    assert.equal(request, "question");
    await connection.write([new TextEncoder().encode("ans"), new TextEncoder().encode("wer")]);
    connection.close();
    await ended;
    assert.equal(response, "answer");
    peer.destroy();
    await listener.close();
  });
}
