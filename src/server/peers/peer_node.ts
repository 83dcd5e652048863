import { type Address, formatAddress } from "../../base/address.ts";
import { isPlatformError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { PeerEvents, PendingCall } from "../../cluster/peers.ts";
import type { Frame } from "../../protocols/native/wire/frame.ts";
import { ReconnectingConnection, type ReconnectingConnectionOptions } from "./reconnecting_connection.ts";
import type { FrameStream } from "./frame_stream.ts";
import { failedCall, RpcClient, RpcServer } from "./rpc.ts";
import { type ConnectionKind, type Greeting, PEER_FRAMES, writeMessage } from "./peer_frames.ts";
import type { PeerDialing } from "./peer_network.ts";

export interface PeerNodeOptions extends PeerDialing {
  readonly id: NodeId;
  readonly me: Greeting;
  /** Returns the reason why a process cannot be a peer in this cluster, or null if it can. */
  readonly validatePeer: (other: Greeting) => string | null;
  readonly onRemoved: ReconnectingConnectionOptions["onRemoved"];
  readonly onDuplicate: ReconnectingConnectionOptions["onDuplicate"];
  readonly log: (level: "info" | "warn" | "error", message: string) => void;
}

/**
 * A peer and all connections with it. This node dials one connection for Raft frames and one for RPCs, so that a large
 * response never delays a heartbeat. The peer dials two connections to this node in the same way.
 */
export class PeerNode {
  readonly #options: PeerNodeOptions;
  #address: Address | null = null;
  #raft: ReconnectingConnection | null = null;
  #calls: ReconnectingConnection | null = null;
  #outgoing: RpcClient | null = null;
  /** Inbound connections, each with its RPC server, or null for a Raft connection. */
  readonly #accepted = new Map<FrameStream, RpcServer | null>();
  #events: PeerEvents | null = null;
  /** The latest handshake of the peer's current process. */
  #greeting: Greeting | null = null;
  #lastReceivedMs = -Infinity;
  /** True while the peer is ready for frames on the outbound Raft connection. */
  #acceptsRaftFrames = false;
  #isConnected = false;
  /** True if the peer has been connected since `onStopped` was last reported. */
  #mayStop = false;
  #isConnectionRefused = false;
  /** The latest connection failure, when the connection was lost, and the failure that was last logged. */
  #failure = "no response yet";
  #lostMs: number;
  #loggedFailure: string | null = null;

  constructor(options: PeerNodeOptions) {
    this.#options = options;
    this.#lostMs = options.time.now();
  }

  get isUp(): boolean {
    return this.#options.time.now() - this.#lastReceivedMs < LIMITS.peerUpMsMax;
  }

  /** See `Peers.featureLevelOf`. */
  get featureLevel(): number | null {
    return this.#isConnected ? this.#greeting!.featureLevel ?? 0 : null;
  }

  /** The latest handshake of the peer's process, or null if the peer is down. */
  get greeting(): Greeting | null {
    return this.isUp ? this.#greeting : null;
  }

  /** Whether the peer has responded at `address`, and the connection is still open. */
  get isReached(): boolean {
    return this.#dialed.length > 0 && this.isUp;
  }

  /** Whether the peer has a connection to this node. */
  get isDialingIn(): boolean {
    return this.#accepted.size > 0;
  }

  get hasCapacity(): boolean {
    return this.#acceptsRaftFrames && (this.#raft?.stream?.hasCapacity ?? false);
  }

  begin(events: PeerEvents): void {
    this.#events = events;
    for (const [stream, calls] of this.#accepted) this.#beginWith(stream, calls);
    if (this.#isConnected) events.onConnected(this.#options.id);
  }

  /** The address that is dialed. Null if the peer connected to this node before its address was known. */
  get address(): Address | null {
    return this.#address;
  }

  /** Starts connecting, and closes the outbound connections of an earlier call. */
  dial(address: Address): void {
    for (const connection of [this.#raft, this.#calls]) connection?.close("an address has changed");
    this.#address = address;
    this.#raft = this.#dial(address, "raft");
    this.#calls = this.#dial(address, "calls");
  }

  send(frame: readonly Uint8Array[], onSent?: () => void): void {
    const stream = this.#acceptsRaftFrames ? this.#raft?.stream ?? null : null;
    if (stream === null) return;
    if (stream.unsentBytes < LIMITS.peerBacklogBytesMax) stream.send(PEER_FRAMES.raft, 0, frame, onSent);
    else stream.close(`more than ${LIMITS.peerBacklogBytesMax} bytes are waiting to be sent`, { isLost: true });
  }

  call(request: Uint8Array, timeoutMs: number): PendingCall {
    if (this.#outgoing !== null) return this.#outgoing.call(request, timeoutMs);
    return failedCall(`Node ${this.#options.id} cannot be reached: ${this.#failure}`);
  }

  /**
   * Accepts an inbound connection and serves it until it closes. Returns the reason if it is rejected, otherwise null.
   */
  accept(stream: FrameStream, greeting: Greeting, kind: ConnectionKind): string | null {
    const rejection = this.#admit(greeting);
    if (rejection !== null) return rejection;
    stream.trust();
    stream.send(PEER_FRAMES.welcome, 0, [writeMessage({ ...this.#options.me })]);
    void this.#serve(stream, kind === "calls" ? new RpcServer(stream) : null);
    this.#raft?.retryNow();
    this.#calls?.retryNow();
    return null;
  }

  /** Sends pings, closes dead connections, and logs if the peer is unreachable. Called periodically. */
  check(): void {
    const nowMs = this.#options.time.now();
    for (const stream of this.#streams) {
      if (nowMs - stream.lastReceivedMs < LIMITS.peerIdleMsMax) continue;
      stream.close(`received nothing for ${LIMITS.peerIdleMsMax} ms`, { isLost: true });
    }
    for (const stream of this.#dialed) stream.send(PEER_FRAMES.ping, 0);
    const skipsLog = this.#loggedFailure === this.#failure || nowMs - this.#lostMs < LIMITS.peerUpMsMax;
    if (this.#isConnected || this.#address === null || skipsLog) return;
    this.#loggedFailure = this.#failure;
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
    return [this.#raft, this.#calls].flatMap((connection) => connection?.stream ?? []);
  }

  get #streams(): FrameStream[] {
    return [...this.#dialed, ...this.#accepted.keys()];
  }

  // -- Outbound connections -----------------------------------------------------------------------------------------

  #dial(address: Address, kind: ConnectionKind): ReconnectingConnection {
    return new ReconnectingConnection({
      ...this.#options,
      address,
      kind,
      validatePeer: (other) => this.#options.validatePeer(other) ?? this.#admit(other),
      onOpen: (stream) => {
        this.#markAlive();
        this.#isConnectionRefused = false;
        this.#failure = "it is still starting";
        if (kind === "calls") this.#outgoing = new RpcClient(stream, this.#options.clock);
        this.#checkConnected();
      },
      onFrame: (frame) => {
        this.#markAlive();
        if (kind === "calls") this.#outgoing?.handleFrame(frame);
        if (frame.type !== PEER_FRAMES.begun) return;
        this.#acceptsRaftFrames = true;
        this.#checkConnected();
      },
      onEnd: (stream) => this.#ended(stream, kind),
      onFailure: (failure) => {
        this.#failure = failure instanceof Error ? failure.message : String(failure);
        this.#isConnectionRefused = isPlatformError(failure, "connection_refused");
        this.#checkStopped();
      },
    });
  }

  #checkConnected(): void {
    if (this.#isConnected || !this.#acceptsRaftFrames || this.#outgoing === null) return;
    this.#isConnected = this.#mayStop = true;
    if (this.#loggedFailure !== null) this.#options.log("info", `${this.#name} is connected`);
    this.#loggedFailure = null;
    this.#events?.onConnected(this.#options.id);
  }

  #ended(stream: FrameStream, kind: ConnectionKind): void {
    this.#failure = stream.closeReason!;
    if (kind === "calls") {
      this.#outgoing?.end(stream.closeReason!);
      this.#outgoing = null;
    } else {
      this.#acceptsRaftFrames = false;
    }
    if (this.#isConnected) this.#lostMs = this.#options.time.now();
    this.#isConnected = false;
  }

  // -- Inbound connections ------------------------------------------------------------------------------------------

  async #serve(stream: FrameStream, calls: RpcServer | null): Promise<void> {
    this.#accepted.set(stream, calls);
    if (this.#events !== null) this.#beginWith(stream, calls);
    this.#markAlive();
    // The frames of one read are handled without yielding, so that their appends share a write and a reply.
    for (let frame = await stream.next(); frame !== null; frame = stream.nextBuffered() ?? await stream.next()) {
      this.#handleFrame(frame, stream, calls);
    }
    this.#accepted.delete(stream);
    calls?.end();
    this.#checkStopped();
  }

  #handleFrame(frame: Frame, stream: FrameStream, calls: RpcServer | null): void {
    this.#markAlive();
    if (frame.type === PEER_FRAMES.raft) {
      this.#events?.onFrame(this.#options.id, frame.payload, stream.refCount);
      stream.refCount?.release();
    } else if (frame.type === PEER_FRAMES.ping) stream.send(PEER_FRAMES.pong, 0);
    else calls?.handleFrame(frame);
  }

  #beginWith(stream: FrameStream, calls: RpcServer | null): void {
    if (calls === null) stream.send(PEER_FRAMES.begun, 0);
    else calls.begin((request) => this.#events!.onCall(this.#options.id, request));
  }

  // -- Process identity and liveness --------------------------------------------------------------------------------

  #markAlive(): void {
    this.#lastReceivedMs = this.#options.time.now();
  }

  /**
   * Checks the peer's identity and returns the reason for a rejection, or null. Only one process at a time can act as a
   * node, which fences out a copy of its data directory. An accepted new run ID means that the previous process has
   * exited.
   */
  #admit(greeting: Greeting): string | null {
    const { nodeId, runId } = greeting;
    if (nodeId !== this.#options.id) return `this address belongs to node ${nodeId}, not to node ${this.#options.id}`;
    if (runId === this.#greeting?.runId) {
      this.#greeting = greeting;
      return null;
    }
    const before = this.#streams;
    if (before.length > 0 && this.isUp) return `another process runs as node ${nodeId}: was its data directory copied?`;
    for (const stream of before) stream.close("the node restarted", { isLost: true });
    this.#reportStopped();
    this.#greeting = greeting;
    return null;
  }

  #checkStopped(): void {
    if (this.#isConnectionRefused && this.#streams.length === 0) this.#reportStopped();
  }

  #reportStopped(): void {
    this.#lastReceivedMs = -Infinity;
    if (this.#mayStop) this.#events?.onStopped(this.#options.id);
    this.#mayStop = false;
  }
}
