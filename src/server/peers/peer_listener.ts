import type { Address } from "../../base/address.ts";
import { SentinelError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import { UnauthenticatedPool } from "../../base/unauthenticated_pool.ts";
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
  type Rejection,
  writeIdentity,
  writeMessage,
} from "./peer_frames.ts";
import type { PeerDialing } from "./peer_network.ts";

export interface PeerListenerOptions extends PeerDialing {
  readonly address: Address;
  readonly log: (level: "info" | "warn" | "error", message: string) => void;
  /** Returns the response to a bootstrap probe. */
  readonly whoAmI: () => NodeIdentity;
  /** Handles a join request. Resolves to the encoded response, or rejects with a `SentinelError`. */
  readonly onJoin: (joining: JoiningNode) => Promise<Uint8Array>;
  /** Handles a `hello`. Takes ownership of the connection and returns null, or returns a rejection. */
  readonly onHello: (hello: Hello, stream: FrameStream) => Rejection | null;
}

/** Listens on the peer port and performs the handshake. The number of connections still in the handshake is limited. */
export class PeerListener {
  readonly address: Address;
  readonly #listener: Listener;
  readonly #handshaking: Set<FrameStream>;

  private constructor(listener: Listener, handshaking: Set<FrameStream>) {
    this.address = listener.address;
    this.#listener = listener;
    this.#handshaking = handshaking;
  }

  /** Starts listening. Throws a `PlatformError` on failure. */
  static async open(options: PeerListenerOptions): Promise<PeerListener> {
    const handshaking = new Set<FrameStream>();
    const pool = new UnauthenticatedPool(LIMITS.unauthenticatedPeersMax);
    const listener = await options.network.listen(options.address, (connection) => {
      void handleConnection(connection, handshaking, pool, options);
    });
    return new PeerListener(listener, handshaking);
  }

  async close(): Promise<void> {
    await this.#listener.close();
    for (const stream of [...this.#handshaking]) stream.close("this node is shutting down");
  }
}

async function handleConnection(
  connection: Connection,
  handshaking: Set<FrameStream>,
  pool: UnauthenticatedPool,
  options: PeerListenerOptions,
): Promise<void> {
  const stream = new FrameStream(connection, options.clock, options.time, options.buffers);
  handshaking.add(stream);
  const leavePool = pool.add(connection.peer, () => stream.close("evicted during the handshake", { isLost: true }));
  const timeoutReason = `the handshake timed out after ${LIMITS.peerHelloMsMax} ms`;
  const cancel = options.clock.after(LIMITS.peerHelloMsMax, () => stream.close(timeoutReason, { isLost: true }));
  const error = await handshake(stream, options);
  if (error !== null) {
    options.log("warn", `Closed peer connection from ${stream.peer}: ${error}`);
    stream.close(error);
  }
  cancel();
  leavePool();
  handshaking.delete(stream);
}

/** Handles the first frame. Returns a description of the protocol error, or null if there was none. */
async function handshake(
  stream: FrameStream,
  { whoAmI, onJoin, onHello }: PeerListenerOptions,
): Promise<string | null> {
  const first = await stream.next();
  // A TCP health check connects without sending anything, which is not an error.
  if (first === null) return stream.hasReceived ? stream.closeReason : null;
  try {
    if (first.type === PEER_FRAMES.who) {
      stream.send(PEER_FRAMES.identity, 0, [writeIdentity(whoAmI())]);
    } else if (first.type === PEER_FRAMES.join) {
      stream.send(PEER_FRAMES.joined, 0, [await onJoin(readPayload(first.payload, joinMessage))]);
    } else if (first.type === PEER_FRAMES.hello) {
      const rejection = onHello(readPayload(first.payload, helloMessage), stream);
      if (rejection === null) return null;
      stream.send(PEER_FRAMES.reject, 0, [writeMessage(rejection)]);
    } else {
      return `unexpected first frame of type ${formatMessageType(first.type)}`;
    }
  } catch (thrown) {
    if (!(thrown instanceof SentinelError)) throw thrown;
    stream.send(PEER_FRAMES.reject, 0, [writeMessage({ reason: thrown.message })]);
  }
  await stream.finish();
  return null;
}
