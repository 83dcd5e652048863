import { Violation } from "../../observation.ts";

/**
 * Empty nodes with the same node list bootstrap exactly one cluster. Each host keeps one node id forever, and no two
 * hosts share an id.
 */
export class Membership {
  readonly #hosts = new Map<string, number>();
  #clusterId: string | null = null;

  observe(host: string, clusterId: string, nodeId: number): void {
    this.#clusterId ??= clusterId;
    if (clusterId !== this.#clusterId) {
      throw new Violation(
        "one cluster",
        `${host} is in cluster ${clusterId}, but other hosts are in ${this.#clusterId}`,
      );
    }
    for (const [other, id] of this.#hosts) {
      if ((other === host) !== (id === nodeId)) {
        throw new Violation("one cluster", `${host} is now node ${nodeId}, but ${other} was node ${id}`);
      }
    }
    this.#hosts.set(host, nodeId);
  }
}
