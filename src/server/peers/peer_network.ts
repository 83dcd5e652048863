import { type Address, formatAddress } from "../../base/address.ts";
import { PlatformError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import type { BufferPool } from "../../bytes/buffer_pool.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Connection, Listener } from "../../platform/network.ts";
import type { Platform } from "../../platform/platform.ts";
import { clusterSecrets } from "../../sasl/secret_file.ts";
import type { Frame } from "../../protocols/native/wire/frame.ts";
import { readSecretFile } from "../read_secret_file.ts";
import { FrameStream } from "./frame_stream.ts";
import type { PauseAwareClock } from "./pause_aware_clock.ts";

/**
 * The transport between nodes: TLS derived from the cluster secret, or plaintext for a local cluster without a secret.
 */
export interface PeerNetwork {
  listen(address: Address, onConnection: (connection: Connection) => void): Promise<Listener>;
  connect(address: Address): Promise<Connection>;
}

export async function openPeerNetwork(platform: Platform, secretFile: string | undefined): Promise<PeerNetwork> {
  const { network, clusterTls, files } = platform;
  if (secretFile === undefined || clusterTls === undefined) return network;
  const { server, client } = await clusterTls(await readSecretFile(files, secretFile, clusterSecrets));
  return {
    listen: (address, onConnection) => network.listen(address, onConnection, () => server),
    connect: (address) => network.connect(address, client),
  };
}

/** The dependencies needed to connect to a peer. */
export interface PeerDialing {
  readonly network: PeerNetwork;
  readonly clock: Clock;
  readonly time: PauseAwareClock;
  /** Buffers for reassembling frames. */
  readonly buffers: BufferPool;
}

/**
 * Connects, sends the first frame and returns the response. Throws a `PlatformError`, at the latest after
 * `peerHelloMsMax`.
 */
export async function dialPeer(
  { network, clock, time, buffers }: PeerDialing,
  address: Address,
  first: { readonly type: number; readonly message: Uint8Array },
): Promise<{ readonly stream: FrameStream; readonly response: Frame }> {
  const subject = formatAddress(address);
  const timedOut = new PlatformError("timed_out", "reach", subject, { detail: "no response" });
  let stream: FrameStream | null = null;
  let isLate = false;
  const { promise: late, reject } = Promise.withResolvers<never>();
  const cancel = clock.after(LIMITS.peerHelloMsMax, () => {
    isLate = true;
    stream?.close("no response", { isLost: true });
    reject(timedOut);
  });
  const connecting = network.connect(address).then((connection) => {
    // The operating system can keep trying for minutes. Discard a connection that succeeds after the timeout.
    if (isLate) connection.close({ abort: true });
    return connection;
  });
  connecting.catch(() => {});
  try {
    stream = new FrameStream(await Promise.race([connecting, late]), clock, time, buffers);
    stream.send(first.type, 0, [first.message]);
    const response = await stream.next();
    if (response !== null) return { stream, response };
    throw isLate ? timedOut : new PlatformError("connection_reset", "reach", subject, { detail: stream.closeReason! });
  } finally {
    cancel();
  }
}
