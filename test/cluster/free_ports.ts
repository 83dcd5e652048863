import { once } from "node:events";
import { createServer } from "node:net";
import { PEER_PORT_OFFSET } from "../../src/base/address.ts";
import type { Listener, Network } from "../../src/platform/network.ts";

/** Below the ephemeral port range, where an outgoing connection could occupy a port before its node starts. */
const PORT_MIN = 10_000;
const PORT_END = 32_000;
/** A block holds a node's port, its peer port, and a port whose listener reserves the block. */
const BLOCK_PORTS = 4;

/**
 * Returns free ports whose peer ports are also free. They are reserved against other tests until this process exits.
 */
export async function freeClusterPorts(network: Network, count: number): Promise<number[]> {
  const ports: number[] = [];
  while (ports.length < count) {
    const port = PORT_MIN + BLOCK_PORTS * Math.floor(Math.random() * (PORT_END - PORT_MIN) / BLOCK_PORTS);
    const listeners: Listener[] = [];
    try {
      await once(createServer().listen(port + BLOCK_PORTS - 1, "127.0.0.1").unref(), "listening");
      for (const each of [port, port + PEER_PORT_OFFSET]) {
        listeners.push(await network.listen({ host: "127.0.0.1", port: each }, (connection) => connection.close()));
      }
      ports.push(port);
    } catch (thrown) {
      if (!/EADDRINUSE|in use/.test(String(thrown))) throw thrown;
    }
    for (const listener of listeners) await listener.close();
  }
  return ports;
}
