/** A TCP proxy that drops connections, for testing client reconnection. */
import type { Address, Connection, Listener, Network } from "../../../src/platform/network.ts";

export interface DisconnectingProxy {
  readonly address: Address;
  /** The number of connections dropped so far. */
  readonly disconnects: number;
  close(): Promise<void>;
}

/**
 * Forwards bytes in both directions. It drops up to `disconnectsMax` connections, each in place of forwarding its
 * `responses`th response, so the client never learns that the broker handled that request.
 */
export async function openDisconnectingProxy(
  network: Network,
  broker: Address,
  { disconnectsMax, responses }: { readonly disconnectsMax: number; readonly responses: number },
): Promise<DisconnectingProxy> {
  let disconnects = 0;
  const serve = async (client: Connection): Promise<void> => {
    const server = await network.connect(broker);
    const end = (): void => {
      client.close();
      server.close();
    };
    const upstream = async (): Promise<void> => {
      for (let chunk = await client.read(); chunk !== null; chunk = await client.read()) await server.write([chunk]);
    };
    const downstream = async (): Promise<void> => {
      let count = 0;
      for (let chunk = await server.read(); chunk !== null; chunk = await server.read()) {
        count += 1;
        if (count === responses && disconnects < disconnectsMax) {
          disconnects += 1;
          return;
        }
        await client.write([chunk]);
      }
    };
    await Promise.race([upstream(), downstream()].map((each) => each.then(end, end)));
  };
  const listener: Listener = await network.listen(
    { host: "127.0.0.1", port: 0 },
    (client) => void serve(client).catch(() => client.close()),
  );
  return {
    address: listener.address,
    get disconnects() {
      return disconnects;
    },
    close: () => listener.close(),
  };
}
