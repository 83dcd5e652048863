/**
 * Emulates hosts on a switch with network namespaces on a bridge. Partitions are nftables drop rules. Requires root.
 */
import { spawnSync } from "node:child_process";
import process from "node:process";
import { runTool } from "../external_command.ts";

export interface NamespaceHost {
  readonly namespace: string;
  readonly host: string;
}

/** From the address range that RFC 2544 reserves for network benchmarks. */
const NETWORK = `198.${18 + (process.pid >> 8) % 2}.${process.pid % 256}`;
let bridges = 0;

const ip = (line: string): void => runTool("ip", line.split(" "));

/** Creates `count` namespaces, all reachable from this process. Disposing `cleanup` deletes them. */
export function createNamespaces(count: number, cleanup: AsyncDisposableStack): NamespaceHost[] {
  const bridge = `s${process.pid}b${bridges++}`;
  ip(`link add name ${bridge} type bridge`);
  cleanup.defer(() => void spawnSync("ip", ["link", "delete", bridge]));
  ip(`address add ${NETWORK}.254/24 dev ${bridge}`);
  ip(`link set ${bridge} up`);
  return Array.from({ length: count }, (_, at) => {
    const [namespace, host] = [`${bridge}n${at + 1}`, `${NETWORK}.${at + 1}`];
    ip(`netns add ${namespace}`);
    cleanup.defer(() => void spawnSync("ip", ["netns", "delete", namespace]));
    ip(`link add name ${namespace} type veth peer name eth0 netns ${namespace}`);
    ip(`link set ${namespace} master ${bridge} up`);
    ip(`-n ${namespace} address add ${host}/24 dev eth0`);
    for (const device of ["lo", "eth0"]) ip(`-n ${namespace} link set ${device} up`);
    ip(
      `netns exec ${namespace} nft add table ip cuts ; add chain ip cuts input { type filter hook input priority 0 ; }`,
    );
    return { namespace, host };
  });
}

/** Blocks and restores the links between the given namespaces, which are identified by index. */
export function linksBetween(hosts: readonly NamespaceHost[]): { cut(from: number, to: number): void; heal(): void } {
  return {
    cut: (from, to) =>
      ip(`netns exec ${hosts[to]!.namespace} nft add rule ip cuts input ip saddr ${hosts[from]!.host} drop`),
    heal() {
      for (const { namespace } of hosts) ip(`netns exec ${namespace} nft flush chain ip cuts input`);
    },
  };
}
