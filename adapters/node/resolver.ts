import { networkInterfaces } from "node:os";
import { PlatformError } from "../../src/base/errors.ts";
import type { Network } from "../../src/platform/network.ts";

/** Uses the operating system's resolver, which also reads `/etc/hosts`. Shared by all runtimes. */
export const systemResolver: Pick<Network, "resolve" | "localAddresses"> = {
  async resolve(host) {
    try {
      const found = await process.getBuiltinModule("node:dns").promises.lookup(host, { all: true });
      return found.map(({ address }) => address);
    } catch (cause) {
      throw new PlatformError("name_not_found", "resolve", host, { cause });
    }
  },
  localAddresses: () => Object.values(networkInterfaces()).flatMap((list) => list ?? []).map(({ address }) => address),
};
