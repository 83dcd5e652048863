import { SentinelError } from "../../../src/base/errors.ts";
import type { NodeId } from "../../../src/base/ids.ts";
import type { JoiningNode, PeerEvents, PendingCall } from "../../../src/cluster/peers.ts";
import type { InitialVoter } from "../../../src/storage/data_directory.ts";

const [encoder, decoder] = [new TextEncoder(), new TextDecoder()];

export const bytesOf = (text: string): Uint8Array => encoder.encode(text);
export const textOf = (bytes: Uint8Array): string => decoder.decode(bytes);

/** Records peer events and echoes RPCs, except that `late` responds only when canceled and `never` does not respond. */
export class RecordingPeer implements PeerEvents {
  readonly frames: string[] = [];
  readonly questions: string[] = [];
  readonly cancelled: string[] = [];
  readonly connected: NodeId[] = [];
  readonly stopped: NodeId[] = [];

  /** The members to report to a joining node. Null rejects all joins. */
  nodes: readonly InitialVoter[] | null = null;

  async onJoin(joining: JoiningNode): ReturnType<PeerEvents["onJoin"]> {
    if (this.nodes === null) throw new SentinelError("not_leader", "Joins are disabled");
    const nodeId = this.nodes.length + 1;
    return { nodeId, nodes: [...this.nodes, { id: nodeId, ...joining }] };
  }

  onFrame(from: NodeId, frame: Uint8Array): void {
    this.frames.push(`${from}: ${textOf(frame)}`);
  }

  onCall(from: NodeId, request: Uint8Array): PendingCall {
    const text = textOf(request);
    this.questions.push(`${from}: ${text}`);
    const { promise, resolve } = Promise.withResolvers<Uint8Array>();
    if (text !== "late" && text !== "never") resolve(request);
    const cancel = (): void => {
      this.cancelled.push(text);
      if (text === "late") resolve(bytesOf("what there was"));
    };
    return { result: promise, cancel };
  }

  onConnected(node: NodeId): void {
    this.connected.push(node);
  }

  onStopped(node: NodeId): void {
    this.stopped.push(node);
  }
}
