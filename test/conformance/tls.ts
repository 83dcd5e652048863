/** Conformance suite for TLS-specific behavior. */
import assert from "node:assert/strict";
import * as net from "node:net";
import { connect as connectTls } from "node:tls";
import { test } from "node:test";
import type { Connection, Listener, Network } from "../../src/platform/network.ts";
import type { ClientTls, ServerIdentity, Tls } from "../../src/platform/tls.ts";
import { CLIENT_NAME, clientTls, serverFiles } from "../certificates/certificates.ts";

const LOOPBACK = { host: "127.0.0.1", port: 0 };

/** A listener that echoes one chunk and records each accepted connection. */
interface Greeter extends AsyncDisposable {
  readonly listener: Listener;
  readonly greeted: Connection[];
}

async function greeter(network: Network, identity: () => ServerIdentity): Promise<Greeter> {
  const greeted: Connection[] = [];
  const listener = await network.listen(LOOPBACK, (connection) => {
    greeted.push(connection);
    connection.read().then(async (chunk) => {
      if (chunk !== null) await connection.write([chunk]);
      connection.close();
    }).catch(() => connection.close());
  }, identity);
  return { listener, greeted, [Symbol.asyncDispose]: () => listener.close() };
}

/** Returns the response or the error code. In TLS 1.3, a client learns of a rejection only after its handshake. */
async function greet(network: Network, listener: Listener, client: ClientTls): Promise<string> {
  let connection: Connection | null = null;
  try {
    connection = await network.connect(listener.address, client);
    await connection.write([new TextEncoder().encode("hello")]);
    const response = await connection.read();
    return response === null ? "ended" : new TextDecoder().decode(response);
  } catch (thrown) {
    return (thrown as { code: string }).code;
  } finally {
    connection?.close();
  }
}

/** Sends `bytes` over a plaintext socket and returns everything received until the connection closes. */
function sendRaw(port: number, bytes: string | Uint8Array): Promise<string> {
  return new Promise((resolve) => {
    let response = "";
    const socket = net.connect(port, "127.0.0.1", () => socket.write(bytes));
    socket.on("data", (chunk) => response += chunk.toString("latin1"));
    socket.on("error", () => {});
    socket.on("close", () => resolve(response));
  });
}

