import type { NodeId } from "../base/ids.ts";
import type { Peers } from "./peers.ts";
import { batchesOf, type GroupMessage, RaftFrameWriter } from "./raft_frames.ts";

/**
 * What the groups of this node tell other nodes. The messages of one turn of the event loop leave in one frame for each
 * node: a thousand groups that have nothing to do cost a few frames a second.
 */
export class RaftOutbox {
  readonly #peers: Pick<Peers, "send">;
  readonly #frames = new Map<NodeId, RaftFrameWriter>();
  readonly #waiting = new Set<NodeId>();

  constructor(peers: Pick<Peers, "send">) {
    this.#peers = peers;
  }

  /** Batches come with the holds of the read that gave them; these are released when the frame has left. */
  send(to: NodeId, message: GroupMessage): void {
    let frame = this.#frames.get(to);
    if (frame === undefined) this.#frames.set(to, frame = new RaftFrameWriter());
    frame.add(message);
    const batches = batchesOf(message.message);
    // A sender of records asks after each message whether there is room for more.
    if (batches.length > 0) return this.#flush(to, frame, () => batches.forEach(({ lease }) => lease?.release()));
    if (this.#waiting.size === 0) void Promise.resolve().then(() => this.#flushAll());
    this.#waiting.add(to);
  }

  #flushAll(): void {
    for (const to of this.#waiting) this.#flush(to, this.#frames.get(to)!);
  }

  #flush(to: NodeId, frame: RaftFrameWriter, onSent?: () => void): void {
    this.#waiting.delete(to);
    this.#peers.send(to, frame.take(), onSent);
  }
}
