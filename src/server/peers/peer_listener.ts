import type { Address } from "../../base/address.ts";
import { SentinelError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import type { JoiningNode } from "../../cluster/peers.ts";
import type { Connection, Listener } from "../../platform/network.ts";
import { formatMessageType } from "../../protocols/native/wire/message_types.ts";
import { readPayload } from "../../protocols/native/wire/payload.ts";
import { FrameStream } from "./frame_stream.ts";
import {
  type Hello,
  helloMessage,
  joinMessage,
  type NodeIdentity,
  PEER_FRAMES,
  type Refusal,
  writeIdentity,
  writeMessage,
} from "./peer_frames.ts";
import type { PeerDialing } from "./peer_network.ts";

export interface PeerListenerOptions extends PeerDialing {
  readonly address: Address;
  readonly log: (level: "info" | "warn" | "error", message: string) => void;
  /** What others are told who ask for a cluster. */
  readonly whoAmI: () => NodeIdentity;
  /** An empty node wants to be in the cluster. Gives the answer, or fails with a `SentinelError`. */
  readonly onJoin: (newcomer: JoiningNode) => Promise<Uint8Array>;
  /** Another node greets. Takes its connection over, or says why not. */
  readonly onHello: (hello: Hello, stream: FrameStream) => Refusal | null;
}

/** The port on which other nodes reach this one. A connection is a stranger's until it has said who it is. */
export class PeerListener {
  readonly address: Address;
  readonly #listener: Listener;
  readonly #strangers: Set<FrameStream>;

  private constructor(listener: Listener, strangers: Set<FrameStream>) {
    this.address = listener.address;
    this.#listener = listener;
    this.#strangers = strangers;
  }

  /** Fails with a `PlatformError` when it cannot listen. */
  static async open(options: PeerListenerOptions): Promise<PeerListener> {
    const strangers = new Set<FrameStream>();
    const listener = await options.network.listen(options.address, (connection) => {
      if (strangers.size >= LIMITS.unauthenticatedPeersMax) return connection.close({ abort: true });
      void meet(connection, strangers, options);
    });
    return new PeerListener(listener, strangers);
  }

  async close(): Promise<void> {
    await this.#listener.close();
    for (const stream of [...this.#strangers]) stream.close("this node stops");
  }
}

async function meet(connection: Connection, strangers: Set<FrameStream>, options: PeerListenerOptions): Promise<void> {
  const stream = new FrameStream(connection, options.time, options.buffers);
  strangers.add(stream);
  const late = `it did not say who it is within ${LIMITS.peerHelloMsMax} ms`;
  const cancel = options.clock.after(LIMITS.peerHelloMsMax, () => stream.close(late, { isLost: true }));
  const fault = await greet(stream, options);
  if (fault !== null) {
    options.log("warn", `Connection of ${stream.peer} to the peer port ended: ${fault}`);
    stream.close(fault);
  }
  cancel();
  strangers.delete(stream);
}

/** What is wrong with what came, or null. */
async function greet(stream: FrameStream, { whoAmI, onJoin, onHello }: PeerListenerOptions): Promise<string | null> {
  const first = await stream.next();
  // A health check only connects.
  if (first === null) return stream.hasHeard ? stream.end : null;
  try {
    if (first.type === PEER_FRAMES.who) {
      stream.send(PEER_FRAMES.identity, 0, [writeIdentity(whoAmI())]);
    } else if (first.type === PEER_FRAMES.join) {
      stream.send(PEER_FRAMES.joined, 0, [await onJoin(readPayload(first.payload, joinMessage))]);
    } else if (first.type === PEER_FRAMES.hello) {
      const refusal = onHello(readPayload(first.payload, helloMessage), stream);
      if (refusal === null) return null;
      stream.send(PEER_FRAMES.refusal, 0, [writeMessage(refusal)]);
    } else {
      return `its first frame is of type ${formatMessageType(first.type)}`;
    }
  } catch (thrown) {
    if (!(thrown instanceof SentinelError)) throw thrown;
    stream.send(PEER_FRAMES.refusal, 0, [writeMessage({ reason: thrown.message })]);
  }
  await stream.finish();
  return null;
}
