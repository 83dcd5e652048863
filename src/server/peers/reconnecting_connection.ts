import type { Address } from "../../base/address.ts";
import { SentinelError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Frame } from "../../protocols/native/wire/frame.ts";
import { readPayload } from "../../protocols/native/wire/payload.ts";
import type { FrameStream } from "./frame_stream.ts";
import {
  type ConnectionKind,
  type Greeting,
  PEER_FRAMES,
  rejectionMessage,
  welcomeMessage,
  writeMessage,
} from "./peer_frames.ts";
import { dialPeer, type PeerDialing } from "./peer_network.ts";

export interface ReconnectingConnectionOptions extends PeerDialing {
  readonly address: Address;
  readonly kind: ConnectionKind;
  /** This node's identity. */
  readonly me: Greeting;
  /** Returns the reason to reject the peer's process, or null to accept it. */
  readonly validatePeer: (other: Greeting) => string | null;
  readonly onOpen: (stream: FrameStream) => void;
  readonly onFrame: (frame: Frame) => void;
  readonly onEnd: (stream: FrameStream) => void;
  /** Called if the peer reports that this node was removed from the cluster. */
  readonly onRemoved: (reason: string) => void;
  /** Called if the peer reports that this process runs on a copy of a running node's data directory. */
  readonly onDuplicate: (reason: string) => void;
  /** Called when a connection attempt fails. The attempt is retried automatically. */
  readonly onFailure: (failure: unknown) => void;
}

/** An outbound peer connection that reconnects with exponential backoff. */
export class ReconnectingConnection {
  /** The current connection, or null unless the handshake has completed. */
  stream: FrameStream | null = null;
  readonly #options: ReconnectingConnectionOptions;
  #isClosed = false;
  #endPause: () => void = () => {};

  constructor(options: ReconnectingConnectionOptions) {
    this.#options = options;
    void this.#reconnectLoop();
  }

  /** Skips the remaining backoff, because the peer appears to be reachable again. */
  retryNow(): void {
    this.#endPause();
  }

  /** Closes the connection and stops reconnecting. */
  close(reason: string): void {
    this.#isClosed = true;
    this.#endPause();
    this.stream?.close(reason);
  }

  async #reconnectLoop(): Promise<void> {
    let pauseMs: number = LIMITS.peerRetryMsMin;
    while (!this.#isClosed) {
      const openedMs = this.#options.clock.monotonicMs();
      await this.#openAndRead();
      // After a healthy connection, reconnect immediately so that a stopped process is detected quickly.
      if (this.#options.clock.monotonicMs() - openedMs >= LIMITS.peerRetryMsMax) pauseMs = 0;
      if (pauseMs > 0 && !this.#isClosed) await this.#pause(pauseMs);
      pauseMs = Math.min(Math.max(2 * pauseMs, LIMITS.peerRetryMsMin), LIMITS.peerRetryMsMax);
    }
  }

  async #openAndRead(): Promise<void> {
    const { onOpen, onFrame, onEnd, onFailure } = this.#options;
    let stream: FrameStream;
    try {
      stream = await this.#open();
    } catch (thrown) {
      if (!this.#isClosed) onFailure(thrown);
      return;
    }
    if (this.#isClosed) return stream.close("the connection is no longer needed");
    this.stream = stream;
    onOpen(stream);
    for (let frame = await stream.next(); frame !== null; frame = await stream.next()) onFrame(frame);
    this.stream = null;
    onEnd(stream);
  }

  async #open(): Promise<FrameStream> {
    const { address, kind, me, validatePeer } = this.#options;
    const hello = { type: PEER_FRAMES.hello, message: writeMessage({ ...me, line: kind }) };
    const { stream, response } = await dialPeer(this.#options, address, hello);
    try {
      if (response.type === PEER_FRAMES.reject) {
        const { reason, isRemoved, isDuplicate } = readPayload(response.payload, rejectionMessage);
        if (isRemoved === true) this.#options.onRemoved(reason);
        if (isDuplicate === true) this.#options.onDuplicate(reason);
        throw handshakeError(reason);
      }
      const rejection = validatePeer(readPayload(response.payload, welcomeMessage));
      if (rejection !== null) throw handshakeError(rejection);
    } catch (thrown) {
      stream.close("the handshake failed");
      throw thrown;
    }
    stream.trust();
    return stream;
  }

  #pause(durationMs: number): Promise<void> {
    return new Promise((resolve) => {
      const cancel = this.#options.clock.after(durationMs, resolve);
      this.#endPause = () => {
        cancel();
        resolve();
      };
    });
  }
}

const handshakeError = (reason: string): SentinelError => new SentinelError("invalid_config", reason);
