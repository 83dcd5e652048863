import type { TLSSocket } from "node:tls";

/** The undocumented, stacked stream handles of `node:net` and `node:tls`. */
interface Handle {
  readStop(): number;
  readStart(): number;
  readonly _parent?: Handle;
}

/**
 * Workaround for Deno (2.9.6), where a paused TLS socket keeps reading from the network without limit. A client that
 * sends faster than the broker writes would exhaust memory, and the buffered data is lost if the peer closes. This
 * pauses the underlying TCP socket instead. The other runtimes are not affected.
 */
export function enableTlsBackpressure(socket: TLSSocket): void {
  if (!("Deno" in globalThis)) return;
  const handle = (socket as unknown as { readonly _handle: Handle | null })._handle;
  const below = handle?._parent;
  if (handle === null || below === undefined) return;
  handle.readStop = () => below.readStop();
  handle.readStart = () => below.readStart();
}
