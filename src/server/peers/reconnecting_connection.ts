import type { Address } from "../../base/address.ts";
import { SentinelError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Frame } from "../../protocols/native/wire/frame.ts";
import { readPayload } from "../../protocols/native/wire/payload.ts";
import type { FrameStream } from "./frame_stream.ts";
import {
  type Greeting,
  type LineKind,
  PEER_FRAMES,
  refusalMessage,
  welcomeMessage,
  writeMessage,
} from "./peer_frames.ts";
import { dialPeer, type PeerDialing } from "./peer_network.ts";

export interface ReconnectingConnectionOptions extends PeerDialing {
  readonly address: Address;
  readonly kind: LineKind;
  /** This node's identity. */
  readonly me: Greeting;
  /** Why we do not want to speak with this process, or null. */
  readonly refusalOf: (other: Greeting) => string | null;
  readonly onOpen: (stream: FrameStream) => void;
  readonly onFrame: (frame: Frame) => void;
  readonly onEnd: (stream: FrameStream) => void;
  /** The other node says that we were removed from the cluster. */
  readonly onRemoved: (reason: string) => void;
  /** A try has failed. The next one comes by itself. */
  readonly onFailure: (failure: unknown) => void;
}

/** A connection to another node that is made again whenever it is lost. */
export class ReconnectingConnection {
  /** While both sides have greeted each other. */
  stream: FrameStream | null = null;
  readonly #options: ReconnectingConnectionOptions;
  #isClosed = false;
  #endPause: () => void = () => {};

  constructor(options: ReconnectingConnectionOptions) {
    this.#options = options;
    void this.#keep();
  }

  /** The other node can be reached now, as it seems: does not wait for the next try. */
  retryNow(): void {
    this.#endPause();
  }

  /** Ends the connection, and makes no other. */
  close(reason: string): void {
    this.#isClosed = true;
    this.#endPause();
    this.stream?.close(reason);
  }

  async #keep(): Promise<void> {
    let pauseMs: number = LIMITS.peerRetryMsMin;
    while (!this.#isClosed) {
      const openedMs = this.#options.clock.monotonicMs();
      await this.#openAndRead();
      // A connection that has worked is made again at once: so a process that has ended is known to have ended.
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
    if (this.#isClosed) return stream.close("it is not needed any more");
    this.stream = stream;
    onOpen(stream);
    for (let frame = await stream.next(); frame !== null; frame = await stream.next()) onFrame(frame);
    this.stream = null;
    onEnd(stream);
  }

  async #open(): Promise<FrameStream> {
    const { address, kind, me, refusalOf } = this.#options;
    const hello = { type: PEER_FRAMES.hello, message: writeMessage({ ...me, line: kind }) };
    const { stream, answer } = await dialPeer(this.#options, address, hello);
    try {
      if (answer.type === PEER_FRAMES.refusal) {
        const { reason, isRemoved } = readPayload(answer.payload, refusalMessage);
        if (isRemoved === true) this.#options.onRemoved(reason);
        throw unfit(reason);
      }
      const refusal = refusalOf(readPayload(answer.payload, welcomeMessage));
      if (refusal !== null) throw unfit(refusal);
    } catch (thrown) {
      stream.close("its greeting does not fit");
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

const unfit = (reason: string): SentinelError => new SentinelError("invalid_config", reason);
