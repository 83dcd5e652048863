import { type Address, formatAddress } from "../../base/address.ts";
import { assert } from "../../base/assert.ts";
import { isPlatformError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { PeerEvents, PendingCall } from "../../cluster/peers.ts";
import type { Frame } from "../../protocols/native/wire/frame.ts";
import { ReconnectingConnection, type ReconnectingConnectionOptions } from "./reconnecting_connection.ts";
import type { FrameStream } from "./frame_stream.ts";
import { failedCall, RpcClient, RpcServer } from "./rpc.ts";
import { type Greeting, type LineKind, PEER_FRAMES, writeMessage } from "./peer_frames.ts";
import type { PeerDialing } from "./peer_network.ts";

export interface PeerNodeOptions extends PeerDialing {
  readonly id: NodeId;
  readonly me: Greeting;
  /** Why a process can be no other node of this cluster, or null. */
  readonly refusalOf: (other: Greeting) => string | null;
  readonly onRemoved: ReconnectingConnectionOptions["onRemoved"];
  readonly log: (level: "info" | "warn" | "error", message: string) => void;
}

/**
 * Another node, and all connections with it. We dial one for Raft's frames and one for questions, so that a large answer
 * never holds up a heartbeat; the other node dials as many to us.
 */
export class PeerNode {
  readonly #options: PeerNodeOptions;
  #address: Address | null = null;
  #raft: ReconnectingConnection | null = null;
  #calls: ReconnectingConnection | null = null;
  #outgoing: RpcClient | null = null;
  /** What it has dialled, with its questions where it is for those. */
  readonly #accepted = new Map<FrameStream, RpcServer | null>();
  #events: PeerEvents | null = null;
  /** The process that we speak with. */
  #runId: string | null = null;
  #heardMs = -Infinity;
  /** The other node hears what comes over our connection for Raft. */
  #isTakingFrames = false;
  #isConnected = false;
  /** It was connected, and has not stopped since. */
  #mayStop = false;
  #isRefused = false;
  /** Why the last try to reach it has failed, since when there is no connection, and what was logged about it. */
  #failure = "it has not answered yet";
  #lostMs: number;
  #told: string | null = null;

  constructor(options: PeerNodeOptions) {
    this.#options = options;
    this.#lostMs = options.time.now();
  }

  get isUp(): boolean {
    return this.#options.time.now() - this.#heardMs < LIMITS.peerUpMsMax;
  }

  get hasRoom(): boolean {
    return this.#isTakingFrames && (this.#raft?.stream?.hasRoom ?? false);
  }

  begin(events: PeerEvents): void {
    this.#events = events;
    for (const [stream, calls] of this.#accepted) this.#beginWith(stream, calls);
    if (this.#isConnected) events.onConnected(this.#options.id);
  }

  /** Where it is dialled; null: it has dialled us, and the metadata do not know it yet. */
  get address(): Address | null {
    return this.#address;
  }

  /** To be called once. A node that has moved is another `PeerNode`. */
  dial(address: Address): void {
    assert(this.#address === null, "A node is dialled at one address");
    this.#address = address;
    this.#raft = this.#dial(address, "raft");
    this.#calls = this.#dial(address, "calls");
  }

  send(frame: readonly Uint8Array[], onSent?: () => void): void {
    if (this.hasRoom) this.#raft!.stream!.send(PEER_FRAMES.raft, 0, frame, onSent);
  }

  call(request: Uint8Array, timeoutMs: number): PendingCall {
    if (this.#outgoing !== null) return this.#outgoing.call(request, timeoutMs);
    return failedCall(`Node ${this.#options.id} cannot be reached: ${this.#failure}`);
  }

  /** Reads what comes over a connection that the node has dialled, until it ends. Or says why it does not. */
  accept(stream: FrameStream, greeting: Greeting, kind: LineKind): string | null {
    const refusal = this.#admit(greeting);
    if (refusal !== null) return refusal;
    stream.trust();
    stream.send(PEER_FRAMES.welcome, 0, [writeMessage({ ...this.#options.me })]);
    void this.#serve(stream, kind === "calls" ? new RpcServer(stream) : null);
    this.#raft?.retryNow();
    this.#calls?.retryNow();
    return null;
  }

  /** Asks for a sign of life, ends dead connections, and says when the node cannot be reached. */
  check(): void {
    const nowMs = this.#options.time.now();
    for (const stream of this.#streams) {
      if (nowMs - stream.heardMs < LIMITS.peerSilentMsMax) continue;
      stream.close(`nothing came for ${LIMITS.peerSilentMsMax} ms`, { isLost: true });
    }
    for (const stream of this.#dialed) stream.send(PEER_FRAMES.ping, 0);
    const isTold = this.#told === this.#failure || nowMs - this.#lostMs < LIMITS.peerUpMsMax;
    if (this.#isConnected || this.#address === null || isTold) return;
    this.#told = this.#failure;
    this.#options.log("warn", `${this.#name} cannot be reached: ${this.#failure}`);
  }

  close(reason: string): void {
    this.#events = null;
    this.#raft?.close(reason);
    this.#calls?.close(reason);
    for (const stream of this.#streams) stream.close(reason);
  }

  get #name(): string {
    return `Node ${this.#options.id}${this.#address === null ? "" : ` (${formatAddress(this.#address)})`}`;
  }

  get #dialed(): FrameStream[] {
    return [this.#raft, this.#calls].flatMap((line) => line?.stream ?? []);
  }

  get #streams(): FrameStream[] {
    return [...this.#dialed, ...this.#accepted.keys()];
  }

  // -- Connections that we dial -------------------------------------------------------------------------------------

  #dial(address: Address, kind: LineKind): ReconnectingConnection {
    return new ReconnectingConnection({
      ...this.#options,
      address,
      kind,
      refusalOf: (other) => this.#options.refusalOf(other) ?? this.#admit(other),
      onOpen: (stream) => {
        this.#heard();
        this.#isRefused = false;
        this.#failure = "it is still starting";
        if (kind === "calls") this.#outgoing = new RpcClient(stream, this.#options.clock);
        this.#noteConnected();
      },
      onFrame: (frame) => {
        this.#heard();
        if (kind === "calls") this.#outgoing?.take(frame);
        if (frame.type !== PEER_FRAMES.begun) return;
        this.#isTakingFrames = true;
        this.#noteConnected();
      },
      onEnd: (stream) => this.#ended(stream, kind),
      onFailure: (failure) => {
        this.#failure = failure instanceof Error ? failure.message : String(failure);
        this.#isRefused = isPlatformError(failure, "connection_refused");
        this.#noteStop();
      },
    });
  }

  #noteConnected(): void {
    if (this.#isConnected || !this.#isTakingFrames || this.#outgoing === null) return;
    this.#isConnected = this.#mayStop = true;
    if (this.#told !== null) this.#options.log("info", `${this.#name} is connected`);
    this.#told = null;
    this.#events?.onConnected(this.#options.id);
  }

  #ended(stream: FrameStream, kind: LineKind): void {
    this.#failure = stream.end!;
    if (kind === "calls") {
      this.#outgoing?.end(stream.end!);
      this.#outgoing = null;
    } else {
      this.#isTakingFrames = false;
    }
    if (this.#isConnected) this.#lostMs = this.#options.time.now();
    this.#isConnected = false;
  }

  // -- Connections that the other node dials ------------------------------------------------------------------------

  async #serve(stream: FrameStream, calls: RpcServer | null): Promise<void> {
    this.#accepted.set(stream, calls);
    if (this.#events !== null) this.#beginWith(stream, calls);
    this.#heard();
    for (let frame = await stream.next(); frame !== null; frame = await stream.next()) this.#take(frame, stream, calls);
    this.#accepted.delete(stream);
    calls?.end();
    this.#noteStop();
  }

  #take(frame: Frame, stream: FrameStream, calls: RpcServer | null): void {
    this.#heard();
    if (frame.type === PEER_FRAMES.raft) {
      this.#events?.onFrame(this.#options.id, frame.payload, stream.lease);
      stream.lease?.release();
    } else if (frame.type === PEER_FRAMES.ping) stream.send(PEER_FRAMES.pong, 0);
    else calls?.take(frame);
  }

  #beginWith(stream: FrameStream, calls: RpcServer | null): void {
    if (calls === null) stream.send(PEER_FRAMES.begun, 0);
    else calls.begin((request) => this.#events!.onCall(this.#options.id, request));
  }

  // -- Which process it is ------------------------------------------------------------------------------------------

  #heard(): void {
    this.#heardMs = this.#options.time.now();
  }

  /**
   * One process at a time speaks for a node: a copy of its data directory must not speak in its name. Another process than
   * before says that the one before has ended.
   */
  #admit({ nodeId, runId }: Greeting): string | null {
    if (nodeId !== this.#options.id) return `this address leads to node ${nodeId}, not to node ${this.#options.id}`;
    if (runId === this.#runId) return null;
    const before = this.#streams;
    if (before.length > 0 && this.isUp) return `another process runs as node ${nodeId}: was its data directory copied?`;
    for (const stream of before) stream.close("the node was started again", { isLost: true });
    this.#tellStop();
    this.#runId = runId;
    return null;
  }

  #noteStop(): void {
    if (this.#isRefused && this.#streams.length === 0) this.#tellStop();
  }

  #tellStop(): void {
    this.#heardMs = -Infinity;
    if (this.#mayStop) this.#events?.onStopped(this.#options.id);
    this.#mayStop = false;
  }
}
