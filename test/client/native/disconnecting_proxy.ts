/** A way to a broker that breaks: for tests of what a client makes of it. */
import type { Address, Connection, Listener, Network } from "../../../src/platform/network.ts";

export interface CuttingProxy {
  readonly address: Address;
  /** Connections that were cut. */
  readonly cuts: number;
  close(): Promise<void>;
}

/**
 * Passes bytes on in both directions. Each of the first `cutsMax` connections ends when the broker has answered for the
 * `answers`th time, and that answer is lost: the broker has done what the client does not know of.
 */
export async function openCuttingProxy(
  network: Network,
  broker: Address,
  { cutsMax, answers }: { readonly cutsMax: number; readonly answers: number },
): Promise<CuttingProxy> {
  let cuts = 0;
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
        if (count === answers && cuts < cutsMax) {
          cuts += 1;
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
    get cuts() {
      return cuts;
    },
    close: () => listener.close(),
  };
}