export function describeTls(name: string, { network, tls }: { network: Network; tls: Tls }): void {
  test(`${name}: a TLS connection reports the client certificate's name only if one was required`, async () => {
    const mutualIdentity = tls.serverIdentity(serverFiles({ mutual: true }));
    await using mutual = await greeter(network, () => mutualIdentity);
    assert.equal(await greet(network, mutual.listener, clientTls({ presents: "client" })), "hello");
    assert.deepEqual(mutual.greeted[0]?.tls, { certificateName: CLIENT_NAME });
    const open = tls.serverIdentity(serverFiles());
    await using serverOnly = await greeter(network, () => open);
    assert.equal(await greet(network, serverOnly.listener, clientTls({ presents: "client" })), "hello");
    assert.deepEqual(serverOnly.greeted[0]?.tls, { certificateName: null });
  });

  test(`${name}: a client with a missing or untrusted certificate is rejected`, async () => {
    const identity = tls.serverIdentity(serverFiles({ mutual: true }));
    await using mutual = await greeter(network, () => identity);
    for (const client of [clientTls(), clientTls({ presents: "second-client" })]) {
      assert.match(await greet(network, mutual.listener, client), /^(tls_failed|connection_reset|io|ended)$/);
    }
    assert.deepEqual(mutual.greeted, []);
  });

  test(`${name}: a client rejects a server with an untrusted CA or a mismatched name`, async () => {
    const identity = tls.serverIdentity(serverFiles());
    await using server = await greeter(network, () => identity);
    assert.equal(await greet(network, server.listener, clientTls({ trusts: "second-ca" })), "tls_failed");
    const { port } = server.listener.address;
    // The same host at an address that the certificate does not cover.
    await assert.rejects(network.connect({ host: "127.0.0.2", port }, clientTls()));
    await using everywhere = await network.listen({ host: "0.0.0.0", port: 0 }, () => {}, () => identity).then((
      listener,
    ) => ({ listener, [Symbol.asyncDispose]: () => listener.close() }));
    await assert.rejects(
      network.connect({ host: "127.0.0.2", port: everywhere.listener.address.port }, clientTls()),
      { code: "tls_failed" },
    );
    assert.deepEqual(server.greeted, []);
  });

  test(`${name}: new connections use a reloaded certificate, and existing ones stay open`, async () => {
    let identity = tls.serverIdentity(serverFiles());
    await using server = await greeter(network, () => identity);
    const before = await network.connect(server.listener.address, clientTls());
    identity = tls.serverIdentity(serverFiles({ name: "second-server" }));
    assert.equal(await greet(network, server.listener, clientTls({ trusts: "second-ca" })), "hello");
    assert.equal(await greet(network, server.listener, clientTls()), "tls_failed");
    await before.write([new Uint8Array([1, 2])]);
    assert.deepEqual([...(await before.read())!], [1, 2]);
    before.close();
  });

  test(`${name}: ALPN negotiates h2, which gRPC clients require`, async () => {
    const identity = tls.serverIdentity(serverFiles());
    await using server = await greeter(network, () => identity);
    const authorities = clientTls().authorities!;
    const agreed = await new Promise((resolve, reject) => {
      const to = { port: server.listener.address.port, host: "127.0.0.1", ca: authorities, ALPNProtocols: ["h2"] };
      const socket = connectTls(to, () => {
        resolve(socket.alpnProtocol);
        socket.destroy();
      });
      socket.on("error", reject);
    });
    assert.equal(agreed, "h2");
  });

  test(`${name}: plaintext connections are closed, and HTTP clients get an explanation`, async () => {
    const identity = tls.serverIdentity(serverFiles());
    await using server = await greeter(network, () => identity);
    const { port } = server.listener.address;
    assert.match(await sendRaw(port, "GET / HTTP/1.1\r\nhost: x\r\n\r\n"), /^HTTP\/1\.1 400 .*This port requires TLS/s);
    assert.equal(await sendRaw(port, new Uint8Array([0, 0, 0, 20, 0, 18, 0, 4])), "");
    // A complete but invalid handshake record. The server may respond with a TLS alert.
    assert.doesNotMatch(await sendRaw(port, new Uint8Array([22, 3, 1, 0, 4, 9, 0, 0, 0])), /HTTP/);
    assert.equal(await greet(network, server.listener, clientTls()), "hello");
    assert.equal(server.greeted.length, 1);
  });

  test(`${name}: a client limited to TLS 1.1 is rejected`, async () => {
    const identity = tls.serverIdentity(serverFiles());
    await using server = await greeter(network, () => identity);
    const random = Array<number>(32).fill(7);
    const hello = [3, 2, ...random, 0, 0, 4, 0xc0, 0x13, 0, 0x2f, 1, 0];
    const record = new Uint8Array([22, 3, 1, 0, hello.length + 4, 1, 0, 0, hello.length, ...hello]);
    const alert = [...await sendRaw(server.listener.address.port, record)].map((letter) => letter.charCodeAt(0));
    // Expect protocol_version or handshake_failure. The record's own version field may have any value.
    assert.deepEqual(alert.toSpliced(2, 1).slice(0, 5), [21, 3, 0, 2, 2]);
    assert.ok([40, 70].includes(alert[6]!), `${alert}`);
    assert.deepEqual(server.greeted, []);
  });

  test(`${name}: connect() fails with tls_failed if the server does not use TLS`, async () => {
    const listener = await network.listen(LOOPBACK, (connection) => {
      connection.read().then(() => connection.close(), () => connection.close());
    });
    await assert.rejects(network.connect(listener.address, clientTls()), { code: "tls_failed" });
    await listener.close();
  });

  test(`${name}: serverIdentity() rejects unusable files with the reason`, () => {
    const files = serverFiles();
    const cases: [Partial<typeof files>, RegExp][] = [
      [{ certificate: "nothing" }, /the certificate file has no certificate/],
      [
        { certificate: "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n" },
        /certificate 1 .*cannot be read/,
      ],
      [{ key: "nothing" }, /no private key/],
      [{ key: serverFiles({ name: "second-server" }).key }, /the key belongs to another certificate/],
      [{ clientAuthorities: "" }, /the CA file has no certificate/],
    ];
    for (const [part, message] of cases) {
      assert.throws(() => tls.serverIdentity({ ...files, ...part }), { code: "invalid_config", message });
    }
    // PEM surrounded by other text, as openssl writes it, and without a final newline.
    const wordy = {
      certificate: `Bag Attributes\n  x: - y\n${files.certificate.trimEnd()}`,
      key: `${files.certificate}${files.key}`,
    };
    assert.ok(tls.serverIdentity({ ...files, ...wordy }).expiresMs > 0);
    assert.equal(new Date(tls.serverIdentity(files).expiresMs).toISOString(), "9999-12-31T23:59:59.000Z");
  });
}
