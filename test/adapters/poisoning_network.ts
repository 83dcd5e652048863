import { POISON_BYTE } from "../../src/bytes/buffer_pool.ts";
import type { Connection, Network } from "../../src/platform/network.ts";

/** Wraps a network so that buffers are poisoned before reuse, which exposes any use after release. */
export function poisoningNetwork(network: Network): Network {
  return {
    poisonsMemory: true,
    listen: (address, onConnection, identity) =>
      network.listen(address, (connection) => onConnection(withPoisoning(connection)), identity),
    connect: (address, tls) => network.connect(address, tls),
    resolve: (host) => network.resolve(host),
    localAddresses: () => network.localAddresses(),
  };
}

function withPoisoning(connection: Connection): Connection {
  return {
    peer: connection.peer,
    tls: connection.tls,
    read: () => connection.read(),
    recycle(chunk) {
      chunk.fill(POISON_BYTE);
      connection.recycle(chunk);
    },
    write: (slices) => connection.write(slices),
    close: (options) => connection.close(options),
  };
}
