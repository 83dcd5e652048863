/** A cluster's nodes and where its replicas are, over native frames. */
import type { NodeId } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import {
  type BalanceReply,
  balanceReply,
  type ClusterStatusReply,
  clusterStatusReply,
} from "../../protocols/native/wire/cluster_messages.ts";
import { emptyReply } from "../../protocols/native/wire/replies.ts";
import type { Ask } from "./group_client.ts";

export class NativePlacement {
  readonly #ask: Ask;

  constructor(ask: Ask) {
    this.#ask = ask;
  }

  status(): Promise<ClusterStatusReply> {
    return this.#ask("clusterStatus", {}, clusterStatusReply);
  }

  /** The node leaves when this resolves, and is gone when the status names it no more. `invalid_parameter` if it cannot. */
  async removeNode(node: NodeId): Promise<void> {
    await this.#ask("removeNode", { node }, emptyReply, LIMITS.passedOnMsMax);
  }

  /** The moves that spread the partitions evenly. They have begun, unless it is a dry run. */
  async balance(dryRun: boolean): Promise<BalanceReply["moves"]> {
    return (await this.#ask("balance", { dryRun }, balanceReply, LIMITS.passedOnMsMax)).moves;
  }
}
