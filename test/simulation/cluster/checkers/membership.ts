import { Violation } from "../../observation.ts";

/**
 * Empty nodes with the same node list bootstrap exactly one cluster. Each disk keeps one node id forever, and an id
 * is never used for another disk.
 */
export class Membership {
  readonly #hosts = new Map<string, number>();
  #clusterId: string | null = null;

  /** The host's next node is a new one, and must get a new id. */
  lostDisk(host: string): void {
    const id = this.#hosts.get(host);
    if (id !== undefined) this.#hosts.set(`${host} on lost disk ${id}`, id);
    this.#hosts.delete(host);
  }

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
