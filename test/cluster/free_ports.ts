import { once } from "node:events";
import { createServer } from "node:net";
import { PEER_PORT_OFFSET } from "../../src/base/address.ts";
import type { Listener, Network } from "../../src/platform/network.ts";

/** Below the ports that the system gives to outgoing connections: one of those could take a port before its node starts. */
const PORT_MIN = 10_000;
const PORT_END = 32_000;
/** A node's port, its peer port, and the one that claims both. */
const BLOCK_PORTS = 4;

/** Ports for nodes on this machine whose peer ports are free as well. No other test gets them while this process lives. */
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
