import { POISON_BYTE } from "../../src/bytes/buffer_pool.ts";
import type { Connection, Network } from "../../src/platform/network.ts";

/** A network on which memory that is used again is overwritten first: a late reader sees it, and so does the test. */
export function spoilingNetwork(network: Network): Network {
  return {
    poisonsMemory: true,
    listen: (address, onConnection, identity) =>
      network.listen(address, (connection) => onConnection(spoiling(connection)), identity),
    connect: (address, tls) => network.connect(address, tls),
  };
}

function spoiling(connection: Connection): Connection {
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
