/**
 * Opens connections to push endpoints. It resolves a name once, checks every address, and connects to an address that it
 * has checked. A second lookup could return a different address (DNS rebinding).
 */
import type { Address } from "../../base/address.ts";
import { PlatformError } from "../../base/errors.ts";
import { ipNumber } from "../../base/ip_address.ts";
import { PUSH_LIMITS } from "../../base/push_limits.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Connection, Network } from "../../platform/network.ts";
import { type AddressPolicy, isSameHost } from "./address_policy.ts";
import type { Endpoint } from "./endpoint.ts";

/** The ports of one node of the cluster, and the names and addresses under which it is known. */
export interface NodeListeners {
  readonly isLocal: boolean;
  readonly hosts: readonly string[];
  readonly ports: readonly number[];
}

export interface ConnectorOptions {
  readonly network: Network;
  readonly clock: Clock;
  readonly policy: AddressPolicy;
  readonly listeners: () => readonly NodeListeners[];
  /** The CAs to trust, in PEM format. Defaults to those of the system and the runtime. */
  readonly authorities?: string;
}

export class EndpointConnector {
  readonly #options: ConnectorOptions;
  /** Lookups in progress. They cannot be canceled and each occupies a thread, so connections share them. */
  readonly #lookups = new Map<string, Promise<readonly string[]>>();

  constructor(options: ConnectorOptions) {
    this.#options = options;
  }

  /**
   * Tries the endpoint's addresses in order until `isAborted`. Fails with a `PlatformError` whose message contains no
   * resolved address: `permission_denied` if any of them is denied.
   */
  async connect(endpoint: Endpoint, isAborted: () => boolean): Promise<Connection> {
    let failure = new PlatformError("timed_out", "connect to", endpoint.authority);
    for (const address of await this.#allowedAddresses(endpoint)) {
      if (isAborted()) break;
      try {
        return await this.#open(endpoint, { host: address, port: endpoint.port });
      } catch (cause) {
        const code = cause instanceof PlatformError ? cause.code : "io";
        failure = new PlatformError(code, "connect to", endpoint.authority, { cause });
      }
    }
    throw failure;
  }

  async #allowedAddresses(endpoint: Endpoint): Promise<readonly string[]> {
    const { policy } = this.#options;
    const deny = (detail: string | null): void => {
      if (detail !== null) throw new PlatformError("permission_denied", "connect to", endpoint.authority, { detail });
    };
    deny(policy.checkEndpoint(endpoint));
    const addresses = await this.#resolve(endpoint.host);
    for (const address of addresses) deny(policy.checkAddress(endpoint, address));
    const own = await this.#clusterAddresses(endpoint.port);
    const isOwn = addresses.some((address) => own.some((each) => isSameHost(address, each)));
    deny(isOwn ? "it is a listener of this cluster" : null);
    return addresses;
  }

  /** The addresses at which a node of the cluster listens on `port`. */
  async #clusterAddresses(port: number): Promise<string[]> {
    const addresses: string[] = [];
    for (const { isLocal, hosts, ports } of this.#options.listeners()) {
      if (!ports.includes(port)) continue;
      if (isLocal) addresses.push("127.0.0.1", ...this.#options.network.localAddresses());
      // The name of a node that is down may have no address.
      for (const host of hosts) addresses.push(...await this.#resolve(host).catch(() => []));
    }
    return addresses;
  }

  #resolve(host: string): Promise<readonly string[]> {
    if (ipNumber(host) !== null) return Promise.resolve([host]);
    let lookup = this.#lookups.get(host);
    if (lookup === undefined) {
      lookup = this.#options.network.resolve(host);
      this.#lookups.set(host, lookup);
      const forget = (): void => void this.#lookups.delete(host);
      lookup.then(forget, forget);
    }
    return lookup;
  }

  #open({ host, isEncrypted }: Endpoint, address: Address): Promise<Connection> {
    const { network, clock, authorities = null } = this.#options;
    // Server Name Indication cannot carry an IP address (RFC 6066 §3).
    const name = ipNumber(host) === null ? { serverName: host.replace(/\.$/, "") } : {};
    return new Promise((resolve, reject) => {
      let isLate = false;
      const cancel = clock.after(PUSH_LIMITS.connectMsMax, () => {
        isLate = true;
        reject(new PlatformError("timed_out", "connect to", host));
      });
      network.connect(address, isEncrypted ? { authorities, identity: null, ...name } : undefined).then((opened) => {
        cancel();
        if (isLate) opened.close({ abort: true });
        else resolve(opened);
      }, (thrown: Error) => {
        cancel();
        reject(thrown);
      });
    });
  }
}
