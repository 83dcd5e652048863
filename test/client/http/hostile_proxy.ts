/** A proxy in front of a broker that loses what goes through it, as told. It speaks HTTP/1.1 on plain sockets. */
import { once } from "node:events";
import { createServer, type Socket } from "node:net";

/** What becomes of one request. What has no fault passes. */
export type Fault =
  /** The broker never hears of it. */
  | "refused"
  /** The broker has done it, and the caller never hears of it. */
  | "answer lost"
  /** The answer ends in the middle, below the length that its head promises. */
  | "answer cut"
  /** The body ends in the middle, and nothing says so. */
  | "answer ends early"
  /** Passes so many bytes of the body, then closes: for streams. */
  | { readonly bytes: number }
  /** An answer of the proxy's own. */
  | { readonly status: number; readonly body: string; readonly headers?: Readonly<Record<string, string>> };

export interface HostileProxy extends AsyncDisposable {
  readonly url: string;
  /** Where requests go. */
  target: string;
  /** For the next requests, in order. */
  readonly faults: Fault[];
}

export async function startHostileProxy(target: string): Promise<HostileProxy> {
  const sockets = new Set<Socket>();
  const server = createServer((socket) => {
    sockets.add(socket);
    socket.on("close", () => sockets.delete(socket));
    socket.on("error", () => {});
    let received = Buffer.alloc(0);
    const onData = (piece: Buffer): void => {
      received = Buffer.concat([received, piece]);
      const headEnd = received.indexOf("\r\n\r\n");
      if (headEnd === -1) return;
      const head = received.toString("latin1", 0, headEnd);
      const length = Number(/^content-length: *(\d+)/im.exec(head)?.[1] ?? 0);
      if (received.length < headEnd + 4 + length) return;
      socket.off("data", onData);
      answer(proxy, socket, head, received.subarray(headEnd + 4)).catch(() => {}).finally(() => socket.destroy());
    };
    socket.on("data", onData);
  });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as { port: number };
  const proxy: HostileProxy = {
    url: `http://127.0.0.1:${port}`,
    target,
    faults: [],
    async [Symbol.asyncDispose]() {
      for (const socket of sockets) socket.destroy();
      server.close();
      await once(server, "close");
    },
  };
  return proxy;
}

async function answer(proxy: HostileProxy, socket: Socket, head: string, body: Buffer): Promise<void> {
  const fault = proxy.faults.shift();
  if (fault === "refused") return;
  const [line, ...fields] = head.split("\r\n");
  const [method, path] = line!.split(" ");
  if (typeof fault === "object" && "status" in fault) {
    await write(
      socket,
      headOf(fault.status, { ...fault.headers, "content-length": String(fault.body.length) }) + fault.body,
    );
    return;
  }
  const headers = fields.map((field) => field.split(/: */, 2) as [string, string])
    .filter(([name]) => !/^(?:host|connection|content-length|accept-encoding)$/i.test(name));
  const stop = new AbortController();
  socket.on("close", () => stop.abort());
  const response = await fetch(proxy.target + path, {
    method: method!,
    headers: [...headers, ["accept-encoding", "identity"]],
    ...(body.length === 0 ? {} : { body: new Uint8Array(body) }),
    signal: stop.signal,
  });
  const kept = Object.fromEntries(
    [...response.headers].filter(([name]) =>
      !/^(?:connection|content-length|transfer-encoding|keep-alive)$/.test(name)
    ),
  );
  if (/^text\/event-stream|ndjson|cbor-seq/.test(response.headers.get("content-type") ?? "")) {
    await write(socket, headOf(response.status, kept));
    let left = typeof fault === "object" ? fault.bytes : Infinity;
    for await (const piece of response.body!) {
      await write(socket, piece.subarray(0, left));
      left -= piece.length;
      if (left <= 0) break;
    }
    stop.abort();
    return;
  }
  const bytes = new Uint8Array(await response.arrayBuffer());
  if (fault === "answer lost") return;
  const isComplete = fault === undefined;
  const length = fault === "answer ends early" ? {} : { "content-length": String(bytes.length) };
  await write(socket, headOf(response.status, { ...kept, ...length }));
  await write(socket, isComplete ? bytes : bytes.subarray(0, bytes.length >> 1));
}

function headOf(status: number, headers: Readonly<Record<string, string>>): string {
  const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`);
  return `HTTP/1.1 ${status} Answer\r\n${lines.join("")}connection: close\r\n\r\n`;
}

/** Resolves when the system has taken it: a socket that is destroyed before loses it. */
function write(socket: Socket, data: string | Uint8Array): Promise<void> {
  return new Promise((resolve, reject) => socket.write(data, (error) => error ? reject(error) : resolve()));
}
