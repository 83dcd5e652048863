import assert from "node:assert/strict";
import * as net from "node:net";
import * as tls from "node:tls";
import { test } from "node:test";
import { nodeTls } from "../../adapters/node/tls.ts";
import { listenTls, type TlsListenerLimits } from "../../adapters/node/tls_listener.ts";
import { certificateText, serverFiles } from "../certificates/certificates.ts";

const identity = nodeTls.serverIdentity(serverFiles());

async function listen(limits: TlsListenerLimits) {
  const opened: tls.TLSSocket[] = [];
  const listener = await listenTls({ host: "127.0.0.1", port: 0 }, () => identity, (socket) => {
    opened.push(socket);
    socket.resume();
    socket.on("end", () => socket.end());
  }, limits);
  return { listener, opened, port: listener.address.port, [Symbol.asyncDispose]: () => listener.close() };
}

/** A peer that sends `bytes` and then stays silent. `closed` resolves when the server closes the connection. */
function silentPeer(port: number, bytes: Uint8Array): { readonly closed: Promise<void>; readonly open: Promise<void> } {
  const socket = net.connect(port, "127.0.0.1");
  socket.on("error", () => {});
  socket.resume();
  return {
    open: new Promise((resolve) =>
      socket.on("connect", () => {
        if (bytes.length > 0) socket.write(bytes);
        resolve();
      })
    ),
    closed: new Promise((resolve) => socket.on("close", () => resolve())),
  };
}

const connect = (port: number): Promise<tls.TLSSocket> =>
  new Promise((resolve, reject) => {
    const socket = tls.connect({ port, host: "127.0.0.1", ca: certificateText("ca.pem") }, () => resolve(socket));
    socket.on("error", reject);
  });

/** The start of a handshake record that declares 512 more bytes. */
const HALF_HANDSHAKE = new Uint8Array([22, 3, 1, 2, 0, 1, 0, 1, 252, 3, 3]);

test("listenTls() closes a silent or stalled connection at the handshake timeout", async () => {
  await using server = await listen({ tlsHandshakeMsMax: 200, tlsHandshakesMax: 10 });
  const peers = [silentPeer(server.port, new Uint8Array(0)), silentPeer(server.port, HALF_HANDSHAKE)];
  await Promise.all(peers.map(({ closed }) => closed));
  assert.deepEqual(server.opened, []);
});

test("listenTls() keeps an established connection open past the handshake timeout", async () => {
  await using server = await listen({ tlsHandshakeMsMax: 500, tlsHandshakesMax: 10 });
  const socket = await connect(server.port);
  // This connection starts later, so its timeout proves that the first one's deadline has passed too.
  await silentPeer(server.port, new Uint8Array(0)).closed;
  assert.equal(socket.destroyed, false);
  const ended = new Promise((resolve) => socket.on("close", resolve));
  socket.end();
  await ended;
  assert.equal(server.opened.length, 1);
});

test("listenTls() evicts the oldest pending handshake at the limit, so that a real client can connect", async () => {
  await using server = await listen({ tlsHandshakeMsMax: 600_000, tlsHandshakesMax: 3 });
  const peers = [];
  for (let count = 0; count < 3; count++) {
    peers.push(silentPeer(server.port, HALF_HANDSHAKE));
    await peers.at(-1)!.open;
  }
  const socket = await connect(server.port);
  await peers[0]!.closed;
  const stillOpen = await Promise.race([peers[1]!.closed.then(() => false), peers[2]!.closed.then(() => false), true]);
  assert.equal(stillOpen, true);
  socket.destroy();
  await server.listener.close();
  await Promise.all([peers[1]!.closed, peers[2]!.closed]);
});
