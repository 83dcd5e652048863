/** Machines on a switch, as network namespaces on a bridge. The kernel drops what is cut. Needs the rights of root. */
import { spawnSync } from "node:child_process";
import process from "node:process";
import { runTool } from "../external_command.ts";

export interface Machine {
  readonly namespace: string;
  readonly host: string;
}

/** From the range for tests of networks, RFC 2544. */
const NETWORK = `198.${18 + (process.pid >> 8) % 2}.${process.pid % 256}`;
let bridges = 0;

const ip = (line: string): void => runTool("ip", line.split(" "));

/** They are gone when `ending` is disposed. This process reaches them all. */
export function makeMachines(count: number, ending: AsyncDisposableStack): Machine[] {
  const bridge = `s${process.pid}b${bridges++}`;
  ip(`link add name ${bridge} type bridge`);
  ending.defer(() => void spawnSync("ip", ["link", "delete", bridge]));
  ip(`address add ${NETWORK}.254/24 dev ${bridge}`);
  ip(`link set ${bridge} up`);
  return Array.from({ length: count }, (_, at) => {
    const [namespace, host] = [`${bridge}n${at + 1}`, `${NETWORK}.${at + 1}`];
    ip(`netns add ${namespace}`);
    ending.defer(() => void spawnSync("ip", ["netns", "delete", namespace]));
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

/** The ways between these machines, by their places. */
export function waysOf(machines: readonly Machine[]): { cut(from: number, to: number): void; heal(): void } {
  return {
    cut: (from, to) =>
      ip(`netns exec ${machines[to]!.namespace} nft add rule ip cuts input ip saddr ${machines[from]!.host} drop`),
    heal() {
      for (const { namespace } of machines) ip(`netns exec ${namespace} nft flush chain ip cuts input`);
    },
  };
}
